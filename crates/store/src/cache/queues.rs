//! The queues of the eviction policy, S3-FIFO.
//!
//! New entries enter a small queue. Those that have been used when they reach its end are promoted to the main queue,
//! and the others are evicted, which makes the cache scan-resistant. At the end of the main queue, an entry is
//! reinserted once for each of its recent uses.
//!
//! The best size of the small queue depends on the workload: keys with a long reuse distance need more than the 10 % at
//! which S3-FIFO fixes it. So, as in ARC, a ghost hit grows the queue that the key was evicted from.
//!
//! This module knows entries only by their places. Their headers count the uses.

use crate::cache::ghosts::Ghosts;
use crate::cache::links::{Link, Links};
use crate::cache::place::Place;
use crate::cache::usage::Queue;

/// The shares of all bytes that the small queue may have.
const MIN_SMALL_SHARE: f64 = 0.1;
const MAX_SMALL_SHARE: f64 = 0.9;

/// A used entry that was evicted and returns shortens the small queue by three times its size. More of the
/// entries there are never used again.
const USED_WEIGHT: f64 = 3.0;

/// The queues, as doubly linked lists.
pub(super) struct Queues {
    pub(super) links: Links,
    /// The last and the first entry of each queue.
    ends: [Link; Queue::ALL.len()],
    bytes: [u64; Queue::ALL.len()],
    entries: usize,
    small_share: f64,
    ghosts: Ghosts,
    /// The entry for which others are being evicted, or [`Place::NONE`].
    pub(super) newest: Place,
}

impl Queues {
    pub(super) fn new() -> Self {
        Queues {
            links: Links::default(),
            ends: Queue::ALL.map(|_| Link::NONE),
            bytes: Queue::ALL.map(|_| 0),
            entries: 0,
            small_share: MIN_SMALL_SHARE,
            ghosts: Ghosts::default(),
            newest: Place::NONE,
        }
    }

    /// The bytes that all entries are charged with.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }

    /// The number of entries.
    pub(super) fn entries(&self) -> usize {
        self.entries
    }

    /// The memory of the queues themselves.
    pub(super) fn allocated(&self) -> usize {
        self.links.allocated() + self.ghosts.reserved(self.entries)
    }

    /// The queue for a key that is not in the store. The shares of the queues follow the keys that return.
    pub(super) fn choose(&mut self, hash: u64, bytes: u64) -> Queue {
        let Some(evicted_from) = self.ghosts.take(hash) else { return Queue::Small };
        let step = bytes as f64 / self.bytes().max(bytes) as f64;
        if evicted_from == Queue::Small {
            self.small_share = (self.small_share + step).min(MAX_SMALL_SHARE);
            Queue::Main
        } else {
            self.small_share = (self.small_share - step * USED_WEIGHT).max(MIN_SMALL_SHARE);
            Queue::Small
        }
    }

    /// Adds an entry at the end of a queue.
    pub(super) fn push(&mut self, place: Place, queue: Queue, bytes: u64) {
        self.link(place, Link { previous: self.ends[queue as usize].previous, next: Place::NONE }, queue);
        self.bytes[queue as usize] += bytes;
        self.entries += 1;
    }

    /// Removes an entry from its queue.
    pub(super) fn remove(&mut self, place: Place, queue: Queue, bytes: u64) {
        let Link { previous, next } = self.links[place];
        self.link_at(previous, queue).next = next;
        self.link_at(next, queue).previous = previous;
        self.bytes[queue as usize] -= bytes;
        self.entries -= 1;
        self.ghosts.drop_if_oversized(self.entries);
        if self.newest == place {
            self.newest = Place::NONE;
        }
    }

    /// Follows a record that has moved. It keeps its position in the queue.
    pub(super) fn relocate(&mut self, from: Place, to: Place, queue: Queue) {
        self.link(to, self.links[from], queue);
        if self.newest == from {
            self.newest = to;
        }
    }

    /// Remembers an entry that was evicted from this queue. A demoted one says nothing about the shares.
    pub(super) fn remember(&mut self, hash: u64, queue: Queue) {
        if queue != Queue::Demoted {
            self.ghosts.add(hash, queue, self.entries);
        }
    }

    /// The entry that is evicted next, unless it was used.
    pub(super) fn next(&self) -> Option<Place> {
        let small_is_long =
            self.bytes[Queue::Small as usize] as f64 >= self.bytes() as f64 * self.small_share;
        let [one, other] =
            if small_is_long { [Queue::Small, Queue::Main] } else { [Queue::Main, Queue::Small] };
        [Queue::Demoted, one, other].into_iter().find_map(|queue| self.first(queue))
    }

    /// The oldest entry of a queue, apart from [`Queues::newest`].
    pub(super) fn first(&self, queue: Queue) -> Option<Place> {
        let some = |place| (place != Place::NONE).then_some(place);
        let first = some(self.ends[queue as usize].next)?;
        if first == self.newest { some(self.links[first].next) } else { Some(first) }
    }

    fn link(&mut self, place: Place, link: Link, queue: Queue) {
        self.links[place] = link;
        self.link_at(link.previous, queue).next = place;
        self.link_at(link.next, queue).previous = place;
    }

    fn link_at(&mut self, place: Place, queue: Queue) -> &mut Link {
        if place == Place::NONE { &mut self.ends[queue as usize] } else { &mut self.links[place] }
    }
}
