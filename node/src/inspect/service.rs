//! The gRPC services of `groupcache.inspect.v1` on the data port. A caller sees the groups in which it may Get.

mod keys;

use axum::Router;
use axum::middleware::from_fn_with_state;
use groupcache_member::replicas;
use groupcache_proto::inspect as wire;
use groupcache_proto::inspect::inspect_service_server::{InspectService, InspectServiceServer, SERVICE_NAME};
use groupcache_proto::inspect::key_service_server::{self, KeyServiceServer};
use groupcache_proto::inspect::replication_service_server::{
    self, ReplicationService, ReplicationServiceServer,
};
use groupcache_proto::inspect::sizing_service_server::{self, SizingService, SizingServiceServer};
use groupcache_store::value::Key;
use tonic::{Request, Response, Status};

use crate::calls::responses::status;
use crate::data::gate;
use crate::grpc::server::caller_of;
use crate::grpc::{MAX_QUERY_BYTES, request_body};
use crate::inspect::service::keys::KeyServer;
use crate::inspect::{Inspector, hot_keys};

/// The routes of the services, behind the check of tokens.
pub(crate) fn routes(inspector: Inspector) -> Router {
    let incoming = inspector.calls.incoming().clone();
    let access = inspector.calls.access().clone();
    let sizing = SizingServiceServer::new(inspector.clone()).max_decoding_message_size(MAX_QUERY_BYTES);
    let replication =
        ReplicationServiceServer::new(inspector.clone()).max_decoding_message_size(MAX_QUERY_BYTES);
    let keys =
        KeyServiceServer::new(KeyServer::new(inspector.clone())).max_decoding_message_size(MAX_QUERY_BYTES);
    let service = InspectServiceServer::new(inspector).max_decoding_message_size(MAX_QUERY_BYTES);
    Router::new()
        .route_service(&format!("/{SERVICE_NAME}/{{call}}"), service)
        .route_service(&format!("/{}/{{call}}", sizing_service_server::SERVICE_NAME), sizing)
        .route_service(&format!("/{}/{{call}}", replication_service_server::SERVICE_NAME), replication)
        .route_service(&format!("/{}/{{call}}", key_service_server::SERVICE_NAME), keys)
        .route_layer(from_fn_with_state((incoming, MAX_QUERY_BYTES), request_body::reserve_for_messages))
        .route_layer(from_fn_with_state(access, gate::authenticate))
}

#[tonic::async_trait]
impl InspectService for Inspector {
    async fn status(
        &self,
        request: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        Ok(Response::new(self.node_status(&self.calls.of(caller_of(&request)).readable_groups())))
    }

    async fn hot_keys(
        &self,
        request: Request<wire::HotKeysRequest>,
    ) -> Result<Response<wire::HotKeysResponse>, Status> {
        let groups = match &*request.get_ref().group {
            "" => self.calls.of(caller_of(&request)).readable_groups(),
            name => vec![self.calls.of(caller_of(&request)).readable(name).map_err(|error| status(&error))?],
        };
        Ok(Response::new(wire::HotKeysResponse {
            node: self.control.name().to_owned(),
            keys: hot_keys(&groups),
        }))
    }

    async fn explain(
        &self,
        request: Request<wire::ExplainRequest>,
    ) -> Result<Response<wire::ExplainResponse>, Status> {
        let wire::ExplainRequest { group, key } = request.get_ref();
        let group = self.calls.of(caller_of(&request)).readable(group).map_err(|error| status(&error))?;
        let key =
            Key::new(key.clone(), group.settings().max_key_bytes).map_err(|error| status(&error.into()))?;
        Ok(Response::new(self.explanation(&group, &key)))
    }
}

#[tonic::async_trait]
impl SizingService for Inspector {
    async fn predict(
        &self,
        request: Request<wire::PredictRequest>,
    ) -> Result<Response<wire::PredictResponse>, Status> {
        let groups = self.predictions(&self.calls.of(caller_of(&request)).readable_groups());
        Ok(Response::new(wire::PredictResponse { node: self.control.name().to_owned(), groups }))
    }
}

#[tonic::async_trait]
impl ReplicationService for Inspector {
    async fn replicas(
        &self,
        request: Request<wire::ReplicasRequest>,
    ) -> Result<Response<wire::ReplicasResponse>, Status> {
        let readable = self.calls.of(caller_of(&request)).readable_groups();
        Ok(Response::new(replicas::report(self.control.name(), self.calls.groups(), &readable)))
    }
}
