//! Set: invalidates the key everywhere like a Remove, then stores the value on the key's owner.
//!
//! If that takes longer than one window, the value is not stored: a writer may have updated the source and removed the
//! key in the meantime, and must not see the old value again. A node that is the only member sees every purge,
//! so it stores a late value unless the key was purged in the meantime.
//!
//! The purge on the owner returns the key's new generation, and the value is stored only if that is still current. An
//! intervening Remove or Set wins, so a delayed value never overwrites the result of a newer purge.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use groupcache_cluster::failure::SetError;
use groupcache_ring::SharedRing;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::remove::cancellation;
use crate::group::remove::failure::{NodeFailure, RemoveError};
use groupcache_cluster::expiry::{after, expiry_time};
use groupcache_cluster::peer::{PeerError, PurgeTarget, StoreRequest};
use groupcache_cluster::stats::Count;
use groupcache_cluster::trace;
use groupcache_cluster::view::Place;

impl Group {
    /// Replaces a cached value on all nodes by `deadline`. The group's TTL applies if it is shorter than `ttl`.
    ///
    /// The source is not updated, so after an eviction a Get loads the key again. If the caller cancels before the old
    /// value is invalidated everywhere, the new one is not stored, because the caller may have Set a newer one through
    /// another node.
    ///
    /// In a key-value group, success means that the key's replicas have the value, and `source_version` is ignored. A
    /// failed Set may still take effect later, unless another Set or Remove of the key is called first.
    ///
    /// # Errors
    /// See [`SetError`].
    pub async fn set(
        self: &Arc<Self>,
        key: Key,
        value: Bytes,
        ttl: Option<Duration>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), SetError> {
        self.set_with_metadata(key, value, Metadata::NONE, ttl, source_version, deadline).await
    }

    /// Like [`Group::set`], for a value with metadata such as a content type.
    ///
    /// # Errors
    /// See [`SetError`].
    pub async fn set_with_metadata(
        self: &Arc<Self>,
        key: Key,
        value: Bytes,
        metadata: Metadata,
        ttl: Option<Duration>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), SetError> {
        self.check_size(&key, value.len())?;
        let called = self.leases.clock().now();
        let entry = Item { entry: self.new_entry(&key, value, ttl, source_version), metadata };
        if self.key_value.is_some() {
            return self.set_whole(key, entry, deadline).await;
        }
        let result = self.set_everywhere(key, entry, called, deadline).await;
        self.counters.add(if result.is_ok() { Count::Sets } else { Count::SetsFailed });
        result
    }

    /// Fails if the value is too large for the group or its cache.
    pub(super) fn check_size(&self, key: &Key, bytes: usize) -> Result<(), SetError> {
        let capacity = self.state.load().caches.main.max_value_bytes_for(key.as_bytes().len());
        let limit = self.settings().max_value_bytes.min(capacity);
        if bytes > limit { Err(SetError::TooLarge { bytes, limit }) } else { Ok(()) }
    }

    pub(super) fn new_entry(
        &self,
        key: &Key,
        value: Bytes,
        ttl: Option<Duration>,
        source_version: Option<u64>,
    ) -> Entry {
        let now = self.leases.clock().now();
        // No jitter in a key-value group: without a loader, simultaneous expiry causes no stampede.
        let hash = if self.key_value.is_some() { 0 } else { self.hasher.hash_one(key) };
        let expires = expiry_time(now, [self.settings().ttl, ttl, None], hash);
        Entry { outcome: Outcome::Value(value), loaded: now, expires, source_version }
    }

    async fn set_everywhere(
        self: &Arc<Self>,
        key: Key,
        entry: Item,
        called: Instant,
        deadline: Instant,
    ) -> Result<(), SetError> {
        let what = PurgeTarget::Keys(Arc::from([key.clone()]));
        let version = entry.source_version;
        let mut removal = self.new_removal(what, version, deadline)?;
        removal.store_follows = true;
        let started = Instant::now();
        let (group, hash) = (self.clone(), self.hasher.hash_one(&key));
        let at_call = self.generations.purge_state(hash, called).generation;
        let purge = trace::spawn(async move {
            let was_queued = removal.wait_for_permit().await?;
            let now = group.leases.clock().now();
            let is_overtaken = group.generations.purge_state(hash, now).last_purge > at_call;
            removal.coordinate().await?;
            Ok((removal, was_queued, is_overtaken))
        });
        let (removal, was_queued, is_overtaken) =
            purge.await.unwrap_or_else(|_| Err(self.task_failed_error()))?;
        cancellation::check_for_cancellation(started).await;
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
        if self.leases.clock().now() >= after(called, self.settings().purge_timeout) {
            let has_peers = view.in_effect().members.len() > 1;
            if has_peers && !was_queued && !removal.has_fenced() {
                return not_stored(view.me(), "this node took longer than the purge timeout; set it again");
            }
            // The old value is gone, and the next Get loads the key.
            if has_peers || is_overtaken {
                return Ok(());
            }
        }
        // Without an owner no member keeps entries.
        let Some(owner) = owner else { return Ok(()) };
        let name = if let Place::Peer(owner) = owner { &owner.name } else { view.me() };
        let Some(generation) = removal.generation_at(name) else {
            // A fenced owner holds no value that could be served.
            return if removal.has_fenced() { Ok(()) } else { not_stored(name, "it was not purged") };
        };
        // `Group::purge` returns 0 if the version is outdated.
        if let (0, Some(version)) = (generation, version) {
            return Err(SetError::Outdated { version });
        }
        let stored = match owner {
            Place::Me => self.store_item(&key, &entry, generation).map_err(|error| error.to_string()),
            Place::Peer(owner) => {
                let request = StoreRequest { key, entry, generation };
                let call = self.call_to_peer(view.version(), deadline, request);
                let stored = timeout_at(deadline, self.peers.ask(owner, call)).await;
                let stored = stored.unwrap_or(Err(PeerError::DeadlineExceeded));
                stored.map(|reply| reply.answer).map_err(|error| error.to_string())
            }
        };
        // An owner that has stopped would have dropped the value anyway.
        if self.leases.released_by(name).is_some() {
            return Ok(());
        }
        // The value is stored, or a later Remove or Set has won.
        stored.map(drop).or_else(|reason| not_stored(name, &reason))
    }
}

fn not_stored(node: &str, reason: &str) -> Result<(), SetError> {
    let reason = format!("the key is purged, the value is not stored: {reason}");
    Err(RemoveError::Partial(vec![NodeFailure { node: node.to_owned(), reason }]).into())
}
