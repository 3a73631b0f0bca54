//! Peeks: requests for what another node has cached, which never start a load there.
//!
//! Shortly after a ring change, a key's previous owners are asked for their copy before the loader is called, and in a
//! group with zone copies, so are its other replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::{PeekManyRequest, PeekRequest, PeerError};
use groupcache_cluster::rules;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::{Place, View};
use groupcache_ring::{Member, Version};
use groupcache_store::metadata::Item;
use tokio::time::Instant;

use crate::cache::flight_outcome::FlightOutcome;
use crate::cache::{Asked, LocalCache, time_before_load};
use crate::get::miss::{Miss, finish_miss};
use crate::get::peek::peer_health::PeerHealth;
use crate::get::peek::time_limits::TimeLimits;
use crate::owners::is_mine;
use crate::state::{CacheKind, GroupState};
use crate::ttl::Ttls;

mod peer_health;
mod time_limits;

/// Keys in one call.
const KEYS_PER_CALL: usize = 128;

/// Concurrent calls to one previous owner: enough for all keys of a GetMany, because all calls share the time of one.
/// Each answer has at most 256 KiB.
const CONCURRENT_CALLS: usize = 8;

/// A miss whose key previous owners may hold.
struct PendingPeek {
    miss: Miss,
    /// The members that were not asked yet, the most promising one last.
    owners: Vec<Member>,
    /// True once an owner was asked.
    was_asked: bool,
}

/// What all peeks that begin together have in common.
#[derive(Clone, Copy)]
struct PeekContext {
    version: Version,
    /// How long one node may take.
    timeout: Duration,
    deadline: Instant,
}

/// The other members that may have the key of a miss, the most promising one first.
fn possible_holders(state: &GroupState, view: &View, miss: &Miss, now: Instant) -> Vec<Member> {
    let key = &miss.request.key;
    let mut holders = Vec::new();
    // The copies of an entry that has expired here have expired, too. A failover node skips the owner, which has
    // failed.
    if state.has_zone_copies() && miss.stale.is_none() {
        for place in view.replicas(key.as_bytes(), true).into_iter().skip(1) {
            if let Place::Peer(replica) = place {
                holders.push(replica.clone());
            }
        }
        // The owner's whole zone may have failed.
        if let Some(Place::Peer(owner)) = view.owner(key.as_bytes()) {
            holders.sort_by_key(|replica| replica.zone == owner.zone);
        }
    }
    if is_mine(view, key) {
        for owner in state.previous_rings.owners(key, view, now) {
            if holders.iter().all(|holder| holder.name != owner.name) {
                holders.push(owner);
            }
        }
    }
    holders
}

/// Asks previous owners and zone replicas for the keys that would otherwise be loaded.
pub(crate) struct Peeks {
    cache: Arc<LocalCache>,
    peer_health: PeerHealth,
}

impl Peeks {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Self {
        Peeks { cache, peer_health: PeerHealth::default() }
    }

    /// True if other nodes may have entries that this one is about to load.
    pub(crate) fn may_find_copies(&self) -> bool {
        let state = self.cache.state.load();
        state.has_zone_copies() || state.previous_rings.any_active(self.cache.leases.clock().now())
    }

    /// Resolves misses with entries from previous owners, which are cached as if they had been loaded. Returns the
    /// misses that still need the loader.
    ///
    /// A peek counts as a fetch, so there is none within the key's window, where its result could be neither cached nor
    /// shared (K2). Without a lease (K3) only zone copies are asked for, and only for the Gets that wait already.
    pub(crate) async fn peek(&self, misses: Vec<Miss>) -> Vec<Miss> {
        // The view may have changed since these flights started with a lease.
        let shared = misses.iter().filter(|miss| miss.flight.is_joinable_when_sent());
        if let Some(deadline) = shared.map(Miss::deadline).min() {
            self.cache.wait_for_lease(deadline).await;
        }
        let (mut peeks, mut unanswered, context) = self.plan_peeks(misses);
        while !peeks.is_empty() {
            if Instant::now() >= context.deadline {
                // There is no time left for an answer.
                unanswered.extend(peeks.into_iter().map(|peek| peek.miss));
                break;
            }
            let now = self.cache.leases.clock().now();
            let mut by_owner = BTreeMap::<String, (Member, Vec<PendingPeek>)>::new();
            let mut others = Vec::new();
            for mut peek in peeks {
                match peek.owners.pop() {
                    None => unanswered.push(peek.miss),
                    // An earlier owner may have the key.
                    Some(owner) if !self.peer_health.may_ask(&owner.name, now) => others.push(peek),
                    Some(owner) => {
                        self.cache.count_many(Count::Peeks, u64::from(!peek.was_asked));
                        peek.was_asked = true;
                        let batch = by_owner.entry(owner.name.clone()).or_insert_with(|| (owner, Vec::new()));
                        batch.1.push(peek);
                    }
                }
            }
            let deadline = context.deadline.min(after(Instant::now(), context.timeout));
            let step = PeekContext { deadline, ..context };
            let calls = by_owner.into_values().map(|(owner, batch)| self.peek_at(owner, batch, &step));
            others.extend(join_all(calls).await.into_iter().flatten());
            peeks = others;
        }
        unanswered
    }

    /// Splits the misses into those whose keys previous owners may hold and those that need the loader.
    fn plan_peeks(&self, misses: Vec<Miss>) -> (Vec<PendingPeek>, Vec<Miss>, PeekContext) {
        let now = self.cache.leases.clock().now();
        let state = self.cache.state.load();
        let view = state.view().filter(|_| state.serves(now) || state.has_zone_copies());
        let mut peeks = Vec::new();
        let mut unanswered = Vec::new();
        for miss in misses {
            let request = &miss.request;
            let may_peek =
                if self.cache.recent_loads.is_noted(request.hash, now) && !is_off(Rule::KeepWithdrawn) {
                    false
                } else if miss.flight.is_joinable_when_sent() {
                    rules::may_peek(request.purge_state.in_window)
                } else {
                    // The peek counts as sending it, or a later Get could join and be answered with an older entry.
                    state.has_zone_copies()
                        && !miss.flight.is_queued()
                        && miss.flight.mark_sent(false)
                        && !self.may_outdate_grant(&state, &miss)
                };
            match view.filter(|view| may_peek && (state.has_zone_copies() || is_mine(view, &request.key))) {
                Some(view) => {
                    let mut owners = possible_holders(&state, view, &miss, now);
                    owners.reverse();
                    peeks.push(PendingPeek { miss, owners, was_asked: false });
                }
                None => unanswered.push(miss),
            }
        }
        let version = view.map(View::version).unwrap_or_default();
        let limits = self.time_limits(&state, &peeks);
        let deadline = after(Instant::now(), limits.total);
        (peeks, unanswered, PeekContext { version, timeout: limits.per_node, deadline })
    }

    fn time_limits(&self, state: &GroupState, peeks: &[PendingPeek]) -> TimeLimits {
        let earliest = peeks.iter().map(|peek| peek.miss.deadline()).min().unwrap_or_else(Instant::now);
        let mut first_asked = BTreeSet::new();
        let mut extension = Duration::ZERO;
        for owner in peeks.iter().filter_map(|peek| peek.owners.last()) {
            if first_asked.insert(&owner.name) {
                extension = extension.max(self.cache.peers.timeout_extension(owner));
            }
        }
        TimeLimits::new(state.has_zone_copies(), extension, time_before_load(earliest))
    }

    /// True if a peer may share the result under a grant whose mark a running direct write does not see (D3).
    fn may_outdate_grant(&self, state: &GroupState, miss: &Miss) -> bool {
        let request = &miss.request;
        let now = self.cache.leases.clock().now();
        self.cache.is_marked(&request.key, now)
            && (!state.may_hold(request.key.as_bytes())
                || self.cache.purge_state(request.hash, now).in_window)
    }

    /// Peeks into the main cache of `owner`, with several calls at a time. Returns the peeks that found nothing.
    async fn peek_at(
        &self,
        owner: Member,
        peeks: Vec<PendingPeek>,
        context: &PeekContext,
    ) -> Vec<PendingPeek> {
        let mut peeks = peeks.into_iter();
        let calls = iter::from_fn(|| {
            let call: Vec<PendingPeek> = peeks.by_ref().take(KEYS_PER_CALL).collect();
            (!call.is_empty()).then(|| self.peek_keys(&owner, call, context))
        });
        stream::iter(calls).buffer_unordered(CONCURRENT_CALLS).concat().await
    }

    /// Peeks for one batch of keys, and repeats the call for those that did not fit into the response.
    async fn peek_keys(
        &self,
        owner: &Member,
        mut peeks: Vec<PendingPeek>,
        context: &PeekContext,
    ) -> Vec<PendingPeek> {
        let mut missing = Vec::new();
        while !peeks.is_empty() {
            let peeked = self.request_entries(owner, &peeks, context).await;
            self.peer_health.record(&owner.name, &peeked, self.cache.leases.clock().now());
            let entries = match peeked {
                Ok(entries) => entries,
                Err(error) => {
                    tracing::debug!(group = %self.cache.name, peer = owner.name, %error, "a peek was not answered");
                    break;
                }
            };
            if entries.is_empty() {
                break;
            }
            let rest = peeks.split_off(entries.len().min(peeks.len()));
            for (peek, entry) in std::mem::replace(&mut peeks, rest).into_iter().zip(entries) {
                missing.extend(self.finish_peek(peek, entry));
            }
        }
        missing.append(&mut peeks);
        missing
    }

    /// Calls a previous owner. It returns entries for the first keys.
    async fn request_entries(
        &self,
        owner: &Member,
        peeks: &[PendingPeek],
        &PeekContext { version, deadline, .. }: &PeekContext,
    ) -> Result<Vec<Option<Item>>, PeerError> {
        if let [alone] = peeks {
            let request = PeekRequest { key: alone.miss.request.key.clone(), is_read: false };
            let call = self.cache.call_to_peer(version, deadline, request);
            return Ok(vec![self.cache.peers.ask(owner, call).await?.answer]);
        }
        let keys = peeks.iter().map(|peek| peek.miss.request.key.clone()).collect();
        let call = self.cache.call_to_peer(version, deadline, PeekManyRequest { keys });
        Ok(self.cache.peers.ask(owner, call).await?.answer)
    }

    /// Answers a miss with the entry that was found, and caches the entry if the key was not purged since the flight
    /// started (K1). Returns the peek if there is no usable entry.
    fn finish_peek(&self, peek: PendingPeek, entry: Option<Item>) -> Option<PendingPeek> {
        let now = self.cache.leases.clock().now();
        let request = &peek.miss.request;
        let asked = Asked::Peer(request.purge_state);
        let is_usable = |entry: &Item| {
            entry.value().is_some()
                && !entry.is_expired(now)
                && self.cache.fits(entry.value_bytes())
                && !asked.is_outdated_by(self.cache.tombstone_of(&request.key, entry))
                && (!self.cache.withdrawals.rejects(request.hash, entry.expires, &self.cache.leases)
                    || is_off(Rule::KeepWithdrawn))
        };
        let entry = entry.map(|entry| Ttls::of(&self.cache.settings()).cap(&entry, now).into_owned());
        let Some(mut entry) = entry.filter(is_usable) else { return Some(peek) };
        self.cache.count(Count::PeekHits);
        let keep = peek.miss.flight.is_joinable_when_sent()
            && self.cache.keep(CacheKind::Main, &request.key, request.hash, &entry, asked);
        if keep {
            self.cache.share_value(&request.key, &mut entry.entry, now);
        }
        finish_miss(&self.cache, peek.miss, FlightOutcome::Answered(Answer::new(entry, Source::Peer, keep)));
        None
    }
}
