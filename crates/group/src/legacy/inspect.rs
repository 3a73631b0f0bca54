//! The diagnostics of a key-value group.

use groupcache_cluster::explanation::{Explanation, NotCached};
use groupcache_cluster::view::{Place, View};
use groupcache_store::value::Key;

use crate::legacy::KeyValueGroup;

/// How many owners of a key an explanation lists.
const OWNERS_SHOWN: usize = 2;

impl KeyValueGroup {
    /// True while this node gets in sync, copies its partition or drops unowned entries.
    pub(crate) fn is_taking_over(&self) -> bool {
        self.waiting_for().is_some() || self.is_moving_share()
    }

    /// What this node knows about a key. Does not count as a use of it.
    pub(crate) fn explain(&self, key: &Key) -> Explanation {
        let (state, now) = (self.state.load(), self.leases.clock().now());
        let main = state.caches.main.find(key.as_bytes(), now).map(|entry| (entry.entry(), false));
        let hot = state.caches.hot.as_ref().and_then(|hot| hot.find(key.as_bytes(), now));
        let copies = main.into_iter().chain(hot.map(|entry| (entry.entry(), true)));
        let (copy, is_hot) = copies.min_by_key(|(entry, _)| entry.is_expired(now)).unzip();
        let not_cached = match &copy {
            _ if !state.serves(now) || !state.answers_whole(self) => Some(NotCached::NotServing),
            Some(entry) if !entry.is_expired(now) => None,
            _ if self.is_held_elsewhere(key) => Some(NotCached::NotOwner),
            _ => Some(NotCached::NotSet),
        };
        let mut explanation = Explanation::default();
        explanation.owners = state.view().map(|view| owners(view, key)).unwrap_or_default();
        explanation.copy = copy;
        explanation.is_hot = is_hot.unwrap_or_default();
        explanation.not_cached = not_cached;
        explanation
    }
}

fn owners(view: &View, key: &Key) -> Vec<String> {
    let name = |place| match place {
        Place::Me => view.me().to_owned(),
        Place::Peer(member) => member.name.clone(),
    };
    view.ranked(key.as_bytes(), OWNERS_SHOWN).into_iter().map(name).collect()
}
