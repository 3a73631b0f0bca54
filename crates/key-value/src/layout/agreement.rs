//! One node's part in the agreement on layouts: its promise, and the layouts that it has installed (L1, L2).

use std::sync::Arc;

use groupcache_cluster::simulation::{Rule, is_off, random_state};
use tokio::time::Instant;

use crate::layout::placement::Placement;
use crate::layout::{Epoch, Instance};
use crate::wire::message::{Held, Status};

/// What a node knows about the end of its expired lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEnd {
    /// The lease was valid for as long as this node's clock says.
    Known,
    /// This node's clock was paused, so the lease may have ended long ago.
    Unknown,
}

pub(crate) struct Agreement {
    instance: Instance,
    /// Since when this instance has been a member that may keep entries.
    member_since: Option<Instant>,
    /// This node joins no round up to this epoch.
    promised: Epoch,
    /// The round of the promised epoch, until it ends or times out.
    round: Option<OpenRound>,
    active: Option<Installed>,
    /// Other nodes may have activated this layout, so this one serves nothing until it knows.
    pending: Option<Installed>,
}

struct OpenRound {
    until: Instant,
    /// True if this node has held a lease without interruption since the round began.
    has_lease: bool,
}

struct Installed {
    placement: Arc<Placement>,
    /// True if this node has held a lease without interruption since the layout's round began.
    has_lease: bool,
    /// No round can have excluded this node before this time.
    certain_until: Option<Instant>,
}

impl Installed {
    fn epoch(&self) -> Epoch {
        self.placement.layout.epoch
    }

    fn held(&self, now: Instant) -> Held {
        Held {
            epoch: self.epoch(),
            gap: self.certain_until.map(|until| now.saturating_duration_since(until)),
        }
    }
}

impl Agreement {
    pub(crate) fn new() -> Self {
        let instance = random_state().hash_one(0u8);
        Agreement {
            instance,
            member_since: None,
            promised: Epoch::default(),
            round: None,
            active: None,
            pending: None,
        }
    }

    pub(crate) fn instance(&self) -> Instance {
        self.instance
    }

    pub(crate) fn active_epoch(&self) -> Option<Epoch> {
        self.active.as_ref().map(Installed::epoch)
    }

    pub(crate) fn pending_epoch(&self) -> Option<Epoch> {
        self.pending.as_ref().map(Installed::epoch)
    }

    /// The epoch for a round without other nodes.
    pub(crate) fn next_epoch(&self) -> Epoch {
        Epoch { number: self.promised.number + 1, coordinator: self.instance }
    }

    pub(crate) fn is_member(&self) -> bool {
        self.member_since.is_some()
    }

    pub(crate) fn note_member(&mut self, now: Instant) {
        self.member_since.get_or_insert(now);
    }

    /// True if the active layout is the latest, provided that this node holds a lease.
    pub(crate) fn may_read(&self) -> bool {
        self.pending.is_none() && self.is_confirmed()
    }

    pub(crate) fn may_write(&self) -> bool {
        self.round.is_none() && self.may_read()
    }

    /// True if this node's lease has not expired since the active layout's round.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.has_lease)
    }

    /// True if this node is in the round of this epoch.
    pub(crate) fn is_open(&self, epoch: Epoch) -> bool {
        self.round.is_some() && self.promised == epoch
    }

    /// True if this node is in that round, and has held a lease since it began.
    pub(crate) fn has_lease_in(&self, epoch: Epoch) -> bool {
        self.promised == epoch && self.round.as_ref().is_some_and(|round| round.has_lease)
    }

    /// The part of this node's status that describes the agreement. The asker has the layout `known`.
    pub(crate) fn status(&self, known: Option<Epoch>, serves: bool, now: Instant) -> Status {
        let installed = self.active.iter().chain(&self.pending);
        let unknown = installed.filter(|installed| Some(installed.epoch()) != known);
        let has_lease = match &self.round {
            Some(round) => round.has_lease,
            None => serves || self.is_confirmed(),
        };
        Status {
            instance: self.instance,
            member_for: self.member_since.map(|since| now.saturating_duration_since(since)),
            promised: self.promised,
            is_in_round: self.round.is_some(),
            active: self.active.as_ref().map(|active| active.held(now)),
            is_confirmed: self.is_confirmed(),
            pending: self.pending.as_ref().map(|pending| pending.held(now)),
            layouts: unknown.map(|installed| installed.placement.layout.clone()).collect(),
            has_lease,
            serves,
            ..Status::default()
        }
    }

    /// Joins a round, unless it is outdated or that of another coordinator is still open.
    pub(crate) fn prepare(&mut self, epoch: Epoch, has_lease: bool, until: Instant) -> bool {
        let is_busy = self.round.is_some() && self.promised.coordinator != epoch.coordinator;
        if epoch <= self.promised || is_busy {
            return false;
        }
        // A lease that is only suspended for a change of the membership has not expired.
        let has_lease = has_lease || self.is_confirmed();
        self.promised = epoch;
        self.round = Some(OpenRound { until, has_lease });
        true
    }

    /// Makes the layout of the open round the pending one.
    pub(crate) fn install(&mut self, placement: Arc<Placement>) {
        let has_lease = self.has_lease_in(placement.layout.epoch);
        self.pending = Some(Installed { placement, has_lease, certain_until: None });
    }

    /// Makes the pending layout the active one, if it has this epoch.
    pub(crate) fn activate(&mut self, epoch: Epoch) -> Option<Arc<Placement>> {
        let installed = self.pending.take_if(|pending| pending.epoch() == epoch)?;
        self.abort(epoch);
        Some(self.active.insert(installed).placement.clone())
    }

    pub(crate) fn discard_active(&mut self) {
        self.active = None;
    }

    /// Leaves a round. Its layout stays pending, because the next coordinator may find it installed everywhere.
    pub(crate) fn abort(&mut self, epoch: Epoch) {
        if self.promised == epoch {
            self.round = None;
        }
    }

    /// Ends a round whose coordinator has gone silent. Returns true if there was one.
    pub(crate) fn expire_round(&mut self, now: Instant) -> bool {
        self.round.take_if(|round| round.until <= now).is_some()
    }

    /// Records when the lease ends unless it is renewed.
    pub(crate) fn note_lease(&mut self, until: Option<Instant>) {
        for installed in self.installed().filter(|installed| installed.has_lease) {
            installed.certain_until = installed.certain_until.max(until);
        }
    }

    /// L3: records that no round can exclude this node from `since` until `until`, with or without a lease.
    pub(crate) fn note_unfenceable(&mut self, since: Instant, until: Instant) {
        // After a gap, the voters may have excluded this node before they stopped.
        for installed in self.installed().filter(|installed| installed.certain_until > Some(since)) {
            installed.certain_until = installed.certain_until.max(Some(until));
        }
    }

    /// L2: the others may have excluded this node while it had no lease, and a new lease does not tell it so. It
    /// therefore serves nothing until another round.
    pub(crate) fn note_expiry(&mut self, end: LeaseEnd) {
        if let Some(round) = &mut self.round {
            round.has_lease = false;
        }
        for installed in self.installed() {
            if !is_off(Rule::ConfirmAfterExpiry) {
                installed.has_lease = false;
            }
            if end == LeaseEnd::Unknown {
                installed.certain_until = None;
            }
        }
    }

    fn installed(&mut self) -> impl Iterator<Item = &mut Installed> {
        self.active.iter_mut().chain(&mut self.pending)
    }
}

#[cfg(test)]
mod tests;
