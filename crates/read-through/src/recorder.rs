//! Updates a group's counters and records per-key activity for diagnostics.

use std::time::Duration;

use groupcache_cluster::activity::Activity;
use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{Answer, GetError, GetFailure, Origin, Source};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::explanation::{FailedRemove, LastLoad, NotCached};
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::simulation;
use groupcache_cluster::stats::{Count, Counters, GetInProgress};
use groupcache_store::cache::Hit;
use groupcache_store::scale::Scale;
use groupcache_store::value::{Key, Outcome};
use tokio::time::Instant;

/// The result of a Get.
pub(crate) type GetResult = Result<Answer, GetFailure>;

/// Recorded loader errors are truncated to this length.
const MAX_FAILURE_CHARS: usize = 200;

/// The counters and the recent activity of one group.
pub(crate) struct Recorder {
    pub(crate) counters: Counters,
    pub(crate) activity: Activity,
    clock: Clock,
}

impl Recorder {
    pub(crate) fn new(clock: Clock, scale: Scale) -> Self {
        Recorder {
            counters: Counters::new(),
            activity: Activity::new(simulation::random_state(), scale),
            clock,
        }
    }

    /// Counts a Get that the fast path has answered.
    #[inline(always)]
    pub(crate) fn count_hit(&self, count: Count, hit: &Hit, key: &[u8], origin: Origin) {
        self.counters.add(count);
        if hit.outcome == Outcome::NotFound {
            self.counters.add(Count::NotFound);
        }
        self.note_hit(hit.entry_number(), key, origin);
    }

    /// Records a sample of the clients' hits. `entry` is any number whose low bits differ between keys.
    #[inline(always)]
    pub(crate) fn note_hit(&self, entry: usize, key: &[u8], origin: Origin) {
        if origin == Origin::Client && self.activity.samples_hit(entry) {
            self.note_sampled_hit(key);
        }
    }

    /// Starts counting a Get that misses the fast path.
    pub(crate) fn begin_get(&self, key: &Key, origin: Origin) -> GetInProgress<'_> {
        self.note(Event::Get, key, origin, self.clock.now());
        GetInProgress::new(&self.counters, miss_count(origin))
    }

    /// Counts how a Get ended that missed the fast path.
    pub(crate) fn count_result(&self, get: GetInProgress<'_>, result: &GetResult, end: Count) {
        if matches!(result, Ok(answer) if answer.entry.outcome == Outcome::NotFound) {
            self.counters.add(Count::NotFound);
        }
        // Only the node that has a stale entry answers with `keep`.
        if end == Count::StaleHits && matches!(result, Ok(answer) if !answer.keep) {
            self.counters.add(Count::StaleFetches);
        }
        match result {
            Ok(answer) if !answer.lacks_getter => get.end_answered(end, answer.is_hit),
            _ => get.end_unanswered(end),
        }
    }

    /// Records an event of a client's Get. A peer's Get is recorded by the node that the client called.
    pub(crate) fn note(&self, event: Event, key: &Key, origin: Origin, now: Instant) {
        if origin == Origin::Client {
            self.activity.note(event, key.as_bytes(), now);
        }
    }

    /// Records a hit that belongs to the sample.
    #[cold]
    #[inline(never)]
    fn note_sampled_hit(&self, key: &[u8]) {
        self.activity.note_sampled_hit(key, self.clock.now());
    }

    /// Records a load that has ended. `duration`: `None` if the loader was not called. `not_kept`: why its result was
    /// not cached.
    pub(crate) fn note_load(
        &self,
        key: &Key,
        hash: u64,
        duration: Option<Duration>,
        result: Result<&Answer, &GetFailure>,
        not_kept: Option<NotCached>,
    ) {
        let expires = result.ok().and_then(|answer| answer.entry.expires);
        let result = match result {
            Ok(answer) => Ok(answer.entry.value().map(<[u8]>::len)),
            Err(error) => Err(error.to_string().chars().take(MAX_FAILURE_CHARS).collect::<String>().into()),
        };
        let ended = self.clock.now();
        let fate = not_kept.map_or(Ok(expires), Err);
        self.activity.note_load(key.as_bytes(), hash, LastLoad { ended, duration, result, fate });
    }

    /// Records that the key with this hash was purged.
    pub(crate) fn note_purge(&self, hash: u64) {
        self.activity.with_notes(|notes| {
            if let Some(load) = notes.last_load(hash).filter(|load| load.fate.is_ok()) {
                load.fate = Err(NotCached::Removed);
            }
        });
    }

    /// Records that all entries are dropped.
    pub(crate) fn note_emptied(&self) {
        let now = self.clock.now();
        self.activity.with_notes(|notes| notes.emptied = Some(now));
    }

    /// Counts a Remove or Flush that this node has coordinated, and remembers why it failed.
    pub(crate) fn count_remove(&self, what: &PurgeTarget, result: &Result<(), RemoveError>) {
        let Err(error) = result else { return self.counters.add(Count::Removes) };
        self.counters.add(Count::RemovesPartial);
        let key = match what {
            PurgeTarget::Keys(keys) => keys.first().map(Key::compact),
            PurgeTarget::Group | PurgeTarget::Matching(_) => None,
        };
        let failed = FailedRemove::new(self.clock.now(), key, error.to_string());
        self.activity.with_notes(|notes| notes.failed_remove = Some(failed));
    }
}

/// The counter for a Get that missed the fast path.
pub(crate) fn miss_count(origin: Origin) -> Count {
    if origin == Origin::Peer { Count::PeerMisses } else { Count::Misses }
}

/// The counter for a Get that was answered neither by the fast path nor by joining another Get's flight.
pub(crate) fn count_for_answer(answer: &Answer) -> Count {
    match answer.source {
        Source::Main => Count::LateMainHits,
        Source::Hot => Count::LateHotHits,
        Source::Stale => Count::StaleHits,
        Source::Peer => Count::Fetches,
        Source::Loader => Count::Loaded,
    }
}

/// The counter for a Get that started its flight.
pub(crate) fn count_for_result(result: &GetResult) -> Count {
    match result.as_ref().map_err(|failed| &failed.error) {
        Ok(answer) => count_for_answer(answer),
        Err(GetError::NotReady) => Count::NotReady,
        Err(GetError::Load(_)) => Count::Failed,
        Err(GetError::DeadlineExceeded) => Count::DeadlineExceeded,
    }
}
