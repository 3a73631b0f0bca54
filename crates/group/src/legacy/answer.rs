//! Gets of a group without a loader. In a Replicated group this node answers while it holds the whole group, and else
//! another node that does.

use std::sync::Arc;

use groupcache_cluster::answer::{GetError, Origin, Served, Source};
use groupcache_cluster::peer::{FetchOutcome, FetchRequest};
use groupcache_cluster::replica::{Basis, Reading};
use groupcache_cluster::stats::Count;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::legacy::state::GroupState;
use crate::legacy::{FlightResult, KeyValueEngine, KeyValueGroup};

impl GroupState {
    /// True if this node may answer Gets of the group from its own entries: only while it holds all of it (W4).
    pub(in crate::legacy) fn answers_whole(&self, group: &KeyValueGroup) -> bool {
        group.engine.may_answer() || self.cut_off
    }
}

impl KeyValueEngine {
    /// True in an Owned group, where nodes keep copies of each other's entries.
    #[inline]
    pub(in crate::legacy) fn has_shares(&self) -> bool {
        self.share.is_some()
    }

    /// Whether the asker may keep a copy of the entry with this number. Another node would not complete a change whose
    /// coordinator has died, so it gets no copy before the change is at every node.
    #[inline]
    pub(in crate::legacy) fn may_be_copied(&self, number: Option<u64>, origin: Origin) -> bool {
        origin == Origin::Client || number.is_none_or(|number| !self.unfinished.contains(number))
    }
}

/// The answer with this item, or "no such key". It does not show the number of the change.
pub(super) fn answer_with(item: Option<Item>, source: Source, now: Instant) -> Served {
    let absent = || Entry { outcome: Outcome::NotFound, loaded: now, expires: None, source_version: None };
    let mut item = item.unwrap_or_else(|| absent().into());
    item.source_version = None;
    Served::new(item, source, false)
}

impl KeyValueGroup {
    /// Answers a key from this node's entries; `None` if it does not hold the whole group, or may not serve it.
    pub(super) fn answer_from_whole(&self, key: &Key, origin: Origin) -> Option<Served> {
        let now = self.leases.clock().now();
        let state = self.state.load_full();
        let found =
            state.lookup_time(origin).and_then(|time| state.look_up::<Served>(key.as_bytes(), origin, time));
        // This is checked after the lookup: the entries may have been dropped just before it, and the key would wrongly
        // seem to be missing.
        let is_complete = state.may_serve_to(origin, now)
            && state.answers_whole(self)
            && Arc::ptr_eq(&self.state.load().caches, &state.caches);
        is_complete.then(|| {
            let item = found.map(|((hit, metadata), _)| Item { entry: hit.entry(), metadata });
            answer_with(item, Source::Main, now)
        })
    }

    /// What this node has of a key; `None` if it may have missed changes.
    pub(super) fn read_here(&self, whole: &KeyValueEngine, key: &Key) -> Option<Reading> {
        let now = self.leases.clock().now();
        let changes = whole.changes.lock();
        let state = self.state.load();
        let entry = state.caches.peek(key.as_bytes(), now);
        let basis = changes.basis(self.change_hash(key.as_bytes()), state.caches.version(key.as_bytes()));
        let basis = Basis { is_missing: entry.is_none() && whole.has_shares(), ..basis };
        let is_certain = whole.share.as_ref().is_none_or(|share| share.is_certain_of(state.view(), key));
        self.may_change().then_some(Reading { entry, basis, is_certain })
    }

    /// Answers a Get that is no plain hit.
    pub(in crate::legacy) async fn answer_whole(
        &self,
        key: &Key,
        origin: Origin,
        deadline: Instant,
    ) -> (FlightResult, Count) {
        if self.engine.has_shares() {
            return self.answer_from_shares(&self.engine, key, origin, deadline).await;
        }
        if let Some(answer) = self.answer_from_whole(key, origin) {
            return (Ok(answer), Count::LateMainHits);
        }
        if origin == Origin::Peer {
            return (Err(GetError::NotReady.into()), Count::NotReady);
        }
        self.counters.add(Count::PassedThrough);
        match timeout_at(deadline, self.ask_other_nodes(key, deadline)).await {
            Ok(Some(entry)) => (Ok(Served::new(entry, Source::Peer, false)), Count::Fetches),
            Ok(None) => (Err(GetError::NotReady.into()), Count::NotReady),
            Err(_) => (Err(GetError::DeadlineExceeded.into()), Count::DeadlineExceeded),
        }
    }

    /// Asks the other nodes one by one, until one answers that holds the whole group.
    async fn ask_other_nodes(&self, key: &Key, deadline: Instant) -> Option<Item> {
        let view = self.view()?;
        for member in view.others() {
            let call = self.call_to_peer(view.version(), deadline, FetchRequest { key: key.clone() });
            match self.peers.ask(member, call).await.map(|fetched| fetched.answer) {
                Ok(FetchOutcome::Found(answer)) => return Some(answer.into_item()),
                Ok(FetchOutcome::LoadError(_) | FetchOutcome::UnknownGroup) | Err(_) => {}
            }
        }
        None
    }
}
