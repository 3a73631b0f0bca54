//! The gRPC loader: a service that speaks `groupcache.loader.v1`.

use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_group::loader::{LoadManyRequest, LoadRequest, Loaded, SourceAnswer};
use groupcache_group::metadata::Metadata;
use groupcache_group::trace::{self, KeyValue};
use groupcache_group::value::{Key, Outcome};
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_process::causes::{causes, find_cause};
use groupcache_proto::loader::{self as wire, load_response, load_result};
use http::uri::PathAndQuery;
use http::{HeaderMap, Uri};
use prost::Message;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::loaders::batch_limit::BatchLimit;
use crate::loaders::breaker::Verdict;
use crate::loaders::budget::GroupBudget;
use crate::loaders::call_loss::{CallLoss, call_loss};
use crate::loaders::connections::Connections;
use crate::loaders::credentials::{Credentials, redact_secrets};
use crate::loaders::dialer::Dialer;
use crate::loaders::failure::{
    DEADLINE_EXCEEDED, Failure, NOT_FOUND, OUT_OF_RANGE, UNAVAILABLE, UNIMPLEMENTED, UNKNOWN, failure,
    verdict,
};
use crate::loaders::metered::{MeteredConnection, TooLarge};
use crate::loaders::resolver::Resolver;
use crate::loaders::source::{KeyResults, Source};
use crate::loaders::stopwatch::Stopwatch;

/// Space in a message for everything but the values.
const FRAMING_BYTES: usize = 64 << 10;

/// Size limit of a response, to one key or to several: it fits the largest possible value.
const MAX_RESPONSE_BYTES: usize = MAX_VALUE_BYTES as usize + FRAMING_BYTES;

/// How many times an unprocessed call is resent. Servers recycle connections, so the next one may be closing too.
const MAX_RESENDS: usize = 3;

/// Maximum length of the text that is quoted from a failure.
const MAX_QUOTE_CHARS: usize = 256;

const LOAD: &str = "/groupcache.loader.v1.LoaderService/Load";
const LOAD_MANY: &str = "/groupcache.loader.v1.LoaderService/LoadMany";

/// Loads values with gRPC.
#[derive(Debug)]
pub struct GrpcLoader {
    name: String,
    target: String,
    /// Scheme and authority of every call.
    origin: Uri,
    credentials: Credentials,
    connections: Connections,
    batch_limit: BatchLimit,
    budget: GroupBudget,
}

impl GrpcLoader {
    /// Creates a loader for `target` with at most `calls` concurrent calls, whose responses are charged to `budget`.
    #[must_use]
    pub(crate) fn new(
        name: String,
        target: String,
        authority: Option<&str>,
        dialer: Dialer,
        calls: usize,
        credentials: Credentials,
        budget: GroupBudget,
    ) -> Self {
        let scheme = if dialer.uses_tls() { "https" } else { "http" };
        let origin = format!("{scheme}://{}", authority.unwrap_or(&target)).parse().unwrap_or_default();
        let dialer = dialer.with_certificate(credentials.certificate());
        let connections = Connections::new(Resolver::system(&target), dialer, calls);
        GrpcLoader {
            name,
            target,
            origin,
            credentials,
            connections,
            batch_limit: BatchLimit::default(),
            budget,
        }
    }

    async fn load_one(&self, request: LoadRequest) -> Result<SourceAnswer, Failure> {
        let message = wire::LoadRequest { group: request.group.to_string(), key: request.key.to_bytes() };
        let headers = self.headers()?;
        match self.call((LOAD, &headers), message, request.deadline).await {
            Ok(response) => loaded(&self.name, response),
            Err((code, reason)) => self.key_result(code, reason),
        }
    }

    async fn load_batch(&self, request: LoadManyRequest) -> Result<KeyResults, Failure> {
        let requested = request.keys.len();
        let keys = request.keys.iter().map(Key::to_bytes).collect();
        let message = wire::LoadManyRequest { group: request.group.to_string(), keys };
        let headers = self.headers()?;
        let response = self.call((LOAD_MANY, &headers), message, request.deadline).await;
        let response: wire::LoadManyResponse = match response {
            Ok(response) => {
                self.batch_limit.note_support();
                response
            }
            Err((code, reason)) => {
                match code {
                    UNIMPLEMENTED => self.batch_limit.note_unsupported(),
                    OUT_OF_RANGE => self.batch_limit.note_too_large(requested),
                    _ => {}
                }
                // One key may have caused it, so it says nothing about the others, whose stale values stay usable.
                let mut failure = self.failure(code, reason);
                failure.status.is_about_key = false;
                return Err(failure);
            }
        };
        let received = response.results.len();
        if received != requested {
            let reason = format!(
                "LoadMany answered {received} results for {requested} keys; it must answer one per key, in the same order"
            );
            return Err(failure(&self.name, UNKNOWN, reason));
        }
        Ok(response.results.into_iter().map(|result| self.convert_result(result, &headers)).collect())
    }

    fn convert_result(&self, result: wire::LoadResult, sent: &HeaderMap) -> Result<SourceAnswer, Failure> {
        match result.result {
            Some(load_result::Result::Response(response)) => loaded(&self.name, response),
            Some(load_result::Result::Failure(error)) => {
                self.key_result(Code::from_i32(error.code).into(), quoted(error.message, sent))
            }
            None => Err(failure(&self.name, UNKNOWN, "a result is neither a response nor a failure")),
        }
    }

    /// The result for an error about a single key.
    fn key_result(&self, code: i32, reason: String) -> Result<SourceAnswer, Failure> {
        if code == NOT_FOUND { Ok(Loaded::not_found().into()) } else { Err(self.failure(code, reason)) }
    }

    fn failure(&self, code: i32, reason: String) -> Failure {
        // NOT_FOUND of a whole batch, and OK, would look like results for each key, so callers get another code.
        let for_callers =
            if matches!(Code::from_i32(code), Code::Ok | Code::NotFound) { UNKNOWN } else { code };
        let failure = failure(&self.name, for_callers, reason).with_verdict(verdict(code));
        // UNIMPLEMENTED is about the service: a wrong target, or a proxy without a route.
        if failure.verdict == Verdict::Rejected && code != UNIMPLEMENTED {
            failure.about_key()
        } else {
            failure
        }
    }

    /// The user's headers of the next call, and those of its trace.
    fn headers(&self) -> Result<HeaderMap, Failure> {
        self.credentials.headers().map_err(|reason| failure(&self.name, UNAVAILABLE, reason))
    }

    /// Calls the loader, resending the call if it was definitely not processed. Errors are a gRPC code and a reason.
    async fn call<Q, A>(&self, head: Head<'_>, message: Q, deadline: Instant) -> Result<A, (i32, String)>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        trace::note(|| {
            let (host, _) = self.target.rsplit_once(':').unwrap_or_default();
            [KeyValue::new("rpc.system", "grpc"), KeyValue::new("server.address", host.to_owned())]
        });
        let mut result = self.call_once(head, message.clone(), deadline).await;
        for _ in 0..MAX_RESENDS {
            if !matches!(result, Err(CallError { is_unprocessed: true, .. })) {
                break;
            }
            result = self.call_once(head, message.clone(), deadline).await;
        }
        result.map_err(|CallError { code, reason, .. }| (code, reason))
    }

    async fn call_once<Q, A>(&self, head: Head<'_>, message: Q, deadline: Instant) -> Result<A, CallError>
    where
        Q: Message + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let time_left = deadline.saturating_duration_since(Instant::now()).as_millis();
        let error = |code, reason| CallError { code, reason, is_unprocessed: false };
        let unreachable = |reason: &str| error(UNAVAILABLE, format!("{}: {reason}", self.target));
        let connection = match timeout_at(deadline, self.connections.pick()).await {
            Ok(picked) => picked.map_err(|reason| unreachable(&reason))?,
            Err(_) => return Err(unreachable(&format!("no connection within {time_left} ms"))),
        };
        let reads = connection.reads();
        let metered =
            MeteredConnection::new(connection.calls.clone(), self.budget.clone(), MAX_RESPONSE_BYTES);
        let call = send(metered, &self.origin, head, message, deadline);
        let result = Stopwatch::current().timeout_at(deadline, || true, call).await;
        let is_unresponsive = connection.reads() == reads;
        let status = match result {
            Some(Ok(response)) => {
                connection.note_response();
                return Ok(response);
            }
            Some(Err(status)) => status,
            None => {
                // Either the key is slow or the loader is frozen. A new connection will tell.
                if is_unresponsive {
                    self.connections.retire(&connection);
                }
                return Err(error(DEADLINE_EXCEEDED, format!("no answer within {time_left} ms")));
            }
        };
        let reason = match std::error::Error::source(&status) {
            Some(source) => format!("{}: {}", self.target, causes(source)),
            None => quoted(status.message().to_owned(), head.1),
        };
        let Some(loss) = call_loss(&status) else {
            connection.note_response();
            return Err(error(code_of(&status), reason));
        };
        self.connections.retire(&connection);
        // If a previously working connection received nothing during the call, it was already broken and the loader
        // never saw the call. A server that sends GOAWAY first completes the calls that it has accepted.
        let is_unprocessed = loss == CallLoss::Unprocessed
            || connection.has_goaway()
            || (connection.has_answered() && is_unresponsive);
        Err(CallError { is_unprocessed, ..error(UNAVAILABLE, reason) })
    }
}

/// The path and the user's headers of a call.
type Head<'a> = (&'static str, &'a HeaderMap);

/// A failed call.
struct CallError {
    code: i32,
    reason: String,
    /// The loader has certainly not processed the call: sending it again causes no second load.
    is_unprocessed: bool,
}

/// Sends a call and waits for its final status: it follows the message, and may still be an error.
async fn send<Q, A>(
    channel: MeteredConnection,
    origin: &Uri,
    (path, headers): Head<'_>,
    message: Q,
    deadline: Instant,
) -> Result<A, Status>
where
    Q: Message + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
{
    let client = tonic::client::Grpc::with_origin(channel, origin.clone());
    let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
    client.ready().await.map_err(|error| Status::from_error(error.into()))?;
    let mut request = Request::new(message);
    *request.metadata_mut() = MetadataMap::from_headers(headers.clone());
    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    let codec = ProstCodec::<Q, A>::default();
    Ok(client.unary(request, PathAndQuery::from_static(path), codec).await?.into_inner())
}

impl Source for GrpcLoader {
    fn name(&self) -> &str {
        &self.name
    }

    fn load(&self, request: LoadRequest, _: Metadata) -> BoxFuture<'_, Result<SourceAnswer, Failure>> {
        Box::pin(self.load_one(request))
    }

    fn max_keys(&self) -> usize {
        self.batch_limit.keys()
    }

    fn load_many(&self, request: LoadManyRequest) -> BoxFuture<'_, Result<KeyResults, Failure>> {
        Box::pin(self.load_batch(request))
    }
}

/// Redacts and truncates a loader's message for callers.
fn quoted(text: String, sent: &HeaderMap) -> String {
    redact_secrets(text, sent).chars().take(MAX_QUOTE_CHARS).collect()
}

/// Converts the response of the loader with that name.
///
/// # Errors
/// If the response is empty, or its content type is not valid.
pub fn loaded(loader: &str, response: wire::LoadResponse) -> Result<SourceAnswer, Failure> {
    let outcome = match response.outcome {
        Some(load_response::Outcome::Value(value)) => Outcome::Value(value),
        Some(load_response::Outcome::NotFound(_)) => Outcome::NotFound,
        None => return Err(failure(loader, UNKNOWN, "it answered neither a value nor not_found")),
    };
    let mut metadata = Metadata::default();
    if matches!(outcome, Outcome::Value(_)) && !response.content_type.is_empty() {
        let invalid = |error| failure(loader, UNKNOWN, format!("its content_type is not valid: {error}"));
        metadata.set_content_type(&response.content_type).map_err(invalid)?;
    }
    metadata.set_source_tags(&response.tags);
    let ttl = response.ttl_ms.map(Duration::from_millis);
    Ok(SourceAnswer::new(Loaded { outcome, ttl, version: response.version }, metadata))
}

fn code_of(status: &Status) -> i32 {
    if find_cause::<TooLarge>(status).is_some() { OUT_OF_RANGE } else { status.code().into() }
}
