//! Serves the pages of a handoff to new owners.

use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::Call;
use groupcache_group::handoff::{self, PageRequest};
use groupcache_ports::deadlines::Timing;
use groupcache_proto::cluster::handoff_service_server::HandoffService;
use groupcache_proto::cluster::{ListPageRequest, ListPageResponse};
use groupcache_proto::convert;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::cluster::{CATCH_UP, ClusterServer};
use crate::wire::error_status;
use crate::wire::pages::{cursor_from_wire, page_to_wire};

#[tonic::async_trait]
impl HandoffService for ClusterServer {
    async fn list_page(
        &self,
        request: Request<ListPageRequest>,
    ) -> Result<Response<ListPageResponse>, Status> {
        let deadline = Timing::of(request.extensions()).deadline();
        let ListPageRequest { caller, group, ring_hash, cursor } = request.into_inner();
        let caller = caller.ok_or_else(|| Status::invalid_argument("the caller is missing"))?;
        self.check_caller(Some(&caller))?;
        let version = convert::version(caller.version.as_ref());
        self.control.catch_up(&caller.node, version, Instant::now() + CATCH_UP).await;
        let request = PageRequest { ring_hash, cursor: cursor.map(cursor_from_wire) };
        let call = Call { group: GroupName::received(group, caller.known_as), version, deadline, request };
        let page = handoff::list_page(&self.groups, &caller.node, call).await;
        Ok(Response::new(page_to_wire(page.map_err(|error| error_status(&error))?)))
    }
}
