//! The results of a GetMany, while those of its missing keys arrive.

use std::time::Duration;

use groupcache_cluster::batch::{Batch, value_bytes};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::stats::{Count, GetInProgress};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::recorder::{GetResult, Recorder};

/// How long a batch skips a peer that it could not reach. Later, the peer may be back and loading its keys.
const UNREACHABLE_TIME: Duration = Duration::from_secs(1);

/// A key that this node could not answer from its cache.
pub(super) struct MissingKey<'a> {
    pub(super) key: Key,
    /// Its position in the call.
    pub(super) at: usize,
    /// True if this node has an expired entry, which a newer answer must displace.
    pub(super) has_entry: bool,
    get: GetInProgress<'a>,
    /// How its Get is counted, once it has a result.
    end: Option<Count>,
}

impl<'a> MissingKey<'a> {
    pub(super) fn new(key: Key, at: usize, has_entry: bool, get: GetInProgress<'a>) -> Self {
        MissingKey { key, at, has_entry, get, end: None }
    }
}

/// A result for each key of a call, and the keys that still lack their real one.
pub(super) struct BatchResults<'a> {
    results: Vec<GetResult>,
    pub(super) missing: Vec<MissingKey<'a>>,
    /// The sizes of the values, which decide how many keys can be answered.
    pub(super) sizes: Batch<'a>,
    /// The names of the peers that have not answered a call for cached keys, and when that call failed.
    pub(super) unreachable: Vec<(String, Instant)>,
}

impl<'a> BatchResults<'a> {
    pub(super) fn new(
        results: Vec<GetResult>,
        missing: Vec<MissingKey<'a>>,
        budget: &'a mut dyn ValueBudget,
    ) -> Self {
        let sizes = Batch::new(results.iter().map(value_bytes).collect(), budget);
        BatchResults { results, missing, sizes, unreachable: Vec::new() }
    }

    /// The memory that the call keeps while it waits, without its values.
    pub(super) fn bytes(&self) -> usize {
        let keys: usize = self.missing.iter().map(|missing| missing.key.as_bytes().len()).sum();
        keys + self.results.len() * (size_of::<GetResult>() + size_of::<MissingKey<'_>>())
    }

    /// The keys that still need a result, with their indexes in `missing`.
    pub(super) fn unanswered(&self) -> impl Iterator<Item = (usize, &MissingKey<'a>)> {
        let answerable = self.sizes.answerable();
        let missing = self.missing.iter().enumerate();
        missing.filter(move |(_, missing)| missing.end.is_none() && missing.at < answerable)
    }

    /// The peers that the flights need not ask again.
    pub(super) fn recently_unreachable(&self) -> Vec<String> {
        let recent = self.unreachable.iter().filter(|(_, at)| at.elapsed() < UNREACHABLE_TIME);
        recent.map(|(name, _)| name.clone()).collect()
    }

    /// Sets the result of the key at this index in `missing`. Its value must have been added to `sizes`.
    pub(super) fn answer(&mut self, index: usize, result: GetResult, end: Count) {
        self.results.truncate(self.sizes.answerable());
        let missing = &mut self.missing[index];
        if let Some(place) = self.results.get_mut(missing.at) {
            *place = result;
            missing.end = Some(end);
        }
    }

    /// Counts the Gets, and returns the results that fit the budget. The caller requests the other keys again.
    pub(super) fn finish(mut self, recorder: &Recorder) -> Vec<GetResult> {
        self.results.truncate(self.sizes.answerable());
        for MissingKey { at, get, end, .. } in self.missing {
            match self.results.get(at) {
                Some(result) => recorder.count_result(get, result, end.unwrap_or(Count::DeadlineExceeded)),
                None => get.discard(),
            }
        }
        self.results
    }
}
