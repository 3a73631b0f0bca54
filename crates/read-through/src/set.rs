//! Set: invalidates the key everywhere like a Remove, then stores the value on the key's owner.
//!
//! If that takes longer than one window, the value is not stored: a writer may have updated the source and removed the
//! key in the meantime, and must not see the old value again. A node that is the only member sees every purge,
//! so it stores a late value unless the key was purged in the meantime.
//!
//! The purge on the owner returns the key's new generation, and the value is stored only if that is still current. An
//! intervening Remove or Set wins, so a delayed value never overwrites the result of a newer purge.

use std::sync::Arc;

use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::{NodeFailure, RemoveError, SetError};
use groupcache_cluster::peer::{PeerError, PurgeTarget, StoreRequest};
use groupcache_cluster::trace;
use groupcache_cluster::view::Place;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_ring::SharedRing;
use groupcache_store::metadata::Item;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use tokio::time::{Instant, timeout_at};

use crate::cache::LocalCache;
use crate::generation::Generation;
use crate::purge;
use crate::remove::Removes;
use crate::remove::cancellation::check_for_cancellation;
use crate::remove::removal::Removal;

/// When a Set was called, and its key's generation at that time.
#[derive(Clone, Copy)]
pub(crate) struct Called {
    time: Instant,
    generation: Generation,
    /// Its place among the purges of tags and prefixes.
    checkpoint: Timestamp,
}

impl Called {
    pub(crate) fn now(removes: &Removes, key: &Key) -> Self {
        let cache = &removes.cache;
        // The generation comes first, so that it includes no purge from after a pause.
        let generation = cache.generations.purge_state(cache.hasher.hash_one(key), Instant::now()).generation;
        let time = cache.leases.clock().now();
        Called { time, generation, checkpoint: cache.tombstones.checkpoint(time).at }
    }
}

/// Invalidates the key and stores the entry.
pub(crate) async fn set(
    removes: &Arc<Removes>,
    key: Key,
    entry: Item,
    called: Called,
    deadlines: WriteDeadlines,
) -> Result<(), SetError> {
    if deadlines.has_attempt_expired(called.time) {
        return Err(RemoveError::NotReady.into());
    }
    let deadline = deadlines.call;
    let what = PurgeTarget::Keys(Arc::from([key.clone()]));
    let mut removal = removes.new_removal(what, entry.source_version, true, deadline)?;
    let started = Instant::now();
    let in_task = removes.clone();
    let purge = trace::spawn(async move {
        let (_permit, was_queued) = in_task.wait_for_permit(deadline).await?;
        in_task.purge_members(&mut removal).await?;
        Ok((removal, was_queued))
    });
    let (mut removal, was_queued) = purge.await.unwrap_or_else(|_| Err(removes.task_failed_error()))?;
    check_for_cancellation(started).await;
    // The value comes first, because a slow client would make it late.
    let stored = store(&removes.cache, &removal, (key, entry), called, was_queued, deadlines).await;
    removal.wait_for_clients().await?;
    stored
}

/// Stores the entry on the key's owner, after the purges. `was_queued`: they had to wait for a permit.
async fn store(
    cache: &LocalCache,
    removal: &Removal,
    (key, entry): (Key, Item),
    called: Called,
    was_queued: bool,
    deadlines: WriteDeadlines,
) -> Result<(), SetError> {
    let deadline = deadlines.call;
    let version = entry.source_version;
    let hash = cache.hasher.hash_one(&key);
    let at_call = called.generation;
    let view = removal.view().clone();
    let owner = view.owner(key.as_bytes());
    if let Some(Place::Peer(owner)) = owner
        && owner.is_go_process()
        && !view.fleet().is_some_and(SharedRing::stores_values)
    {
        return Err(SetError::NeverStored { owner: owner.name.clone() });
    }
    // More than a window has passed since the call. A Remove called in the meantime may have purged the key on its
    // owner before this Set did, so the value may be outdated.
    let now = cache.leases.clock().now();
    if now >= after(called.time, cache.settings().purge_timeout) {
        let has_peers = view.in_effect().members.len() > 1;
        if has_peers && !was_queued && !removal.was_delayed() {
            return not_stored(view.me(), "this node took longer than the purge timeout; set it again");
        }
        // 0 stands for an outdated version, which is reported below.
        let is_only_purge =
            |own| own == 0 || cache.generations.is_only_purge(hash, at_call, Generation::from_number(own));
        // The old value is gone, and the next Get loads the key.
        if has_peers || !removal.generation_at(view.me()).is_some_and(is_only_purge) {
            return Ok(());
        }
    } else if deadlines.has_attempt_expired(now) {
        // A1: the caller may have written again, and that purge may have reached the owner before this one.
        return Err(RemoveError::NotReady.into());
    }
    // Without an owner no member keeps entries. An intervening Remove of a tag or prefix wins, like one of the key.
    let is_purged = cache.tombstone_of(&key, &entry).is_after(called.checkpoint);
    let Some(owner) = owner.filter(|_| !is_purged) else { return Ok(()) };
    let name = if let Place::Peer(owner) = owner { &owner.name } else { view.me() };
    let Some(generation) = removal.generation_at(name) else {
        // A fenced owner holds no value that could be served.
        return if removal.was_delayed() { Ok(()) } else { not_stored(name, "it was not purged") };
    };
    // A purge returns 0 if the version is outdated.
    if let (0, Some(version)) = (generation, version) {
        return Err(SetError::Outdated { version });
    }
    let stored = match owner {
        Place::Me => purge::store(cache, &key, &entry, generation).map_err(|error| error.to_string()),
        Place::Peer(owner) => {
            let request = StoreRequest { key, entry, generation };
            let call = cache.call_to_peer(view.version(), deadline, request);
            let stored = timeout_at(deadline, cache.peers.ask(owner, call)).await;
            let stored = stored.unwrap_or(Err(PeerError::DeadlineExceeded));
            stored.map(|reply| reply.answer).map_err(|error| error.to_string())
        }
    };
    // An owner that has stopped would have dropped the value anyway.
    if cache.leases.released_by(name).is_some() {
        return Ok(());
    }
    // The value is stored, or a later Remove or Set has won.
    stored.map(drop).or_else(|reason| not_stored(name, &reason))
}

fn not_stored(node: &str, reason: &str) -> Result<(), SetError> {
    let reason = format!("the key is purged, the value is not stored: {reason}");
    Err(RemoveError::Partial(vec![NodeFailure { node: node.to_owned(), reason }]).into())
}
