//! Diagnostics: reports the hottest keys and explains the state of a single key.

use groupcache_cluster::direct::is_small_cluster;
use groupcache_cluster::explanation::{Explanation, HotKey, LastLoad, NotCached};
use groupcache_cluster::view::{Place, View};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::cache::audit_schedule::next_audit;
use crate::cache::replica_set::Replication;
use crate::owners::is_mine;

/// The keys with the most Gets, waits and loads.
pub(crate) fn hot_keys(cache: &LocalCache) -> Vec<HotKey> {
    let rates = cache.recorder.activity.hot_keys(cache.leases.clock().now());
    rates.into_iter().map(|rates| HotKey::of(rates, |key| explain(cache, key))).collect()
}

/// What this node knows about a key.
pub(crate) fn explain(cache: &LocalCache, key: &Key) -> Explanation {
    let state = cache.state.load();
    let now = cache.leases.clock().now();
    let hash = cache.hasher.hash_one(key);
    let main = state.caches.main.find(key.as_bytes(), now).map(|entry| (entry.item(), false));
    let hot = state.caches.hot.find(key.as_bytes(), now);
    let copies = main.into_iter().chain(hot.map(|entry| (entry.item(), true)));
    let (copy, is_hot) = copies.min_by_key(|(entry, _)| entry.is_expired(now)).unzip();
    let flights = [&cache.load_flights, &cache.fetch_flights].map(|flights| flights.waiting_for(key, hash));
    let (last_load, emptied) =
        cache.recorder.activity.with_notes(|notes| (notes.last_load(hash).cloned(), notes.emptied));
    let not_cached = match (&copy, &last_load) {
        _ if !state.serves(now) => Some(NotCached::NotServing),
        (Some(entry), _) if !entry.is_expired(now) => None,
        // A key that is never cached is loaded most of the time, and the reason matters more than that.
        (_, Some(LastLoad { fate: Err(reason), .. })) if *reason != NotCached::Removed => Some(*reason),
        _ if flights.iter().any(Option::is_some) => Some(NotCached::Loading),
        (Some(_), _) => Some(NotCached::Expired),
        (None, _) if state.caches.is_hidden(key.as_bytes()) => Some(NotCached::Removed),
        (None, Some(load)) => Some(why_gone(load, emptied, now)),
        (None, None) if !state.view().is_some_and(|view| is_mine(view, key)) => Some(NotCached::NotOwner),
        (None, None) if state.getters.loader().is_some() => Some(NotCached::NoGetter),
        (None, None) => Some(NotCached::NotLoaded),
    };
    let mut explanation = Explanation::default();
    if let Some(view) = state.view() {
        explanation.owners = names(view, view.ranked(key.as_bytes(), 2));
        explanation.replicas = if state.replication() == Replication::Everywhere || is_small_cluster(view) {
            view.snapshot().members().iter().map(|member| member.name.clone()).collect()
        } else {
            names(view, view.replicas(key.as_bytes(), state.has_zone_copies()))
        };
    }
    explanation.metadata = copy.as_ref().map(|item| item.metadata.clone()).unwrap_or_default();
    explanation.copy = copy.map(|item| item.entry);
    explanation.is_hot = is_hot.unwrap_or_default();
    explanation.last_load = last_load;
    // A fetch that has fallen back to a load waits for it, and must not count again.
    explanation.waiting = flights.into_iter().flatten().max().unwrap_or_default();
    explanation.not_cached = not_cached;
    explanation.missed_remove = cache.suspects.missed_at(hash);
    explanation.next_audit = next_audit(&state, key, now);
    explanation
}

/// Why the entry of a load is not in the cache any more. `emptied`: when all entries were last dropped.
fn why_gone(load: &LastLoad, emptied: Option<Instant>, now: Instant) -> NotCached {
    match load.fate {
        Err(reason) => reason,
        Ok(_) if emptied.is_some_and(|at| at >= load.ended) => NotCached::Emptied,
        Ok(Some(expires)) if expires <= now => NotCached::Expired,
        Ok(_) => NotCached::Evicted,
    }
}

fn names(view: &View, places: Vec<Place<'_>>) -> Vec<String> {
    places.into_iter().map(|place| view.name_of(place).to_owned()).collect()
}
