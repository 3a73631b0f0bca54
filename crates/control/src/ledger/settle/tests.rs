//! One test for each condition of the rule.

use groupcache_proto::cluster::Configuration;
use groupcache_ring::{Member, Snapshot, State};

use super::*;
use crate::report::Applied;

/// The staleness bound.
const BOUND: Duration = Duration::from_secs(5);

fn v(sequence: u64) -> Version {
    Version::new(1, sequence)
}

/// Members with these one-letter names. Those after `|` are Joining.
fn members(names: &str) -> Vec<Member> {
    let (active, joining) = names.split_once('|').unwrap_or((names, ""));
    let of = |state| {
        move |name: char| {
            let name = name.to_string();
            Member { pod_uid: name.clone(), state, ..Member::active(&name, format!("{name}:1")) }
        }
    };
    active.chars().map(of(State::Active)).chain(joining.chars().map(of(State::Joining))).collect()
}

fn names(text: &str) -> Vec<String> {
    text.chars().map(|name| name.to_string()).collect()
}

/// A ring, its nodes' reports, and a clock.
struct World {
    now: Instant,
    ledger: Ledger,
    settling: SettlementTracker,
    reports: HashMap<String, Report>,
    alive: HashSet<String>,
}

impl World {
    /// A ring with these memberships: version, members, voters. The last one is in effect. `settled`: the settled
    /// version; 0 if it was lost.
    fn new(settled: u64, chain: &[(u64, &str, &str)]) -> Self {
        let (&(version, of, voters), earlier) = chain.split_last().expect("a membership");
        let settled = if settled == 0 { Version::PROVISIONAL } else { v(settled) };
        let previous_memberships = earlier.iter().map(|(version, of, voters)| PreviousMembership {
            version: v(*version),
            voters: names(voters),
            members: members(of),
        });
        let snapshot = Snapshot::new("uid", v(version), settled, names(voters), members(of))
            .and_then(|snapshot| snapshot.with_previous(previous_memberships.collect()))
            .expect("a sound snapshot");
        World {
            now: Instant::now(),
            ledger: Ledger::new(snapshot, Configuration::default()),
            settling: SettlementTracker::default(),
            reports: HashMap::new(),
            alive: names("abcdefg").into_iter().collect(),
        }
    }

    fn adopt(&mut self, nodes: &str, version: u64) -> &mut Self {
        for uid in names(nodes) {
            let applied = Some(Applied { version: v(version), ring_hash: 1, boot: 1 });
            self.reports.insert(uid, Report { applied, ..Report::default() });
        }
        self
    }

    fn remove(&mut self, nodes: &str) -> &mut Self {
        for uid in names(nodes) {
            self.alive.remove(&uid);
            self.reports.remove(&uid);
        }
        self
    }

    fn after(&mut self, time: Duration) -> &mut Self {
        self.now += time;
        self
    }

    fn update(&mut self) -> Settlement {
        let World { now, ledger, settling, reports, alive } = self;
        settling.update(&SettleInput { now: *now, ledger, reports, alive })
    }

    /// The settled sequence, and what the next membership waits for.
    fn state(&mut self) -> (u64, String) {
        let settlement = self.update();
        (settlement.settled.sequence, settlement.waits.map(|wait| wait.to_string()).unwrap_or_default())
    }

    fn settled(&mut self) -> u64 {
        self.state().0
    }
}

#[tokio::test(start_paused = true)]
async fn a_membership_settles_one_bound_after_all_previous_members_have_adopted_it() {
    let mut world = World::new(1, &[(1, "a|bc", "a"), (2, "abc", "abc")]);
    assert_eq!(world.state(), (1, "waiting for a, b, c to adopt 1.2".into()));
    world.adopt("abc", 2);
    let waiting = "waiting for the staleness bound of 5 s to pass since 1.2 was adopted".to_owned();
    assert_eq!(world.state(), (1, waiting.clone()));
    assert_eq!(world.update().recheck_after(), Some(BOUND));
    assert_eq!(
        world.after(BOUND / 2).state(),
        (1, waiting),
        "the text has no remaining time, so that the status is not written continuously"
    );
    assert_eq!(world.update().recheck_after(), Some(BOUND / 2));
    assert_eq!(world.after(BOUND / 2).state(), (2, String::new()));
    assert_eq!(world.update().recheck_after(), None);
}

#[tokio::test(start_paused = true)]
async fn a_majority_of_the_previous_voters_is_enough() {
    let mut world = World::new(1, &[(1, "abcde", "abc"), (2, "abcd", "abc")]);
    world.adopt("cde", 2);
    assert_eq!(
        world.after(BOUND).state(),
        (1, "waiting for a, b to adopt 1.2".into()),
        "only one of the three voters has adopted it"
    );
    world.adopt("b", 2);
    assert_eq!(world.settled(), 1);
    assert_eq!(world.after(BOUND).settled(), 2, "a is not needed");

    let mut world = World::new(1, &[(1, "ab", "a"), (2, "abc", "abc")]);
    world.adopt("bc", 2);
    world.settled();
    assert_eq!(
        world.after(BOUND).settled(),
        1,
        "two new voters have adopted it, but the only previous one has not"
    );
}

#[tokio::test(start_paused = true)]
async fn a_membership_settles_only_after_its_predecessor() {
    let mut world = World::new(1, &[(1, "abc", "abc"), (2, "bcd", "bcd"), (3, "cde", "cde")]);
    world.adopt("bcd", 2).adopt("d", 3);
    world.settled();
    world.adopt("c", 3);
    world.after(BOUND / 2).settled();
    assert_eq!(world.after(BOUND / 2).state().0, 2, "3 was adopted half a bound ago");
    assert_eq!(world.after(BOUND / 2).settled(), 3, "both waits run at the same time");

    let mut world = World::new(1, &[(1, "abc", "abc"), (2, "bcd", "bcd"), (3, "cde", "cde")]);
    world.adopt("cd", 3);
    world.settled();
    assert_eq!(
        world.after(BOUND * 2).state(),
        (1, "waiting for a, b to adopt 1.2".into()),
        "although 3 itself waits for nothing"
    );
}

#[tokio::test(start_paused = true)]
async fn an_adopted_version_counts_although_the_node_no_longer_reports_it() {
    let mut world = World::new(1, &[(1, "abc", "abc"), (2, "ab", "a")]);
    world.adopt("abc", 2).settled();
    world.reports.clear();
    assert_eq!(world.after(BOUND).settled(), 2);

    let mut world = World::new(1, &[(1, "abc", "abc"), (2, "ab", "a")]);
    world.adopt("abc", 2).settled();
    world.adopt("abc", 1);
    assert_eq!(
        world.after(BOUND).settled(),
        2,
        "a new process reports an old version until it has read its disk"
    );
}

#[tokio::test(start_paused = true)]
async fn a_deleted_pod_counts_as_if_it_had_adopted_everything() {
    let mut world = World::new(1, &[(1, "ab", "a"), (2, "b", "b")]);
    world.adopt("b", 2);
    world.settled();
    assert_eq!(world.after(BOUND).state(), (1, "waiting for a to adopt 1.2".into()));
    assert_eq!(world.remove("a").settled(), 1, "its leases have not expired yet");
    assert_eq!(world.after(BOUND).settled(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_interruption_starts_the_wait_again() {
    let mut world = World::new(1, &[(1, "ab", "a"), (2, "b", "b")]);
    world.adopt("b", 2).remove("a").settled();
    world.alive.insert("a".into());
    assert_eq!(world.after(BOUND / 2).settled(), 1, "the pod exists again");
    world.remove("a");
    assert_eq!(world.after(BOUND / 2).settled(), 1);
    assert_eq!(world.after(BOUND / 2).settled(), 1);
    assert_eq!(world.after(BOUND / 2).settled(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_operator_waits_for_the_full_bound_again() {
    let mut world = World::new(1, &[(1, "abc", "abc"), (2, "ab", "a")]);
    world.adopt("abc", 2).settled();
    world.settling = SettlementTracker::default();
    assert_eq!(world.after(BOUND).settled(), 1);
    assert_eq!(world.after(BOUND).settled(), 2);
}

#[tokio::test(start_paused = true)]
async fn after_a_membership_without_caching_members_no_leases_must_expire() {
    let mut world = World::new(1, &[(2, "ab|c", "a")]);
    world.adopt("ab", 2);
    assert_eq!(world.settled(), 1, "c may still use the former membership");
    assert_eq!(world.adopt("c", 2).settled(), 2);

    let mut world = World::new(1, &[(2, "ab|c", "a")]);
    world.adopt("a", 2);
    world.settled();
    assert_eq!(world.after(BOUND).settled(), 2, "c delays the ring only for one bound");

    let mut world = World::new(1, &[(2, "|ab", "")]);
    assert_eq!(world.adopt("b", 2).settled(), 1);
    assert_eq!(world.after(BOUND).settled(), 2, "the same without any voters");
}

#[tokio::test(start_paused = true)]
async fn after_the_loss_of_the_ledger_a_majority_of_the_current_members_must_adopt() {
    let mut world = World::new(0, &[(2, "abc", "abc")]);
    assert_eq!(world.after(BOUND).state(), (0, "waiting for a, b, c to adopt 1.2".into()));
    world.adopt("ab", 2);
    assert_eq!(world.settled(), 0);
    assert_eq!(world.after(BOUND).settled(), 2);

    let mut world = World::new(0, &[(2, "|abc", "")]);
    world.adopt("a", 2).settled();
    assert_eq!(world.after(BOUND).settled(), 0);
    world.adopt("b", 2).settled();
    assert_eq!(world.after(BOUND).settled(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_first_version_of_a_new_cluster_is_settled() {
    assert_eq!(World::new(1, &[(1, "|abc", "")]).state(), (1, String::new()));
}

#[tokio::test(start_paused = true)]
async fn the_wait_is_the_longest_bound_of_all_valid_leases() {
    let mut world = World::new(1, &[(1, "abc", "abc"), (2, "ab", "a")]);
    world.ledger.longest_bound = BOUND * 4;
    world.adopt("abc", 2).settled();
    assert_eq!(world.after(BOUND).settled(), 1);
    assert_eq!(world.after(BOUND * 3).settled(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_impossible_version_does_not_count_as_adopted() {
    let mut world = World::new(1, &[(1, "abc", "abc"), (2, "ab", "a")]);
    world.adopt("abc", u64::MAX).settled();
    assert_eq!(world.after(BOUND).settled(), 1);
}

/// Catches: a member that caches entries while a coordinator of Removes does not know it.
#[tokio::test(start_paused = true)]
async fn only_a_third_owner_comes_early_and_only_when_all_members_in_effect_know_it() {
    let third = |chain: &[(u64, &str, &str)], adopters: &str| {
        let has_adopted = |uid: &str, version| adopters.contains(uid) && version == v(2);
        chain::third_owner(&World::new(1, chain).ledger, v(1), has_adopted)
    };
    let replaced = [(1, "abd", "abd"), (2, "ab|c", "a")];
    assert_eq!(third(&replaced, "abcd").as_deref(), Some("c"));
    for adopters in ["abc", "abd", "acd", "bcd"] {
        assert_eq!(third(&replaced, adopters), None, "{adopters}");
    }
    for members in ["a|c", "ab|cd", "abd|c"] {
        assert_eq!(third(&[(1, "a", "a"), (2, members, "a")], "abcd"), None, "{members}");
    }
}
