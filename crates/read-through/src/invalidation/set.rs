//! Set: invalidates the key like a Remove, then stores the value on the key's owner.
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
use groupcache_cluster::peer::{PeerError, StoreRequest};
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::Place;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_ring::SharedRing;
use groupcache_store::metadata::Item;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::generation::Generation;
use crate::invalidation::purge;
use crate::invalidation::remove::Removes;
use crate::invalidation::remove::set_purge::SetPurge;

/// How often a Set starts over because the owner has refused its value after a direct purge.
const MAX_REPEATS: usize = 3;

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
    let mut repeats = 0;
    loop {
        let (mut purge, clients) =
            removes.purge_for_set(key.clone(), entry.source_version, deadlines.call).await?;
        purge.was_delayed |= repeats > 0;
        // The value comes first, because a slow client would make it late.
        let result = match store(&removes.cache, &purge, &key, &entry, called, deadlines).await {
            // The key has been marked, or a burst of writes has displaced the record of its purge. The next direct
            // round tells which: only a mark makes it broadcast.
            Ok(Stored::Refused(_)) if repeats < MAX_REPEATS => {
                repeats += 1;
                continue;
            }
            // Storing the value once more could undo a later Set.
            Ok(Stored::OrSuperseded) if purge.is_outdated(&removes.cache) => {
                Box::pin(removes.undo_set(key.clone(), deadlines.call)).await?;
                removes.cache.count(Count::SetsNotStored);
                return Ok(clients.await?);
            }
            Ok(Stored::OrSuperseded) => Ok(()),
            Ok(Stored::OnlyInvalidated) => {
                removes.cache.count(Count::SetsNotStored);
                Ok(())
            }
            Ok(Stored::Refused(error)) | Err(error) => Err(error),
        };
        if purge.is_direct() {
            removes.cache.count(Count::DirectWrites);
        }
        clients.await?;
        return result;
    }
}

/// What has become of the value of a Set.
enum Stored {
    /// It is stored, or a later Remove or Set has won.
    OrSuperseded,
    /// The old value is gone, and the next Get loads the key.
    OnlyInvalidated,
    /// The owner has refused it after a direct purge.
    Refused(SetError),
}

/// What the purge of a Set has done at the key's owner.
#[derive(Clone, Copy)]
enum OwnerPurge {
    /// The key has this generation now.
    Done(u64),
    /// The owner knows a newer version of the source than this one.
    Outdated { version: u64 },
    /// The owner has not acknowledged it.
    Missed,
}

impl OwnerPurge {
    fn of(purge: &SetPurge, entry: &Item) -> Self {
        match (purge.generation, entry.source_version) {
            // That is how the peer protocol reports it.
            (Some(0), Some(version)) => OwnerPurge::Outdated { version },
            (Some(generation), _) => OwnerPurge::Done(generation),
            (None, _) => OwnerPurge::Missed,
        }
    }
}

/// Stores the entry on the key's owner after the purges, if that is still safe.
async fn store(
    cache: &LocalCache,
    purge: &SetPurge,
    key: &Key,
    entry: &Item,
    called: Called,
    deadlines: WriteDeadlines,
) -> Result<Stored, SetError> {
    let view = &purge.view;
    let owner = view.owner(key.as_bytes());
    if let Some(Place::Peer(owner)) = owner
        && owner.is_go_process()
        && !view.fleet().is_some_and(SharedRing::stores_values)
    {
        return Err(SetError::NeverStored { owner: owner.name.clone() });
    }
    let at_owner = OwnerPurge::of(purge, entry);
    // More than a window has passed since the call. A Remove called in the meantime may have purged the key on its
    // owner before this Set did, so the value may be outdated.
    let now = cache.leases.clock().now();
    if now >= after(called.time, cache.settings().purge_timeout) {
        let has_peers = view.in_effect().members.len() > 1;
        if has_peers && !purge.was_delayed {
            return Err(not_stored(view.me(), "this node took longer than the purge timeout; set it again"));
        }
        if has_peers || !is_only_purge(cache, key, called, at_owner) {
            return Ok(Stored::OnlyInvalidated);
        }
    } else if deadlines.has_attempt_expired(now) {
        // A1: the caller may have written again, and that purge may have reached the owner before this one.
        return Err(RemoveError::NotReady.into());
    }
    // Without an owner no member keeps entries. An intervening Remove of a tag or prefix wins, like one of the key.
    let is_purged = cache.tombstone_of(key, entry).is_after(called.checkpoint);
    let Some(owner) = owner.filter(|_| !is_purged) else { return Ok(Stored::OrSuperseded) };
    match at_owner {
        OwnerPurge::Done(generation) => {
            store_at(owner, cache, purge, key, entry, generation, deadlines.call).await
        }
        OwnerPurge::Outdated { version } => Err(SetError::Outdated { version }),
        // A fenced owner holds no value that could be served.
        OwnerPurge::Missed if purge.was_delayed => Ok(Stored::OnlyInvalidated),
        OwnerPurge::Missed => Err(not_stored(view.name_of(owner), "it was not purged")),
    }
}

/// At the only member: whether no other purge of the key has come between the call and the Set's own purge.
fn is_only_purge(cache: &LocalCache, key: &Key, called: Called, at_owner: OwnerPurge) -> bool {
    match at_owner {
        OwnerPurge::Done(own) => {
            let hash = cache.hasher.hash_one(key);
            cache.generations.is_only_purge(hash, called.generation, Generation::from_number(own))
        }
        // Nothing is stored, and the caller is told why.
        OwnerPurge::Outdated { .. } => true,
        OwnerPurge::Missed => false,
    }
}

/// Sends the value to the owner, whose purge has returned `generation`.
async fn store_at(
    owner: Place<'_>,
    cache: &LocalCache,
    purge: &SetPurge,
    key: &Key,
    entry: &Item,
    generation: u64,
    deadline: Instant,
) -> Result<Stored, SetError> {
    let view = &purge.view;
    let name = view.name_of(owner);
    let is_direct = purge.is_direct();
    let stored = match owner {
        Place::Me => purge::store(cache, key, entry, generation, is_direct)
            .map_err(|error| PeerError::Refused(error.to_string().into())),
        Place::Peer(owner) => {
            let request = StoreRequest { key: key.clone(), entry: entry.clone(), generation, is_direct };
            let call = cache.call_to_peer(view.version(), deadline, request);
            cache.peers.ask(owner, call).await.map(|reply| reply.answer)
        }
    };
    match stored {
        Ok(_) => Ok(Stored::OrSuperseded),
        // An owner that has stopped would have dropped the value anyway.
        Err(_) if cache.leases.released_by(name).is_some() => Ok(Stored::OnlyInvalidated),
        Err(PeerError::Refused(reason)) if is_direct => Ok(Stored::Refused(not_stored(name, &reason))),
        Err(error) => Err(not_stored(name, &error.to_string())),
    }
}

fn not_stored(node: &str, reason: &str) -> SetError {
    let reason = format!("the key is purged, the value is not stored: {reason}");
    RemoveError::Partial(vec![NodeFailure { node: node.to_owned(), reason }]).into()
}
