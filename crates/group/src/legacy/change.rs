//! Changes of a group without a loader: a Set, Remove or Flush is made at every node that may serve afterwards, or at
//! none.
//!
//! A change takes two rounds. In the first one every member learns the change's number, and answers with the highest
//! number that it knows (W2). In the second one each member replaces the entry in one step. A coordinator that is cut
//! off notices that in the first round, and has changed nothing. The second round follows the rules R1 to R5 of purges:
//! when the call succeeds, all members that may serve have made the change.
//!
//! The first round fixes the place of the change in the order of all changes of its keys, while the caller waits (W7).
//! Later changes get higher numbers at every node, so it does not matter how late a message of this one arrives, or how
//! often.
//!
//! In an Owned group the value goes only to the key's holders, between the rounds (S1). The second round then tells all
//! members to drop older entries.
//!
//! Rejected: to push the value and let each receiver check its own generation, as a read-through group does. Two
//! Sets whose purges reach two nodes in a different order would leave different values there.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::expiry::expiry_time;
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::peer::{PurgeTarget, RemoveId};
use groupcache_cluster::replica::{Basis, Step};
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::stats::Count;
use groupcache_cluster::trace;
use groupcache_read_through::check_for_cancellation;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::Instant;

use crate::legacy::KeyValueGroup;
use crate::legacy::filling::HeldTurn;
use crate::legacy::proposal::{ChangeError, Proposal};
use crate::legacy::removal::coordinator::Removal;

/// A change whose number all members know.
pub(super) struct AnnouncedChange(Removal);

impl AnnouncedChange {
    /// Makes the change at all nodes, and then ends the caller's turn. This goes on if the caller leaves.
    pub(super) async fn make(self, turn: Option<HeldTurn>) -> Result<(), ChangeError> {
        let AnnouncedChange(mut removal) = self;
        let group = removal.group().clone();
        let coordinator = group.clone();
        let task = trace::spawn(async move {
            let result = removal.coordinate().await;
            if result.is_ok() && !coordinator.leases.is_standalone() {
                coordinator.engine.unfinished.mark_finished(removal.number());
            }
            drop(turn);
            result.map_err(|error| ChangeError { error, is_refused: removal.may_retry() })
        });
        task.await.unwrap_or_else(|_| Err(group.task_failed_error().into()))
    }
}

impl KeyValueGroup {
    /// Makes a change at all nodes. `number`: set if this is the change of a turn, or completes a change of another
    /// node.
    ///
    /// If the caller leaves before the change is announced, nothing happens. Otherwise the change goes on.
    pub(in crate::legacy) async fn change_everywhere(
        self: &Arc<Self>,
        what: PurgeTarget,
        step: Step,
        number: Option<u64>,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        loop {
            let announced = self.announce_change(what.clone(), step.clone(), number, None, deadline).await;
            let change = announced.map_err(|failed| failed.error)?;
            match change.make(None).await {
                // An atomic change was made without this one. So this one comes after it, while its caller waits.
                Err(ChangeError { is_refused: true, .. })
                    if number.is_none() && Instant::now() < deadline => {}
                result => return result.map_err(|failed| failed.error),
            }
        }
    }

    /// Announces a change to all nodes. `basis`: see `Change::basis`.
    pub(super) async fn announce_change(
        self: &Arc<Self>,
        what: PurgeTarget,
        step: Step,
        number: Option<u64>,
        basis: Option<Basis>,
        deadline: Instant,
    ) -> Result<AnnouncedChange, ChangeError> {
        let whole = &self.engine;
        self.leases.wait_after_change(deadline).await;
        if !self.may_change() {
            return Err(RemoveError::NotReady.into());
        }
        let called = Instant::now();
        let view = self.view().filter(|view| view.my_state().is_some()).ok_or(RemoveError::NotReady)?;
        let id = RemoveId(random_state().hash_one(0u8));
        let fixed = number.is_some();
        let number = number.unwrap_or_else(|| whole.changes.lock().new_number(id.0));
        let proposal = Proposal {
            number,
            fixed,
            as_of: 0,
            step,
            is_stored: false,
            basis,
            highest: 0,
            refusal: None,
            is_made_somewhere: false,
            prevails: false,
        };
        let mut removal = Removal::new(self.clone(), view, what, id, proposal, deadline);
        let announced = removal.announce().await;
        announced.map_err(|error| ChangeError { error, is_refused: removal.may_retry() })?;
        check_for_cancellation(called).await;
        Ok(AnnouncedChange(removal))
    }

    /// Coordinates a Set.
    pub(crate) async fn set(
        self: &Arc<Self>,
        key: Key,
        value: Bytes,
        metadata: Metadata,
        ttl: Option<Duration>,
        deadline: Instant,
    ) -> Result<(), SetError> {
        self.check_size(&key, value.len())?;
        let entry = Item { entry: self.new_entry(value, ttl), metadata };
        let what = PurgeTarget::Keys(Arc::from([key]));
        let result = self.change_everywhere(what, Step::Store(entry), None, deadline).await;
        self.counters.add(if result.is_ok() { Count::Sets } else { Count::SetsFailed });
        Ok(result?)
    }

    /// Fails if the value is too large for the group or its cache.
    pub(super) fn check_size(&self, key: &Key, bytes: usize) -> Result<(), SetError> {
        let capacity = self.state.load().caches.main.max_value_bytes_for(key.as_bytes().len());
        let limit = self.settings().max_value_bytes.min(capacity);
        if bytes > limit { Err(SetError::TooLarge { bytes, limit }) } else { Ok(()) }
    }

    /// The TTL has no jitter: without a loader, simultaneous expiry causes no stampede.
    pub(super) fn new_entry(&self, value: Bytes, ttl: Option<Duration>) -> Entry {
        let now = self.leases.clock().now();
        let expires = expiry_time(now, [self.settings().ttl, ttl, None], 0);
        Entry { outcome: Outcome::Value(value), loaded: now, expires, source_version: None }
    }

    /// Coordinates a Remove or Flush.
    pub(crate) async fn remove(
        self: &Arc<Self>,
        what: PurgeTarget,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        self.change_everywhere(what, Step::Remove, None, deadline).await
    }
}
