//! How much an entry is used: the counter that hits update, and the classes by which nodes compare entries.

use std::sync::atomic::{AtomicU32, Ordering};

const USES_BITS: u32 = 4;
const MAX_USES: u32 = (1 << USES_BITS) - 1;

/// How often an entry is reinserted without another use. More would retain entries long after their last use.
const MAX_REINSERTIONS: u32 = 3;

/// An idle entry loses one class after this time, and another whenever its idle time has quadrupled. Otherwise all
/// counters would end at the maximum in a cache that evicts nothing.
const IDLE_SECONDS: u32 = 60;

/// The fewest uses in each class.
const USES_BY_CLASS: [u32; 6] = [0, 1, 2, 4, 8, MAX_USES];

/// A class of entries that are used about equally.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Usage(u8);

impl Usage {
    /// Not used since it was loaded, or not for a long time.
    pub const MIN: Usage = Usage(0);

    /// Used often and recently.
    pub const MAX: Usage = Usage(USES_BY_CLASS.len() as u8 - 1);

    /// The queue for an entry that arrives with this usage.
    pub(super) fn queue(self) -> Queue {
        if self == Usage::MIN { Queue::Small } else { Queue::Main }
    }
}

/// Higher numbers mean [`Usage::MAX`].
impl From<u8> for Usage {
    fn from(class: u8) -> Self {
        Usage(class).min(Usage::MAX)
    }
}

impl From<Usage> for u8 {
    fn from(usage: Usage) -> Self {
        usage.0
    }
}

/// The time from a use until `now`. Times wrap around, and a concurrent hit may have noted one after `now`.
pub(super) fn idle_time(used: u32, now: u32) -> u32 {
    let idle = (now.wrapping_sub(used) << USES_BITS).cast_signed() >> USES_BITS;
    idle.max(0).cast_unsigned()
}

/// An eviction queue. The first two are those of S3-FIFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queue {
    /// Entries that have not been used since they were inserted, or only recently.
    Small,
    /// Entries that were used while they were in the small queue.
    Main,
    /// Entries that another node has taken over.
    Demoted,
}

impl Queue {
    pub(super) const ALL: [Queue; 3] = [Queue::Small, Queue::Main, Queue::Demoted];
}

/// The second of an entry's last use, and in the lowest bits the count of its recent uses.
#[derive(Debug)]
pub(super) struct UseCounter(AtomicU32);

impl UseCounter {
    /// The counter of an entry in the [queue](Usage::queue) for this usage.
    pub(super) fn new(usage: Usage, second: u32) -> Self {
        let uses = USES_BY_CLASS[usize::from(usage.0)].saturating_sub(1);
        UseCounter(AtomicU32::new(second << USES_BITS | uses))
    }

    /// Records a use. It is written only for the first uses and once a second, so that concurrent readers of one key do
    /// not invalidate each other's cache line.
    #[inline]
    pub(super) fn note(&self, second: u32) {
        let noted = self.0.load(Ordering::Relaxed);
        let now = second << USES_BITS | ((noted & MAX_USES) + 1).min(MAX_USES);
        if noted != now {
            self.0.store(now, Ordering::Relaxed);
        }
    }

    pub(super) fn copy(&self) -> Self {
        UseCounter(AtomicU32::new(self.0.load(Ordering::Relaxed)))
    }

    pub(super) fn uses(&self) -> u32 {
        self.0.load(Ordering::Relaxed) & MAX_USES
    }

    #[inline]
    pub(super) fn second(&self) -> u32 {
        self.0.load(Ordering::Relaxed) >> USES_BITS
    }

    pub(super) fn set_uses(&mut self, uses: u32) {
        let word = self.0.get_mut();
        *word = *word & !MAX_USES | uses.min(MAX_USES);
    }

    /// Lowers the count of an entry that is reinserted at the end of this queue.
    pub(super) fn age(&mut self, queue: Queue) {
        let left = if queue == Queue::Main { self.uses().min(MAX_REINSERTIONS).saturating_sub(1) } else { 0 };
        self.set_uses(left);
    }

    /// The usage at this second. The use that took the entry into the main queue counts, too.
    pub(super) fn usage(&self, queue: Queue, second: u32) -> Usage {
        let uses = self.uses() + u32::from(queue == Queue::Main);
        let class = USES_BY_CLASS.partition_point(|fewest| *fewest <= uses) - 1;
        let idle = second.saturating_sub(self.second()) / IDLE_SECONDS;
        let lost = idle.checked_ilog(4).map_or(0, |quadruplings| quadruplings + 1);
        Usage(class.saturating_sub(lost as usize) as u8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_survives_a_transfer_and_fades_while_the_entry_is_idle() {
        for usage in (0..=Usage::MAX.0).map(Usage) {
            assert_eq!(UseCounter::new(usage, 7).usage(usage.queue(), 7), usage);
        }
        let counter = UseCounter::new(Usage::MAX, 0);
        let classes = [59, 60, 240, 960, 86_400].map(|second| counter.usage(Queue::Main, second).0);
        assert_eq!(classes, [5, 4, 3, 2, 0]);
    }
}
