//! The steps of a Get in a key-value group.

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{Answer, GetError, Origin, Served, Source};
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::stats::{Count, GetInProgress};
use groupcache_read_through::miss_count;
use groupcache_store::value::{Key, Outcome};
use tokio::time::Instant;

use crate::legacy::state::{GroupState, LookupTime};
use crate::legacy::{FlightResult, KeyValueGroup};

impl KeyValueGroup {
    /// The fast path: returns an entry of this node, without waiting or copying. On `None` nothing is counted.
    pub(crate) fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        let state = self.state.load();
        self.cached_at(&state, key, origin, state.lookup_time(origin)?)
    }

    /// Like [`KeyValueGroup::cached`], with the value's metadata.
    pub(crate) fn serve_cached(&self, key: &[u8], origin: Origin) -> Option<Served> {
        let state = self.state.load();
        self.cached_at(&state, key, origin, state.lookup_time(origin)?)
    }

    /// Like [`KeyValueGroup::cached`], for one of several keys that share one reading of the clock.
    #[inline(always)]
    pub(super) fn cached_at<A: FromHit>(
        &self,
        state: &GroupState,
        key: &[u8],
        origin: Origin,
        at: LookupTime,
    ) -> Option<A> {
        let ((mut hit, extra), source) = state.look_up::<A>(key, origin, at)?;
        if !state.answers_whole(self) {
            return None;
        }
        let keep = self.engine.may_be_copied(hit.source_version, origin);
        // This is the version of a write. Only peers need it, for their hot copies.
        hit.source_version =
            hit.source_version.filter(|_| origin == Origin::Peer && self.engine.has_shares());
        self.counters.add(match (source, origin) {
            (Source::Hot, _) => Count::HotHits,
            (_, Origin::Peer) => Count::PeerMainHits,
            (_, Origin::Client) => Count::MainHits,
        });
        if hit.outcome == Outcome::NotFound {
            self.counters.add(Count::NotFound);
        }
        if origin == Origin::Client && self.activity.samples_hit(hit.entry_number()) {
            self.note_sampled_hit(key);
        }
        // Built last, so that the compiler constructs the entry in place of the return value.
        Some(A::from_hit(hit.entry(), source, keep, extra))
    }

    #[cold]
    #[inline(never)]
    fn note_sampled_hit(&self, key: &[u8]) {
        self.activity.note_sampled_hit(key, self.leases.clock().now());
    }

    /// Continues a Get for which [`KeyValueGroup::cached`] has just returned `None`.
    pub(crate) async fn serve_uncached(&self, key: Key, origin: Origin, deadline: Instant) -> FlightResult {
        if self.wait_for_new_leases(origin, deadline).await
            && let Some(answer) = self.serve_cached(key.as_bytes(), origin)
        {
            return Ok(answer);
        }
        let get = self.begin_get(&key, origin);
        let (result, end) = if deadline <= Instant::now() {
            (Err(GetError::DeadlineExceeded.into()), Count::DeadlineExceeded)
        } else {
            self.answer_whole(&key, origin, deadline).await
        };
        self.count_result(get, result, end)
    }

    /// Starts counting a Get that misses the fast path. A peer's Get is recorded by the node that the client called.
    fn begin_get(&self, key: &Key, origin: Origin) -> GetInProgress<'_> {
        if origin == Origin::Client {
            self.activity.note(Event::Get, key.as_bytes(), self.leases.clock().now());
        }
        GetInProgress::new(&self.counters, miss_count(origin))
    }

    /// Starts counting a Get that waits for a fill lock or for another caller's value.
    pub(super) fn begin_fill(&self, key: &Key) -> GetInProgress<'_> {
        self.activity.note(Event::Wait, key.as_bytes(), self.leases.clock().now());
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
}
