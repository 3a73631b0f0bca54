//! Updates a group's counters and records per-key activity for diagnostics.

use std::time::Duration;

use groupcache_store::value::{Key, Outcome};

use crate::group::miss::KeyRequest;
use crate::group::{FlightResult, GetError, Group, Origin, RemoveError, Served, Source};
use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::explanation::{FailedRemove, LastLoad, NotCached};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::stats::{Count, GetInProgress};

/// Recorded loader errors are truncated to this length.
const MAX_FAILURE_CHARS: usize = 200;

impl Group {
    /// Starts counting a Get that misses the fast path.
    pub(super) fn begin_get(&self, key: &Key, origin: Origin) -> GetInProgress<'_> {
        self.note(Event::Get, key, origin);
        GetInProgress::new(&self.counters, miss_count(origin))
    }

    /// Starts counting a Get that waits for a fill lock or for another caller's value.
    pub(super) fn begin_fill(&self, key: &Key) -> GetInProgress<'_> {
        self.note(Event::Wait, key, Origin::Client);
        self.begin_get(key, Origin::Client)
    }

    /// Counts how a Get ended that missed the fast path.
    pub(super) fn count_result(
        &self,
        get: GetInProgress<'_>,
        result: FlightResult,
        end: Count,
    ) -> FlightResult {
        if matches!(&result, Ok(answer) if answer.entry.outcome == Outcome::NotFound) {
            self.counters.add(Count::NotFound);
        }
        get.end_with(end);
        result
    }

    /// Records an event of a client's Get. A peer's Get is recorded by the node that the client called.
    pub(super) fn note(&self, event: Event, key: &Key, origin: Origin) {
        if origin == Origin::Client {
            self.activity.note(event, key.as_bytes(), self.leases.clock().now());
        }
    }

    /// Records a hit that belongs to the sample.
    #[cold]
    #[inline(never)]
    pub(super) fn note_sampled_hit(&self, key: &[u8]) {
        self.activity.note_sampled_hit(key, self.leases.clock().now());
    }

    /// Records a load that has ended. `duration`: `None` if the loader was not called. `not_kept`: why its result was
    /// not cached.
    pub(super) fn note_load(
        &self,
        request: &KeyRequest,
        duration: Option<Duration>,
        result: &FlightResult,
        not_kept: Option<NotCached>,
    ) {
        let expires = result.as_ref().ok().and_then(|answer| answer.entry.expires);
        let result = match result {
            Ok(answer) => Ok(answer.entry.value().map(<[u8]>::len)),
            Err(error) => Err(error.to_string().chars().take(MAX_FAILURE_CHARS).collect::<String>().into()),
        };
        let (ended, fate) = (self.leases.clock().now(), not_kept.map_or(Ok(expires), Err));
        self.activity.note_load(
            request.key.as_bytes(),
            request.hash,
            LastLoad { ended, duration, result, fate },
        );
    }

    /// Records that the key with this hash was purged.
    pub(super) fn note_purge(&self, hash: u64) {
        self.activity.with_notes(|notes| {
            if let Some(load) = notes.last_load(hash).filter(|load| load.fate.is_ok()) {
                load.fate = Err(NotCached::Removed);
            }
        });
    }

    /// Records that all entries are dropped.
    pub(super) fn note_emptied(&self) {
        let now = self.leases.clock().now();
        self.activity.with_notes(|notes| notes.emptied = Some(now));
    }

    /// Counts a Remove or Flush that this node has coordinated, and remembers why it failed.
    pub(super) fn count_remove(&self, what: &PurgeTarget, result: &Result<(), RemoveError>) {
        let Err(error) = result else { return self.counters.add(Count::Removes) };
        self.counters.add(Count::RemovesPartial);
        let key = match what {
            PurgeTarget::Keys(keys) => keys.first().map(Key::compact),
            PurgeTarget::Group => None,
        };
        let failed = FailedRemove::new(self.leases.clock().now(), key, error.to_string());
        self.activity.with_notes(|notes| notes.failed_remove = Some(failed));
    }
}

pub(super) fn miss_count(origin: Origin) -> Count {
    if origin == Origin::Peer { Count::PeerMisses } else { Count::Misses }
}

/// The counter for a Get that was answered neither by the fast path nor by joining another Get's flight.
pub(super) fn count_for_answer(answer: &Served) -> Count {
    match answer.source {
        Source::Main => Count::LateMainHits,
        Source::Hot => Count::LateHotHits,
        Source::Stale => Count::StaleHits,
        Source::Peer => Count::Fetches,
        Source::Loader => Count::Loaded,
    }
}

/// The counter for a Get that started its flight.
pub(super) fn count_for_result(result: &FlightResult) -> Count {
    match result.as_ref().map_err(|failed| &failed.error) {
        Ok(answer) => count_for_answer(answer),
        Err(GetError::NotReady) => Count::NotReady,
        Err(GetError::Load(_)) => Count::Failed,
        Err(GetError::DeadlineExceeded) => Count::DeadlineExceeded,
    }
}
