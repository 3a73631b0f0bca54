//! Tests the lease guarantee: once a Remove has waited for the time that the voters reported, a fenced node serves
//! nothing.
//!
//! Messages are delayed, processes restart, the bound changes, and clock rates differ by up to 1/64.

use std::collections::BTreeSet;

use groupcache_ring::{Member, Snapshot};
use proptest::prelude::*;

use super::*;

/// The node that requests a lease. It is not a voter.
const LEASE_HOLDER: &str = "x";

/// Clocks run at this speed, or faster by one or two of these parts.
const TRUE_SPEED: u64 = 128;

const FIRST_BOUND: Duration = Duration::from_secs(1);

/// The largest error from calculating in whole nanoseconds.
const ROUNDING: Duration = Duration::from_micros(1);

/// The maximum number of messages that are in flight at the same time.
const MAX_MESSAGES: usize = 32;

#[derive(Clone, Debug)]
enum LeaseEvent {
    /// The node asks a voter for a renewal.
    SendHeartbeat(usize),
    /// The message that was sent this many messages before the last one arrives.
    DeliverMessage(usize),
    /// A Remove fences the node on the voters whose bits are set.
    Fence(u8),
    /// A Remove unfences the node.
    Unfence(usize),
    /// A voter restarts.
    RestartVoter(usize),
    /// A voter, or the node itself if the index is the last one, gets another bound.
    ChangeBound(usize, u64),
    WaitMillis(u64),
}

fn step() -> impl Strategy<Value = LeaseEvent> {
    let change = prop_oneof![
        (0..5usize).prop_map(LeaseEvent::RestartVoter),
        (0..6usize, prop::sample::select(vec![300, 1_000, 4_000]))
            .prop_map(|(node, millis)| LeaseEvent::ChangeBound(node, millis)),
    ];
    prop_oneof![
        6 => (0..5usize).prop_map(LeaseEvent::SendHeartbeat),
        10 => (0..3usize).prop_map(LeaseEvent::DeliverMessage),
        2 => any::<u8>().prop_map(LeaseEvent::Fence),
        1 => (0..4usize).prop_map(LeaseEvent::Unfence),
        1 => change,
        4 => (0..400u64).prop_map(LeaseEvent::WaitMillis),
    ]
}

/// The clock of one node, with its own speed.
#[derive(Clone, Copy)]
struct TestClock {
    epoch: Instant,
    speed: u64,
}

impl TestClock {
    fn at(&self, time: Duration) -> Instant {
        self.epoch + Duration::from_nanos(time.as_nanos() as u64 * self.speed / TRUE_SPEED)
    }

    /// The earliest true time at which the clock shows `instant`.
    fn when(&self, instant: Instant) -> Duration {
        let shown = instant.saturating_duration_since(self.epoch).as_nanos() as u64;
        Duration::from_nanos((shown * TRUE_SPEED).div_ceil(self.speed))
    }
}

enum Message {
    Heartbeat { to: usize, term: u64, sent: Instant, bound: Duration },
    Lease { by: usize, term: u64, sent: Instant, length: Duration },
}

struct Remove {
    id: RemoveId,
    fenced_by: BTreeSet<usize>,
    /// When the time that the voters reported has passed by the coordinator's clock.
    due: Duration,
}

struct World {
    time: Duration,
    view: Arc<View>,
    names: Vec<String>,
    voters: Vec<(TestClock, Voter)>,
    /// By voter, the bounds that its process gets: the current one, and the longest one that it ever had.
    bounds: Vec<(Duration, Duration)>,
    lease_holder: (TestClock, LeaseHolder),
    coordinator: TestClock,
    messages: Vec<Message>,
    removes: Vec<Remove>,
    /// How many Removes have succeeded, to check that the test covers anything.
    succeeded: u64,
}

fn view(me: &str, names: &[String]) -> Arc<View> {
    let all = names.iter().map(String::as_str).chain([LEASE_HOLDER]);
    let members = all.map(|name| Member::active(name, format!("{name}:1"))).collect();
    let version = Version::new(1, 1);
    Arc::new(View::new(me, Arc::new(Snapshot::new("u", version, version, names.to_vec(), members).unwrap())))
}

impl World {
    fn new(count: usize, speeds: &[u64]) -> Self {
        let epoch = Instant::now();
        let clock = |at: usize| TestClock { epoch, speed: speeds[at] };
        let names: Vec<_> = (0..count).map(|n| format!("g{n}")).collect();
        let voters: Vec<_> =
            (0..count).map(|n| (clock(n), Voter::new(clock(n).at(Duration::ZERO), FIRST_BOUND))).collect();
        let mut lease_holder = LeaseHolder::new(FIRST_BOUND);
        lease_holder.adopt_at(&view(LEASE_HOLDER, &names), Instant::now());
        World {
            // A predecessor's renewals have expired.
            time: FIRST_BOUND * 2,
            view: view("g0", &names),
            names,
            voters,
            bounds: vec![(FIRST_BOUND, FIRST_BOUND); count],
            lease_holder: (clock(5), lease_holder),
            coordinator: clock(6),
            messages: Vec::new(),
            removes: Vec::new(),
            succeeded: 0,
        }
    }

    fn apply(&mut self, step: &LeaseEvent) {
        match *step {
            LeaseEvent::SendHeartbeat(to) if to < self.voters.len() && self.messages.len() < MAX_MESSAGES => {
                let (clock, lease_holder) = &self.lease_holder;
                let Some(plan) = lease_holder.heartbeat_plan() else { return };
                let sent = clock.at(self.time);
                let bound = lease_holder.bound();
                self.messages.push(Message::Heartbeat { to, term: plan.term, sent, bound });
            }
            LeaseEvent::DeliverMessage(back) if back < self.messages.len() => {
                let message = self.messages.remove(self.messages.len() - 1 - back);
                self.deliver(&message);
            }
            LeaseEvent::Fence(set) => self.fence(set),
            LeaseEvent::Unfence(at) if at < self.removes.len() => {
                let remove = self.removes.remove(at);
                for voter in remove.fenced_by {
                    let (clock, voter) = &mut self.voters[voter];
                    voter.unfence(remove.id, &[LEASE_HOLDER.to_owned()], clock.at(self.time));
                }
            }
            LeaseEvent::RestartVoter(at) if at < self.voters.len() => {
                let (clock, voter) = &mut self.voters[at];
                let (bound, longest) = self.bounds[at];
                *voter = Voter::new(clock.at(self.time), FIRST_BOUND);
                voter.set_bounds(bound, longest);
            }
            LeaseEvent::ChangeBound(at, millis) => {
                let bound = Duration::from_millis(millis);
                match self.voters.get_mut(at) {
                    Some((_, voter)) => {
                        let longest = self.bounds[at].1.max(bound);
                        voter.set_bounds(bound, longest);
                        self.bounds[at] = (bound, longest);
                    }
                    None => self.lease_holder.1.set_bound(bound),
                }
            }
            LeaseEvent::WaitMillis(millis) => self.wait(Duration::from_millis(millis)),
            _ => {}
        }
    }

    fn deliver(&mut self, message: &Message) {
        match *message {
            Message::Heartbeat { to, term, sent, bound } => {
                let (clock, voter) = &mut self.voters[to];
                let outcome = voter.answer_heartbeat(
                    LEASE_HOLDER.into(),
                    self.view.version(),
                    &self.view,
                    clock.at(self.time),
                );
                if let HeartbeatOutcome::Granted(length) = outcome {
                    self.messages.push(Message::Lease { by: to, term, sent, length: length.min(bound) });
                }
            }
            Message::Lease { by, term, sent, length } => {
                let (clock, lease_holder) = &mut self.lease_holder;
                lease_holder.add_lease_at(&self.names[by], term, sent, length, clock.at(self.time), || {});
                lease_holder.acquire(clock.at(self.time));
                lease_holder.update_coverage();
            }
        }
    }

    fn fence(&mut self, set: u8) {
        let fenced_by: BTreeSet<_> = (0..self.voters.len()).filter(|at| set >> at & 1 == 1).collect();
        if fenced_by.len() < self.view.snapshot().as_previous().blocking() {
            return;
        }
        let id = RemoveId(u64::from(set) << 32 | self.time.as_millis() as u64);
        let mut leases_end = self.coordinator.at(self.time);
        for at in &fenced_by {
            let (clock, voter) = &mut self.voters[*at];
            let remaining = voter.fence(id, &[LEASE_HOLDER.to_owned()], clock.at(self.time));
            leases_end = leases_end.max(self.coordinator.at(self.time) + remaining);
        }
        self.removes.push(Remove { id, fenced_by, due: self.coordinator.when(leases_end) });
    }

    /// Lets time pass. Each Remove that becomes due meanwhile is confirmed at that moment.
    fn wait(&mut self, time: Duration) {
        let end = self.time + time;
        loop {
            let next = self.removes.iter().enumerate().min_by_key(|(_, remove)| remove.due);
            let Some((at, due)) = next.map(|(at, remove)| (at, remove.due)).filter(|(_, due)| *due <= end)
            else {
                break;
            };
            self.time = self.time.max(due);
            let remove = self.removes.remove(at);
            self.confirm(&remove);
        }
        self.time = end;
    }

    fn confirm(&mut self, remove: &Remove) {
        let confirmed = remove.fenced_by.iter().filter(|at| {
            let (clock, voter) = &mut self.voters[**at];
            voter.confirm(remove.id, clock.at(self.time)).contains(&LEASE_HOLDER.to_owned())
        });
        if confirmed.count() < self.view.snapshot().as_previous().blocking() {
            return;
        }
        self.succeeded += 1;
        let (clock, lease_holder) = &self.lease_holder;
        let now = clock.at(self.time);
        let excess =
            lease_holder.covered_until().map_or(Duration::ZERO, |until| until.saturating_duration_since(now));
        assert!(
            excess <= ROUNDING,
            "fenced by {:?}, but serves copies for another {excess:?}",
            remove.fenced_by
        );
    }
}

fn run(count: usize, speeds: &[u64], steps: &[LeaseEvent]) -> u64 {
    let mut world = World::new(count, speeds);
    for step in steps {
        world.apply(step);
    }
    world.succeeded
}

fn speeds() -> impl Strategy<Value = Vec<u64>> {
    prop::collection::vec(TRUE_SPEED..=TRUE_SPEED + TRUE_SPEED / 64, 7)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1600, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_fenced_node_serves_nothing_despite_restarts_and_new_bounds(
        count in prop::sample::select(vec![1, 3, 5]), speeds in speeds(), steps in prop::collection::vec(step(), 20..150)
    ) {
        run(count, &speeds, &steps);
    }
}

/// Under a lower bound the next renewal is shorter, but the previous one is still valid, and a Remove must wait for it.
#[test]
fn a_remove_waits_for_an_earlier_lease_with_a_longer_bound() {
    let steps = [
        LeaseEvent::SendHeartbeat(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::ChangeBound(0, 400),
        LeaseEvent::ChangeBound(5, 400),
        LeaseEvent::SendHeartbeat(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::Fence(1),
        LeaseEvent::WaitMillis(1_100),
    ];
    assert_eq!(run(1, &[TRUE_SPEED; 7], &steps), 1);
}

/// Fails if a restarted voter withholds renewals only for its current bound.
#[test]
fn a_remove_waits_for_a_longer_lease_of_a_previous_process() {
    let steps = [
        LeaseEvent::SendHeartbeat(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::ChangeBound(0, 300),
        LeaseEvent::RestartVoter(0),
        LeaseEvent::Fence(1),
        LeaseEvent::WaitMillis(1_100),
    ];
    assert_eq!(run(1, &[TRUE_SPEED; 7], &steps), 1);
}

/// Fails if a voter withholds renewals only for the latest bound that it received. The ledger may have been lost, and
/// with it an earlier, longer bound.
#[test]
fn a_restarted_voter_waits_for_the_longest_bound_it_ever_had() {
    let started_at = Instant::now();
    let second = Duration::from_secs(1);
    let mut voter = Voter::new(started_at, second);
    voter.set_bounds(second, 60 * second);
    voter.set_bounds(second, second);
    let names = [LEASE_HOLDER.to_owned()];
    assert!(voter.fence(RemoveId(1), &names, started_at + 2 * second) > 58 * second);
    assert_eq!(voter.fence(RemoveId(1), &names, started_at + 61 * second), Duration::ZERO);
}

/// Fails if a fence lasts for a few of the current bounds, although an earlier renewal is valid for longer.
#[test]
fn a_fence_lasts_until_the_last_lease_has_expired() {
    let names = vec!["g0".to_owned()];
    let fenced = vec![LEASE_HOLDER.to_owned()];
    let view = view("g0", &names);
    let started_at = Instant::now();
    let second = Duration::from_secs(1);
    let mut voter = Voter::new(started_at, 60 * second);
    let now = started_at + 62 * second;
    assert!(matches!(
        voter.answer_heartbeat(LEASE_HOLDER.into(), view.version(), &view, now),
        HeartbeatOutcome::Granted(_)
    ));
    // All other nodes have adopted a shorter bound, and no membership names the longer one any more.
    voter.set_bounds(second, second);
    let remaining = voter.fence(RemoveId(1), &fenced, now);
    assert!(remaining > 59 * second, "{remaining:?}");
    assert_eq!(voter.confirm(RemoveId(1), now + second), fenced);
    assert_eq!(voter.confirm(RemoveId(1), now + remaining + second), fenced);
}

/// Fails if a process uses the default bound for as long as it lives.
#[tokio::test(start_paused = true)]
async fn a_short_bound_replaces_the_default_for_startup_delay_and_fences() {
    let second = Duration::from_secs(1);
    let fenced = [LEASE_HOLDER.to_owned()];
    let fence = |leases: &Leases| leases.fence(RemoveId(1), &fenced, false);
    let leases = Leases::new(Clock::runtime());
    assert!(fence(&leases) > DEFAULT_BOUND, "the bound of its predecessor is unknown");
    let leases = Leases::new(Clock::runtime());
    leases.set_bounds(second, second);
    assert_eq!(fence(&leases), second + second / 64);
    tokio::time::advance(second * 3 + second / 32).await;
    assert_eq!(leases.fenced(), 0, "the fence has expired");
}

/// Fails if a node that missed the version with the lower bound keeps a longer lease: its voter may have restarted, and
/// know only the lower bound.
#[test]
fn a_lease_with_a_longer_bound_ends_with_the_next_view() {
    let names: Vec<_> = (0..3).map(|n| format!("g{n}")).collect();
    let view = view(LEASE_HOLDER, &names);
    let now = Instant::now();
    let second = Duration::from_secs(1);
    // Until when two renewals, one from each view, allow the node to serve. `next`: the bound of the second view.
    let covered = |next: Duration| {
        let mut lease_holder = LeaseHolder::new(60 * second);
        lease_holder.adopt_at(&view, now);
        let term = lease_holder.heartbeat_plan().unwrap().term;
        lease_holder.add_lease_at("g0", term, now, 60 * second, now, || {});
        lease_holder.set_bound(next);
        lease_holder.adopt_at(&view, now);
        let term = lease_holder.heartbeat_plan().unwrap().term;
        lease_holder.add_lease_at("g1", term, now, next, now, || {});
        lease_holder.update_coverage()
    };
    assert_eq!(covered(second), None);
    assert_eq!(covered(60 * second), Some(now + 60 * second));
    assert_eq!(covered(90 * second), Some(now + 60 * second));
}

/// A node that knows a higher bound before its voter does must not serve for longer than the voter assumes.
#[test]
fn a_lease_lasts_no_longer_than_its_voter_assumes() {
    let steps = [
        LeaseEvent::ChangeBound(5, 4_000),
        LeaseEvent::SendHeartbeat(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::DeliverMessage(0),
        LeaseEvent::Fence(1),
        LeaseEvent::WaitMillis(1_100),
    ];
    assert_eq!(run(1, &[TRUE_SPEED; 7], &steps), 1);
}

/// Catches: a release that is applied to the node's name instead of its process.
#[test]
fn a_release_ends_the_wait_only_for_the_process_that_sent_it() {
    let view = view("a", &["a".to_owned()]);
    let started = Instant::now();
    let mut voter = Voter::new(started, FIRST_BOUND);
    let now = started + 2 * FIRST_BOUND;
    let [old, new] = [1, 2].map(|boot| Process { node: LEASE_HOLDER, boot });
    let is_granted = |voter: &mut Voter, process| {
        matches!(voter.answer_heartbeat(process, view.version(), &view, now), HeartbeatOutcome::Granted(_))
    };
    let wait = |voter: &mut Voter| {
        let nodes = [LEASE_HOLDER.to_owned()];
        let wait = voter.fence(RemoveId(1), &nodes, now);
        voter.unfence(RemoveId(1), &nodes, now);
        wait
    };
    assert!(is_granted(&mut voter, old));
    assert!(wait(&mut voter) >= FIRST_BOUND);
    voter.release(old);
    assert!(!is_granted(&mut voter, old), "a delayed heartbeat");
    assert_eq!(wait(&mut voter), Duration::ZERO);

    assert!(is_granted(&mut voter, new));
    voter.release(old);
    assert!(wait(&mut voter) >= FIRST_BOUND, "a delayed release");

    assert!(is_granted(&mut voter, LEASE_HOLDER.into()));
    voter.release(new);
    voter.release(LEASE_HOLDER.into());
    assert!(wait(&mut voter) >= FIRST_BOUND, "a process without a boot id");
}

#[tokio::test(start_paused = true)]
async fn a_released_lease_is_never_renewed() {
    let leases = Leases::new(Clock::runtime());
    leases.adopt(&view(LEASE_HOLDER, &["a".to_owned()]), || {});
    let term = leases.heartbeat_plan().unwrap().term;
    let renew = |term| leases.add_lease("a", term, leases.clock().now(), FIRST_BOUND, || {}, |_| {});
    renew(term);
    assert!(leases.serves_now());
    let mut has_expired = false;
    leases.release(|| has_expired = true);
    (term..term + 3).for_each(renew);
    assert!(has_expired && !leases.serves_now() && leases.heartbeat_plan().is_none());
}

#[tokio::test]
async fn only_another_process_makes_removes_wait_for_a_released_member_again() {
    let leases = Leases::new(Clock::runtime());
    let [old, new] = [1, 2].map(|boot| Process { node: LEASE_HOLDER, boot });
    leases.note_released(old);
    leases.note_alive(old);
    assert!(leases.is_unresponsive(LEASE_HOLDER));
    leases.note_alive(new);
    assert!(!leases.is_unresponsive(LEASE_HOLDER));
}

#[tokio::test(start_paused = true)]
async fn no_call_waits_for_a_renewal_after_a_pause_of_the_clock_has_ended_the_lease() {
    let leases = Leases::new(Clock::runtime());
    leases.adopt(&view(LEASE_HOLDER, &["a".to_owned()]), || {});
    let term = leases.heartbeat_plan().unwrap().term;
    let sent = leases.clock().now();
    leases.add_lease("a", term, sent, FIRST_BOUND, || {}, |_| {});
    leases.check_clock("a", Duration::ZERO, sent, || {});
    leases.adopt(&view(LEASE_HOLDER, &["a".to_owned(), "b".to_owned()]), || {});
    assert!(leases.are_awaited());

    leases.check_clock("a", Duration::from_secs(60), sent, || {});

    assert!(!leases.are_awaited() && !leases.renewal_wait().has_begun());
}

/// The holder of a lease from the only voter, `g0`, that expires [`FIRST_BOUND`] after `start`.
fn holder_since(start: Instant, view: &Arc<View>) -> LeaseHolder {
    let mut lease_holder = LeaseHolder::new(FIRST_BOUND);
    lease_holder.adopt_at(view, start);
    let term = lease_holder.heartbeat_plan().unwrap().term;
    lease_holder.add_lease_at("g0", term, start, FIRST_BOUND, start, || {});
    assert!(lease_holder.acquire(start).is_some());
    lease_holder
}

#[test]
fn a_renewal_or_a_view_first_ends_a_lease_that_has_expired() {
    let view = view(LEASE_HOLDER, &["g0".to_owned()]);
    let start = Instant::now();
    for (now, is_late) in [(start + FIRST_BOUND / 2, false), (start + FIRST_BOUND, true)] {
        let mut renewed = holder_since(start, &view);
        let term = renewed.heartbeat_plan().unwrap().term;
        let mut has_expired = false;
        renewed.add_lease_at("g0", term, now, FIRST_BOUND, now, || has_expired = true);
        assert_eq!(has_expired, is_late);
        assert_eq!(renewed.covered_until().is_none(), is_late);

        let mut adopting = holder_since(start, &view);
        assert_eq!(adopting.adopt_at(&view, now), is_late);
        assert_eq!(adopting.covered_until().is_none(), is_late);
    }
}
