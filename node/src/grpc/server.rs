//! The gRPC service of the data port: `groupcache.v1`, for applications.

use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::{AttachedPermits, SendPermit, response_with};
use groupcache_ports::serving::departure::Departure;
use groupcache_proto::cache::{self as wire, cache_service_server::CacheService, fill_request};
use groupcache_store::value::Outcome;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use crate::access::Caller;
use crate::calls::reads::Reader;
use crate::calls::responses::{get_response, status};
use crate::calls::writes::{Fill, Writer};
use crate::calls::{CallError, Calls, attempts, messages};
use crate::grpc::batch;
use crate::grpc::stream::{self, StreamContext};
use crate::grpc::update;
use crate::owner_headers;

const TOO_MANY_WAITERS: &str =
    "too many Gets wait for fill locks on this connection, which would block its Fills; try again";

/// Serves `groupcache.v1`.
#[derive(Clone, Debug)]
pub struct DataServer {
    calls: Calls,
}

impl DataServer {
    /// Serves requests with `calls`.
    #[must_use]
    pub fn new(calls: Calls) -> Self {
        DataServer { calls }
    }
}

#[tonic::async_trait]
impl CacheService for DataServer {
    type StreamStream = Pin<Box<dyn Stream<Item = Result<wire::StreamResponse, Status>> + Send>>;

    type BatchStream = Pin<Box<dyn Stream<Item = Result<wire::BatchResponse, Status>> + Send>>;

    async fn get(
        &self,
        mut request: Request<wire::GetRequest>,
    ) -> Result<Response<wire::GetResponse>, Status> {
        let begun = request.extensions_mut().remove();
        let timing = Timing::of(request.extensions());
        let calls = self.calls.of(caller_of(&request));
        let Connection { unsent, waiting, .. } = Connection::of(request.extensions());
        let mut request = request.into_inner();
        // Copy the key: it points into the message's 8 KiB buffer, and the call may wait a long time.
        request.key = Bytes::copy_from_slice(&request.key);
        if request.fill_token_wanted || request.only_if_cached {
            let may_wait_for_fill = request.fill_token_wanted
                && self.calls.groups().get(&request.group).is_some_and(|group| group.is_key_value());
            let get = Box::pin(messages::get_with_options(calls, request, timing, &unsent));
            if !may_wait_for_fill {
                return into_response(get.await);
            }
            let answer = Box::pin(waiting.run(get)).await;
            return into_response(answer.map_err(|_| Status::unavailable(TOO_MANY_WAITERS))?);
        }
        let wire::GetRequest { group, key, .. } = request;
        let reader = Reader::open(calls, &group).map_err(|error| status(&error))?;
        let answer = reader.get(begun, key.clone(), timing, &unsent).await;
        let (answer, permit) = answer.map_err(|error| status(&error))?;
        let mut response = response_with(get_response(&answer, self.calls.now()), permit);
        *response.metadata_mut() =
            MetadataMap::from_headers(owner_headers::of(self.calls.groups(), &key, &answer));
        Ok(response)
    }

    async fn get_many(
        &self,
        request: Request<wire::GetManyRequest>,
    ) -> Result<Response<wire::GetManyResponse>, Status> {
        let timing = Timing::of(request.extensions());
        let calls = self.calls.of(caller_of(&request));
        let unsent = Connection::of(request.extensions()).unsent;
        into_response(Box::pin(messages::get_many(calls, request.into_inner(), timing, &unsent)).await)
    }

    async fn remove(
        &self,
        request: Request<wire::RemoveRequest>,
    ) -> Result<Response<wire::RemoveResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        write_response(attempts::remove(calls, request.into_inner(), deadline).await)
    }

    async fn remove_many(
        &self,
        request: Request<wire::RemoveManyRequest>,
    ) -> Result<Response<wire::RemoveManyResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        write_response(attempts::remove_many(calls, request.into_inner(), deadline).await)
    }

    async fn remove_matching(
        &self,
        request: Request<wire::RemoveMatchingRequest>,
    ) -> Result<Response<wire::RemoveMatchingResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        let wire::RemoveMatchingRequest { group, tags, prefixes } = request.into_inner();
        let removed = Writer::new(calls, &group).remove_matching(tags, prefixes, deadline).await;
        into_response(removed.map(|()| (wire::RemoveMatchingResponse {}, None)))
    }

    async fn set(&self, request: Request<wire::SetRequest>) -> Result<Response<wire::SetResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        let departure = Departure::of(request.extensions());
        let request = request.into_inner();
        // A client that sends attempts repeats the invalidation itself.
        let outdated = request.attempt.is_none().then(|| (request.group.clone(), request.key.clone()));
        if let Some(result) = departure.until(pin!(attempts::set(calls, request, deadline))).await {
            return write_response(result);
        }
        if let Some((group, key)) = outdated {
            Writer::new(calls, &group).abandon_set(key).await;
        }
        Err(Status::cancelled("the caller has left"))
    }

    async fn flush(
        &self,
        request: Request<wire::FlushRequest>,
    ) -> Result<Response<wire::FlushResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        write_response(attempts::flush(calls, request.into_inner(), deadline).await)
    }

    async fn fill(
        &self,
        request: Request<wire::FillRequest>,
    ) -> Result<Response<wire::FillResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        let wire::FillRequest { group, key, token, outcome, ttl_ms, extend } = request.into_inner();
        let outcome = outcome.map(|outcome| match outcome {
            fill_request::Outcome::Value(value) => Outcome::Value(value),
            fill_request::Outcome::NotFound(_) => Outcome::NotFound,
        });
        let ttl = ttl_ms.map(Duration::from_millis);
        let fill = if extend { Fill::Extend } else { Fill::Finish { outcome, ttl } };
        let filled = Writer::new(calls, &group).fill(key, token, fill, deadline).await;
        into_response(filled.map(|()| (wire::FillResponse {}, None)))
    }

    async fn update(
        &self,
        request: Request<wire::UpdateRequest>,
    ) -> Result<Response<wire::UpdateResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        let unsent = Connection::of(request.extensions()).unsent;
        into_response(update::answer(calls, request.into_inner(), deadline, &unsent).await)
    }

    async fn stream(
        &self,
        request: Request<Streaming<wire::StreamRequest>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let connection = Connection::of(request.extensions());
        let permits = AttachedPermits::default();
        let context = StreamContext { calls: self.calls.clone(), caller: caller_of(&request) };
        let answers = stream::answers(context, request.into_inner(), connection, permits.clone());
        let mut response: Response<Self::StreamStream> = Response::new(Box::pin(answers));
        response.extensions_mut().insert(permits);
        Ok(response)
    }

    async fn batch(
        &self,
        request: Request<Streaming<wire::BatchRequest>>,
    ) -> Result<Response<Self::BatchStream>, Status> {
        let connection = Connection::of(request.extensions());
        let permits = AttachedPermits::default();
        let context = StreamContext { calls: self.calls.clone(), caller: caller_of(&request) };
        let answers = batch::responses(context, connection, permits.clone(), request.into_inner());
        let mut response: Response<Self::BatchStream> = Response::new(Box::pin(answers));
        response.extensions_mut().insert(permits);
        Ok(response)
    }
}

pub(crate) fn deadline_of<T>(request: &Request<T>) -> Instant {
    Timing::of(request.extensions()).deadline()
}

/// The caller of a request, as `gate` has identified it.
pub(crate) fn caller_of<T>(request: &Request<T>) -> Option<Caller> {
    request.extensions().get().copied()
}

/// Converts the result of a call into a gRPC response.
fn into_response<T>(result: Result<(T, Option<SendPermit>), CallError>) -> Result<Response<T>, Status> {
    result.map(|(answer, permit)| response_with(answer, permit)).map_err(|error| status(&error))
}

/// The same for a response that is too small to need a permit.
fn write_response<T>(result: Result<T, CallError>) -> Result<Response<T>, Status> {
    into_response(result.map(|response| (response, None)))
}
