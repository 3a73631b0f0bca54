//! Counters of one group, and how they are exported as metrics.
//!
//! Every Get ends in exactly one way. So while none is in progress, `gets + peer_gets = main_hits + hot_hits +
//! stale_hits + missing + fetches + loaded + joined + failed + not_ready + deadline_exceeded + abandoned`. The other
//! counters count loads, fetches, refreshes, entries and Removes, not Gets.
//!
//! The hit ratio is `hits / reads`. Both count only at the node that the application has called.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use groupcache_store::cache::{Cache, Caches};
use parking_lot::Mutex;

/// Generates from one list the events that are counted ([`Count`]), the totals ([`Stats`]) and their export
/// ([`metrics`]). A counter without a metric's name is part of another metric, or of none.
macro_rules! counters {
    ($($count:ident => $field:ident $(, $name:literal)?: $help:literal;)*) => {
        /// A counted event.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Count {
            /// A client's Get that missed the fast path.
            Misses,
            /// A peer's Get that missed the fast path.
            PeerMisses,
            /// A client's fast-path hit in main.
            MainHits,
            /// A peer's fast-path hit in main.
            PeerMainHits,
            /// A client's fast-path hit in the hot cache.
            HotHits,
            /// A client's Get that ended without an answer from the cache or the source: it failed, timed out, was
            /// abandoned or found no getter.
            Unanswered,
            /// The same for a peer's Get.
            PeerUnanswered,
            /// A key for which its owner returned an entry, fresh or stale, to a Get or a refresh.
            FetchesAnswered,
            /// A client's Get that missed the fast path, but was answered from the cache of some node.
            SlowHits,
            /// A load whose value came from a call that is not counted as a Get.
            UncountedLoads,
            /// Such a call, if it has started a load or a fetch that was answered.
            UncountedCalls,
            /// A Get that missed the fast path but was still served from the main cache: by its flight's lookup, or
            /// while a refresh was due.
            LateMainHits,
            /// The same for the hot cache.
            LateHotHits,
            $(#[doc = $help] $count,)*
        }

        const COUNTS: usize = Count::LateHotHits as usize + 1 + [$(Count::$count),*].len();

        /// The totals of a group since it was created.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Stats {
            /// The reads of applications: `gets` and `near_hits`.
            pub reads: u64,
            /// Those of them that were answered from a cache, on any node or in the client.
            pub hits: u64,
            /// Gets from clients.
            pub gets: u64,
            /// Gets from peers that consider this node the owner.
            pub peer_gets: u64,
            /// Gets answered from the main cache.
            pub main_hits: u64,
            /// Gets answered from the hot cache.
            pub hot_hits: u64,
            /// Purges that found too many open windows, and opened one for about 1/1000 of all keys.
            pub window_overflows: u64,
            /// Entries evicted to free memory.
            pub evictions: u64,
            /// Entries freed after they expired.
            pub expirations: u64,
            $(#[doc = $help] pub $field: u64,)*
        }

        impl Stats {
            fn read(sum: impl Fn(Count) -> u64) -> Self {
                let fast_hits = sum(Count::MainHits) + sum(Count::HotHits);
                let near_hits = sum(Count::NearHits);
                let hits = near_hits + fast_hits + sum(Count::SlowHits);
                let gets = fast_hits + sum(Count::Misses);
                Stats {
                    reads: near_hits + gets,
                    hits,
                    gets,
                    peer_gets: sum(Count::PeerMainHits) + sum(Count::PeerMisses),
                    main_hits: sum(Count::MainHits) + sum(Count::PeerMainHits) + sum(Count::LateMainHits),
                    hot_hits: sum(Count::HotHits) + sum(Count::LateHotHits),
                    $($field: sum(Count::$count),)*
                    // The group fills these in.
                    window_overflows: 0,
                    evictions: 0,
                    expirations: 0,
                }
            }
        }

        const COUNTER_METRICS: &[Metric] = &[$($(
            Metric { name: $name, labels: &[GROUP], help: $help, read: |stats, _| vec![stats.$field] },
        )?)*];
    };
}

counters! {
    NearHits => near_hits, "groupcache_near_hits_total": "Reads that the near cache of a client has answered, and reported to this node";
    StaleHits => stale_hits: "Gets served an expired value by this node or the owner, during a refresh or because their load or fetch failed";
    StaleFetches => stale_fetches: "Those of `stale_hits` whose value came from another node, which has counted them, too";
    Missing => missing: "Gets of a key-value group, or without loading, that this node answered, and whose key has no value";
    Fetches => fetches: "Gets served by a fetch that they started, from the key's owner or previous owner";
    Loaded => loaded: "Gets answered by a load that they started";
    Joined => joined: "Gets coalesced into a load or fetch that another Get had started";
    Failed => failed: "Gets that ended with an error, because the load or fetch that they started failed, or could not be started";
    NotReady => not_ready: "Gets rejected because no membership is known yet";
    DeadlineExceeded => deadline_exceeded: "Gets that timed out";
    Abandoned => abandoned: "Gets that the caller cancelled";
    NotFound => not_found, "groupcache_not_found_total": "Gets answered with no such key, wherever it was found";
    GetManys => get_manys, "groupcache_get_many_total": "GetManys from applications; each of their keys is a Get";
    FetchFailures => fetch_failures, "groupcache_fetch_failures_total": "Fetches from a peer that failed";
    SecondOwnerFetches => second_owner_fetches, "groupcache_second_owner_fetches_total": "Fetches answered by the key's second owner because the first was unavailable";
    Loads => loads, "groupcache_loads_total": "Loads that returned a value or no such key";
    LoadFailures => load_failures, "groupcache_load_failures_total": "Loads that failed";
    LoadManys => load_manys, "groupcache_load_many_total": "Batched loader calls";
    LoadManyKeys => load_many_keys, "groupcache_load_many_keys_total": "Keys in batched loader calls; each counts as a load";
    LoadsShed => loads_shed: "Loads, fetches and refreshes that were rejected because a concurrency limit was reached";
    StaleOnError => stale_on_error, "groupcache_stale_on_error_total": "Failed loads and fetches for which an expired value was served instead";
    Refreshes => refreshes, "groupcache_refreshes_total": "Refreshes started in the background";
    RefreshFailures => refresh_failures, "groupcache_refresh_failures_total": "Refreshes that failed: the entry stayed as it was";
    Fenced => fenced, "groupcache_fenced_total": "Results served but not cached, because they failed the generation check, the source may lag, or a newer version is known";
    Oversize => oversize, "groupcache_oversize_total": "Values over the group's size limit or the limits for tags: served but not cached";
    NoRoom => no_room, "groupcache_no_room_total": "Results served but not cached, because they would exceed the memory budget";
    Removes => removes: "Removes that this node coordinated and every node acknowledged";
    RemovesPartial => removes_partial: "Removes that this node coordinated and not every node acknowledged";
    RemovesAfterFencing => removes_barred, "groupcache_removes_barred_total": "Removes, Sets and Flushes that succeeded after fencing an unreachable node";
    PurgedKeys => purged_keys, "groupcache_purged_keys_total": "Keys purged here, by the Remove of any node";
    PurgedTags => purged_tags, "groupcache_purged_tags_total": "Tags and key prefixes purged here, by the Remove of any node";
    TombstoneOverflows => tombstone_overflows, "groupcache_tombstone_overflows_total": "Times that tags or prefixes were purged faster than their entries were freed, so that other entries were dropped too";
    Lapses => lapses, "groupcache_lapses_total": "Times that all entries were dropped because this node had been without a read lease and could not catch up";
    RemovesRepeated => removes_repeated, "groupcache_removes_repeated_total": "Failed Removes, Sets and Flushes, or batches of them, that this node has repeated successfully";
    RepeatsAbandoned => repeats_abandoned, "groupcache_repeats_abandoned_total": "Failed Removes that this node has given up repeating, so that a node may keep the old value";
    PassedThrough => passed_through, "groupcache_passed_through_total": "Gets that this node answered without a read lease, and therefore without caching";
    Flushes => flushes, "groupcache_flushes_total": "Flushes that purged every key here, by any node";
    Sets => sets: "Sets that this node coordinated and that succeeded";
    SetsFailed => sets_failed: "Sets that this node coordinated and that failed";
    SetsNotStored => sets_not_stored, "groupcache_sets_not_stored_total": "Successful Sets that only invalidated their key, because they took longer than the purge timeout or the owner had no lease";
    DirectWrites => direct_writes, "groupcache_direct_write_calls_total": "Removes and Sets coordinated here that involved only the replicas of their keys";
    BroadcastsDisabled => broadcasts_disabled: "Writes that went to all members because of the settings of the group or the cluster";
    BroadcastsUnstable => broadcasts_unstable: "Writes that went to all members because the voters did not allow direct writes";
    BroadcastsHotKey => broadcasts_hot_key: "Writes that went to all members because other nodes than the replicas may have had the key";
    BroadcastsReplica => broadcasts_replica: "Writes that went to all members because a replica did not acknowledge them";
    BroadcastsVersion => broadcasts_version: "Writes that went to all members because they had a source version";
    BroadcastsSelector => broadcasts_selector: "Flushes, and Removes of tags and prefixes, which always go to all members";
    CrossZoneBytes => cross_zone_bytes, "groupcache_cross_zone_fetched_bytes_total": "Bytes of the values that Gets of a read-through group have fetched from nodes in other zones";
    Peeks => peeks, "groupcache_peeks_total": "Keys requested from a previous owner or a zone replica before calling the loader";
    PeekHits => peek_hits, "groupcache_peek_hits_total": "Peeks that found the key, and so saved a load";
    Offered => offered, "groupcache_offered_total": "Keys that previous owners offered to this node for handoff";
    TakenOver => taken_over, "groupcache_taken_over_total": "Entries that this node received by handoff after a ring change";
    LeftBehind => left_behind, "groupcache_handoff_left_behind_total": "Entries lost in handoffs to this node, because not all fit or their previous owner stopped responding";
    AuditComparisons => audit_comparisons, "groupcache_audit_comparisons_total": "Cached entries that the audit has compared with the source";
    AuditSame => audit_same: "Comparisons of the audit that found no difference";
    AuditRemoved => audit_removed: "Differences that the audit found before their Remove arrived";
    AuditMissed => audit_missed: "Differences that the audit found, and for which no Remove arrived";
    AuditUnstable => audit_unstable: "Differences that the audit found in values that differ between loads";
    AuditInconclusive => audit_inconclusive: "Differences that the audit found, but could not judge";
}

/// The current size of a group's caches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sizes {
    /// Entries in the main cache.
    pub main_entries: u64,
    /// Bytes charged to the main cache: keys, values and overhead.
    pub main_bytes: u64,
    /// Entries in the hot cache.
    pub hot_entries: u64,
    /// Bytes charged to the hot cache.
    pub hot_bytes: u64,
    /// Entries that the running handoff to this node has yet to copy.
    pub handoff_pending: u64,
    /// Loads and fetches in flight.
    pub flights: u64,
}

impl Sizes {
    /// The entries and bytes of these caches.
    #[must_use]
    pub fn of(Caches { main, hot, .. }: &Caches) -> Self {
        Sizes {
            main_entries: main.entries(),
            main_bytes: main.bytes(),
            hot_entries: hot.entries(),
            hot_bytes: hot.bytes(),
            ..Sizes::default()
        }
    }

    /// Bytes charged to both caches.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.main_bytes + self.hot_bytes
    }
}

/// A label's name, and all its values if they are fixed.
pub type Label = (&'static str, &'static [&'static str]);

const GROUP: Label = ("group", &[]);
const CACHES: Label = ("cache", &["main", "hot"]);

/// A metric of a group, as it is exported.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// The metric's name in Prometheus.
    pub name: &'static str,
    /// The metric's labels: the group's name first, then the label that distinguishes its values.
    pub labels: &'static [Label],
    /// The help text.
    pub help: &'static str,
    /// Reads the values, in the order of the last label's values.
    pub read: fn(&Stats, &Sizes) -> Vec<u64>,
}

/// All metrics of a group.
pub fn metrics() -> impl Iterator<Item = &'static Metric> {
    COUNTER_METRICS.iter().chain(COMBINED_METRICS)
}

/// Metrics that are not exactly one counter.
const COMBINED_METRICS: &[Metric] = &[
    Metric {
        name: "groupcache_reads_total",
        labels: &[GROUP],
        help: "Reads of applications, each at one node: their Gets, and the hits in their near caches",
        read: |s, _| vec![s.reads],
    },
    Metric {
        name: "groupcache_hits_total",
        labels: &[GROUP],
        help: "Those of groupcache_reads_total that were answered from a near cache or the cache of any node",
        read: |s, _| vec![s.hits],
    },
    Metric {
        name: "groupcache_gets_total",
        labels: &[
            GROUP,
            (
                "result",
                &[
                    "main",
                    "hot",
                    "stale",
                    "missing",
                    "peer",
                    "load",
                    "joined",
                    "error",
                    "deadline",
                    "not_ready",
                    "abandoned",
                ],
            ),
        ],
        help: "Gets from applications and peers by how they ended: main, hot, stale, missing (in a key-value group, or without loading), peer, load, joined, error, deadline, not_ready or abandoned",
        read: |s, _| {
            let hits = [s.main_hits, s.hot_hits, s.stale_hits];
            let misses = [s.missing, s.fetches, s.loaded, s.joined];
            let unanswered = [s.failed, s.deadline_exceeded, s.not_ready, s.abandoned];
            [&hits[..], &misses, &unanswered].concat()
        },
    },
    Metric {
        name: "groupcache_peer_gets_total",
        labels: &[GROUP],
        help: "Gets from peers that consider this node the owner",
        read: |s, _| vec![s.peer_gets],
    },
    Metric {
        name: "groupcache_removes_total",
        labels: &[GROUP, ("outcome", &["ok", "partial"])],
        help: "Removes and Flushes coordinated here: ok, or partial if a node did not acknowledge and could not be fenced",
        read: |s, _| vec![s.removes, s.removes_partial],
    },
    Metric {
        name: "groupcache_sets_total",
        labels: &[GROUP, ("outcome", &["ok", "failed"])],
        help: "Sets coordinated here: ok, or failed if a node did not acknowledge",
        read: |s, _| vec![s.sets, s.sets_failed],
    },
    Metric {
        name: "groupcache_broadcasts_total",
        labels: &[
            GROUP,
            ("reason", &["disabled", "unstable", "hot_key", "replica", "source_version", "selector"]),
        ],
        help: "Writes coordinated here that went to all members: disabled, unstable, hot_key, replica, source_version or selector",
        read: |s, _| {
            vec![
                s.broadcasts_disabled,
                s.broadcasts_unstable,
                s.broadcasts_hot_key,
                s.broadcasts_replica,
                s.broadcasts_version,
                s.broadcasts_selector,
            ]
        },
    },
    Metric {
        name: "groupcache_audit_outcomes_total",
        labels: &[GROUP, ("outcome", &["same", "removed", "missed", "unstable", "inconclusive"])],
        help: "Comparisons of the audit by outcome: same, removed (a Remove followed), missed (none did), unstable (loads differ from each other) or inconclusive",
        read: |s, _| {
            vec![s.audit_same, s.audit_removed, s.audit_missed, s.audit_unstable, s.audit_inconclusive]
        },
    },
    Metric {
        name: "groupcache_handoff_pending_entries",
        labels: &[GROUP],
        help: "Entries that the running handoff to this node has yet to copy",
        read: |_, sizes| vec![sizes.handoff_pending],
    },
    Metric {
        name: "groupcache_window_overflows_total",
        labels: &[GROUP],
        help: "Purges that opened a window for many keys at once, because too many windows were open",
        read: |s, _| vec![s.window_overflows],
    },
    Metric {
        name: "groupcache_evictions_total",
        labels: &[GROUP],
        help: "Entries evicted to free memory before they expired",
        read: |s, _| vec![s.evictions],
    },
    Metric {
        name: "groupcache_expirations_total",
        labels: &[GROUP],
        help: "Entries freed after they expired",
        read: |s, _| vec![s.expirations],
    },
    Metric {
        name: "groupcache_cache_entries",
        labels: &[GROUP, CACHES],
        help: "Cached entries",
        read: |_, sizes| vec![sizes.main_entries, sizes.hot_entries],
    },
    Metric {
        name: "groupcache_cache_bytes",
        labels: &[GROUP, CACHES],
        help: "Cached bytes: keys, values and overhead",
        read: |_, sizes| vec![sizes.main_bytes, sizes.hot_bytes],
    },
    Metric {
        name: "groupcache_flights",
        labels: &[GROUP],
        help: "Loads and fetches in flight",
        read: |_, sizes| vec![sizes.flights],
    },
];

/// Beyond this number threads share one set of counters.
const MAX_SETS: usize = 64;

/// The counters of a group. Most threads have their own set, so counting a hit needs neither an atomic
/// read-modify-write nor a cache line that other cores write.
#[derive(Debug)]
pub struct Counters {
    per_thread: Box<[CounterSet]>,
    shared: CounterSet,
}

#[derive(Debug)]
#[repr(align(128))]
struct CounterSet([AtomicU64; COUNTS]);

impl CounterSet {
    fn new() -> Self {
        CounterSet([const { AtomicU64::new(0) }; COUNTS])
    }
}

/// An index that is unique to this thread while it lives.
struct ThreadNumber(usize);

/// The numbers that ended threads have returned, and the lowest number that was never used.
static THREAD_NUMBERS: Mutex<(BTreeSet<usize>, usize)> = Mutex::new((BTreeSet::new(), 0));

impl ThreadNumber {
    fn take() -> Self {
        let (free, next) = &mut *THREAD_NUMBERS.lock();
        ThreadNumber(free.pop_first().unwrap_or_else(|| {
            *next += 1;
            *next - 1
        }))
    }
}

impl Drop for ThreadNumber {
    fn drop(&mut self) {
        // The lock also makes this thread's counts visible to the next thread with the same number.
        THREAD_NUMBERS.lock().0.insert(self.0);
    }
}

thread_local! {
    static THREAD_NUMBER: ThreadNumber = ThreadNumber::take();
}

impl Counters {
    /// Counters at zero.
    #[expect(clippy::new_without_default, reason = "it allocates a set for each thread")]
    pub fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(8, std::num::NonZero::get);
        Counters {
            per_thread: (0..(cores * 2).min(MAX_SETS)).map(|_| CounterSet::new()).collect(),
            shared: CounterSet::new(),
        }
    }

    /// The memory of the sets.
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.per_thread)
    }

    /// Counts one event.
    #[inline]
    pub fn add(&self, count: Count) {
        self.add_many(count, 1);
    }

    /// Counts several events.
    #[inline]
    pub fn add_many(&self, count: Count, amount: u64) {
        // A thread that is ending has no number any more.
        let number = THREAD_NUMBER.try_with(|number| number.0).unwrap_or(usize::MAX);
        if let Some(set) = self.per_thread.get(number) {
            let counter = &set.0[count as usize];
            counter.store(counter.load(Ordering::Relaxed).wrapping_add(amount), Ordering::Relaxed);
        } else {
            self.shared.0[count as usize].fetch_add(amount, Ordering::Relaxed);
        }
    }

    /// Reads all totals. They are not from the same instant, because Gets continue meanwhile.
    pub fn read(&self) -> Stats {
        Stats::read(|count| self.total(count))
    }

    /// Reads one total.
    pub fn total(&self, count: Count) -> u64 {
        let sets = self.per_thread.iter().chain([&self.shared]);
        sets.map(|set| set.0[count as usize].load(Ordering::Relaxed)).sum()
    }
}

/// Keeps a group's counts of evictions and expirations when its caches are replaced.
#[derive(Debug, Default)]
pub struct FreedEntries {
    evictions: AtomicU64,
    expirations: AtomicU64,
}

impl FreedEntries {
    /// Adds the counts of caches that are being replaced.
    pub fn add_replaced(&self, caches: &Caches) {
        self.evictions.fetch_add(caches.both().map(Cache::evictions).sum(), Ordering::Relaxed);
        self.expirations.fetch_add(caches.both().map(Cache::expirations).sum(), Ordering::Relaxed);
    }

    /// Writes the totals, including those of the current caches.
    pub fn fill_in(&self, current: &Caches, stats: &mut Stats) {
        let sum = |count: fn(&Cache) -> u64| current.both().map(count).sum::<u64>();
        stats.evictions = self.evictions.load(Ordering::Relaxed) + sum(Cache::evictions);
        stats.expirations = self.expirations.load(Ordering::Relaxed) + sum(Cache::expirations);
    }
}

/// A Get that missed the fast path, until it ends. If it is dropped without a result, it counts as abandoned.
#[derive(Debug)]
pub struct GetInProgress<'a> {
    counters: &'a Counters,
    // The events that are counted when the Get ends.
    first: Option<Count>,
    end: Option<Count>,
    unanswered: Option<Count>,
}

impl<'a> GetInProgress<'a> {
    /// Starts counting a Get.
    pub fn new(counters: &'a Counters, first: Count) -> Self {
        counters.add(first);
        let mut get = GetInProgress::one_of_many(counters, first);
        get.first = None;
        get
    }

    /// Starts counting a Get for one key of a batch. Whether it counts is known only at the end: see
    /// [`GetInProgress::discard`].
    pub fn one_of_many(counters: &'a Counters, first: Count) -> Self {
        let unanswered =
            if matches!(first, Count::PeerMisses) { Count::PeerUnanswered } else { Count::Unanswered };
        GetInProgress {
            counters,
            first: Some(first),
            end: Some(Count::Abandoned),
            unanswered: Some(unanswered),
        }
    }

    /// Ends the Get with this event, as a miss.
    pub fn end_with(mut self, end: Count) {
        self.end = Some(end);
        self.unanswered = None;
    }

    /// Ends the Get with this event. `is_hit`: its answer came from the cache of some node.
    pub fn end_answered(self, end: Count, is_hit: bool) {
        let counters = self.counters;
        let is_from_client = self.unanswered == Some(Count::Unanswered);
        self.end_with(end);
        if is_hit && is_from_client {
            counters.add(Count::SlowHits);
        }
    }

    /// Ends the Get with this event, and also counts it as [unanswered](Count::Unanswered).
    pub fn end_unanswered(mut self, end: Count) {
        self.end = Some(end);
    }

    /// Counts nothing: the caller gets no answer for the key, and asks again.
    pub fn discard(mut self) {
        self.first = None;
        self.end = None;
        self.unanswered = None;
    }
}

impl Drop for GetInProgress<'_> {
    fn drop(&mut self) {
        for count in [self.first, self.end, self.unanswered].into_iter().flatten() {
            self.counters.add(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_is_counted_in_its_own_field() {
        let counters = Counters::new();
        counters.add(Count::MainHits);
        counters.add(Count::PeerMainHits);
        counters.add(Count::LateMainHits);
        counters.add_many(Count::PurgedKeys, 5);
        let stats = counters.read();
        assert_eq!((stats.gets, stats.peer_gets, stats.main_hits, stats.purged_keys), (1, 1, 3, 5));
    }

    #[test]
    fn a_get_without_a_result_counts_as_abandoned() {
        let counters = Counters::new();
        GetInProgress::new(&counters, Count::Misses).end_with(Count::Loaded);
        drop(GetInProgress::new(&counters, Count::PeerMisses));
        let stats = counters.read();
        assert_eq!((stats.gets, stats.peer_gets, stats.loaded, stats.abandoned), (1, 1, 1, 1));
    }

    #[test]
    fn the_counters_of_all_threads_are_summed() {
        let counters = Counters::new();
        std::thread::scope(|scope| {
            for _ in 0..MAX_SETS * 2 {
                scope.spawn(|| (0..1_000).for_each(|_| counters.add(Count::MainHits)));
            }
        });
        assert_eq!(counters.read().main_hits, MAX_SETS as u64 * 2_000);
    }
}
