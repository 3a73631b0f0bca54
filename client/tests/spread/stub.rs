//! A stub cache node. It has its own runtime, so that stopping it breaks all of its connections.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use groupcache_launcher::ports::free_port;
use groupcache_proto::cache::cache_service_server::{CacheService, CacheServiceServer};
use groupcache_proto::cache::session_service_server::{SessionService, SessionServiceServer};
use groupcache_proto::cache::*;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt};

pub(crate) const REFUSAL: &str = "this port requires the token in the Secret shop-client";

/// The answer of a stub to every call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reply {
    /// A value: the stub's address.
    Value,
    NotFound,
    Error(Code),
    /// A failure with this reason. A call for several keys gets it for each key.
    Failed(Code, &'static str),
    /// A refusal with the message [`REFUSAL`], also for a Session.
    Refused,
    /// No answer.
    Nothing,
    /// The source has answered 403, with control characters in its text.
    Forbidden,
    /// "Not found", but only on a Session, which is otherwise unimplemented.
    OnSession,
    /// "Not found", but a Session is denied, as by a proxy that allows only some methods.
    DeniedSession,
}

fn refusal() -> Status {
    let details = ErrorDetails::with_error_info("UNAUTHENTICATED", "groupcache.dev", []);
    Status::with_error_details(Code::Unauthenticated, REFUSAL, details)
}

#[derive(Clone)]
struct Node {
    address: SocketAddr,
    reply: Arc<Mutex<Reply>>,
    calls: Arc<AtomicU64>,
    streams: Arc<AtomicU64>,
    stored: Arc<Mutex<Option<SetRequest>>>,
    removed: Arc<Mutex<Option<RemoveRequest>>>,
    updated: Arc<Mutex<Option<UpdateRequest>>>,
    authorization: Arc<Mutex<Option<String>>>,
}

pub(crate) struct Stub {
    node: Node,
    runtime: Option<tokio::runtime::Runtime>,
}

impl Stub {
    pub(crate) fn start(reply: Reply) -> Stub {
        Stub::start_with(reply, Server::builder())
    }

    pub(crate) fn start_with(reply: Reply, mut server: Server) -> Stub {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        // The kernel could give an ephemeral port to another test's server, while a client still calls a killed stub.
        let listener = std::net::TcpListener::bind(free_port()).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let node = Node {
            address,
            reply: Arc::new(Mutex::new(reply)),
            calls: Arc::default(),
            streams: Arc::default(),
            stored: Arc::default(),
            removed: Arc::default(),
            updated: Arc::default(),
            authorization: Arc::default(),
        };
        let server = server
            .add_service(CacheServiceServer::new(node.clone()))
            .add_service(SessionServiceServer::new(node.clone()));
        runtime.spawn(async move {
            let incoming = TcpListenerStream::new(TcpListener::from_std(listener).unwrap());
            server.serve_with_incoming(incoming).await
        });
        Stub { node, runtime: Some(runtime) }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.node.address
    }

    pub(crate) fn calls(&self) -> u64 {
        self.node.calls.load(Ordering::Relaxed)
    }

    /// The number of Session and Batch streams that were requested.
    pub(crate) fn streams(&self) -> u64 {
        self.node.streams.load(Ordering::Relaxed)
    }

    /// The last Set.
    pub(crate) fn stored(&self) -> SetRequest {
        self.node.stored.lock().clone().unwrap()
    }

    /// The last Remove.
    pub(crate) fn removed(&self) -> RemoveRequest {
        self.node.removed.lock().clone().unwrap()
    }

    /// The last Update.
    pub(crate) fn updated(&self) -> UpdateRequest {
        self.node.updated.lock().clone().unwrap()
    }

    /// The token of the last Get.
    pub(crate) fn authorization(&self) -> Option<String> {
        self.node.authorization.lock().clone()
    }

    pub(crate) fn set_reply(&self, reply: Reply) {
        *self.node.reply.lock() = reply;
    }

    /// Stops at once: its port closes, and its connections break during calls.
    pub(crate) fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for Stub {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Node {
    async fn answer(&self) -> Result<GetResponse, Status> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let reply = *self.reply.lock();
        let outcome = match reply {
            Reply::Value => get_response::Outcome::Value(Bytes::from(self.address.to_string())),
            Reply::NotFound | Reply::DeniedSession => get_response::Outcome::NotFound(NotFound {}),
            Reply::OnSession => return Err(Status::internal("expected a Session")),
            Reply::Refused => return Err(refusal()),
            Reply::Error(code) => return Err(Status::new(code, "simulated failure")),
            Reply::Failed(code, reason) => {
                let details = ErrorDetails::with_error_info(reason, "groupcache.dev", []);
                return Err(Status::with_error_details(code, "simulated failure", details));
            }
            Reply::Forbidden => {
                let said = [("about_key", "true"), ("http_status", "403")]
                    .map(|(name, text)| (name.into(), text.into()));
                let details = ErrorDetails::with_error_info("LOADER_FAILED", "groupcache.dev", said);
                return Err(Status::with_error_details(
                    Code::PermissionDenied,
                    "not\u{202e}yours\x1b[2J",
                    details,
                ));
            }
            Reply::Nothing => std::future::pending().await,
        };
        let source = Source::Main as i32;
        Ok(GetResponse {
            outcome: Some(outcome),
            source,
            ttl_remaining_ms: Some(1_500),
            content_type: "text/plain".into(),
            ..Default::default()
        })
    }
}

/// Answers a Set on a stream as its key says.
fn answer_write(request: StreamRequest) -> Result<StreamResponse, Status> {
    let Some(stream_request::Call::Set(set)) = request.call else {
        return Err(Status::unimplemented("the tests do not call it"));
    };
    let answer = match &set.key[..] {
        b"closing" => return Err(Status::unavailable("this connection is closing: open another stream")),
        b"cut" => return Err(Status::unimplemented("cut by a proxy")),
        b"partial" => stream_response::Answer::Failure(Failure {
            code: Code::Aborted as i32,
            reason: "PARTIAL".into(),
            partial: Some(PartialDetail {
                failures: vec![NodeFailure { node: "n1".into(), reason: "silent".into() }],
            }),
            ..Default::default()
        }),
        _ => stream_response::Answer::Set(SetResponse::default()),
    };
    Ok(StreamResponse { id: request.id, answer: Some(answer) })
}

#[tonic::async_trait]
impl CacheService for Node {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let token = request.metadata().get("authorization").and_then(|token| token.to_str().ok());
        *self.authorization.lock() = token.map(ToOwned::to_owned);
        let mut response = self.answer().await?;
        if request.get_ref().only_if_cached {
            response.outcome = Some(get_response::Outcome::NotCached(Default::default()));
        }
        Ok(Response::new(response))
    }

    async fn get_many(&self, request: Request<GetManyRequest>) -> Result<Response<GetManyResponse>, Status> {
        let mut results = Vec::new();
        for key in request.into_inner().keys {
            let failure = |code: Code, message: &str, reason| {
                key_result::Result::Failure(Failure {
                    code: code as i32,
                    message: message.into(),
                    reason,
                    ..Default::default()
                })
            };
            let result = if key == "bad" {
                failure(Code::Internal, "simulated failure", String::new())
            } else {
                match self.answer().await {
                    Ok(response) => key_result::Result::Response(response),
                    Err(status) => match status.get_details_error_info() {
                        Some(info) => failure(status.code(), status.message(), info.reason),
                        None => return Err(status),
                    },
                }
            };
            results.push(KeyResult { result: Some(result) });
        }
        Ok(Response::new(GetManyResponse { results }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveResponse>, Status> {
        self.answer().await?;
        if request.get_ref().key.starts_with(b"slow") {
            return std::future::pending().await;
        }
        *self.removed.lock() = Some(request.into_inner());
        Ok(Response::new(RemoveResponse::default()))
    }

    async fn remove_many(
        &self,
        request: Request<RemoveManyRequest>,
    ) -> Result<Response<RemoveManyResponse>, Status> {
        let keys = request.into_inner().keys;
        // The attempt expires after it has removed this key.
        if keys[0] == "only-this" {
            let remaining_keys = (1..keys.len() as u32).collect();
            let attempt =
                AttemptResult { outcome: AttemptOutcome::Expired.into(), time: None, remaining_keys };
            return Ok(Response::new(RemoveManyResponse { attempt: Some(attempt) }));
        }
        self.answer().await.map(|_| Response::new(RemoveManyResponse::default()))
    }

    /// Unimplemented, as behind a proxy that does not allow it.
    async fn remove_matching(
        &self,
        _: Request<groupcache_proto::cache::RemoveMatchingRequest>,
    ) -> Result<Response<groupcache_proto::cache::RemoveMatchingResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn set(&self, request: Request<SetRequest>) -> Result<Response<SetResponse>, Status> {
        self.answer().await?;
        // Like a key-value group.
        if request.get_ref().attempt.as_ref().is_some_and(|attempt| attempt.may_have_applied) {
            let attempt = AttemptResult { outcome: AttemptOutcome::Unknown.into(), ..Default::default() };
            return Ok(Response::new(SetResponse { attempt: Some(attempt) }));
        }
        *self.stored.lock() = Some(request.into_inner());
        Ok(Response::new(SetResponse::default()))
    }

    async fn flush(&self, _: Request<FlushRequest>) -> Result<Response<FlushResponse>, Status> {
        self.answer().await.map(|_| Response::new(FlushResponse::default()))
    }

    async fn fill(&self, _: Request<FillRequest>) -> Result<Response<FillResponse>, Status> {
        Err(Status::unimplemented("the client does not call it"))
    }

    /// Answers as if the key had the value of a Get.
    async fn update(&self, request: Request<UpdateRequest>) -> Result<Response<UpdateResponse>, Status> {
        let former_value = match self.answer().await?.outcome {
            Some(get_response::Outcome::Value(value)) => Some(value),
            _ => None,
        };
        let request = request.into_inner();
        let unwanted = if former_value.is_some() { Condition::Missing } else { Condition::Present };
        let response = UpdateResponse {
            condition_holds: request.condition() != unwanted,
            former_etag: former_value.as_ref().map(|_| String::new()),
            former_value,
            sum: Some(42),
            attempt: None,
        };
        *self.updated.lock() = Some(request);
        Ok(Response::new(response))
    }

    type StreamStream = Pin<Box<dyn futures::Stream<Item = Result<StreamResponse, Status>> + Send>>;

    async fn stream(
        &self,
        requests: Request<tonic::Streaming<StreamRequest>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        Ok(Response::new(requests.into_inner().map(|request| answer_write(request?)).boxed()))
    }

    type BatchStream = stream::Empty<Result<BatchResponse, Status>>;

    async fn batch(
        &self,
        _: Request<tonic::Streaming<BatchRequest>>,
    ) -> Result<Response<Self::BatchStream>, Status> {
        self.streams.fetch_add(1, Ordering::Relaxed);
        Err(Status::unimplemented("the client does not call it"))
    }
}

#[tonic::async_trait]
impl SessionService for Node {
    type SessionStream = Pin<Box<dyn futures::Stream<Item = Result<SessionResponse, Status>> + Send>>;

    async fn session(
        &self,
        requests: Request<tonic::Streaming<SessionRequest>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        self.streams.fetch_add(1, Ordering::Relaxed);
        match *self.reply.lock() {
            Reply::OnSession => {}
            Reply::DeniedSession => return Err(Status::permission_denied("")),
            Reply::Refused => return Err(refusal()),
            _ => return Err(Status::unimplemented("")),
        }
        let owners = Owners { streams_writes: true, ..Owners::default() };
        let first = SessionResponse { owners: Some(owners), ..Default::default() };
        let reply = self.reply.clone();
        let is_answered = move |_: &_| std::future::ready(matches!(*reply.lock(), Reply::OnSession));
        let responses = requests.into_inner().try_filter(is_answered).map_ok(|request| {
            let outcome = Some(get_response::Outcome::NotFound(NotFound {}));
            let answer = Some(batch_answer::Answer::Get(GetResponse { outcome, ..Default::default() }));
            let calls = request.groups.into_iter().flat_map(|group| group.calls);
            // Keys that start with `slow` are never answered.
            let calls = calls.filter(|call| !matches!(&call.wanted, Some(batch_call::Wanted::Key(key)) if key.starts_with(b"slow")));
            let answers = calls.map(|call| BatchAnswer { id: call.id, answer: answer.clone() }).collect();
            SessionResponse { answers, ..Default::default() }
        });
        Ok(Response::new(stream::iter([Ok(first)]).chain(responses).boxed()))
    }
}
