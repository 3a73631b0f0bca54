//! The peer client: calls nodes with the cluster port's protocol, and Go processes with their own.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream;
use groupcache_cluster::caller::{TokenError, TokenRequest};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::peer::{
    Call, FetchManyRequest, FetchOutcome, FetchRequest, PeerAnswer, PeerError, Peers, PurgeOutcome,
    PurgeReport, PurgeTarget, RelayRequest, Reply, Request, StoreRequest,
};
use groupcache_group::handoff::{Page, PageRequest};
use groupcache_member::peers::{PeerClient, code};
use groupcache_proto::family::SetRequest;
use groupcache_ring::Member;
use groupcache_settings::go_peers::Library;
use groupcache_store::value::{Key, Outcome};
use http::{Method, StatusCode};
use prost::Message;
use tokio::time::{Instant, timeout_at};

use crate::go_peers::GoPeers;
use crate::go_peers::problems::GoPeerProblem;
use crate::go_peers::response::quote;
use crate::go_peers::timestamp::unix_nanos;

/// Number of parallel requests for a call with several keys: Go processes accept one key per request.
const PARALLEL_REQUESTS: usize = 16;

/// Calls nodes and Go processes.
#[derive(Debug)]
pub(crate) struct NodesAndGoProcesses {
    nodes: Arc<PeerClient>,
    go: Arc<GoPeers>,
    clock: Clock,
}

impl NodesAndGoProcesses {
    /// `clock` is the clock of the groups, for the times of entries.
    #[must_use]
    pub(crate) fn new(nodes: Arc<PeerClient>, go: Arc<GoPeers>, clock: Clock) -> Self {
        NodesAndGoProcesses { nodes, go, clock }
    }

    /// Fetches a key from the Go process that owns it. Go processes send no keepalives while they load, so the call
    /// gets only half of the remaining time, leaving the rest for the second owner.
    async fn fetch_from_process(
        &self,
        url: &str,
        group: &str,
        key: &Key,
        deadline: Instant,
    ) -> Result<FetchOutcome, PeerError> {
        let process = self.go.process(url);
        let asking = process.breaker.ask()?;
        let now = Instant::now();
        let time_limit = deadline.saturating_duration_since(now) / 2;
        let call = process.call(Method::GET, group, key, Bytes::new());
        let response =
            timeout_at(now + time_limit, call).await.unwrap_or_else(|_| Err(no_response(time_limit)));
        let outcome = response.and_then(|response| self.go.fetch_outcome(url, response, self.clock.now()));
        asking.ended(&outcome);
        if let Err(PeerError::Unreachable(reason)) = &outcome {
            self.go.problems.report(GoPeerProblem::Unreachable, url, || {
                format!("the Go process {url} does not answer: {reason}. Nodes load its keys meanwhile; if it was removed permanently, delete it from goPeers.processes")
            });
        }
        self.count("get", outcome)
    }

    /// Fetches several keys, up to the first one that fails; the caller asks again for the rest. Keys are started only
    /// in the first quarter of the time: later ones would get so little of it that the process would seem dead.
    async fn fetch_many_from_process(
        &self,
        url: &str,
        group: &str,
        keys: Vec<Key>,
        deadline: Instant,
    ) -> Result<Vec<FetchOutcome>, PeerError> {
        let mut outcomes = Vec::with_capacity(keys.len());
        let last_start = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 4;
        let keys = keys.into_iter().enumerate().take_while(|(at, _)| *at == 0 || Instant::now() < last_start);
        let fetches = keys.map(async |(_, key)| self.fetch_from_process(url, group, &key, deadline).await);
        let mut fetches = stream::iter(fetches).buffered(PARALLEL_REQUESTS);
        while let Some(outcome) = fetches.next().await {
            match outcome {
                Ok(outcome) => outcomes.push(outcome),
                Err(_) if !outcomes.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(outcomes)
    }

    async fn remove_from_process(
        &self,
        url: &str,
        group: &str,
        what: PurgeTarget,
        deadline: Instant,
    ) -> Result<(), PeerError> {
        let (PurgeTarget::Keys(keys), true) = (what, self.go.library().is_some_and(Library::removes)) else {
            // Its library does not support this; the status of the cluster and the log contain a warning.
            return Ok(());
        };
        let process = &self.go.process(url);
        let keys = keys.to_vec();
        let removed = keys.into_iter().map(async |key| {
            let call = process.call(Method::DELETE, group, &key, Bytes::new());
            let response = timeout_at(deadline, call).await.unwrap_or(Err(PeerError::DeadlineExceeded));
            self.count(
                "remove",
                response.and_then(|response| self.check_status(url, response.status, "it removed nothing")),
            )
        });
        let mut removed = stream::iter(removed).buffer_unordered(PARALLEL_REQUESTS);
        while let Some(removed) = removed.next().await {
            removed?;
        }
        Ok(())
    }

    async fn store_at_process(
        &self,
        url: &str,
        group: &str,
        request: StoreRequest,
        deadline: Instant,
    ) -> Result<(), PeerError> {
        let Outcome::Value(value) = &request.entry.outcome else {
            return Err(PeerError::Refused("it stores values only".into()));
        };
        let expire = request.entry.remaining(self.clock.now()).map(unix_nanos);
        let set = SetRequest {
            group: Bytes::copy_from_slice(group.as_bytes()),
            key: request.key.to_bytes(),
            value: Some(value.clone()),
            expire,
        };
        let body = Bytes::from(set.encode_to_vec());
        let process = self.go.process(url);
        let call = process.call(Method::PUT, group, &request.key, body);
        let response = timeout_at(deadline, call).await.unwrap_or(Err(PeerError::DeadlineExceeded));
        let stored = response.and_then(|response| {
            let failure = format!("it stored nothing: {}", quote(&response.body.unwrap_or_default()));
            self.check_status(url, response.status, &failure)
        });
        self.count("set", stored)
    }

    /// Checks the status of a response without content. `failure` begins the error message.
    fn check_status(&self, url: &str, status: StatusCode, failure: &str) -> Result<(), PeerError> {
        match status {
            StatusCode::OK => Ok(()),
            status if status.is_server_error() => {
                Err(PeerError::Refused(format!("{failure}: it answered {status}").into()))
            }
            status => Err(self.go.invalid_response(url, &status.to_string())),
        }
    }

    fn count<T>(&self, call: &'static str, answer: Result<T, PeerError>) -> Result<T, PeerError> {
        self.go.metrics.calls.with([call, code(&answer)]).inc();
        answer
    }
}

fn no_response(time_limit: Duration) -> PeerError {
    PeerError::Unreachable(format!("no response within {} ms", time_limit.as_millis()).into())
}

impl Peers for NodesAndGoProcesses {
    fn relay<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<RelayRequest>,
    ) -> BoxFuture<'a, Result<Vec<FetchOutcome>, PeerError>> {
        if !peer.is_go_process() {
            return self.nodes.relay(peer, call);
        }
        // A Go process loads with its own getter.
        let Call { group, deadline, request, .. } = call;
        Box::pin(async move {
            self.fetch_many_from_process(&peer.address, &group, request.fetch.keys, deadline).await
        })
    }

    fn forward_token<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<TokenRequest>,
    ) -> BoxFuture<'a, Result<(), TokenError>> {
        self.nodes.forward_token(peer, call)
    }

    fn timeout_extension(&self, peer: &Member) -> Duration {
        if peer.is_go_process() { Duration::ZERO } else { self.nodes.timeout_extension(peer) }
    }

    fn list_page<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<PageRequest>,
    ) -> BoxFuture<'a, Result<Page, PeerError>> {
        self.nodes.list_page(peer, call)
    }

    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        if !peer.is_go_process() {
            return self.nodes.call(peer, call);
        }
        Box::pin(async move {
            let Call { group, version, deadline, request } = call;
            let url = &peer.address;
            let answer = match request {
                Request::Fetch(FetchRequest { key, .. }) => {
                    PeerAnswer::Fetch(self.fetch_from_process(url, &group, &key, deadline).await?)
                }
                Request::FetchMany(FetchManyRequest { keys, .. }) => {
                    PeerAnswer::FetchMany(self.fetch_many_from_process(url, &group, keys, deadline).await?)
                }
                Request::Purge(request) => {
                    self.remove_from_process(url, &group, request.what, deadline).await?;
                    PeerAnswer::Purge(PurgeOutcome::Purged(PurgeReport::default()).into())
                }
                Request::Store(request) => {
                    self.store_at_process(url, &group, request, deadline).await?;
                    PeerAnswer::Store(true)
                }
                _ => {
                    let why = format!("{} is a Go process, not a node", peer.name);
                    return Err(PeerError::Refused(why.into()));
                }
            };
            Ok(Reply { version, answer })
        })
    }
}
