//! The getters that are on offer for the keys of one group, and the loads that may need them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use groupcache_store::value::Key;
use parking_lot::Mutex;

use crate::caller::attempts::Getter;
use crate::caller::events::{KeyEvents, LoadEvent};

pub(super) type SharedOffers = Arc<Mutex<Offers>>;

/// A key, and the id of an offer or a load.
type KeyAndId = (Key, u64);

#[derive(Debug, Default)]
pub(super) struct Offers {
    last_id: u64,
    getters: BTreeMap<KeyAndId, OfferedGetter>,
    /// The running loads, with a way to wake those that want another getter.
    loads: BTreeMap<KeyAndId, Option<KeyEvents>>,
}

#[derive(Debug)]
struct OfferedGetter {
    getter: Getter,
    /// The number of its running attempts for this key.
    running: usize,
}

/// How suitable an offer is, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Healthy,
    Ejected,
    /// It is loading the key already, for example for a load that was purged.
    Busy,
}

impl OfferedGetter {
    fn rank(&self) -> Rank {
        if self.running > 0 {
            Rank::Busy
        } else if self.getter.is_ejected() {
            Rank::Ejected
        } else {
            Rank::Healthy
        }
    }
}

fn all_of(key: &Key) -> Range<KeyAndId> {
    (key.clone(), 0)..(key.clone(), u64::MAX)
}

impl Offers {
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn getters_of(&self, key: &Key) -> impl Iterator<Item = &Getter> {
        self.getters.range(all_of(key)).map(|(_, offered)| &offered.getter)
    }

    /// Chooses an offer of the rank `worst` or better for an attempt. Among equals it is the newest: that belongs to a
    /// waiter of the newest load, and usually has the most time left.
    pub(super) fn acquire(&mut self, key: &Key, worst: Rank) -> Option<(u64, Getter)> {
        let mut best: Option<(Rank, u64, &mut OfferedGetter)> = None;
        for ((_, id), offered) in self.getters.range_mut(all_of(key)).rev() {
            let rank = offered.rank();
            if rank <= worst && best.as_ref().is_none_or(|(best_rank, ..)| rank < *best_rank) {
                best = Some((rank, *id, offered));
            }
            if rank == Rank::Healthy {
                break;
            }
        }
        let (_, id, offered) = best?;
        offered.running += 1;
        Some((id, offered.getter.clone()))
    }

    /// Notes that an attempt of this offer has ended.
    pub(super) fn release(&mut self, key: &Key, offer: u64) {
        if let Some(offered) = self.getters.get_mut(&(key.clone(), offer)) {
            offered.running -= 1;
        }
    }

    /// Ends the offer for one key.
    pub(super) fn withdraw(&mut self, key: &Key, offer: u64) {
        self.getters.remove(&(key.clone(), offer));
    }

    /// Registers a running load. It is told through `on_join` when the next Get joins.
    pub(super) fn register_load(&mut self, key: &Key, load: u64, on_join: Option<KeyEvents>) {
        self.loads.insert((key.clone(), load), on_join);
    }

    pub(super) fn unregister_load(&mut self, key: &Key, load: u64) {
        self.loads.remove(&(key.clone(), load));
    }

    /// Wakes only the key's newest load. Older ones were purged, so a getter's work for them would not be cached.
    pub(super) fn wake_load(&mut self, key: &Key) {
        if let Some((_, on_join)) = self.loads.range_mut(all_of(key)).next_back()
            && let Some(events) = on_join.take()
        {
            events.send(LoadEvent::Joined);
        }
    }
}

/// A getter that is on offer. Once this is dropped, it gets no further attempts.
#[derive(Debug)]
pub struct Offer {
    offers: SharedOffers,
    id: u64,
    keys: Vec<Key>,
}

impl Offer {
    pub(super) fn new(shared: &SharedOffers, getter: &Getter, keys: Vec<Key>) -> Self {
        let mut offers = shared.lock();
        let id = offers.next_id();
        for key in &keys {
            offers.getters.insert((key.clone(), id), OfferedGetter { getter: getter.clone(), running: 0 });
        }
        Offer { offers: shared.clone(), id, keys }
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        let mut offers = self.offers.lock();
        for key in &self.keys {
            offers.withdraw(key, self.id);
        }
    }
}
