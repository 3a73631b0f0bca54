//! The eviction policy: expired entries first, then S3-FIFO.
//!
//! New entries enter a small queue. Those that have been used when they reach its end are promoted to the main queue,
//! and the others are evicted, which makes the cache scan-resistant. At the end of the main queue, an entry is
//! reinserted once for each of its recent uses.
//!
//! The best size of the small queue depends on the workload: keys with a long reuse distance need more than the 10 % at
//! which S3-FIFO fixes it. So, as in ARC, a ghost hit grows the queue that the key was evicted from.
//!
//! This module knows entries only by their slots. The [`Store`](crate::cache::store::Store) tracks their uses.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::cache::ghosts::{Ghosts, Queue};
use crate::timestamp::Timestamp;

/// The shares of all bytes that the queue of new entries may have.
const MIN_NEW_SHARE: f64 = 0.1;
const MAX_NEW_SHARE: f64 = 0.9;

/// A used entry that was evicted and returns shortens the queue of new ones by three times its size. More of the
/// entries there are never used again.
const USED_WEIGHT: f64 = 3.0;

/// The number of an entry's place in the store.
pub(super) type Place = u32;

/// Both queues, and the times at which entries expire.
#[derive(Debug)]
pub(super) struct Queues {
    /// The ends of the two queues, which close them to rings, then one link for each place.
    links: Vec<Link>,
    bytes: [u64; ENDS],
    entries: usize,
    new_share: f64,
    /// Entries by expiry, the earliest first. Those that have left since are dropped when their time comes, or when
    /// there are too many of them.
    expiring: BinaryHeap<Reverse<(Timestamp, Place)>>,
    ghosts: Ghosts,
}

#[derive(Clone, Copy, Debug)]
struct Link {
    previous: u32,
    next: u32,
    queue: Queue,
}

/// The number of queues.
const ENDS: usize = 2;

impl Queues {
    pub(super) fn new() -> Self {
        let end = |queue| Link { previous: queue as u32, next: queue as u32, queue };
        Queues {
            links: vec![end(Queue::New), end(Queue::Used)],
            bytes: [0; ENDS],
            entries: 0,
            new_share: MIN_NEW_SHARE,
            expiring: BinaryHeap::new(),
            ghosts: Ghosts::default(),
        }
    }

    /// The bytes of all entries.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }

    /// The number of entries.
    pub(super) fn entries(&self) -> usize {
        self.entries
    }

    /// The queue for a key that is not in the store. The shares of the queues follow the keys that return.
    pub(super) fn choose(&mut self, hash: u64, bytes: u64) -> Queue {
        let step = bytes as f64 / self.bytes().max(bytes) as f64;
        match self.ghosts.take(hash) {
            None => Queue::New,
            Some(Queue::New) => {
                self.new_share = (self.new_share + step).min(MAX_NEW_SHARE);
                Queue::Used
            }
            Some(Queue::Used) => {
                self.new_share = (self.new_share - step * USED_WEIGHT).max(MIN_NEW_SHARE);
                Queue::New
            }
        }
    }

    /// Adds an entry at the end of a queue.
    pub(super) fn push(&mut self, place: Place, queue: Queue, bytes: u64) {
        let at = place as usize + ENDS;
        let end = queue as usize;
        if at >= self.links.len() {
            // Grows by less than doubling, because each entry is charged only for its own link.
            self.links.reserve_exact(at + 1 + at / 8 - self.links.len());
            self.links.resize(at + 1, self.links[end]);
        }
        let last = self.links[end].previous;
        self.links[at] = Link { previous: last, next: end as u32, queue };
        self.links[last as usize].next = at as u32;
        self.links[end].previous = at as u32;
        self.bytes[end] += bytes;
        self.entries += 1;
    }

    /// Removes an entry from its queue, which is returned.
    pub(super) fn remove(&mut self, place: Place, bytes: u64) -> Queue {
        let Link { previous, next, queue } = self.links[place as usize + ENDS];
        self.links[previous as usize].next = next;
        self.links[next as usize].previous = previous;
        self.bytes[queue as usize] -= bytes;
        self.entries -= 1;
        queue
    }

    /// Remembers an entry that was evicted from this queue.
    pub(super) fn remember(&mut self, hash: u64, queue: Queue) {
        self.ghosts.add(hash, queue, self.entries);
    }

    /// The entry that is evicted next, unless it was used. Never `newest`, which has just been inserted.
    pub(super) fn next(&self, newest: Option<Place>) -> Option<(Place, Queue)> {
        let newest = newest.map(|place| place + ENDS as u32);
        let first = |queue: Queue| {
            let first = self.links[queue as usize].next;
            let other = if Some(first) == newest { self.links[first as usize].next } else { first };
            Some((other.checked_sub(ENDS as u32)?, queue))
        };
        let new_is_long = self.bytes[Queue::New as usize] as f64 >= self.bytes() as f64 * self.new_share;
        let [one, other] = if new_is_long { [Queue::New, Queue::Used] } else { [Queue::Used, Queue::New] };
        first(one).or_else(|| first(other))
    }

    /// Records when an entry expires. `is_current` tells whether an entry noted earlier still expires at that time.
    pub(super) fn expires(
        &mut self,
        place: Place,
        at: Timestamp,
        is_current: impl Fn(Place, Timestamp) -> bool,
    ) {
        if at == Timestamp::NEVER {
            return;
        }
        if self.expiring.len() == self.expiring.capacity() {
            if self.expiring.len() > self.entries + self.entries / 2 {
                self.expiring.retain(|Reverse((at, place))| is_current(*place, *at));
            }
            self.expiring.reserve_exact(self.entries / 8 + 1);
        }
        self.expiring.push(Reverse((at, place)));
    }

    /// The entry that expired first, if one has.
    pub(super) fn expired(
        &mut self,
        now: Timestamp,
        is_current: impl Fn(Place, Timestamp) -> bool,
    ) -> Option<Place> {
        while let Some(Reverse((at, _))) = self.expiring.peek()
            && *at <= now
        {
            let Reverse((at, place)) = self.expiring.pop()?;
            if is_current(place, at) {
                return Some(place);
            }
        }
        None
    }
}
