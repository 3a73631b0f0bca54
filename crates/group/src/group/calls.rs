//! Builds this group's calls to peers, and serves their fetches.

use std::sync::Arc;

use groupcache_ring::Version;
use groupcache_store::value::Key;
use tokio::time::{Instant, timeout_at};

use crate::group::{FlightResult, GetError, Group, Origin, ServeError, ValueBudget};
use groupcache_cluster::loader::SourceError;
use groupcache_cluster::peer::{Call, FetchOutcome, PeerError};

impl Group {
    /// A call about this group to another node.
    pub(super) fn call_to_peer<R>(&self, version: Version, deadline: Instant, request: R) -> Call<R> {
        Call { group: self.named(), version, deadline, request }
    }

    /// Serves a peer's fetch as the key's owner: from the main cache or the loader, never from another node.
    pub(crate) async fn answer_fetch(
        self: &Arc<Self>,
        key: Key,
        deadline: Instant,
    ) -> Result<FetchOutcome, PeerError> {
        let get = self.check_key(&key)?.serve(key, Origin::Peer, deadline);
        fetch_outcome(timeout_at(deadline, get).await.unwrap_or(Err(GetError::DeadlineExceeded.into())))
    }

    /// Serves a fetch of several keys. The results stop at the first key that fails.
    pub(crate) async fn answer_fetch_many(
        self: &Arc<Self>,
        keys: Vec<Key>,
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Result<Vec<FetchOutcome>, PeerError> {
        keys.iter().try_for_each(|key| self.check_key(key).map(drop))?;
        let mut outcomes = Vec::with_capacity(keys.len());
        for result in self.serve_many(&keys, Origin::Peer, deadline, budget).await {
            match fetch_outcome(result) {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) if outcomes.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(outcomes)
    }

    /// Rejects a peer's key that exceeds this group's length limit.
    pub(crate) fn check_key(self: &Arc<Self>, key: &Key) -> Result<&Arc<Self>, PeerError> {
        let checked = key.check_length(self.settings().max_key_bytes);
        checked.map(|()| self).map_err(|error| PeerError::Refused(error.to_string().into()))
    }
}

fn fetch_outcome(result: FlightResult) -> Result<FetchOutcome, PeerError> {
    result.map(FetchOutcome::Found).or_else(|ServeError { error, status, .. }| match error {
        GetError::Load(error) => Ok(FetchOutcome::LoadError(SourceError::new(error, status))),
        GetError::DeadlineExceeded => Err(PeerError::DeadlineExceeded),
        GetError::NotReady => Err(PeerError::Unreachable(error.to_string().into())),
    })
}
