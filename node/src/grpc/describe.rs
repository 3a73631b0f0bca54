//! `Describe` on the data port: the cluster port's answer, without the groups that the caller may not read.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use groupcache_member::cluster::ClusterServer;
use groupcache_proto::cluster::cluster_service_server::ClusterService;
use groupcache_proto::cluster::{DescribeRequest, DescribeResponse};
use tonic::Status;
use tonic::server::Grpc;
use tonic_prost::ProstCodec;

use crate::calls::Calls;
use crate::grpc::MAX_QUERY_BYTES;
use crate::grpc::server::caller_of;

/// Answers one call.
pub(crate) async fn serve(
    State((calls, cluster)): State<(Calls, ClusterServer)>,
    request: Request,
) -> Response {
    let service = tower::service_fn(|request| describe(&calls, &cluster, request));
    let mut grpc = Grpc::new(ProstCodec::default()).max_decoding_message_size(MAX_QUERY_BYTES);
    grpc.unary(service, request).await.map(Body::new)
}

async fn describe(
    calls: &Calls,
    cluster: &ClusterServer,
    request: tonic::Request<DescribeRequest>,
) -> Result<tonic::Response<DescribeResponse>, Status> {
    let calls = calls.of(caller_of(&request));
    let mut response = cluster.describe(request).await?;
    response.get_mut().groups.retain(|group| calls.may_read(&group.name));
    Ok(response)
}
