//! Serves the gRPC call that the groupcache libraries share, `groupcachepb.GroupCache/Get`, like a Get of an
//! application.

use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::response_with;
use groupcache_proto::family::{self as wire, group_cache_server::GroupCache};
use groupcache_store::value::Outcome;
use tonic::{Request, Response, Status};

use crate::calls::Calls;
use crate::calls::reads::Reader;
use crate::calls::responses::status;
use crate::go_peers::timestamp::unix_nanos;
use crate::grpc::server::caller_of;

/// Serves `groupcachepb.GroupCache`.
#[derive(Clone, Debug)]
pub(crate) struct FamilyServer {
    calls: Calls,
}

impl FamilyServer {
    /// Serves Gets from `calls`.
    #[must_use]
    pub(crate) fn new(calls: Calls) -> Self {
        FamilyServer { calls }
    }
}

#[tonic::async_trait]
impl GroupCache for FamilyServer {
    async fn get(&self, request: Request<wire::GetRequest>) -> Result<Response<wire::GetResponse>, Status> {
        let timing = Timing::of(request.extensions());
        let calls = self.calls.of(caller_of(&request));
        let unsent = Connection::of(request.extensions()).unsent;
        let wire::GetRequest { group, key } = request.into_inner();
        // A name that is not UTF-8 becomes an invalid one, and is rejected as such.
        let group = String::from_utf8_lossy(&group).into_owned();
        let reader = Reader::open(calls, &group).map_err(|error| status(&error))?;
        let result = reader.get(None, key, timing, &unsent).await;
        let (answer, permit) = result.map_err(|error| status(&error))?;
        match answer.entry.outcome {
            Outcome::NotFound => Err(Status::not_found("the loader has no such key")),
            Outcome::Value(ref value) => {
                let expire = answer.entry.remaining(self.calls.now()).map(unix_nanos);
                let response = wire::GetResponse { value: Some(value.clone()), minute_qps: None, expire };
                Ok(response_with(response, permit))
            }
        }
    }
}
