//! Serves the calls about the members of a ring without an operator.

use groupcache_proto::cluster::members_service_server::MembersService;
use groupcache_proto::cluster::{
    CompareListsRequest, CompareListsResponse, DeclareGoneRequest, DeclareGoneResponse,
};
use tonic::{Request, Response, Status};

use crate::cluster::ClusterServer;

#[tonic::async_trait]
impl MembersService for ClusterServer {
    async fn compare_lists(
        &self,
        request: Request<CompareListsRequest>,
    ) -> Result<Response<CompareListsResponse>, Status> {
        let theirs = request.into_inner().report.unwrap_or_default();
        Ok(Response::new(CompareListsResponse { report: self.control.compare_lists(&theirs) }))
    }

    async fn declare_gone(
        &self,
        request: Request<DeclareGoneRequest>,
    ) -> Result<Response<DeclareGoneResponse>, Status> {
        match self.control.declare_gone(request.get_ref()) {
            Ok(response) => Ok(Response::new(response)),
            Err(refusal) => Err(Status::failed_precondition(refusal.to_string())),
        }
    }
}
