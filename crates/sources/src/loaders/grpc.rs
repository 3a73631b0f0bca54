//! The gRPC loader: a service that speaks `groupcache.loader.v1`.
//!
//! `unary` is the wire format of a call, and `status` classifies its errors. `call_loss` determines whether a failed
//! call was processed, and `windows` chooses the flow-control window.

mod call_loss;
mod status;
mod unary;
mod windows;

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use groupcache_cluster::loader::{LoadManyRequest, LoadRequest, Loaded, SourceAnswer};
use groupcache_cluster::trace::{self, KeyValue};
use groupcache_process::causes::causes;
use groupcache_proto::loader::{self as wire, load_response, load_result};
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use http::{HeaderMap, Uri};
use prost::Message;
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use crate::loaders::balancer::Route;
use crate::loaders::batch_limit::BatchLimit;
use crate::loaders::budget::{GroupBudget, Reservation, attach};
use crate::loaders::connections::Connections;
use crate::loaders::credentials::Credentials;
use crate::loaders::dialer::Dialer;
use crate::loaders::failure::{
    DEADLINE_EXCEEDED, Failure, INTERNAL, NOT_FOUND, OUT_OF_RANGE, RESOURCE_EXHAUSTED, UNAVAILABLE,
    UNIMPLEMENTED, UNKNOWN, failure,
};
use crate::loaders::grpc::call_loss::{CallLoss, call_loss};
use crate::loaders::grpc::unary::{CallError, ResponseMessage};
use crate::loaders::grpc::windows::Windows;
use crate::loaders::resolver::Resolver;
use crate::loaders::source::{KeyResults, Source};
use crate::loaders::stopwatch::Stopwatch;
use crate::loaders::verdict::{Cause, Verdict};

/// How many times an unprocessed call is resent. Servers recycle connections, so the next one may be closing too.
const MAX_RESENDS: usize = 3;

/// Loads values with gRPC.
#[derive(Debug)]
pub struct GrpcLoader {
    name: String,
    target: String,
    load_url: Uri,
    load_many_url: Uri,
    credentials: Credentials,
    windows: Windows,
    batch_limit: BatchLimit,
    budget: GroupBudget,
}

impl GrpcLoader {
    /// Creates a loader for the addresses of `resolver`, with at most `calls` concurrent calls. Responses are charged
    /// to `budget`.
    #[must_use]
    pub(crate) fn new(
        name: String,
        resolver: Resolver,
        authority: Option<&str>,
        dialer: Dialer,
        calls: usize,
        credentials: Credentials,
        budget: GroupBudget,
    ) -> Self {
        let scheme = if dialer.uses_tls() { "https" } else { "http" };
        let target = resolver.target().to_owned();
        let service =
            format!("{scheme}://{}/groupcache.loader.v1.LoaderService", authority.unwrap_or(&target));
        let dialer = dialer.with_certificate(credentials.certificate());
        GrpcLoader {
            name,
            target,
            load_url: format!("{service}/Load").parse().unwrap_or_default(),
            load_many_url: format!("{service}/LoadMany").parse().unwrap_or_default(),
            credentials,
            windows: Windows::new(resolver, dialer, calls),
            batch_limit: BatchLimit::default(),
            budget,
        }
    }

    async fn load_one(&self, request: LoadRequest, route: &Route<'_>) -> Result<SourceAnswer, Failure> {
        let LoadRequest { group, key, deadline } = request;
        let message = unary::encode(&wire::LoadRequest { group: group.to_string(), key: key.to_bytes() });
        let call = Call { url: &self.load_url, headers: self.headers()?, message, deadline, route };
        match self.call(&call).await {
            Ok((response, reservation)) => Ok(attach(reservation, loaded(&self.name, response)?)),
            Err(failure) => key_result(failure),
        }
    }

    async fn load_batch(&self, request: LoadManyRequest, route: &Route<'_>) -> Result<KeyResults, Failure> {
        let LoadManyRequest { group, keys, deadline } = request;
        let requested = keys.len();
        let keys = keys.iter().map(Key::to_bytes).collect();
        let message = unary::encode(&wire::LoadManyRequest { group: group.to_string(), keys });
        let call = Call { url: &self.load_many_url, headers: self.headers()?, message, deadline, route };
        let (response, _reservation): (wire::LoadManyResponse, _) =
            self.call(&call).await.map_err(|failure| self.batch_failure(failure, requested))?;
        self.batch_limit.note_support();
        let received = response.results.len();
        if received != requested {
            let reason = format!(
                "LoadMany answered {received} results for {requested} keys; it must answer one per key, in the same order"
            );
            return Err(failure(&self.name, UNKNOWN, reason).caused_by(Cause::Protocol));
        }
        Ok(response.results.into_iter().map(|result| self.convert_result(result, &call.headers)).collect())
    }

    /// Adapts the batch size after a call with this many keys has failed.
    fn batch_failure(&self, failure: Failure, keys: usize) -> Failure {
        match failure.code() {
            Some(UNIMPLEMENTED) => self.batch_limit.note_unsupported(),
            Some(OUT_OF_RANGE) => self.batch_limit.note_too_large(keys),
            // gRPC has the same code for a message over the size limit and for an exceeded quota. Single calls tell.
            Some(RESOURCE_EXHAUSTED) if failure.status.retry_after.is_none() => {
                return failure.caused_by(Cause::Error);
            }
            _ => {}
        }
        failure
    }

    fn convert_result(&self, result: wire::LoadResult, sent: &HeaderMap) -> Result<SourceAnswer, Failure> {
        match result.result {
            Some(load_result::Result::Response(response)) => loaded(&self.name, response),
            Some(load_result::Result::Failure(error)) => {
                key_result(status::of_status(&self.name, Code::from_i32(error.code), error.message, sent))
            }
            None => Err(invalid_result(&self.name, "a result is neither a response nor a failure")),
        }
    }

    /// The user's headers of the next call, and those of its trace.
    fn headers(&self) -> Result<HeaderMap, Failure> {
        self.credentials
            .headers()
            .map_err(|reason| failure(&self.name, UNAVAILABLE, reason).caused_by(Cause::Credentials))
    }

    /// Calls the loader, resending the call if it was definitely not processed.
    async fn call<A: Message + Default>(&self, call: &Call<'_>) -> Result<(A, Reservation), Failure> {
        trace::note(|| {
            let (host, _) = self.target.rsplit_once(':').unwrap_or_default();
            [KeyValue::new("rpc.system", "grpc"), KeyValue::new("server.address", host.to_owned())]
        });
        let (connections, _window) = self.windows.choose(&self.budget);
        let mut resends = 0;
        let (message, reservation) = loop {
            match self.call_once(connections, call).await {
                CallResult::Response(message, reservation) => break (message, reservation),
                CallResult::Unprocessed(_) if resends < MAX_RESENDS => resends += 1,
                CallResult::Unprocessed(failure) | CallResult::Failed(failure) => return Err(failure),
            }
        };
        let response = A::decode(message)
            .map_err(|error| failure(&self.name, INTERNAL, error).with_verdict(Verdict::KeyFailed))?;
        Ok((response, reservation))
    }

    async fn call_once(&self, connections: &Connections, call: &Call<'_>) -> CallResult {
        let deadline = call.deadline;
        let start = Instant::now();
        let time_left = deadline.saturating_duration_since(start).as_millis();
        let unavailable =
            |reason: &str| failure(&self.name, UNAVAILABLE, format!("{}: {reason}", self.target));
        let unreachable =
            |reason: &str| CallResult::Failed(unavailable(reason).caused_by(Cause::Unreachable));
        let timed_out = || {
            CallResult::Failed(failure(
                &self.name,
                DEADLINE_EXCEEDED,
                format!("no answer within {time_left} ms"),
            ))
        };
        let mut connection = match timeout_at(deadline, connections.pick(call.route)).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(reason)) => return unreachable(&reason),
            Err(_) => return unreachable(&format!("no connection within {time_left} ms")),
        };
        let reads = connection.reads();
        let exchange = async {
            let timeout = deadline.saturating_duration_since(Instant::now());
            let request =
                unary::request(call.url.clone(), call.headers.clone(), call.message.clone(), timeout);
            let message = ResponseMessage::open(connection.calls.send_request(request).await?).await?;
            self.windows.note_response(message.wire_bytes());
            message.read(&self.budget).await
        };
        let result = Stopwatch::current().timeout_at(deadline, || true, exchange).await;
        let is_unresponsive = connection.reads() == reads;
        let error = match result {
            Some(Ok((message, reservation))) => return CallResult::Response(message, reservation),
            // Servers cancel a call at its deadline, which may arrive before this node's timer fires.
            Some(Err(error)) if error.is_cancellation() && Instant::now() >= deadline => {
                return timed_out();
            }
            Some(Err(error)) => error,
            None => {
                // Either the key is slow or the loader is frozen. A new connection will tell.
                if is_unresponsive {
                    connections.retire(&connection);
                }
                return timed_out();
            }
        };
        if let CallError::Transport(error) = &error
            && let Some(loss) = call_loss(error)
        {
            connections.retire(&connection);
            // A connection that is older than the call, and received nothing during it, is taken to have broken while
            // it was idle. It need not have carried a call yet, because connections are opened in the background.
            // A server that sends GOAWAY first completes the calls that it has accepted.
            let is_unprocessed = loss == CallLoss::Unprocessed
                || connection.has_goaway()
                || (connection.was_open_before(start) && is_unresponsive);
            let failure = unavailable(&causes(error));
            return if is_unprocessed {
                CallResult::Unprocessed(failure)
            } else {
                CallResult::Failed(failure)
            };
        }
        CallResult::Failed(status::of_call(&self.name, error, &call.headers))
    }
}

/// A call, which may be sent more than once.
struct Call<'a> {
    url: &'a Uri,
    /// The user's headers, and those of the trace.
    headers: HeaderMap,
    message: Bytes,
    deadline: Instant,
    route: &'a Route<'a>,
}

enum CallResult {
    Response(Bytes, Reservation),
    /// The loader has certainly not processed the call: sending it again causes no second load.
    Unprocessed(Failure),
    Failed(Failure),
}

impl Source for GrpcLoader {
    fn name(&self) -> &str {
        &self.name
    }

    fn load<'a>(
        &'a self,
        request: LoadRequest,
        _: Metadata,
        route: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<SourceAnswer, Failure>> {
        Box::pin(self.load_one(request, route))
    }

    fn max_keys(&self) -> usize {
        self.batch_limit.keys()
    }

    fn shrink_batches(&self, keys: usize) {
        self.batch_limit.note_too_large(keys);
    }

    fn load_many<'a>(
        &'a self,
        request: LoadManyRequest,
        route: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<KeyResults, Failure>> {
        Box::pin(self.load_batch(request, route))
    }
}

/// The result for an error about a single key.
fn key_result(failure: Failure) -> Result<SourceAnswer, Failure> {
    if failure.code() == Some(NOT_FOUND) { Ok(Loaded::not_found().into()) } else { Err(failure) }
}

fn invalid_result(loader: &str, reason: impl std::fmt::Display) -> Failure {
    failure(loader, UNKNOWN, reason).with_verdict(Verdict::KeyFailed)
}

/// Converts the response of the loader with that name.
///
/// # Errors
/// If the response is empty, or its content type is not valid.
pub fn loaded(loader: &str, response: wire::LoadResponse) -> Result<SourceAnswer, Failure> {
    let outcome = match response.outcome {
        Some(load_response::Outcome::Value(value)) => Outcome::Value(value),
        Some(load_response::Outcome::NotFound(_)) => Outcome::NotFound,
        None => return Err(invalid_result(loader, "it answered neither a value nor not_found")),
    };
    let mut metadata = Metadata::default();
    if matches!(outcome, Outcome::Value(_)) && !response.content_type.is_empty() {
        let invalid = |error| invalid_result(loader, format!("its content_type is not valid: {error}"));
        metadata.set_content_type(&response.content_type).map_err(invalid)?;
    }
    metadata.set_source_tags(&response.tags);
    let ttl = response.ttl_ms.map(Duration::from_millis);
    Ok(SourceAnswer::new(Loaded { outcome, ttl, version: response.version }, metadata))
}

#[cfg(test)]
mod tests;
