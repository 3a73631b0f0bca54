//! This node's read lease: how long it may serve from its cache, and whether it keeps its entries (G1, G2, S1, S5).
//!
//! | From | Event | To |
//! |---|---|---|
//! | Starting | A majority renews | Held |
//! | Held | The renewals expire, or the node is no longer Active or Draining | Suspended |
//! | Suspended | A majority renews, and the node has caught up or drops its entries | Held |
//! | any | The process stops gracefully | Released |
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_ring::{Member, PreviousMembership, State, Version};
use tokio::time::Instant;

use crate::direct::{PlacementId, Restriction, RestrictionReport};
use crate::expiry::after;
use crate::leases::own_restriction::OwnRestriction;
use crate::leases::suspension::{DropReason, Suspension, SuspensionEnd};
use crate::peer::LogCursor;
use crate::rules;
use crate::view::View;

/// A suspended node that could have a lease waits for its witnesses for this fraction of the staleness bound.
const WITNESS_TIMEOUT_SHARE: u32 = 4;

/// How a node has come to hold a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acquired {
    /// It is the first lease of the process.
    First,
    /// The node was suspended.
    After(SuspensionEnd),
}

/// The voters to request renewals from, and the view to request them under.
#[derive(Clone, Debug)]
pub struct HeartbeatPlan {
    /// The term to pass to [`Leases::add_lease`](crate::leases::Leases::add_lease) with the answers.
    pub term: u64,
    /// The version of the view.
    pub version: Version,
    /// The voters, without duplicates.
    pub voters: Vec<Member>,
}

/// The state of a node's lease.
#[derive(Debug)]
enum LeaseState {
    /// The process has never had a lease.
    Starting,
    /// No Remove can succeed without this node before `covered_until`, the latest time that its renewals have covered.
    /// It serves only while it has enough of them: a change of the membership or a fence discards some earlier.
    Held { covered_until: Instant },
    /// Removes may have succeeded without this node. It keeps its entries, but does not use them.
    Suspended(Suspension),
    /// The process is stopping, and accepts no more renewals (G7).
    Released,
}

/// The renewals that a node has received. It reads no clock: callers pass the time in.
#[derive(Debug)]
pub struct LeaseHolder {
    bound: Duration,
    /// True if the bound was lowered since the view was adopted.
    lowered: bool,
    view: Option<Arc<View>>,
    /// Incremented when the memberships in effect change. Renewals from an earlier term do not count (G1).
    term: u64,
    /// When each voter's renewal expires.
    leases: HashMap<String, Instant>,
    restriction: OwnRestriction,
    /// How far this node has read the log of each voter.
    cursors: HashMap<String, LogCursor>,
    state: LeaseState,
}

impl LeaseHolder {
    /// Starts without a lease or a view.
    #[must_use]
    pub fn new(bound: Duration) -> Self {
        LeaseHolder {
            bound,
            lowered: false,
            view: None,
            term: 0,
            leases: HashMap::new(),
            restriction: OwnRestriction::default(),
            cursors: HashMap::new(),
            state: LeaseState::Starting,
        }
    }

    /// Sets the bound for new renewals. If it is lower, existing renewals end with the next view: see
    /// [`LeaseHolder::adopt_at`].
    pub fn set_bound(&mut self, bound: Duration) {
        self.lowered |= bound < self.bound;
        self.bound = bound;
    }

    /// The current bound.
    #[must_use]
    pub fn bound(&self) -> Duration {
        self.bound
    }

    /// Adopts a view. If the memberships in effect change, serving pauses until the lease is renewed under the
    /// new view (G2). Returns true if the lease has ended: it has expired, or this node may cache nothing under the
    /// view.
    ///
    /// Renewals stay valid if a version changes only the configuration, addresses or processes. They end if the bound
    /// was lowered, because this node may have missed the version that lowered it, and a voter that granted the old
    /// bound and has since restarted knows only the lower one.
    pub fn adopt_at(&mut self, view: &Arc<View>, now: Instant) -> bool {
        // First, because a suspension starts from the view under which the lease expired.
        let has_expired = self.expire_if_due(now);
        let may_not_cache = self.replace_view(view);
        has_expired || may_not_cache
    }

    fn replace_view(&mut self, view: &Arc<View>) -> bool {
        let lowered = std::mem::take(&mut self.lowered);
        let same = !lowered && self.view.as_ref().is_some_and(|before| before.has_same_quorum(view));
        if !same {
            self.term += 1;
            self.discard_renewals();
        }
        // At once, because voters take the members of a heartbeat's version for those of its placement (D4).
        if self.view.as_ref().is_some_and(|before| before.snapshot().members() != view.snapshot().members()) {
            self.restriction.begin_lifting();
        }
        let expire = !view.may_keep();
        if expire {
            self.suspend();
        }
        let before = self.view.replace(view.clone());
        match (&mut self.state, before) {
            (LeaseState::Suspended(suspension), Some(before)) => suspension.adopt(&before, view),
            _ => self.cursors.retain(|voter, _| view.member(voter).is_some()),
        }
        expire
    }

    pub(super) fn is_joining(&self) -> bool {
        self.view.as_ref().is_some_and(|view| view.my_state() == Some(State::Joining))
    }

    /// How far this node has read a voter's log.
    #[must_use]
    pub fn cursor(&self, voter: &str) -> LogCursor {
        self.cursors.get(voter).copied().unwrap_or_default()
    }

    /// Records how far this node has read a voter's log; `None` if the voter keeps none.
    pub fn move_cursor(&mut self, voter: &str, cursor: Option<LogCursor>) {
        if let Some(cursor) = cursor
            && let Some(known) = self.cursors.get_mut(voter).filter(|known| known.log == cursor.log)
        {
            known.position = known.position.max(cursor.position);
            return;
        }
        if let LeaseState::Suspended(suspension) = &mut self.state {
            suspension.lose_witness(voter);
        }
        match cursor {
            Some(cursor) => self.cursors.insert(voter.to_owned(), cursor),
            None => self.cursors.remove(voter),
        };
    }

    /// True if this node must apply the records in a log before it moves its cursor past them (S4). One that holds its
    /// lease has missed none of them, and any other will start without entries.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        matches!(&self.state, LeaseState::Suspended(suspension) if suspension.may_resume())
    }

    /// Returns true, once, if this node has been suspended and outside the membership for too long. The caller must
    /// then drop its entries.
    pub fn give_up_if_removed(&mut self, now: Instant) -> bool {
        let LeaseState::Suspended(suspension) = &mut self.state else { return false };
        let is_member = self.view.as_ref().is_some_and(|view| view.my_state().is_some());
        suspension.is_outside_too_long(is_member, now)
    }

    /// Counts applied records for the log message at the end of the suspension.
    pub fn count_purges(&mut self, purges: usize, flushes: usize) {
        if let LeaseState::Suspended(suspension) = &mut self.state {
            suspension.count_purges(purges, flushes);
        }
    }

    /// Records a renewal that counts from `sent`, when the heartbeat was sent (G3). If the lease has expired by `now`,
    /// it calls `expire` first, which must suspend all groups: a renewal never bridges a gap (S1).
    pub fn add_lease_at(
        &mut self,
        voter: &str,
        term: u64,
        sent: Instant,
        length: Duration,
        now: Instant,
        expire: impl FnOnce(),
    ) {
        if self.expire_if_due(now) {
            expire();
        }
        if term != self.term {
            return;
        }
        let expires = after(sent, self.bound.min(length));
        match self.leases.get_mut(voter) {
            Some(present) => *present = expires.max(*present),
            None => {
                self.leases.insert(voter.to_owned(), expires);
            }
        }
    }

    /// Discards the renewal from a voter that has fenced this node.
    pub fn revoke(&mut self, voter: &str) {
        self.leases.remove(voter);
        self.restriction.revoke(voter);
    }

    fn discard_renewals(&mut self) {
        self.leases.clear();
        self.restriction.discard_confirmations();
    }

    pub(super) fn report(&self) -> RestrictionReport {
        self.restriction.report()
    }

    /// Records that a renewal has confirmed the restriction that its heartbeat reported.
    pub(super) fn confirm(&mut self, voter: &str, term: u64, report: RestrictionReport, expires: Instant) {
        if term == self.term
            && let Some(renewed) = self.leases.get(voter)
        {
            self.restriction.confirm(voter, report, expires.min(*renewed));
        }
    }

    pub(super) fn restrict(&mut self, placement: PlacementId) {
        self.restriction.set(Restriction::Active(placement));
    }

    /// Asks to end the restriction. Returns true once it has ended (D5).
    pub(super) fn lift_restriction(&mut self) -> bool {
        if self.report().restriction == Restriction::None {
            return true;
        }
        self.restriction.begin_lifting();
        if self.confirmed_until().is_none() {
            return false;
        }
        self.restriction.set(Restriction::None);
        true
    }

    /// Until when majorities have confirmed the current report.
    fn confirmed_until(&self) -> Option<Instant> {
        self.majorities_until(self.restriction.confirmations())
    }

    /// Until when this node may coordinate direct writes (D4).
    pub(super) fn direct_until(&self) -> Option<Instant> {
        match self.report().restriction {
            Restriction::Active(_) => self.confirmed_until(),
            Restriction::None | Restriction::Lifting(_) => None,
        }
    }

    /// Discards all renewals, including those for heartbeats still in flight, because this node's clock has stood
    /// still. It will not keep its entries.
    pub fn expire(&mut self) {
        self.term += 1;
        self.discard_renewals();
        if !matches!(self.state, LeaseState::Released) {
            self.state = LeaseState::Suspended(Suspension::failed(DropReason::ClockStopped));
        }
    }

    /// Records when another static member list last had a majority. This node may have been paused from its last
    /// renewal on, so the time under that renewal counts, too.
    pub(super) fn note_other_list(&mut self, seen: Instant) {
        if let LeaseState::Suspended(suspension) = &mut self.state {
            suspension.note_other_list(after(seen, self.bound * 2));
        }
    }

    /// Ends the lease for good (G7).
    pub fn release(&mut self) {
        self.discard_renewals();
        self.state = LeaseState::Released;
    }

    fn suspend(&mut self) {
        self.discard_renewals();
        if let LeaseState::Held { covered_until } = self.state {
            let witnesses = self.cursors.keys().cloned().collect();
            self.state =
                LeaseState::Suspended(Suspension::new(covered_until, self.view.as_deref(), witnesses));
        }
    }

    /// Takes up a lease if this node has none, and its renewals allow it. The caller must act on the result before the
    /// node serves.
    pub fn acquire(&mut self, now: Instant) -> Option<Acquired> {
        let until = self.renewed_until().filter(|until| now < *until);
        let (covered_until, acquired) = match (&mut self.state, until) {
            (LeaseState::Starting, Some(until)) => (until, Acquired::First),
            (LeaseState::Suspended(suspension), Some(until)) => {
                let has_renewed = |voter: &str| self.leases.get(voter).is_some_and(|expires| now < *expires);
                let end = suspension.decide(has_renewed, now, self.bound / WITNESS_TIMEOUT_SHARE)?;
                suspension.log(end, now);
                (until, Acquired::After(end))
            }
            (LeaseState::Suspended(suspension), None) => {
                suspension.note_no_majority();
                return None;
            }
            _ => return None,
        };
        self.state = LeaseState::Held { covered_until };
        Some(acquired)
    }

    /// Returns when the lease ends, and extends [`LeaseHolder::covered_until`] to that time. `None` without enough
    /// renewals, and while the node is suspended.
    pub fn update_coverage(&mut self) -> Option<Instant> {
        let until = self.renewed_until()?;
        let covered_until = match self.state {
            LeaseState::Starting => until,
            LeaseState::Held { covered_until } => covered_until.max(until),
            LeaseState::Suspended(_) | LeaseState::Released => return None,
        };
        self.state = LeaseState::Held { covered_until };
        Some(until)
    }

    /// Until when this node has renewals from a majority in every membership in effect (G1).
    fn renewed_until(&self) -> Option<Instant> {
        self.majorities_until(&self.leases)
    }

    fn majorities_until(&self, renewals: &HashMap<String, Instant>) -> Option<Instant> {
        let view = self.view.as_ref().filter(|view| view.may_keep())?;
        let counts = |previous: &&PreviousMembership| {
            is_in_effect(previous) && rules::needs_majority_of(previous.version == view.version())
        };
        let until = view.unsettled().iter().filter(counts).map(|previous| majority_until(renewals, previous));
        // With no membership in effect, there is no voter to grant a lease.
        until.min()?
    }

    /// Returns true if the lease has expired. The caller must then suspend all groups (S1).
    pub fn expire_if_due(&mut self, now: Instant) -> bool {
        let due = self.covered_until().is_some_and(|covered_until| covered_until <= now);
        if due {
            tracing::warn!(
                "the read lease has expired: cached entries are suspended until most voters renew it"
            );
            self.suspend();
        }
        due
    }

    /// When this node is suspended, unless the lease is renewed.
    #[must_use]
    pub fn covered_until(&self) -> Option<Instant> {
        match self.state {
            LeaseState::Held { covered_until } => Some(covered_until),
            LeaseState::Starting | LeaseState::Suspended(_) | LeaseState::Released => None,
        }
    }

    /// The voters of every membership in effect, and the witnesses of a suspension; `None` while no renewal would help.
    #[must_use]
    pub fn heartbeat_plan(&self) -> Option<HeartbeatPlan> {
        if let LeaseState::Released = self.state {
            return None;
        }
        let view = self.view.as_ref().filter(|view| view.may_keep())?;
        let mut names: Vec<&String> = view.unsettled().iter().flat_map(|previous| &previous.voters).collect();
        if let LeaseState::Suspended(suspension) = &self.state {
            names.extend(suspension.witnesses());
        }
        names.sort();
        names.dedup();
        let voters = names.into_iter().filter_map(|name| view.member(name)).cloned().collect();
        Some(HeartbeatPlan { term: self.term, version: view.version(), voters })
    }
}

/// Until when these renewals come from a majority of the membership's voters.
fn majority_until(renewals: &HashMap<String, Instant>, previous: &PreviousMembership) -> Option<Instant> {
    let mut expiries: Vec<Instant> =
        previous.voters.iter().filter_map(|voter| renewals.get(voter)).copied().collect();
    expiries.sort_by(|one, other| other.cmp(one));
    // A membership without voters grants no leases, even if its members may cache entries.
    expiries.get(previous.majority().checked_sub(1)?).copied()
}

/// A membership in which no member may cache anything is ignored, because no node serves under it.
fn is_in_effect(previous: &PreviousMembership) -> bool {
    previous.members.iter().any(|member| matches!(member.state, State::Active | State::Draining))
}
