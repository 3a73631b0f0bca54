//! What one node knows about other member lists, and until when their nodes may hold leases. It reads no clock.

use std::collections::BTreeMap;
use std::time::Duration;

use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_group::leases::other_lists::OtherLeases;
use groupcache_group::leases::voter::with_drift;
use groupcache_proto::cluster::{ListReport, ListedVoter, MemberList};
use groupcache_ring::snapshot::MAX_VOTERS;
use tokio::time::Instant;

const ROUNDS_PER_BOUND: u32 = 4;

/// A round counts for this many intervals from its start. That is less than a staleness bound, for which a voter that
/// starts after the round renews no leases (G4).
const VALID_INTERVALS: u32 = 3;

/// A silent voter counts as running for this long. Without a limit, a host that is switched off would stop all Removes.
const SILENCE_LIMIT: Duration = Duration::from_secs(60);

/// Limits for what other nodes report. A change has two lists, and a few more if it has mistakes.
const MAX_LISTS: usize = 64;
const MIN_BOUND: Duration = Duration::from_millis(100);
const MAX_BOUND: Duration = Duration::from_secs(600);

/// One round of calls.
pub(super) struct ListRound {
    started: Instant,
    /// The timeout of its calls, and the time until the next round.
    pub(super) interval: Duration,
    pub(super) other_voters: Vec<ListedVoter>,
}

pub(super) struct KnownLists {
    me: String,
    own: MemberList,
    /// By their hashes.
    others: BTreeMap<u64, OtherList>,
    /// From then on, this node has heard of the lists that were in use when it started (M5).
    complete_from: Instant,
    /// When the result of the last round expires.
    valid_until: Instant,
}

struct OtherList {
    list: MemberList,
    /// The voters that may run with it, each with the time at which it was last seen or first named.
    running: BTreeMap<String, Instant>,
    /// The last time at which those were a majority.
    last_majority: Instant,
    first_reported: Instant,
    last_reported: Instant,
    /// When a node last reported it as its own.
    last_seen: Option<Instant>,
    /// True once this node has called its voters.
    is_checked: bool,
}

impl KnownLists {
    pub(super) fn new(me: &str, own: MemberList, started: Instant) -> Self {
        let complete_from = started + bound_of(&own);
        KnownLists { me: me.to_owned(), own, others: BTreeMap::new(), complete_from, valid_until: started }
    }

    pub(super) fn report(&self, now: Instant) -> ListReport {
        // Only what this node has seen itself, or nodes would remind each other of a list for ever.
        let seen = self.others.values().filter(|other| other.is_in_use(now));
        ListReport {
            node: self.me.clone(),
            own: Some(self.own.clone()),
            others: seen.map(|other| other.list.clone()).collect(),
            complete: (self.complete_from..self.valid_until).contains(&now),
        }
    }

    pub(super) fn note_report(&mut self, report: &ListReport, now: Instant) {
        let Some(theirs) = &report.own else { return };
        for list in [theirs].into_iter().chain(&report.others) {
            self.note_list(list, now);
        }
        self.note_stopped(&report.node, now);
        if let Some(other) = self.others.get_mut(&theirs.hash) {
            other.note_running(&report.node, now);
        } else if theirs.hash == self.own.hash && report.complete {
            self.complete_from = self.complete_from.min(now);
        }
    }

    fn note_list(&mut self, list: &MemberList, now: Instant) {
        if let Some(other) = self.others.get_mut(&list.hash) {
            other.last_reported = now;
        } else if list.hash != self.own.hash
            && list.voters.len() <= MAX_VOTERS
            && self.others.len() < MAX_LISTS
        {
            self.others.insert(list.hash, OtherList::new(list.clone(), &self.me, now));
        }
    }

    /// Records that a node runs with none of the other lists.
    pub(super) fn note_stopped(&mut self, node: &str, now: Instant) {
        for other in self.others.values_mut() {
            other.advance(now);
            other.running.remove(node);
        }
    }

    pub(super) fn begin_round(&self, now: Instant) -> ListRound {
        let mut bound = bound_of(&self.own).min(DEFAULT_BOUND);
        let mut other_voters = Vec::new();
        for other in self.others.values() {
            bound = bound.min(bound_of(&other.list));
            other_voters.extend_from_slice(&other.list.voters);
        }
        ListRound { started: now, interval: bound / ROUNDS_PER_BOUND, other_voters }
    }

    /// Silence is measured up to the start of the round, so that a pause of this node does not count.
    pub(super) fn end_round(&mut self, round: &ListRound) {
        let started = round.started;
        self.valid_until = started + round.interval * VALID_INTERVALS;
        for other in self.others.values_mut() {
            other.is_checked |= other.first_reported < started;
            other.advance(started);
            other.running.retain(|_, seen| started < *seen + SILENCE_LIMIT);
        }
        self.others.retain(|_, other| started < other.leases_end().max(other.last_reported + SILENCE_LIMIT));
    }

    pub(super) fn other_leases(&mut self, now: Instant) -> OtherLeases {
        let mut from = self.complete_from;
        for other in self.others.values_mut() {
            other.advance(now);
            if other.has_majority() && other.is_checked {
                return OtherLeases::RenewedBy(other.running.keys().cloned().collect());
            }
            from = from.max(if other.has_majority() { self.valid_until } else { other.leases_end() });
        }
        OtherLeases::NoneDuring(from..self.valid_until)
    }
}

impl OtherList {
    /// Any of its voters may have renewed leases until now, even this node's predecessor (M4).
    fn new(list: MemberList, me: &str, now: Instant) -> Self {
        let voters = list.voters.iter().filter(|voter| voter.name != me);
        OtherList {
            running: voters.map(|voter| (voter.name.clone(), now)).collect(),
            list,
            last_majority: now,
            first_reported: now,
            last_reported: now,
            last_seen: None,
            is_checked: false,
        }
    }

    fn note_running(&mut self, node: &str, now: Instant) {
        self.last_seen = Some(now);
        if self.list.voters.iter().any(|voter| voter.name == node) {
            self.running.insert(node.to_owned(), now);
        }
    }

    fn has_majority(&self) -> bool {
        self.running.len() * 2 > self.list.voters.len()
    }

    /// Call it before a voter is removed, because that one may have run until now.
    fn advance(&mut self, now: Instant) {
        if self.has_majority() {
            self.last_majority = self.last_majority.max(now);
        }
    }

    fn leases_end(&self) -> Instant {
        self.last_majority + with_drift(bound_of(&self.list))
    }

    fn is_in_use(&self, now: Instant) -> bool {
        self.last_seen.is_some_and(|seen| now < self.leases_end().max(seen + bound_of(&self.list)))
    }
}

fn bound_of(list: &MemberList) -> Duration {
    Duration::from_millis(list.staleness_bound_ms).clamp(MIN_BOUND, MAX_BOUND)
}
