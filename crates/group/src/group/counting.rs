//! Counts what a group does, for its statistics, and notes the keys, for people who inspect it.

use std::time::Duration;

use groupcache_store::value::{Key, Outcome};

use crate::activity::recent::Event;
use crate::explanation::{FailedRemove, LastLoad, NotCached};
use crate::group::miss::KeyRequest;
use crate::group::{FlightResult, Group, Origin, RemoveError, miss_count};
use crate::peer::PurgeTarget;
use crate::stats::{Count, GetInProgress};

/// The longest part of a loader's message that is remembered.
const MAX_FAILURE_CHARS: usize = 200;

impl Group {
    /// Starts to count a Get that is no plain hit.
    pub(super) fn begin_get(&self, key: &Key, origin: Origin) -> GetInProgress<'_> {
        self.note(Event::Get, key, origin);
        GetInProgress::new(&self.counters, miss_count(origin))
    }

    /// Starts to count a Get that waits for a turn to fill the key in, or for another caller's value.
    pub(super) fn begin_fill(&self, key: &Key) -> GetInProgress<'_> {
        self.note(Event::Wait, key, Origin::Client);
        self.begin_get(key, Origin::Client)
    }

    /// Counts how a Get ended that was no plain hit.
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

    /// Notes an event of a Get. That of a peer is noted by the node that its application has called.
    pub(super) fn note(&self, event: Event, key: &Key, origin: Origin) {
        if origin == Origin::Client {
            self.activity.note(event, key.as_bytes(), self.leases.clock().now());
        }
    }

    /// Notes a hit that belongs to the sample.
    #[cold]
    #[inline(never)]
    pub(super) fn note_sampled_hit(&self, key: &[u8]) {
        self.activity.note_sampled_hit(key, self.leases.clock().now());
    }

    /// Notes a load that has ended. `duration`: `None` if the loader was not called. `not_kept`: why its result was not
    /// kept.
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

    /// Notes that the key with this hash was purged.
    pub(super) fn note_purge(&self, hash: u64) {
        self.activity.with_notes(|notes| {
            if let Some(load) = notes.last_load(hash).filter(|load| load.fate.is_ok()) {
                load.fate = Err(NotCached::Removed);
            }
        });
    }

    /// Notes that all entries are dropped.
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
        let failed = FailedRemove { at: self.leases.clock().now(), key, reason: error.to_string() };
        self.activity.with_notes(|notes| notes.failed_remove = Some(failed));
    }
}
