//! Dispatches requests from peers, independently of the transport.

use std::slice;
use std::time::Duration;

use groupcache_cluster::answer::{GetError, GetFailure, Origin};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::loader::SourceError;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{
    Call, FenceRequest, FetchCachedRequest, FetchManyRequest, FetchOptions, FetchOutcome, FetchRequest,
    KeyValueAnswer, KeyValueRequest, PeekManyRequest, PeekRequest, PeerAnswer, PeerError, Process, Reply,
    Request, StoreRequest,
};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::Place;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::groups::Groups;
use crate::invalidation::answer_purge;
use groupcache_cluster::answer::Answer;

/// How long a peek usually waits for this node's lease after a view change. Shorter than the sender's peek timeout.
const PEEK_WAIT: Duration = Duration::from_millis(40);

impl Groups {
    /// Handles a call from the node `asker`. The values of a [`FetchManyRequest`] are reserved from `budget`.
    ///
    /// # Errors
    /// The error to return to the sender.
    pub async fn answer<'a>(
        &self,
        asker: impl Into<Process<'a>>,
        call: Call,
        budget: impl ValueBudget,
    ) -> Result<Reply, PeerError> {
        let Call { group: name, version, deadline, request } = call;
        let group = self.get(&name);
        let read_through = group.as_deref().and_then(Group::read_through);
        let process = asker.into();
        let asker = process.node;
        // Large futures are boxed, so that a purge does not allocate and move their space.
        let answer = match request {
            Request::Fetch(FetchRequest { key, options }) => PeerAnswer::Fetch(match group {
                Some(group) => Box::pin(answer_fetch(&group, key, options, deadline)).await?,
                None => FetchOutcome::UnknownGroup,
            }),
            Request::FetchMany(FetchManyRequest { keys, options }) => PeerAnswer::FetchMany(match group {
                Some(group) => Box::pin(answer_fetch_many(&group, keys, options, deadline, budget)).await?,
                None => vec![FetchOutcome::UnknownGroup; keys.len()],
            }),
            Request::FetchCached(request) => {
                PeerAnswer::FetchCached(answer_fetch_cached(group.as_deref(), &request))
            }
            Request::Purge(request) => {
                PeerAnswer::Purge(answer_purge(self, &name, version, &request).await.into())
            }
            Request::ClientCopies(request) => {
                PeerAnswer::ClientCopies(self.lender().report_again(request.id))
            }
            Request::ReleaseLease(request) => {
                self.lender().release_moved(request);
                PeerAnswer::ReleaseLease(())
            }
            Request::Store(StoreRequest { key, entry, generation, is_direct }) => {
                PeerAnswer::Store(match read_through {
                    Some(group) => {
                        check_key(&group.settings(), &key)?;
                        let stored = group.store_item(&key, &entry, generation, is_direct);
                        stored.map_err(|error| PeerError::Refused(error.to_string().into()))?
                    }
                    // A node that does not know the group has nothing cached for it.
                    None => false,
                })
            }
            Request::Peek(PeekRequest { key, is_read }) => {
                self.wait_for_leases().await;
                PeerAnswer::Peek(match read_through {
                    Some(group) if is_read => group.answer_peek(&key),
                    Some(group) => group.handoff_source().held_item(key.as_bytes()),
                    None => None,
                })
            }
            Request::PeekMany(PeekManyRequest { keys }) => {
                self.wait_for_leases().await;
                let entries = match read_through {
                    Some(group) => group.handoff_source().held_items(&keys).ok_or_else(no_lease_error)?,
                    None => vec![None; keys.len()],
                };
                PeerAnswer::PeekMany(entries.into_iter().map(|entry| entry.filter(has_value)).collect())
            }
            Request::Heartbeat(request) => {
                PeerAnswer::Heartbeat(self.answer_heartbeat(process, version, request))
            }
            Request::Fence(FenceRequest { id, nodes, unfence }) => {
                PeerAnswer::Fence(self.leases().fence(id, &nodes, unfence))
            }
            Request::KeyValue(request) => {
                PeerAnswer::KeyValue(Box::pin(answer_key_value(self, asker, &name, request, deadline)).await?)
            }
        };
        Ok(Reply { version: self.version(), answer })
    }

    /// Handles a [`Request::FetchCached`], which never waits.
    #[must_use]
    pub fn answer_fetch_cached(&self, name: &GroupName, request: &FetchCachedRequest) -> Vec<Option<Answer>> {
        answer_fetch_cached(self.get(name).as_deref(), request)
    }

    /// True if this node should adopt the sender's newer view before it answers the call.
    #[must_use]
    pub fn should_catch_up(&self, call: &Call) -> bool {
        if call.version <= self.version() {
            return false;
        }
        let keys = match &call.request {
            Request::Heartbeat(_) => return true,
            Request::Fetch(fetch) => slice::from_ref(&fetch.key),
            Request::FetchMany(fetch) => &fetch.keys[..],
            _ => return false,
        };
        let Some(view) = self.view().filter(|_| self.get(&call.group).is_some()) else { return true };
        // A node that does not know yet that it owns a key would load it without asking the previous owner.
        keys.iter().any(|key| view.owner(key.as_bytes()) != Some(Place::Me))
    }

    /// Waits briefly for the lease to be renewed after a view change. Without a lease this node must not expose its
    /// entries.
    async fn wait_for_leases(&self) {
        let delay = self.leases().renewal_wait().call_delay();
        self.leases().wait_if_expected(delay, Instant::now() + PEEK_WAIT + delay).await;
    }
}

/// These messages name a group without its aliases.
async fn answer_key_value(
    groups: &Groups,
    asker: &str,
    name: &GroupName,
    request: KeyValueRequest,
    deadline: Instant,
) -> Result<KeyValueAnswer, PeerError> {
    match groups.get(&**name).as_ref().and_then(|group| group.key_value()) {
        Some(engine) => engine.answer(asker, name, &request.body, deadline).await,
        None => Ok(KeyValueAnswer::UnknownGroup),
    }
}

/// Serves a peer's fetch as the key's owner, a failover node or its zone replica.
async fn answer_fetch(
    group: &Group,
    key: Key,
    options: FetchOptions,
    deadline: Instant,
) -> Result<FetchOutcome, PeerError> {
    if options.forward {
        let mut outcomes =
            Box::pin(answer_fetch_many(group, vec![key], options, deadline, usize::MAX)).await?;
        return Ok(outcomes.pop().unwrap_or(FetchOutcome::UnknownGroup));
    }
    check_and_mark(group, &key, options)?;
    let get = group.get(key, Origin::Peer, deadline);
    match timeout_at(deadline, get).await.unwrap_or(Err(GetError::DeadlineExceeded.into())) {
        // The key has another primary. An error would count against this node in the sender's circuit breaker.
        Err(GetFailure { error: GetError::NotReady, .. }) if group.is_key_value() => {
            Ok(FetchOutcome::UnknownGroup)
        }
        result => fetch_outcome(result),
    }
}

/// Serves a fetch of several keys. The results stop at the first key that fails.
async fn answer_fetch_many(
    group: &Group,
    keys: Vec<Key>,
    options: FetchOptions,
    deadline: Instant,
    budget: impl ValueBudget,
) -> Result<Vec<FetchOutcome>, PeerError> {
    keys.iter().try_for_each(|key| check_and_mark(group, key, options))?;
    let results = match group.read_through().filter(|_| options.forward) {
        Some(group) => group.serve_as_zone_replica(&keys, deadline, budget).await,
        None => Some(group.get_many(&keys, Origin::Peer, deadline, budget).await),
    };
    let Some(results) = results else { return Ok(vec![FetchOutcome::UnknownGroup; keys.len()]) };
    let mut outcomes = Vec::with_capacity(keys.len());
    for result in results {
        match fetch_outcome(result) {
            Ok(outcome) => outcomes.push(outcome),
            Err(error) if outcomes.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(outcomes)
}

/// Serves the keys that are cached. Only a read-through group has any.
fn answer_fetch_cached(group: Option<&Group>, request: &FetchCachedRequest) -> Vec<Option<Answer>> {
    match group.and_then(|group| group.read_through()) {
        Some(group) => group.cached_for_peer(request),
        None => Vec::new(),
    }
}

fn check_and_mark(group: &Group, key: &Key, options: FetchOptions) -> Result<(), PeerError> {
    check_key(&group.settings(), key)?;
    if let Some(group) = group.read_through().filter(|_| options.mark) {
        group.replicas().mark(key.as_bytes());
    }
    Ok(())
}

/// Rejects a peer's key that exceeds the group's length limit.
fn check_key(settings: &Settings, key: &Key) -> Result<(), PeerError> {
    let checked = key.check_length(settings.max_key_bytes);
    checked.map_err(|error| PeerError::Refused(error.to_string().into()))
}

fn fetch_outcome(result: Result<Answer, GetFailure>) -> Result<FetchOutcome, PeerError> {
    result.map(FetchOutcome::Found).or_else(|GetFailure { error, status }| match error {
        GetError::Load(error) => Ok(FetchOutcome::LoadError(SourceError::new(error, status))),
        GetError::DeadlineExceeded => Err(PeerError::DeadlineExceeded),
        GetError::NotReady => Err(PeerError::Unreachable(error.to_string().into())),
    })
}

/// A handoff takes only values, not negative entries.
fn has_value(entry: &Item) -> bool {
    matches!(entry.outcome, Outcome::Value(_))
}

fn no_lease_error() -> PeerError {
    PeerError::Refused("node has no read lease; retry later".into())
}
