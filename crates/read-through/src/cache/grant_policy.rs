//! Decides which hot keys are worth a grant (D2). This affects only the cost: a fetch without a grant is always safe.
//!
//! A copy saves its node some fetches, but every write of its key then goes to all members. That pays only if a key is
//! read about twice per node between two writes. In a group with more writes than that, a node therefore requests
//! grants only for the keys that it fetches so often that they could overload their owners.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use groupcache_cluster::stats::Counters;
use parking_lot::Mutex;

/// The weight that past Gets and purges keep after each second.
const DECAY: f64 = 0.875;

/// Fewer recent purges say nothing about the share of writes, and cost little as broadcasts.
const MIN_PURGES: f64 = 8.0;

/// In a write-heavy group, a key needs this many fetches within one second.
const BURST: u32 = 8;

/// Keys share these counters, which costs only a needless grant. They take 64 KiB, once a group is write-heavy.
const SLOTS: usize = 1 << 14;

/// A slot has the count in its low bits, and above them the second in which it was counted, which wraps after years.
const COUNT_BITS: u32 = 4;
const COUNT_MASK: u32 = (1 << COUNT_BITS) - 1;

/// A fetch of a hot key of which this node is no replica.
#[derive(Clone, Copy)]
pub(crate) struct HotFetch {
    pub(crate) hash: u64,
    /// The age of this process in seconds.
    pub(crate) second: u32,
    pub(crate) members: usize,
    pub(crate) grant_time: Duration,
}

/// What a group knows about its reads and writes.
#[derive(Default)]
pub(crate) struct GrantPolicy {
    /// The keys that direct rounds have purged here. A broadcast for a mark follows such a round, so grants do not
    /// change this count.
    purges: AtomicU64,
    recent: Mutex<RecentCalls>,
    bursts: OnceLock<Bursts>,
}

impl GrantPolicy {
    pub(crate) fn count_purges(&self, keys: usize) {
        self.purges.fetch_add(keys as u64, Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bursts.get().map_or(0, |bursts| size_of_val(&*bursts.0))
    }

    /// Counts the fetch, and returns true if it should request a grant.
    pub(crate) fn wants_grant(&self, fetch: HotFetch, counters: &Counters) -> bool {
        !self.is_write_heavy(fetch, counters) || self.bursts.get_or_init(Bursts::new).count(fetch)
    }

    fn is_write_heavy(&self, fetch: HotFetch, counters: &Counters) -> bool {
        let mut recent = self.recent.lock();
        if fetch.second > recent.second {
            let elapsed = fetch.second - recent.second;
            recent.second = fetch.second;
            recent.gets.update(counters.read().gets, elapsed);
            recent.purges.update(self.purges.load(Ordering::Relaxed), elapsed);
        }
        // A write purges about two replicas, so this compares the Gets with twice the writes times the members.
        recent.purges.sum >= MIN_PURGES && recent.purges.sum * fetch.members as f64 > recent.gets.sum
    }
}

/// The Gets of this node's clients and the purges here, as of a second of the process.
#[derive(Default)]
struct RecentCalls {
    second: u32,
    gets: DecayingSum,
    purges: DecayingSum,
}

/// The increases of a counter, of which older ones weigh less.
#[derive(Default)]
struct DecayingSum {
    total: u64,
    sum: f64,
}

impl DecayingSum {
    fn update(&mut self, total: u64, elapsed_seconds: u32) {
        let seconds = f64::from(elapsed_seconds);
        let kept = DECAY.powf(seconds);
        // The increase counts as spread over all these seconds, or writes long ago would count as recent.
        let rate = total.saturating_sub(self.total) as f64 / seconds;
        self.sum = self.sum * kept + rate * (1.0 - kept) / (1.0 - DECAY);
        self.total = total;
    }
}

/// How often keys were fetched in the current second.
struct Bursts(Box<[AtomicU32]>);

impl Bursts {
    fn new() -> Self {
        Bursts((0..SLOTS).map(|_| AtomicU32::new(0)).collect())
    }

    /// Counts a fetch, and returns true if its key has had a burst within the time of a grant. A copy hides the Gets
    /// that it answers, so a key would otherwise need a new burst after each write. Concurrent fetches may count as
    /// one.
    fn count(&self, fetch: HotFetch) -> bool {
        let slot = &self.0[fetch.hash as usize % SLOTS];
        let noted = slot.load(Ordering::Relaxed);
        let now = fetch.second << COUNT_BITS;
        let age = now.wrapping_sub(noted & !COUNT_MASK) >> COUNT_BITS;
        let count = noted & COUNT_MASK;
        if count >= BURST && u64::from(age) <= fetch.grant_time.as_secs() {
            return true;
        }
        let count = if age == 0 { count + 1 } else { 1 };
        slot.store(now | count, Ordering::Relaxed);
        count >= BURST
    }
}

#[cfg(test)]
mod tests {
    use groupcache_cluster::stats::Count;

    use super::*;

    const GRANT_SECONDS: u32 = 15;

    fn fetch(hash: u64, second: u32, members: usize) -> HotFetch {
        HotFetch { hash, second, members, grant_time: Duration::from_secs(GRANT_SECONDS.into()) }
    }

    /// The number of fetches in this second after which the key gets a grant.
    fn fetches_until_grant(policy: &GrantPolicy, counters: &Counters, fetch: HotFetch) -> u32 {
        (1..100).find(|_| policy.wants_grant(fetch, counters)).unwrap()
    }

    #[test]
    fn the_share_of_writes_that_needs_a_burst_falls_with_the_size_of_the_cluster() {
        for (purges, members, expected) in [(0, 24, 1), (7, 500, 1), (60, 12, 1), (60, 24, BURST)] {
            let policy = GrantPolicy::default();
            let counters = Counters::new();
            counters.add_many(Count::HotHits, 600);
            counters.add_many(Count::Misses, 400);
            policy.count_purges(purges);
            assert_eq!(fetches_until_grant(&policy, &counters, fetch(1, 1, members)), expected, "{purges}");
        }
    }

    #[test]
    fn a_burst_counts_for_the_time_of_a_grant_and_slower_fetches_never_do() {
        let policy = GrantPolicy::default();
        let counters = Counters::new();
        let mut bursts = Vec::new();
        for second in 1..40 {
            policy.count_purges(100);
            if fetches_until_grant(&policy, &counters, fetch(1, second, 24)) > 1 {
                bursts.push(second);
            }
            for _ in 1..BURST {
                assert!(!policy.wants_grant(fetch(2, second, 24), &counters));
            }
        }
        assert_eq!(bursts, [1, 2 + GRANT_SECONDS, 3 + 2 * GRANT_SECONDS]);
    }

    #[test]
    fn past_writes_are_forgotten() {
        let policy = GrantPolicy::default();
        let counters = Counters::new();
        policy.count_purges(10_000);
        assert!(!policy.wants_grant(fetch(1, 1, 24), &counters));
        assert!(policy.wants_grant(fetch(1, 61, 24), &counters));

        // Also if no hot key was fetched meanwhile.
        policy.count_purges(1000);
        assert!(policy.wants_grant(fetch(1, 3600, 24), &counters));
    }
}
