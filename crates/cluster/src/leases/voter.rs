//! The voter role: grants lease renewals, and withholds them from fenced nodes (G3, G4, R2 to R4).
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::HashMap;
use std::time::Duration;

use groupcache_ring::Version;
use tokio::time::Instant;

use crate::clock::DRIFT_SHARE;
use crate::expiry::after;
use crate::peer::{HeartbeatOutcome, Process, RemoveId};
use crate::rules;
use crate::simulation::{Rule, is_off};
use crate::view::View;

/// A fence expires this many (longest) staleness bounds after it was requested or confirmed, so that a failed
/// coordinator does not fence a node forever. A Remove needs one bound and a window; the rest allows for slow
/// responses.
const FENCE_BOUNDS: u32 = 3;

/// The most Removes that may fence one node at a time. Further Removes get no fence, and fail.
const MAX_FENCES: usize = 4096;

/// The id of the fences that no Remove owns, and that end by time alone (R8).
const TIMED_FENCE: RemoveId = RemoveId(0);

/// The renewals that a node has granted, and the nodes that it fences. It reads no clock: callers pass the time in.
#[derive(Debug)]
pub struct Voter {
    bound: Duration,
    /// The longest bound of renewals that may still be valid, including a predecessor's. Never below `bound`, but zero
    /// until the first [`Voter::set_bounds`].
    longest: Duration,
    /// The highest value that `longest` ever had. The operator that sends it now may have forgotten an earlier one.
    longest_ever: Duration,
    started_at: Instant,
    /// For each node, when the last renewal to each of its processes expires, by boot id.
    granted_until: HashMap<String, HashMap<u64, Instant>>,
    /// The boot id of each node's last process that has released its lease.
    released: HashMap<String, u64>,
    /// For each node, the Removes that fence it and when each fence expires. A fence belongs to one Remove (R4).
    fences: HashMap<String, HashMap<RemoveId, Instant>>,
    /// When each node's last fence ended.
    unfenced_at: HashMap<String, Instant>,
}

impl Voter {
    /// A process that started at `started_at`. Until [`Voter::set_bounds`] is called, it assumes that its predecessor
    /// granted by `bound`.
    #[must_use]
    pub fn new(started_at: Instant, bound: Duration) -> Self {
        let longest = Duration::ZERO;
        let longest_ever = Duration::ZERO;
        Voter {
            bound,
            longest,
            longest_ever,
            started_at,
            granted_until: HashMap::new(),
            released: HashMap::new(),
            fences: HashMap::new(),
            unfenced_at: HashMap::new(),
        }
    }

    /// Sets the bound for new renewals, and the longest bound of renewals that may still be valid.
    pub fn set_bounds(&mut self, bound: Duration, longest: Duration) {
        self.bound = bound;
        self.longest = longest.max(bound);
        self.longest_ever = self.longest_ever.max(self.longest);
    }

    /// Answers a heartbeat of the node `lease_holder`, which has adopted `version` (G3, G4). `mine` is this node's
    /// view.
    pub fn answer_heartbeat(
        &mut self,
        Process { node, boot }: Process<'_>,
        version: Version,
        mine: &View,
        now: Instant,
    ) -> HeartbeatOutcome {
        // The release has overtaken this heartbeat.
        if self.released.get(node) == Some(&boot) {
            return HeartbeatOutcome::Fenced;
        }
        let outcome = self.decide(node, version, mine, now);
        if matches!(outcome, HeartbeatOutcome::Granted(_)) {
            let expires = after(now, with_drift(self.bound));
            let processes = self.granted_until.entry(node.to_owned()).or_default();
            processes.retain(|_, last| *last > now);
            // An earlier renewal with a longer bound may still be valid.
            let last = processes.entry(boot).or_insert(expires);
            *last = expires.max(*last);
        }
        outcome
    }

    /// Forgets the renewals to a process that no longer uses them (G7). Those to other processes of the node stay, so a
    /// delayed release cannot shorten the wait for a successor.
    pub fn release(&mut self, Process { node, boot }: Process<'_>) {
        if let Some(processes) = self.granted_until.get_mut(node).filter(|_| boot != 0) {
            processes.remove(&boot);
            self.released.insert(node.to_owned(), boot);
        }
    }

    /// True if no renewal to another process of this node can still be valid, not even one by this voter's predecessor.
    pub(super) fn rules_out_predecessor(&self, Process { node, boot }: Process<'_>, now: Instant) -> bool {
        let mut renewals = self.granted_until.get(node).into_iter().flatten();
        boot != 0
            && self.remaining_startup_delay(now).is_zero()
            && renewals.all(|(process, expires)| *process == boot || *expires <= now)
    }

    fn decide(
        &mut self,
        lease_holder: &str,
        version: Version,
        mine: &View,
        now: Instant,
    ) -> HeartbeatOutcome {
        if version < mine.version() {
            return HeartbeatOutcome::Behind;
        }
        // Either the sender's view is newer than this node could adopt, or this process has replaced another pod, whose
        // views and renewals it does not know (K4).
        if version > mine.version() || mine.is_other_pod() {
            return HeartbeatOutcome::NotYet(Duration::ZERO);
        }
        let remaining = self.remaining_startup_delay(now);
        if rules::must_withhold_leases(!remaining.is_zero()) {
            return HeartbeatOutcome::NotYet(remaining);
        }
        self.forget_expired(lease_holder, now);
        if rules::must_reject(self.fences.contains_key(lease_holder)) {
            HeartbeatOutcome::Fenced
        } else {
            HeartbeatOutcome::Granted(self.bound)
        }
    }

    /// Fences nodes for a Remove. Returns how long the last renewal to any of them may still be valid (R2).
    pub fn fence(&mut self, id: RemoveId, nodes: &[String], now: Instant) -> Duration {
        let runs = |node: &String| {
            self.granted_until.get(node)?.values().max().map(|expires| expires.saturating_duration_since(now))
        };
        let remaining = nodes.iter().filter_map(runs).fold(self.remaining_startup_delay(now), Duration::max);
        // A renewal with a longer bound, which no membership mentions any more, may still be valid.
        let expires =
            self.fence_expiry(now).max(after(now, remaining.saturating_add(self.bound.saturating_mul(2))));
        for node in nodes {
            self.forget_expired(node, now);
            let fences = self.fences.entry(node.clone()).or_default();
            if fences.len() < MAX_FENCES || fences.contains_key(&id) {
                fences.insert(id, expires);
            }
        }
        remaining
    }

    /// Fences a node for `time`, if no renewal to it is valid (R8). Returns whether it has.
    pub(super) fn fence_if_expired(&mut self, node: &str, time: Duration, now: Instant) -> bool {
        let mut renewals = self.granted_until.get(node).into_iter().flat_map(HashMap::values);
        let may_have_lease =
            renewals.any(|expires| now < *expires) || !self.remaining_startup_delay(now).is_zero();
        if may_have_lease && !is_off(Rule::SkipOnlyExpired) {
            return false;
        }
        let until = self.fences.entry(node.to_owned()).or_default().entry(TIMED_FENCE).or_insert(now);
        *until = after(now, with_drift(time)).max(*until);
        true
    }

    /// Removes this Remove's fences on the nodes, but not those of other Removes (R4).
    pub fn unfence(&mut self, id: RemoveId, nodes: &[String], now: Instant) {
        for node in nodes {
            if let Some(fences) = self.fences.get_mut(node) {
                if let Some(expires) = fences.remove(&id) {
                    let unfenced_at = expires.min(now);
                    let last = self.unfenced_at.entry(node.clone()).or_insert(unfenced_at);
                    *last = unfenced_at.max(*last);
                }
                if fences.is_empty() {
                    self.fences.remove(node);
                }
            }
        }
    }

    /// Renews the fences of a Remove, and returns the nodes that are still fenced for it (R3, R5).
    pub fn confirm(&mut self, id: RemoveId, now: Instant) -> Vec<String> {
        let expires = self.fence_expiry(now);
        let mut fenced = Vec::new();
        for (node, fences) in &mut self.fences {
            if let Some(until) = fences.get_mut(&id).filter(|until| **until > now) {
                *until = expires.max(*until);
                fenced.push(node.clone());
            }
        }
        fenced
    }

    /// How long ago the node was last fenced; zero if it is fenced now.
    pub fn last_fenced(&mut self, node: &str, now: Instant) -> Option<Duration> {
        self.forget_expired(node, now);
        if self.fences.contains_key(node) {
            return Some(Duration::ZERO);
        }
        self.unfenced_at.get(node).map(|unfenced_at| now.saturating_duration_since(*unfenced_at))
    }

    /// The number of nodes that are fenced now.
    pub fn count_fenced(&mut self, now: Instant) -> usize {
        let nodes: Vec<String> = self.fences.keys().cloned().collect();
        for node in nodes {
            self.forget_expired(&node, now);
        }
        self.fences.len()
    }

    /// How long this process must still withhold renewals, because its predecessor's may still be valid (G4).
    pub(super) fn remaining_startup_delay(&self, now: Instant) -> Duration {
        after(self.started_at, with_drift(self.longest_ever.max(self.bound))).saturating_duration_since(now)
    }

    /// When a fence that is requested or confirmed now expires: after the longest renewals have.
    fn fence_expiry(&self, now: Instant) -> Instant {
        after(now, self.longest.max(self.bound).saturating_mul(FENCE_BOUNDS))
    }

    fn forget_expired(&mut self, node: &str, now: Instant) {
        if let Some(fences) = self.fences.get_mut(node) {
            let last = fences.values().filter(|expires| **expires <= now).max().copied();
            fences.retain(|_, expires| *expires > now);
            if let Some(last) = last {
                let unfenced_at = self.unfenced_at.entry(node.to_owned()).or_insert(last);
                *unfenced_at = last.max(*unfenced_at);
            }
            if fences.is_empty() {
                self.fences.remove(node);
            }
        }
    }
}

/// How long a renewal with this bound may be valid by this node's clock.
#[must_use]
pub fn with_drift(bound: Duration) -> Duration {
    bound.saturating_add(bound / DRIFT_SHARE)
}
