//! Read leases: a node serves from its cache only while it holds one, so an unreachable node is known to stop.
//!
//! A node holds a lease while a majority of the voters of every membership in effect renew it (G1). If a Remove cannot
//! reach a node, it has enough voters *fence* the node, and waits for their earlier renewals to expire. It can then
//! succeed, because the node no longer serves anything that it had cached. The node is then *suspended*: it serves its
//! entries again only after it has applied the purges that the voters have logged for it.
//!
//! [`lease_holder`] is the state machine of this node's lease, and [`voter`] tracks the renewals that it grants.
//! `purge_log` has the voter's logs, and [`suspension`] decides whether they are enough.
//! `restrictions` lets the voter allow direct writes, and `own_restriction` is what this node reports for them. All
//! groups of a node share one lease.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use groupcache_ring::Version;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::clock::{Clock, DRIFT_SHARE};
use crate::direct::{DirectTiming, PlacementId, RestrictionReport};
use crate::expiry::after;
use crate::leases::clock_pause::ClockReadings;
use crate::leases::departed::DepartedNodes;
use crate::leases::lease_holder::{Acquired, HeartbeatPlan, LeaseHolder};
use crate::leases::other_lists::OtherLists;
use crate::leases::purge_log::PurgeLog;
use crate::leases::renewal_wait::RenewalWait;
use crate::leases::restrictions::{Decision, Restrictions};
use crate::leases::suspension::SuspensionEnd;
use crate::leases::voter::Voter;
use crate::peer::{
    Absent, HeartbeatOutcome, HeartbeatReply, HeartbeatRequest, LogCursor, LoggedPurge, Process, RemoveId,
};
use crate::rules;
use crate::view::View;

mod clock_pause;
pub mod departed;
pub mod lease_holder;
pub mod other_lists;
mod own_restriction;
mod purge_log;
pub mod renewal_wait;
mod restrictions;
pub mod suspension;
pub mod voter;

/// The default staleness bound.
pub const DEFAULT_BOUND: Duration = Duration::from_secs(5);

/// The value of [`Leases::serves_until`] in a process that needs no lease.
const ALWAYS: u64 = u64::MAX;

/// What becomes of a node's suspended entries when it regains its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entries {
    /// They have received every purge.
    Keep,
    /// They may have missed some.
    Drop,
}

/// A node's own read lease, and the renewals that it grants as a voter.
pub struct Leases {
    clock: Clock,
    started_at: Instant,
    /// Nanoseconds after `started_at` until which copies may be served. Every Get reads it.
    serves_until: AtomicU64,
    renewal_wait: RenewalWait,
    /// Nanoseconds after `started_at` until which this node may coordinate direct writes, while it holds its lease.
    direct_until: AtomicU64,
    /// Unset if the cluster always broadcasts.
    direct_timing: OnceLock<DirectTiming>,
    lease_holder: Mutex<LeaseHolder>,
    voter: Mutex<Voter>,
    /// Locked before `purge_log`.
    restrictions: Mutex<Restrictions>,
    purge_log: Mutex<PurgeLog>,
    /// How the suspensions so far have ended, by [`SuspensionEnd::label`].
    suspensions: Mutex<BTreeMap<&'static str, u64>>,
    clocks: Mutex<ClockReadings>,
    /// Members that Removes had to fence and that have not been heard from since. Later Removes wait only briefly for
    /// them.
    unresponsive: Mutex<BTreeSet<String>>,
    /// Members whose process has released its lease, with its boot id. They count as unresponsive until another process
    /// is heard from, because that one still acknowledges purges while its port is closing.
    released_peers: Mutex<BTreeMap<String, u64>>,
    /// True once `lease_holder` is released. Groups read it while the lock of `lease_holder` is held.
    is_released: AtomicBool,
    other_lists: OtherLists,
}

impl fmt::Debug for Leases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Grants").field("serves", &self.serves(self.clock.now())).finish_non_exhaustive()
    }
}

impl Leases {
    /// The state of a process that starts now: it has no lease, and grants none for one staleness bound (G4).
    #[must_use]
    pub fn new(clock: Clock) -> Arc<Self> {
        let started_at = clock.now();
        Arc::new(Leases {
            started_at,
            serves_until: AtomicU64::new(0),
            renewal_wait: RenewalWait::default(),
            direct_until: AtomicU64::new(0),
            direct_timing: OnceLock::new(),
            restrictions: Mutex::default(),
            lease_holder: Mutex::new(LeaseHolder::new(DEFAULT_BOUND)),
            voter: Mutex::new(Voter::new(started_at, DEFAULT_BOUND)),
            purge_log: Mutex::default(),
            suspensions: Mutex::default(),
            clocks: Mutex::default(),
            unresponsive: Mutex::default(),
            released_peers: Mutex::default(),
            is_released: AtomicBool::new(false),
            other_lists: OtherLists::default(),
            clock,
        })
    }

    /// The state of a standalone process, which may always serve.
    #[must_use]
    pub fn standalone() -> Arc<Self> {
        let leases = Self::new(Clock::runtime());
        leases.serves_until.store(ALWAYS, Ordering::Release);
        leases
    }

    /// The clock that leases expire by.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Whether nodes with another static member list may hold leases.
    #[must_use]
    pub fn other_lists(&self) -> &OtherLists {
        &self.other_lists
    }

    /// True if this node may serve copies at `now` (G1). A Get must read the clock itself, not reuse an earlier time.
    #[must_use]
    #[inline]
    pub fn serves(&self, now: Instant) -> bool {
        rules::may_serve(self.nanos(now) < self.serves_until.load(Ordering::Acquire))
    }

    /// True if this node may serve copies now: for status and metrics.
    #[must_use]
    pub fn serves_now(&self) -> bool {
        self.serves(self.clock.now())
    }

    /// How long after `now` this node may serve copies without another renewal.
    #[must_use]
    pub fn remaining(&self, now: Instant) -> Duration {
        Duration::from_nanos(self.serves_until.load(Ordering::Acquire).saturating_sub(self.nanos(now)))
    }

    /// How much longer the lease of an earlier process of this node could be valid.
    #[must_use]
    pub fn predecessor_lease(&self) -> Duration {
        if self.is_standalone() {
            return Duration::ZERO;
        }
        self.voter.lock().remaining_startup_delay(self.clock.now())
    }

    /// True in a standalone process. It needs no lease, so a Get need not read the clock.
    #[must_use]
    #[inline]
    pub fn is_standalone(&self) -> bool {
        self.serves_until.load(Ordering::Relaxed) == ALWAYS
    }

    /// Adopts a view (G2). Calls `expire` if the lease has expired, or this node may cache nothing under the view.
    pub fn adopt(&self, view: &Arc<View>, expire: impl FnOnce()) {
        if self.is_standalone() {
            return;
        }
        self.unresponsive.lock().retain(|node| view.member(node).is_some());
        self.released_peers.lock().retain(|node, _| view.member(node).is_some());
        self.purge_log.lock().adopt(view);
        let mut lease_holder = self.lease_holder.lock();
        let now = self.clock.now();
        let served = self.serves(now);
        let was_joining = lease_holder.is_joining();
        if lease_holder.adopt_at(view, now) {
            self.stop_serving(expire);
            return;
        }
        self.renewal_wait.begin(served, was_joining, self.nanos(now));
        self.publish(&mut lease_holder);
    }

    /// How long calls wait for the lease under a new view.
    #[must_use]
    pub fn renewal_wait(&self) -> &RenewalWait {
        &self.renewal_wait
    }

    /// True while a node that served under the previous view still expects a lease under the new one.
    #[must_use]
    pub fn are_awaited(&self) -> bool {
        self.renewal_wait.has_begun() && !self.renewal_wait.awaited(self.nanos(self.clock.now())).is_zero()
    }

    /// Waits for that lease, at most until `deadline`. Returns true if it has arrived.
    pub async fn wait_after_change(&self, deadline: Instant) -> bool {
        self.wait_for_arrival(self.renewal_wait.awaited(self.nanos(self.clock.now())), deadline).await
    }

    /// The same for read-through groups. While nodes are short of CPU, it may take all of `spare_time`.
    pub async fn wait_if_expected(&self, spare_time: Duration, deadline: Instant) -> bool {
        let spare_until = deadline.min(after(Instant::now(), spare_time));
        let mut time = self.renewal_wait.expected(spare_time, self.nanos(self.clock.now()));
        while !time.is_zero() {
            if self.wait_for_arrival(time, deadline).await {
                return true;
            }
            // The shortage of CPU may have begun with the change, or another view may have followed.
            let left = spare_until.saturating_duration_since(Instant::now());
            time = self.renewal_wait.expected(left, self.nanos(self.clock.now())).min(left);
        }
        false
    }

    async fn wait_for_arrival(&self, time: Duration, deadline: Instant) -> bool {
        if time.is_zero() {
            return false;
        }
        let until = deadline.min(after(Instant::now(), time));
        timeout_at(until, self.renewal_wait.ended()).await.is_ok() && self.serves_now()
    }

    /// Sets the staleness bound for new renewals. Older ones, including those granted by this node's predecessor, may
    /// be valid for up to `longest` (G4).
    pub fn set_bounds(&self, bound: Duration, longest: Duration) {
        self.lease_holder.lock().set_bound(bound);
        self.voter.lock().set_bounds(bound, longest);
    }

    /// The staleness bound in effect.
    #[must_use]
    pub fn bound(&self) -> Duration {
        self.lease_holder.lock().bound()
    }

    /// Records a renewal for the heartbeat sent at `sent` in `term`. Calls `expire` first if the lease has expired in
    /// the meantime (S1).
    ///
    /// Calls `regain` before this node may serve from its cache again, with whether it keeps its entries (S5).
    pub fn add_lease(
        &self,
        by: &str,
        term: u64,
        sent: Instant,
        length: Duration,
        expire: impl FnOnce(),
        regain: impl FnOnce(Entries),
    ) {
        let mut lease_holder = self.lease_holder.lock();
        let now = self.clock.now();
        lease_holder.add_lease_at(by, term, sent, length, now, || self.stop_serving(expire));
        if let Some(seen) = self.other_lists.last_majority() {
            lease_holder.note_other_list(seen);
        }
        match lease_holder.acquire(now) {
            Some(Acquired::First) => regain(Entries::Drop),
            Some(Acquired::After(end)) => {
                *self.suspensions.lock().entry(end.label()).or_default() += 1;
                let keeps = rules::keeps_entries(end == SuspensionEnd::Resumed);
                regain(if keeps { Entries::Keep } else { Entries::Drop });
            }
            None => {}
        }
        self.publish(&mut lease_holder);
    }

    /// Lets this node take part in direct writes. Call it at most once, before the first view.
    pub fn enable_direct_writes(&self, timing: DirectTiming) {
        self.direct_timing.get_or_init(|| timing);
    }

    /// `None` unless this node takes part in direct writes.
    #[must_use]
    pub fn direct_timing(&self) -> Option<DirectTiming> {
        self.direct_timing.get().copied()
    }

    /// True if every node that serves at `now`, or may resume later, has the same restriction as this one (D4).
    #[must_use]
    pub fn allows_direct_writes(&self, now: Instant) -> bool {
        self.serves(now) && self.nanos(now) < self.direct_until.load(Ordering::Acquire)
    }

    /// What the next heartbeat reports.
    #[must_use]
    pub fn restriction(&self) -> RestrictionReport {
        self.lease_holder.lock().report()
    }

    /// Starts to report a restriction, after all groups have applied it.
    pub fn restrict(&self, placement: PlacementId) {
        self.lease_holder.lock().restrict(placement);
    }

    /// Asks to end the restriction. Returns true once the groups may cache any key again (D5).
    pub fn lift_restriction(&self) -> bool {
        let mut lease_holder = self.lease_holder.lock();
        let is_lifted = lease_holder.lift_restriction();
        self.publish(&mut lease_holder);
        is_lifted
    }

    /// Records that the renewal which was just [added](Leases::add_lease) confirms `report` until it `expires`.
    pub fn confirm_restriction(&self, by: &str, term: u64, report: RestrictionReport, expires: Instant) {
        let mut lease_holder = self.lease_holder.lock();
        lease_holder.confirm(by, term, report, expires);
        self.publish(&mut lease_holder);
    }

    /// How far this node has read a voter's log.
    #[must_use]
    pub fn cursor(&self, voter: &str) -> LogCursor {
        self.lease_holder.lock().cursor(voter)
    }

    /// See [`LeaseHolder::move_cursor`].
    pub fn move_cursor(&self, voter: &str, cursor: Option<LogCursor>) {
        self.lease_holder.lock().move_cursor(voter, cursor);
    }

    /// See [`LeaseHolder::is_catching_up`]. Call [`Leases::expire_if_due`] first.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        self.lease_holder.lock().is_catching_up()
    }

    /// See [`LeaseHolder::count_purges`].
    pub fn count_purges(&self, purges: usize, flushes: usize) {
        self.lease_holder.lock().count_purges(purges, flushes);
    }

    /// How many suspensions have ended in this way.
    #[must_use]
    pub fn suspensions(&self, end: SuspensionEnd) -> u64 {
        self.suspensions.lock().get(end.label()).copied().unwrap_or_default()
    }

    /// Compares clocks with a voter that answered the heartbeat sent at `sent` and reported `uptime`. Calls `expire` if
    /// this node's clock was paused, because its lease has then expired although its own clock says otherwise.
    pub fn check_clock(&self, voter: &str, uptime: Duration, sent: Instant, expire: impl FnOnce()) {
        let sent = sent.saturating_duration_since(self.started_at);
        let now = self.uptime();
        let least = self.bound() / DRIFT_SHARE;
        if self.clocks.lock().detect_pause(voter, uptime, (sent, now), least) {
            let mut lease_holder = self.lease_holder.lock();
            lease_holder.expire();
            self.stop_serving(expire);
        }
    }

    /// How long this process has been running, by its own clock.
    pub fn uptime(&self) -> Duration {
        self.clock.now().saturating_duration_since(self.started_at)
    }

    /// Discards the renewal from a voter that has fenced this node. The node is suspended only when the lease
    /// would have expired anyway.
    pub fn revoke_lease(&self, voter: &str) {
        if !self.is_standalone() {
            let mut lease_holder = self.lease_holder.lock();
            lease_holder.revoke(voter);
            self.publish(&mut lease_holder);
        }
    }

    /// Ends this process's lease for good, and calls `expire` (G7). Only then may it tell the voters.
    pub fn release(&self, expire: impl FnOnce()) {
        let mut lease_holder = self.lease_holder.lock();
        self.is_released.store(true, Ordering::Release);
        lease_holder.release();
        self.stop_serving(expire);
    }

    /// True once this process has [released](Leases::release) its lease.
    #[must_use]
    pub fn is_released(&self) -> bool {
        self.is_released.load(Ordering::Acquire)
    }

    /// Records that a member's process has released its lease, so that Removes need not wait for it (G7).
    pub fn note_released(&self, process: Process<'_>) {
        self.voter.lock().release(process);
        self.restrictions.lock().release(process);
        self.purge_log.lock().forget_if(process.node, |boot| boot == process.boot);
        self.released_peers.lock().insert(process.node.to_owned(), process.boot);
    }

    /// The boot id of the member's process that has released its lease, unless another one has been heard from since.
    #[must_use]
    pub fn released_by(&self, node: &str) -> Option<u64> {
        self.released_peers.lock().get(node).copied()
    }

    /// Calls `expire` if the lease has expired (S1).
    pub fn expire_if_due(&self, expire: impl FnOnce()) {
        let mut lease_holder = self.lease_holder.lock();
        if lease_holder.expire_if_due(self.clock.now()) {
            self.stop_serving(expire);
        }
    }

    /// Calls `drop_entries` if this node has been outside the membership for too long to expect to resume.
    pub fn give_up_if_removed(&self, drop_entries: impl FnOnce()) {
        let mut lease_holder = self.lease_holder.lock();
        if lease_holder.give_up_if_removed(self.clock.now()) {
            drop_entries();
        }
    }

    /// When the lease expires unless it is renewed; `None` without a lease.
    #[must_use]
    pub fn covered_until(&self) -> Option<Instant> {
        self.lease_holder.lock().covered_until()
    }

    /// The voters to send heartbeats to; `None` while no renewal would help.
    #[must_use]
    pub fn heartbeat_plan(&self) -> Option<HeartbeatPlan> {
        self.lease_holder.lock().heartbeat_plan()
    }

    /// As a voter: answers a heartbeat of a node that has adopted `version` (G3, G4).
    #[must_use]
    pub fn answer_heartbeat(
        &self,
        lease_holder: Process<'_>,
        version: Version,
        request: HeartbeatRequest,
        mine: &View,
    ) -> HeartbeatReply {
        self.note_alive(lease_holder);
        let now = self.clock.now();
        let mut outcome = self.voter.lock().answer_heartbeat(lease_holder, version, mine, now);
        let mut confirms_restriction = false;
        if let HeartbeatOutcome::Granted(length) = outcome {
            let mut restrictions = self.restrictions.lock();
            let knows_log =
                request.cursor.is_some_and(|cursor| self.purge_log.lock().has_log(lease_holder.node, cursor));
            match restrictions.decide(lease_holder, request.report, knows_log, length, mine, now) {
                Decision::Withhold => outcome = HeartbeatOutcome::NotYet(Duration::ZERO),
                Decision::Renew => {}
                Decision::Confirm => confirms_restriction = true,
            }
        }
        let mut log = None;
        // The log is read after the decision. A renewal after a fence therefore comes with that fence's record.
        if let (HeartbeatOutcome::Granted(_), Some(cursor)) = (outcome, request.cursor) {
            log = Some(self.purge_log.lock().read(lease_holder, cursor, mine, now));
        }
        let rules_out_predecessor =
            !mine.is_other_pod() && self.voter.lock().rules_out_predecessor(lease_holder, now);
        HeartbeatReply {
            outcome,
            uptime: Some(self.uptime()),
            log,
            rules_out_predecessor,
            confirms_restriction,
        }
    }

    /// As a voter: logs a purge for the nodes that may miss it (S2). Call it before the purge is acknowledged.
    /// `version` is that of the coordinator's view, and `fenced` the result of [`Leases::confirm_fences`].
    pub fn log_purge(&self, version: Version, fenced: &[String], purge: impl FnOnce() -> LoggedPurge) {
        self.purge_log.lock().record(version, fenced, purge);
    }

    /// As a voter: discards the logs of nodes that have been absent for long.
    pub fn trim_logs(&self) {
        let now = self.clock.now();
        let mut restrictions = self.restrictions.lock();
        let mut purge_log = self.purge_log.lock();
        purge_log.forget_absent(now);
        restrictions.forget_absent(now, |process| purge_log.has_reader(process));
    }

    /// As a voter: the former members that could still return with their entries.
    #[must_use]
    pub fn departed(&self) -> DepartedNodes<'_> {
        DepartedNodes(&self.purge_log)
    }

    /// As a voter: the memory of the logged purges.
    #[must_use]
    pub fn log_bytes(&self) -> usize {
        self.purge_log.lock().bytes()
    }

    /// As a voter: true while this process is too new to renew leases (G4).
    #[must_use]
    pub fn withholds_renewals(&self) -> bool {
        !self.predecessor_lease().is_zero()
    }

    /// As a voter: fences or unfences nodes for a Remove (R2, R4). Returns how long the last renewal to any of the
    /// nodes may still be valid.
    pub fn fence(&self, id: RemoveId, nodes: &[String], unfence: bool) -> Duration {
        let mut voter = self.voter.lock();
        let now = self.clock.now();
        if unfence {
            voter.unfence(id, nodes, now);
            return Duration::ZERO;
        }
        self.unresponsive.lock().extend(nodes.iter().cloned());
        voter.fence(id, nodes, now)
    }

    /// As a voter: fences those absent nodes that it has not heard from either, and whose renewals have expired (R8).
    /// Returns them.
    #[must_use]
    pub fn fence_absent(&self, absent: Option<&Absent>) -> Vec<String> {
        let Some(Absent { nodes, fence_time }) = absent else { return Vec::new() };
        let mut fenced = Vec::new();
        for node in nodes.iter().filter(|node| self.is_unresponsive(node)) {
            if self.voter.lock().fence_if_expired(node, *fence_time, self.clock.now()) {
                fenced.push(node.clone());
            }
        }
        fenced
    }

    /// The members that are [unresponsive](Leases::is_unresponsive).
    #[must_use]
    pub fn unresponsive_members(&self) -> BTreeSet<String> {
        let mut members = self.unresponsive.lock().clone();
        members.extend(self.released_peers.lock().keys().cloned());
        members
    }

    /// True if this member has released its lease or a Remove had to fence it, and it has not been heard from since.
    pub fn is_unresponsive(&self, node: &str) -> bool {
        self.released_by(node).is_some() || self.unresponsive.lock().contains(node)
    }

    /// Marks members that a local Remove must fence as unresponsive. Other voters learn of them from the request.
    pub fn note_unresponsive(&self, nodes: &BTreeSet<String>) {
        self.unresponsive.lock().extend(nodes.iter().cloned());
    }

    /// Records that a member is alive: the next Remove waits for it again.
    pub fn note_alive(&self, Process { node, boot }: Process<'_>) {
        self.unresponsive.lock().remove(node);
        // This process acknowledges purges in place of any other with its name, whose log would then have gaps.
        self.purge_log.lock().forget_if(node, |reader| reader != boot && reader != 0 && boot != 0);
        let mut released = self.released_peers.lock();
        if released.get(node).is_some_and(|released| *released != boot) {
            released.remove(node);
        }
    }

    /// As a voter: renews the fences of a Remove, and returns the nodes that are still fenced for it (R3).
    #[must_use]
    pub fn confirm_fences(&self, id: RemoveId) -> Vec<String> {
        self.voter.lock().confirm(id, self.clock.now())
    }

    /// As a voter: how long ago it last fenced the node, for any Remove; zero if the node is fenced now.
    pub fn last_fenced(&self, node: &str) -> Option<Duration> {
        self.voter.lock().last_fenced(node, self.clock.now())
    }

    /// As a voter: the number of nodes that it currently fences.
    #[must_use]
    pub fn fenced(&self) -> usize {
        self.voter.lock().count_fenced(self.clock.now())
    }

    /// The age of this process at that moment, in whole seconds.
    #[inline]
    pub fn second(&self, at: Instant) -> u32 {
        u32::try_from(at.saturating_duration_since(self.started_at).as_secs()).unwrap_or(u32::MAX)
    }

    /// Ends the lease, and with it the wait for its renewal. Call it while `lease_holder` is locked.
    fn stop_serving(&self, expire: impl FnOnce()) {
        self.serves_until.store(0, Ordering::Release);
        self.renewal_wait.end();
        expire();
    }

    fn publish(&self, lease_holder: &mut LeaseHolder) {
        // Only `acquire` may start a lease, because the groups must learn of it first.
        let until = lease_holder.covered_until().and_then(|_| lease_holder.update_coverage());
        let until = until.map_or(0, |until| self.nanos(until));
        let direct_until = lease_holder.direct_until().map_or(0, |until| self.nanos(until));
        self.direct_until.store(direct_until, Ordering::Release);
        self.serves_until.store(until, Ordering::Release);
        if until > 0 {
            self.renewal_wait.end();
        }
    }

    fn nanos(&self, at: Instant) -> u64 {
        // One is added because 0 means "never"; the maximum stays below `ALWAYS`.
        let nanos =
            u64::try_from(at.saturating_duration_since(self.started_at).as_nanos()).unwrap_or(ALWAYS - 2);
        nanos.min(ALWAYS - 2) + 1
    }
}

#[cfg(test)]
mod tests;
