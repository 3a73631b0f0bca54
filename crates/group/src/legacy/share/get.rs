//! Gets of an Owned group without a loader: answered by this node, by one of the key's holders, or by a search.

use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_cluster::peer::{FetchOutcome, FetchRequest};
use groupcache_cluster::replica::{Reading, ReplicaAnswer, ReplicaQuestion};
use groupcache_cluster::stats::Count;
use groupcache_ring::Member;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::legacy::answer::answer_with;
use crate::legacy::{CacheKind, FlightResult, KeyValueEngine, KeyValueGroup};

impl KeyValueGroup {
    /// Answers a Get that is no plain hit.
    pub(in crate::legacy) async fn answer_from_shares(
        &self,
        whole: &KeyValueEngine,
        key: &Key,
        origin: Origin,
        deadline: Instant,
    ) -> (FlightResult, Count) {
        let answer = |entry, source| Ok(answer_with(entry, source, self.leases.clock().now()));
        if let Some(reading) = self.read_here(whole, key).filter(Reading::is_final) {
            return (answer(reading.entry, Source::Main), Count::LateMainHits);
        }
        let find = async {
            // Another node's Get is not forwarded to a holder, so that no request can go round in circles.
            if origin == Origin::Client
                && let Some(entry) = self.fetch_from_holders(whole, key, deadline).await
            {
                return Some(Some(entry));
            }
            self.search(whole, key).await.map(|reading| reading.entry)
        };
        match timeout_at(deadline, find).await {
            Ok(Some(entry)) => (answer(entry, Source::Peer), Count::Fetches),
            Ok(None) if Instant::now() < deadline => (Err(GetError::NotReady.into()), Count::NotReady),
            _ => (Err(GetError::DeadlineExceeded.into()), Count::DeadlineExceeded),
        }
    }

    /// Asks the holders that rank before this node, one by one. Keeps a copy of a value that is asked for often.
    async fn fetch_from_holders(&self, whole: &KeyValueEngine, key: &Key, deadline: Instant) -> Option<Item> {
        let (view, hash) = (self.view()?, self.hasher.hash_one(key));
        self.recent_requests.note(hash, self.leases.clock().now());
        let holders =
            view.holders(key.as_bytes(), self.copies()?).take_while(|holder| holder.name != view.me());
        for (rank, holder) in holders.collect::<Vec<&Member>>().into_iter().enumerate() {
            let fence = self.copy_fence(whole);
            let call = self.call_to_peer(view.version(), deadline, FetchRequest { key: key.clone() });
            let reply = self.peers.ask(holder, call).await.map(|reply| reply.answer);
            let Ok(FetchOutcome::Found(answer)) = reply else {
                self.counters.add(Count::FetchFailures);
                continue;
            };
            let (keep, entry) = (answer.keep, answer.into_item());
            self.counters.add_many(Count::SecondOwnerFetches, u64::from(rank > 0));
            let is_hot = self.recent_requests.is_hot(hash, self.leases.clock().now());
            if let (Some(fence), Outcome::Value(_)) = (fence.filter(|_| keep && is_hot), &entry.outcome) {
                self.store_copied(whole, CacheKind::Hot, key, &entry, fence);
            }
            return Some(entry);
        }
        None
    }

    /// Reads a key for an atomic change or a count: here or at its first holder, unless another node has refused such a
    /// reading before. `None` if too few nodes answer.
    pub(in crate::legacy) async fn read_from_holders(
        &self,
        whole: &KeyValueEngine,
        key: &Key,
        was_refused: bool,
    ) -> Option<Reading> {
        let (view, own) = (self.view()?, self.read_here(whole, key)?);
        if !was_refused {
            if own.is_final() {
                return Some(own);
            }
            let owner = view.holders(key.as_bytes(), 1).next().filter(|owner| owner.name != view.me());
            if let Some(owner) = owner.filter(|owner| !self.leases.is_unresponsive(&owner.name))
                && let Ok(ReplicaAnswer::Reading(reading)) =
                    self.ask_member(owner, ReplicaQuestion::Read(key.clone())).await
                && reading.is_final()
            {
                return [own, reading].into_iter().max_by_key(Reading::rank);
            }
        }
        self.search(whole, key).await
    }
}
