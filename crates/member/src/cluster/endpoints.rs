//! The router of the cluster port.

use std::sync::Arc;

use axum::body::Body;
use axum::middleware::from_fn;
use axum::response::IntoResponse;
use groupcache_group::groups::Groups;
use groupcache_proto::cluster::cluster_service_server::ClusterServiceServer;
use groupcache_proto::cluster::handoff_service_server::HandoffServiceServer;
use groupcache_proto::cluster::members_service_server::MembersServiceServer;
use groupcache_proto::cluster::relay_service_server::RelayServiceServer;
use http::{Request, Response, StatusCode};
use tonic::Status;
use tonic::service::Routes;

use crate::cluster::ClusterServer;
use crate::cluster::control::Control;
use crate::cluster::roles;
use groupcache_ports::deadlines::{Refusal, is_grpc};
use groupcache_ports::serving::Endpoints;

/// Maximum size of a message from a peer or the operator. It fits the largest snapshot.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// The endpoints of the cluster port.
#[must_use]
pub fn of(groups: Arc<Groups>, control: Arc<dyn Control>) -> Endpoints {
    let nodes = ClusterServer::new(groups, control);
    let server = ClusterServiceServer::new(nodes.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let relay = RelayServiceServer::new(nodes.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let routes = Routes::new(server)
        .add_service(relay)
        .add_service(MembersServiceServer::new(nodes.clone()))
        .add_service(HandoffServiceServer::new(nodes.clone()));
    let router = routes.into_axum_router().layer(from_fn(roles::authorize)).fallback(unknown_path);
    Endpoints { router, refuse, hits: None, framed: Some(Arc::new(nodes)), guard: None }
}

/// Every caller of this port is a node or the operator, and speaks gRPC.
fn refuse(_: bool, refusal: Refusal) -> Response<Body> {
    Status::from(refusal).into_http()
}

/// Handles a request for an unknown path.
async fn unknown_path(request: Request<Body>) -> Response<Body> {
    const TEXT: &str = "there is no such method on the cluster port, which is for nodes and the operator only; applications use the data port";
    if is_grpc(request.headers()) {
        return Status::unimplemented(TEXT).into_http();
    }
    (StatusCode::NOT_FOUND, TEXT).into_response()
}
