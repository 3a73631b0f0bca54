//! Serves `Batch` streams, as sessions without getters and leases.

use futures::{Stream, StreamExt, TryStreamExt};
use groupcache_ports::connection::Connection;
use groupcache_ports::outgoing::AttachedPermits;
use groupcache_proto::cache as wire;
use tonic::{Status, Streaming};

use crate::grpc::session::{Protocol, Session};
use crate::grpc::stream::StreamContext;

/// The responses to the messages of a stream.
pub(crate) fn responses(
    context: StreamContext,
    connection: Connection,
    permits: AttachedPermits,
    requests: Streaming<wire::BatchRequest>,
) -> impl Stream<Item = Result<wire::BatchResponse, Status>> + Send {
    let requests = requests.map_ok(session_request).boxed();
    Session::new(Protocol::Batch, context, connection, permits, requests).map_ok(batch_response)
}

fn session_request(request: wire::BatchRequest) -> wire::SessionRequest {
    // Groups without calls are left out, because a message has room for very many of them.
    let groups = request.groups.into_iter().filter(|group| !group.calls.is_empty());
    let calls = |wire::GroupCalls { group, calls }| wire::SessionCalls { group, calls, ..Default::default() };
    wire::SessionRequest {
        groups: groups.map(calls).collect(),
        canceled: request.withdrawn,
        ..Default::default()
    }
}

fn batch_response(response: wire::SessionResponse) -> wire::BatchResponse {
    wire::BatchResponse { owners: response.owners, answers: response.answers, closing: response.closing }
}
