//! Copies the entries of one page from a donor.
//!
//! The new owner pulls, because a pushed value could be overtaken by a purge in transit. Pulled entries are checked
//! like fetched ones: they are cached only if no purge has happened since they were requested (K1, T4), and never
//! within a window (K2).

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use groupcache_cluster::expiry::after;
use groupcache_cluster::handoff::OfferedKey;
use groupcache_cluster::peer::{PeekManyRequest, PeerError};
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::View;
use groupcache_ring::Member;
use groupcache_store::cache::Record;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use thiserror::Error;
use tokio::time::{Instant, sleep};

use crate::cache::previous_rings::donor;
use crate::cache::{Asked, LocalCache};
use crate::generation::PurgeState;
use crate::handoff::eviction::UnownedEntries;
use crate::handoff::throttle::{CALL_COST, Throttle, cost};
use crate::owners::is_mine;
use crate::state::CacheKind;
use crate::steps::for_each_yielding;

/// Memory is freed for this many pages, because several arrive at a time and their entries may be above average.
pub(super) const PAGES_OF_HEADROOM: usize = 8;

/// How long a donor may take to answer one call.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay before another try.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// Why a page was not copied. All but the first may pass.
#[derive(Debug, Error)]
pub(super) enum PullError {
    #[error("it has left the cluster")]
    NoMember,
    #[error("this node has no read lease")]
    NoLease,
    #[error("direct writes under the previous ring have not ended")]
    Restricted,
    #[error("it has an older snapshot")]
    Behind,
    #[error(transparent)]
    Peer(#[from] PeerError),
}

/// A key that is requested, with the state of its purges before the call (K1).
struct WantedKey<'a> {
    offered: &'a OfferedKey,
    hash: u64,
    purge_state: PurgeState,
}

/// What became of a pulled entry.
#[derive(Debug, PartialEq, Eq)]
enum Insertion {
    Cached,
    /// It has taken the place of another entry, which is lost instead.
    Displacing,
    /// The cache is full of entries that are used at least as much.
    NoSpace,
    /// It has expired, was purged or was loaded meanwhile.
    Obsolete,
}

/// Copies entries into the main cache, during one handoff.
pub(super) struct Puller {
    pub(super) cache: Arc<LocalCache>,
    pub(super) throttle: Arc<Throttle>,
    unowned: UnownedEntries,
}

impl Puller {
    pub(super) fn new(cache: Arc<LocalCache>, throttle: Arc<Throttle>) -> Self {
        Puller { cache, throttle, unowned: UnownedEntries::new() }
    }

    /// The current view and the donor in it, if this node may cache what it sends (K3).
    pub(super) fn find_donor(&self, name: &str) -> Result<(Arc<View>, Member), PullError> {
        let state = self.cache.state.load();
        let view = state.view.clone().ok_or(PullError::NoMember)?;
        let member = donor(name, &view).cloned().ok_or(PullError::NoMember)?;
        if state.serves(self.cache.leases.clock().now()) {
            Ok((view, member))
        } else {
            Err(PullError::NoLease)
        }
    }

    /// Asks a donor for entries. It must have this node's ring and configuration or newer ones.
    async fn peek_many(&self, donor: &str, keys: Vec<Key>) -> Result<Vec<Option<Item>>, PullError> {
        let (view, member) = self.find_donor(donor)?;
        let deadline = after(Instant::now(), CALL_TIMEOUT);
        let call = self.cache.call_to_peer(view.version(), deadline, PeekManyRequest { keys });
        let reply = self.cache.peers.ask(&member, call).await?;
        if reply.version >= view.version() { Ok(reply.answer) } else { Err(PullError::Behind) }
    }

    /// Copies the entries that this node lacks. Returns how many did not fit.
    pub(super) async fn pull(&self, donor: &str, keys: &[OfferedKey]) -> Result<u64, PullError> {
        if keys.is_empty() {
            return Ok(0);
        }
        if !keys.iter().all(|offered| self.cache.state.load().may_hold(offered.key.as_bytes())) {
            return Err(PullError::Restricted);
        }
        self.wait_for_windows(keys).await;
        self.unowned.evict_for(&self.cache, keys.len() * PAGES_OF_HEADROOM).await;
        // The generations are read before the lease is checked: see `load_conditions`.
        let mut wanted = Vec::new();
        for_each_yielding(keys, |offered| wanted.extend(self.consider(offered))).await;
        let mut calls = Vec::new();
        let mut rest = &wanted[..];
        while !rest.is_empty() {
            let (batch, others) = rest.split_at(keys_in_one_call(rest));
            calls.push(self.pull_batch(donor, batch));
            rest = others;
        }
        Ok(try_join_all(calls).await?.into_iter().sum())
    }

    /// Waits out a window that covers all keys, as after the start of a process (K4).
    async fn wait_for_windows(&self, keys: &[OfferedKey]) {
        let end = after(Instant::now(), self.cache.settings().purge_timeout);
        while Instant::now() < end && keys.iter().all(|offered| self.outside_window(offered).is_none()) {
            sleep(PAUSE).await;
        }
    }

    /// `None` within the key's window, when it must not be handed off (K2).
    fn outside_window<'a>(&self, offered: &'a OfferedKey) -> Option<WantedKey<'a>> {
        let hash = self.cache.hasher.hash_one(&offered.key);
        let purge_state = self.cache.purge_state(hash, self.cache.leases.clock().now());
        if !rules::may_peek(purge_state.in_window) {
            return None;
        }
        Some(WantedKey { offered, hash, purge_state })
    }

    /// Decides whether to request a key. An entry that is here already, perhaps demoted, only takes over the usage.
    fn consider<'a>(&self, offered: &'a OfferedKey) -> Option<WantedKey<'a>> {
        let wanted = self.outside_window(offered)?;
        let key = &offered.key;
        let state = self.cache.state.load();
        if key.as_bytes().len() > state.settings.max_key_bytes
            || !is_mine(state.view()?, key)
            || !state.may_hold(key.as_bytes())
        {
            return None;
        }
        let now = self.cache.leases.clock().now();
        if self.is_known(&wanted, now) {
            state.caches.main.raise_usage(key.as_bytes(), offered.usage, self.cache.leases.second(now));
            return None;
        }
        Some(wanted)
    }

    /// True if the key has an entry. A recent load is newer than the donor's copy even if its result was not cached.
    fn is_known(&self, wanted: &WantedKey<'_>, now: Instant) -> bool {
        let if_fresh = |entry: &Record<'_>| (!entry.freshness().is_expired(now)).then_some(());
        self.cache.recent_loads.is_noted(wanted.hash, now)
            || self.cache.state.load().caches.main.read(wanted.offered.key.as_bytes(), if_fresh).is_some()
    }

    /// Copies the entries of these keys, in as many calls as their values need. Returns how many did not fit.
    async fn pull_batch(&self, donor: &str, mut batch: &[WantedKey<'_>]) -> Result<u64, PullError> {
        let mut without_space = 0;
        self.throttle.pace(batch.iter().map(|wanted| cost(wanted.offered.size)).sum()).await;
        while !batch.is_empty() {
            let keys = batch.iter().map(|wanted| wanted.offered.key.clone()).collect();
            let entries = self.peek_many(donor, keys).await?;
            let count = entries.len();
            if !(1..=batch.len()).contains(&count) {
                return Err(
                    PeerError::Refused(format!("{count} answers for {} keys", batch.len()).into()).into()
                );
            }
            for_each_yielding(entries.into_iter().enumerate(), |(at, entry)| {
                match entry.map(|entry| self.insert(&batch[at], &entry)) {
                    Some(Insertion::Cached) => self.cache.count(Count::TakenOver),
                    Some(Insertion::Displacing) => {
                        self.cache.count(Count::TakenOver);
                        without_space += 1;
                    }
                    Some(Insertion::NoSpace) => without_space += 1,
                    Some(Insertion::Obsolete) | None => {}
                }
            })
            .await;
            // After a change of the membership the lease lapses briefly, and entries are not cached meanwhile.
            self.find_donor(donor)?;
            batch = &batch[count..];
        }
        Ok(without_space)
    }

    fn insert(&self, wanted: &WantedKey<'_>, entry: &Item) -> Insertion {
        let clock = self.cache.leases.clock();
        if !self.cache.fits(entry.value_bytes()) || entry.is_expired(clock.now()) {
            return Insertion::Obsolete;
        }
        let OfferedKey { key, usage, .. } = wanted.offered;
        let asked = Asked::Donor(wanted.purge_state, *usage);
        let has_space = self.cache.state.load().caches.main.has_space_for(1);
        let mut is_missing = false;
        let is_cached = self.cache.keep_if(CacheKind::Main, key, wanted.hash, entry, asked, || {
            is_missing = !self.is_known(wanted, clock.now());
            is_missing
        });
        if is_cached {
            if has_space { Insertion::Cached } else { Insertion::Displacing }
        } else if is_missing {
            Insertion::NoSpace
        } else {
            Insertion::Obsolete
        }
    }
}

/// How many leading keys one call asks for; at least one.
fn keys_in_one_call(keys: &[WantedKey<'_>]) -> usize {
    let mut bytes = 0;
    let fitting = keys.iter().take_while(|wanted| {
        bytes += cost(wanted.offered.size);
        bytes <= CALL_COST
    });
    fitting.count().max(1)
}

#[cfg(test)]
mod tests;
