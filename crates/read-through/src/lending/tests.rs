//! A table of cases for each of the rules N2 to N12: what one client is told, and how long a purge waits for it.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use groupcache_cluster::clock::Clock;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::peer::{self, LeaseSecret, PurgeTarget};
use groupcache_cluster::selector::Selector;
use groupcache_cluster::settings::{NearCache, Settings};
use groupcache_cluster::view::View;
use groupcache_ring::{Member, Snapshot, Version};
use groupcache_store::value::Key;
use tokio::time::{Instant, advance, sleep};

use self::Step::*;
use crate::lending::borrower::Borrower;
use crate::lending::group_loans::GroupLoans;
use crate::lending::lender::Lender;
use crate::lending::messages::{Copies, Loan, Notices};
use crate::lending::pending::PendingHolders;

/// `RESUMABLE_LEASE` in milliseconds.
const LEASE: u64 = 900;

/// `MAX_LEASE` in milliseconds.
const PREDECESSOR_LEASE: u64 = 4_000;

const SECRET: LeaseSecret = LeaseSecret([7; 16]);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The client borrows a key of the group `g`.
    Borrow(&'static str),
    BorrowFromOtherGroup(&'static str),
    BorrowWithTag(&'static str),
    /// It borrows more tags than the directory records.
    FillTags,
    /// It starts again, with a new lease.
    Restart,
    /// It moves its first lease to a new stream, with this attempt. The old one stays open.
    Resume(u64),
    /// Another node has received this attempt.
    ResumeElsewhere(u64),
    /// The next steps use the other one of its last two streams.
    SwitchStream,
    /// It borrows more keys than the directory holds.
    FillDirectory,
    /// It sends a heartbeat, and receives the answer.
    Heartbeat,
    /// The same after its token has lost all groups.
    ForbiddenHeartbeat,
    Receive,
    /// It acknowledges all that it has received, and claims more.
    Acknowledge,
    Release,
    /// Its stream closes without a release.
    Close,
    /// The node purges a key of `g`.
    Purge(&'static str),
    PurgeTag(&'static str),
    Flush,
    Wait(u64),
}

/// A lender with one client.
struct World {
    lender: Arc<Lender>,
    client: Option<Borrower>,
    other_stream: Option<Borrower>,
    /// What the client has received: keys, "flush", "recall", "renewed", "refused" and "not resumed".
    told: Vec<String>,
    last_lease: Duration,
    last_loan: Option<Loan>,
    last_invalidation: u64,
    last_purge: PendingHolders,
}

impl World {
    /// The client has no lease yet.
    fn with_leases(leases: Arc<Leases>) -> Self {
        let lender = Lender::new(leases);
        World {
            client: Some(Borrower::new(lender.clone(), SECRET)),
            lender,
            other_stream: None,
            told: Vec::new(),
            last_lease: Duration::ZERO,
            last_loan: None,
            last_invalidation: 0,
            last_purge: PendingHolders::default(),
        }
    }

    /// The client has got a lease, and then these steps were taken.
    async fn after(steps: &[Step]) -> Self {
        let mut world = World::with_leases(Leases::standalone());
        world.run(&[Heartbeat]).await;
        world.told.clear();
        world.run(steps).await;
        world
    }

    async fn run(&mut self, steps: &[Step]) {
        for step in steps {
            match *step {
                Borrow(key) => self.borrow("g", key, None),
                BorrowFromOtherGroup(key) => self.borrow("other", key, None),
                BorrowWithTag(tag) => self.borrow("g", "tagged", Some(tag)),
                FillTags => {
                    self.lender.set_budget(4 << 10);
                    (0..100).for_each(|n| self.borrow("g", "tagged", Some(&n.to_string())));
                }
                Restart => {
                    self.client = Some(Borrower::new(self.lender.clone(), LeaseSecret([8; 16])));
                    self.client().heartbeat(|_| false);
                    self.receive();
                    self.told.clear();
                }
                Resume(attempt) => {
                    match Borrower::resume(
                        self.lender.clone(),
                        peer::Resume { secret: SECRET, attempt },
                        |_| false,
                    ) {
                        Some(stream) => self.other_stream = self.client.replace(stream),
                        None => self.told.push("not resumed".into()),
                    }
                }
                ResumeElsewhere(attempt) => {
                    self.lender.release_moved(peer::Resume { secret: SECRET, attempt });
                }
                SwitchStream => std::mem::swap(&mut self.client, &mut self.other_stream),
                PurgeTag(tag) => self
                    .purge(&PurgeTarget::Matching(Selector::new(vec![tag.to_owned()], Vec::new()).unwrap())),
                FillDirectory => {
                    self.lender.set_budget(1 << 10);
                    (0..100).for_each(|n| self.borrow("g", &format!("filler-{n}"), None));
                }
                Heartbeat | ForbiddenHeartbeat => {
                    self.client().heartbeat(|_| matches!(step, ForbiddenHeartbeat));
                    self.receive();
                }
                Receive => self.receive(),
                Acknowledge => self.client().acknowledge(u64::MAX),
                Release => self.client().release(),
                Close => self.client = None,
                Purge(key) => self.purge(&PurgeTarget::Keys([Key::new(key, 100).unwrap()].into())),
                Flush => self.purge(&PurgeTarget::Group),
                Wait(millis) => sleep(Duration::from_millis(millis)).await,
            }
        }
    }

    fn client(&mut self) -> &mut Borrower {
        self.client.as_mut().unwrap()
    }

    fn borrow(&mut self, group: &str, key: &str, tag: Option<&str>) {
        self.last_loan = self
            .client()
            .lend(group, key.as_bytes(), tag.into_iter(), |sequence, _| Some(Loan { sequence, ttl: None }));
    }

    fn purge(&mut self, what: &PurgeTarget) {
        self.last_purge = PendingHolders::default();
        self.lender.invalidate("g", what, &mut self.last_purge);
    }

    fn receive(&mut self) {
        let polled = self.client().poll_notices(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(Notices { invalidations, renewal }) = polled else { return };
        for invalidation in invalidations {
            self.last_invalidation = invalidation.sequence;
            self.told.push(match invalidation.copies {
                Copies::Purged { what: PurgeTarget::Keys(keys), .. } => {
                    String::from_utf8(keys[0].as_bytes().to_vec()).unwrap()
                }
                Copies::Purged { .. } => "flush".into(),
                Copies::Below(_) => "recall".into(),
            });
        }
        if let Some(renewal) = renewal {
            self.last_lease = renewal.lease;
            self.told.push(if renewal.lease.is_zero() { "refused" } else { "renewed" }.into());
        }
    }
}

async fn millis_of(future: impl Future<Output = ()>) -> u64 {
    let start = Instant::now();
    future.await;
    start.elapsed().as_millis() as u64
}

/// Checks what the client has received after each list of steps.
async fn check_told(cases: &[(&[Step], &[&str])]) {
    for (steps, expected) in cases {
        assert_eq!(World::after(steps).await.told, *expected, "{steps:?}");
    }
}

/// Checks how much longer the last purge of each list of steps waits, in milliseconds.
async fn check_waits(cases: &[(&[Step], u64)]) {
    for (steps, expected) in cases {
        let mut pending = World::after(steps).await.last_purge;
        assert_eq!(pending.remaining(Instant::now()), Duration::from_millis(*expected), "{steps:?}");
        assert_eq!(millis_of(pending.wait(&Clock::runtime())).await, *expected, "{steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn n2_a_purge_reaches_the_holders_of_its_key_and_a_flush_those_of_its_group() {
    check_told(&[
        (&[Borrow("a"), Purge("a"), Receive], &["a"]),
        (&[Borrow("a"), Purge("b"), Receive], &[]),
        (&[BorrowFromOtherGroup("a"), Purge("a"), Receive], &[]),
        (&[Borrow("a"), Flush, Receive], &["flush"]),
        (&[BorrowFromOtherGroup("a"), Flush, Receive], &[]),
        (&[Borrow("a"), Borrow("b"), Purge("b"), Flush, Purge("a"), Receive], &["b", "flush", "a"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n2_an_invalidation_has_a_higher_sequence_than_exactly_the_earlier_loans() {
    let cases: &[(&[Step], bool)] = &[
        (&[Borrow("a"), Purge("a"), Receive], true),
        (&[Borrow("a"), Flush, Receive], true),
        (&[Borrow("a"), Purge("a"), Borrow("a"), Receive], false),
        (&[Borrow("a"), Flush, Borrow("a"), Receive], false),
        (&[Borrow("a"), Purge("a"), Borrow("a"), Purge("a"), Receive], true),
    ];
    for (steps, covers_last_loan) in cases {
        let world = World::after(steps).await;
        assert_eq!(
            world.last_invalidation > world.last_loan.unwrap().sequence,
            *covers_last_loan,
            "{steps:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn n3_a_holder_stays_recorded_until_it_acknowledges_or_its_lease_ends() {
    check_waits(&[
        (&[Borrow("a"), Purge("a"), Purge("a")], LEASE),
        (&[Borrow("a"), Purge("a"), Receive, Purge("a")], LEASE),
        (&[Borrow("a"), Purge("a"), Receive, Acknowledge, Purge("a")], 0),
        // The acknowledgement is for the first loan only.
        (&[Borrow("a"), Purge("a"), Receive, Borrow("a"), Acknowledge, Purge("a")], LEASE),
        (&[Borrow("a"), Purge("a"), Receive, Borrow("a"), Purge("a"), Acknowledge, Purge("a")], LEASE),
        (&[Borrow("a"), Flush, Receive, Acknowledge, Purge("a")], LEASE),
        (&[Borrow("a"), Close, Purge("a")], LEASE),
        (&[Borrow("a"), Close, Wait(LEASE), Purge("a")], 0),
        (&[Borrow("a"), Release, Purge("a")], 0),
        (&[Borrow("a"), FillDirectory, Receive, Purge("a")], LEASE),
        (&[Borrow("a"), FillDirectory, Receive, Acknowledge, FillDirectory, Purge("a")], 0),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n4_a_purge_waits_for_the_acknowledgement_or_the_lease_that_the_holder_had() {
    check_waits(&[
        (&[Borrow("a"), Purge("b")], 0),
        (&[Borrow("a"), Purge("a")], LEASE),
        (&[Borrow("a"), Flush], LEASE),
        (&[Borrow("a"), Wait(300), Purge("a")], LEASE - 300),
        (&[Borrow("a"), Wait(300), Heartbeat, Purge("a")], LEASE),
        (&[Borrow("a"), Purge("a"), Wait(300), Heartbeat], LEASE - 300),
        (&[Borrow("a"), Purge("a"), Receive, Acknowledge], 0),
        // It cannot acknowledge what it has not received.
        (&[Borrow("a"), Purge("a"), Acknowledge], LEASE),
        (&[Borrow("a"), Purge("a"), Release], 0),
        (&[Borrow("a"), Purge("a"), Close], LEASE),
    ])
    .await;
}

/// The leases of a node that is its own voter, and has just renewed its lease.
fn leases_with_renewal(length: Duration) -> Arc<Leases> {
    let version = Version::new(1, 1);
    let snapshot = Snapshot::new("u", version, version, vec!["a".into()], vec![Member::active("a", "a:1")]);
    let leases = Leases::new(Clock::runtime());
    leases.set_bounds(length, length);
    leases.adopt(&Arc::new(View::new("a", Arc::new(snapshot.unwrap()))), || ());
    let term = leases.heartbeat_plan().unwrap().term;
    leases.add_lease("a", term, Instant::now(), length, || (), |_| ());
    leases
}

#[tokio::test(start_paused = true)]
async fn n5_the_lease_of_a_client_ends_before_that_of_its_node() {
    // What is left of the node's lease, and what the client is told: 1/64 less, for the drift of its clock.
    for (own, granted) in [(9_000, 885), (LEASE, 885), (640, 630), (0, 0)] {
        let leases = leases_with_renewal(Duration::from_secs(10));
        advance(leases.remaining(Instant::now()) - Duration::from_millis(own)).await;
        let mut world = World::with_leases(leases);
        world.run(&[Heartbeat, Borrow("a"), Purge("a")]).await;
        assert_eq!(world.last_lease.as_millis(), granted, "{own}");
        assert_eq!(world.last_purge.remaining(Instant::now()), Duration::from_millis(own.min(LEASE)));
    }
}

#[tokio::test(start_paused = true)]
async fn n6_a_renewal_follows_all_invalidations() {
    check_told(&[
        (&[Borrow("a"), Purge("a"), Heartbeat], &["a", "renewed"]),
        (&[Borrow("a"), Purge("a"), Heartbeat, Heartbeat], &["a", "renewed", "refused"]),
        (&[Borrow("a"), Purge("a"), Heartbeat, Acknowledge, Heartbeat], &["a", "renewed", "renewed"]),
        (&[Release, Heartbeat], &["refused"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_has_lost_a_group_gets_its_next_lease_without_copies() {
    check_told(&[
        (&[Borrow("a"), Wait(LEASE - 1), ForbiddenHeartbeat], &["refused"]),
        (&[Borrow("a"), Wait(LEASE), ForbiddenHeartbeat], &["recall", "renewed"]),
        (&[ForbiddenHeartbeat], &["renewed"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n7_a_node_that_stops_recalls_all_copies_and_waits_for_their_holders() {
    // The steps before the stop, those during it, how long it takes, and what the client is told.
    type Case = (&'static [Step], &'static [Step], u64, &'static [&'static str]);
    let cases: &[Case] = &[
        (&[], &[Receive], 0, &[]),
        (&[Borrow("a")], &[Wait(100), Receive, Acknowledge], 100, &["recall"]),
        (&[Borrow("a")], &[Wait(100), Release], 100, &[]),
        (&[Borrow("a")], &[Wait(100), Heartbeat], LEASE, &["recall", "refused"]),
        (&[Borrow("a"), Wait(300), Close], &[], LEASE - 300, &[]),
        // It is too late for a loan, so the purge finds no holder.
        (&[], &[Borrow("a"), Purge("a"), Receive], 0, &[]),
    ];
    for (before, during, millis, told) in cases {
        let mut world = World::after(before).await;
        let lender = world.lender.clone();
        let (took, ()) = tokio::join!(biased; millis_of(lender.stop()), world.run(during));
        assert_eq!(took, *millis, "{before:?}, {during:?}");
        assert_eq!(world.told, *told, "{before:?}, {during:?}");
        assert_eq!(lender.stats().loans, u64::from(!before.is_empty()), "{before:?}, {during:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn n8_a_new_process_waits_for_the_clients_of_its_predecessor() {
    // Whether the group lends, the age of the process, and how long a purge waits.
    for (lends, uptime, millis) in [
        (true, 0, PREDECESSOR_LEASE),
        (true, 1_500, PREDECESSOR_LEASE - 1_500),
        (true, PREDECESSOR_LEASE, 0),
        (false, 0, 0),
    ] {
        let near_cache = if lends { NearCache::Leased } else { NearCache::Unleased };
        let loans = GroupLoans::new(&Settings { near_cache, ..Settings::new("g", 1) });
        loans.set_lender(Lender::new(Leases::new(Clock::runtime())));
        sleep(Duration::from_millis(uptime)).await;
        let mut pending = loans.invalidate(&Settings::new("g", 1 << 20), &PurgeTarget::Group);
        assert_eq!(millis_of(pending.wait(&Clock::runtime())).await, millis, "{lends}, {uptime}");
    }
}

#[tokio::test(start_paused = true)]
async fn n2_the_purge_of_a_tag_waits_only_for_its_holders() {
    check_waits(&[
        (&[BorrowWithTag("t"), PurgeTag("t")], LEASE),
        (&[BorrowWithTag("t"), PurgeTag("u")], 0),
        (&[Borrow("t"), PurgeTag("t")], 0),
        (&[BorrowWithTag("t"), PurgeTag("t"), Receive, PurgeTag("t")], LEASE),
        (&[BorrowWithTag("t"), PurgeTag("t"), Receive, Acknowledge, PurgeTag("t")], 0),
        (&[FillTags, BorrowWithTag("t"), PurgeTag("u"), Receive, Acknowledge, PurgeTag("t")], LEASE),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n10_an_expired_lease_delays_nothing_and_misses_nothing() {
    check_waits(&[
        (&[Borrow("a"), Close, Purge("a")], LEASE),
        (&[Borrow("a"), Wait(LEASE), Purge("a")], 0),
        (&[Borrow("a"), Wait(60_000), Heartbeat, Purge("a")], LEASE),
    ])
    .await;
    check_told(&[
        (&[Borrow("a"), Wait(60_000), Heartbeat], &["renewed"]),
        (&[Borrow("a"), Wait(60_000), Purge("a"), Heartbeat], &["a", "renewed"]),
        (&[Wait(60_000), Borrow("a"), Flush, Heartbeat], &["flush", "renewed"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n11_a_resumed_lease_starts_with_all_that_is_unacknowledged() {
    check_told(&[
        (&[Borrow("a"), Close, Wait(20_000), Resume(1), Heartbeat], &["renewed"]),
        (&[Borrow("a"), Close, Wait(31_000), Resume(1)], &["not resumed"]),
        (
            &[Borrow("a"), Purge("a"), Receive, Close, Flush, Resume(1), Heartbeat],
            &["a", "a", "flush", "renewed"],
        ),
        (&[Borrow("a"), Purge("a"), Receive, Acknowledge, Resume(1), Heartbeat], &["a", "renewed"]),
        (&[Borrow("a"), Resume(1), Purge("a"), SwitchStream, Heartbeat], &["refused"]),
    ])
    .await;
    check_waits(&[
        (&[Borrow("a"), Close, Purge("a"), Resume(1), Receive, Acknowledge], 0),
        (&[Borrow("a"), Resume(1), SwitchStream, Release, Close, Purge("a")], LEASE),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n11_a_recall_replaces_lost_invalidations_that_were_too_many_to_keep() {
    let mut world = World::after(&[Borrow("a")]).await;
    world.lender.set_budget(8 << 10);
    world.run(&[Purge("a"), Receive].repeat(100)).await;
    assert_eq!(std::mem::take(&mut world.told), ["a"; 100]);
    world.run(&[Resume(1), Receive]).await;
    assert_eq!(world.told[0], "recall");
}

#[tokio::test(start_paused = true)]
async fn n11_a_stream_with_fewer_rights_releases_the_lease() {
    let mut world = World::after(&[Borrow("a"), Purge("a")]).await;
    let request = peer::Resume { secret: SECRET, attempt: 1 };
    assert!(Borrower::resume(world.lender.clone(), request, |group| group == "g").is_none());
    assert!(world.last_purge.remaining(Instant::now()).is_zero());
}

#[tokio::test(start_paused = true)]
async fn n12_an_attempt_at_another_node_releases_the_lease_unless_it_is_late() {
    check_waits(&[
        (&[Borrow("a"), Purge("a"), ResumeElsewhere(1)], 0),
        (&[Borrow("a"), Resume(2), ResumeElsewhere(1), Purge("a")], LEASE),
    ])
    .await;
    check_told(&[
        (&[Borrow("a"), ResumeElsewhere(1), Resume(2)], &["not resumed"]),
        (&[Borrow("a"), Resume(2), Resume(1), Heartbeat], &["not resumed", "renewed"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_new_holder_does_not_inherit_the_records_of_its_id() {
    check_waits(&[(&[Borrow("a"), Release, Restart, Borrow("b"), Purge("a")], 0)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_hundred_clients_keep_the_same_ten_thousand_keys_in_two_mebibytes() {
    let mut world = World::with_leases(Leases::standalone());
    // What a node of 128 MiB has.
    world.lender.set_budget(2 << 20);
    let keys: Vec<String> = (0..10_000).map(|n| n.to_string()).collect();
    for _ in 0..100 {
        world.run(&[Restart]).await;
        for key in &keys {
            world.borrow("g", key, None);
        }
    }
    world.run(&[Purge("7")]).await;
    let stats = world.lender.stats();
    assert_eq!((stats.loans, stats.recalls, stats.invalidations), (1_000_000, 0, 100));
}
