//! One node's part in the agreement on layouts: its promise, and the layouts that it has installed (L1, L2).

use std::sync::Arc;

use groupcache_cluster::simulation::{Rule, is_off, random_state};
use tokio::time::Instant;

use crate::layout::placement::Placement;
use crate::layout::{Epoch, Instance};
use crate::wire::message::Held;

pub(crate) struct Agreement {
    pub(crate) instance: Instance,
    /// Since when this instance has been a member that may keep entries.
    pub(crate) member_since: Option<Instant>,
    pub(crate) promised: Epoch,
    /// The round of the promised epoch, until it ends or times out.
    round: Option<OpenRound>,
    pub(crate) active: Option<Installed>,
    /// Other nodes may have activated this layout, so this one serves nothing until it knows.
    pub(crate) pending: Option<Installed>,
}

struct OpenRound {
    until: Instant,
    /// True if this node has held a lease without interruption since the round began.
    has_lease: bool,
}

pub(crate) struct Installed {
    pub(crate) placement: Arc<Placement>,
    /// True if this node has held a lease without interruption since the layout's round began.
    has_lease: bool,
    /// No round can have excluded this node before this time.
    certain_until: Option<Instant>,
}

impl Installed {
    pub(crate) fn epoch(&self) -> Epoch {
        self.placement.layout.epoch
    }

    pub(crate) fn held(&self, now: Instant) -> Held {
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

    pub(crate) fn is_in_round(&self) -> bool {
        self.round.is_some()
    }

    /// Whether this node has held a lease since the open round began; `None` without one of this epoch.
    pub(crate) fn lease_in(&self, epoch: Epoch) -> Option<bool> {
        self.round.as_ref().filter(|_| self.promised == epoch).map(|round| round.has_lease)
    }

    /// Joins a round, unless it is outdated or that of another coordinator is still open.
    pub(crate) fn prepare(&mut self, epoch: Epoch, has_lease: bool, until: Instant) -> bool {
        let is_busy = self.round.is_some() && self.promised.coordinator != epoch.coordinator;
        if epoch <= self.promised || is_busy {
            return false;
        }
        // A lease that is only suspended for a change of the membership has not expired.
        let has_lease = has_lease || self.is_confirmed();
        (self.promised, self.round) = (epoch, Some(OpenRound { until, has_lease }));
        true
    }

    /// Makes the layout of the open round the pending one.
    pub(crate) fn install(&mut self, placement: Arc<Placement>) {
        let has_lease = self.lease_in(placement.layout.epoch) == Some(true);
        self.pending = Some(Installed { placement, has_lease, certain_until: None });
    }

    /// Makes the pending layout the active one, if it has this epoch.
    pub(crate) fn activate(&mut self, epoch: Epoch) -> Option<Arc<Placement>> {
        let installed = self.pending.take_if(|pending| pending.epoch() == epoch)?;
        self.abort(epoch);
        Some(self.active.insert(installed).placement.clone())
    }

    pub(crate) fn abort(&mut self, epoch: Epoch) {
        self.round.take_if(|_| self.promised == epoch);
    }

    /// Ends a round whose coordinator has gone silent. Returns true if there was one.
    pub(crate) fn expire_round(&mut self, now: Instant) -> bool {
        self.round.take_if(|round| round.until <= now).is_some()
    }

    /// Records when the lease ends unless it is renewed.
    pub(crate) fn note_lease(&mut self, until: Option<Instant>) {
        for installed in self.active.iter_mut().chain(&mut self.pending).filter(|it| it.has_lease) {
            installed.certain_until = installed.certain_until.max(until);
        }
    }

    /// L3: records that no round can exclude this node from `since` until `until`, with or without a lease.
    pub(crate) fn note_unfenceable(&mut self, since: Instant, until: Instant) {
        for installed in
            self.active.iter_mut().chain(&mut self.pending).filter(|it| it.certain_until > Some(since))
        {
            installed.certain_until = installed.certain_until.max(Some(until));
        }
    }

    /// L2: after its lease has expired, a node serves nothing until another round. `distrust`: it cannot tell when.
    pub(crate) fn note_expiry(&mut self, distrust: bool) {
        self.round.iter_mut().for_each(|round| round.has_lease = false);
        for installed in self.active.iter_mut().chain(&mut self.pending) {
            installed.has_lease &= is_off(Rule::ConfirmAfterExpiry);
            installed.certain_until.take_if(|_| distrust);
        }
    }
}
