//! Atomic changes: a caller reads a key and replaces it, and no other change comes in between (W8).
//!
//! Callers take turns, which the key's owner gives, so that they do not hinder each other. The turns only save time:
//! two callers that update a key at the same time cannot both succeed.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::operation::{Expiry, Update};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::replica::{Reading, ReplicaQuestion, Step};
use groupcache_cluster::stats::Count;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Key};
use tokio::time::{Instant, sleep, timeout_at};

use crate::legacy::KeyValueGroup;
use crate::legacy::filling::{HeldTurn, OwnerAnswer};
use crate::legacy::proposal::ChangeError;
use groupcache_key_value::results::UpdateError;

/// The first and the longest pause after an attempt that another change has hindered. That change usually arrives here
/// soon, but takes a second if its coordinator has died.
const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(128);

impl KeyValueGroup {
    /// Reads a key and replaces it. A value that it stores gets `metadata`, or else keeps its own if its bytes stay the
    /// same.
    pub(crate) async fn update<T>(
        self: &Arc<Self>,
        key: Key,
        metadata: Option<Metadata>,
        mut decide: impl FnMut(Option<&Entry>) -> (Update, T),
        deadline: Instant,
    ) -> Result<T, UpdateError> {
        let whole = &self.engine;
        let timeout = || UpdateError::from(self.failed_here("other callers update this key all the time"));
        let _first = whole.updates.enter(self.hasher.hash_one(&key), deadline).await.ok_or_else(timeout)?;
        let turn = timeout_at(deadline, self.wait_for_update_turn(&key)).await.map_err(|_| timeout())?;
        let (mut was_refused, mut pause) = (false, MIN_PAUSE);
        loop {
            if !self.may_change() {
                self.leases.wait_after_change(deadline).await;
            }
            let reading = match &whole.share {
                None => self.read_here(whole, &key),
                Some(_) => {
                    let reading = self.read_from_holders(whole, &key, was_refused);
                    let late = |_| self.failed_here("the nodes that hold the key did not answer in time");
                    timeout_at(deadline, reading).await.map_err(late)?
                }
            };
            let Reading { entry: present, mut basis, .. } = reading.ok_or(RemoveError::NotReady)?;
            let (update, result) = decide(present.as_deref());
            let step = match update {
                Update::Keep => return Ok(result),
                Update::Remove => Step::Remove,
                Update::Store(value, expiry) => {
                    self.check_size(&key, value.len())?;
                    let ttl = if let Expiry::After(ttl) = expiry { ttl } else { None };
                    let mut entry = self.new_entry(value, ttl);
                    let unchanged = present.as_ref().filter(|present| present.outcome == entry.outcome);
                    let metadata = metadata.as_ref().or(unchanged.map(|present| &present.metadata)).cloned();
                    if let (Expiry::Keep, Some(present)) = (expiry, present) {
                        (entry.expires, basis.keeps_expiry) = (present.expires, true);
                    }
                    Step::Store(Item { entry, metadata: metadata.unwrap_or_default() })
                }
            };
            let what = PurgeTarget::Keys(Arc::from([key.clone()]));
            match self.announce_change(what, step, None, Some(basis), deadline).await {
                Ok(change) => {
                    let made = change.make(turn).await;
                    self.counters.add(if made.is_ok() { Count::Sets } else { Count::SetsFailed });
                    return made.map(|()| result).map_err(|failed| failed.error.into());
                }
                // Nothing has changed yet.
                Err(ChangeError { is_refused: true, .. }) if Instant::now() + pause < deadline => {
                    was_refused = true;
                    sleep(pause).await;
                    pause = MAX_PAUSE.min(pause * 2);
                }
                Err(ChangeError { error, .. }) => return Err(error.into()),
            }
        }
    }

    /// Waits until no other caller in the cluster updates the key. Without an answer of the key's owners it goes on.
    async fn wait_for_update_turn(self: &Arc<Self>, key: &Key) -> Option<HeldTurn> {
        if self.leases.is_standalone() {
            return None;
        }
        loop {
            match self.request_turn(key, ReplicaQuestion::UpdateTurn(key.clone())).await {
                OwnerAnswer::Turn(turn) => return turn.lock().take(),
                OwnerAnswer::AskAgain => {}
                OwnerAnswer::Entry(..) | OwnerAnswer::NotWhole => return None,
            }
        }
    }
}
