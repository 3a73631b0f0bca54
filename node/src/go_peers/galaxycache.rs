//! Serves galaxycache processes that use this node as a peer. It answers over gRPC, as the owner of the key.

use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::response_with;
use groupcache_proto::galaxy::galaxy_cache_server::GalaxyCache;
use groupcache_proto::galaxy::{GetRequest, GetResponse, PeekRequest, PeekResponse};
use groupcache_settings::go_peers::Library;
use groupcache_store::value::{Entry, Outcome};
use prost_types::Timestamp;
use tonic::{Request, Response, Status};

use crate::calls::CallError;
use crate::calls::reads::{ReadMode, Reader};
use crate::calls::responses::status;
use crate::go_peers::problems::GoPeerProblem;
use crate::go_peers::server::GoPeerServer;
use crate::go_peers::timestamp::unix_nanos;
use crate::grpc::server::{caller_of, deadline_of};

const NANOS: i64 = 1_000_000_000;

impl GoPeerServer {
    fn check_galaxycache(&self) -> Result<(), Status> {
        if self.go.library() == Some(Library::Galaxycache) {
            return Ok(());
        }
        self.go.problems.report(GoPeerProblem::NotTurnedOn, "galaxycache", || {
            "rejected a galaxycache process: set goPeers.library to Galaxycache".to_owned()
        });
        Err(Status::unimplemented("this node does not serve galaxycache: set goPeers.library to Galaxycache"))
    }

    fn expiry(&self, entry: &Entry) -> Option<Timestamp> {
        let nanos = entry.remaining(self.calls.now()).map(unix_nanos)?;
        let fraction = i32::try_from(nanos % NANOS).unwrap_or_default();
        Some(Timestamp { seconds: nanos / NANOS, nanos: fraction })
    }
}

/// galaxycache has a code of its own for an unknown galaxy: its processes then load the key themselves.
fn peer_status(error: &CallError) -> Status {
    match error {
        CallError::UnknownGroup { .. } | CallError::PendingGroup(_) => {
            Status::invalid_argument(error.to_string())
        }
        error => status(error),
    }
}

#[tonic::async_trait]
impl GalaxyCache for GoPeerServer {
    async fn get_from_peer(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        self.check_galaxycache()?;
        self.go.metrics.asked.with(["get"]).inc();
        let timing = Timing::of(request.extensions());
        let calls = self.calls.of(caller_of(&request));
        let unsent = Connection::of(request.extensions()).unsent;
        let GetRequest { galaxy, key } = request.into_inner();
        self.go.check_placement(self.calls.groups().view().as_deref(), None, &key);
        let reader =
            Reader::open(calls, &galaxy).map_err(|error| peer_status(&error))?.with_mode(ReadMode::Peer);
        let (answer, permit) =
            reader.get(None, key, timing, &unsent).await.map_err(|error| peer_status(&error))?;
        match &answer.entry.outcome {
            Outcome::NotFound => Err(Status::not_found("the loader has no such key")),
            Outcome::Value(value) => {
                let expiry = self.expiry(&answer.entry);
                Ok(response_with(GetResponse { value: value.clone(), minute_qps: 0.0, expiry }, permit))
            }
        }
    }

    async fn peek_peer(&self, request: Request<PeekRequest>) -> Result<Response<PeekResponse>, Status> {
        self.check_galaxycache()?;
        self.go.metrics.asked.with(["peek"]).inc();
        let deadline = deadline_of(&request);
        let calls = self.calls.of(caller_of(&request));
        let unsent = Connection::of(request.extensions()).unsent;
        let PeekRequest { galaxy, key } = request.into_inner();
        let entry = calls.peek(&galaxy, &key).map_err(|error| peer_status(&error))?;
        match entry.as_ref().map(|entry| (entry, &entry.outcome)) {
            Some((entry, Outcome::Value(value))) => {
                let permit = unsent
                    .reserve(&galaxy, value.len(), deadline)
                    .await
                    .map_err(|error| status(&error.into()))?;
                Ok(response_with(PeekResponse { value: value.clone(), expiry: self.expiry(entry) }, permit))
            }
            _ => Err(Status::not_found("this node does not hold the key")),
        }
    }
}
