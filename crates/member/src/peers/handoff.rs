//! Asks a previous owner for a page of a handoff.

use groupcache_cluster::peer::{Call, PeerError};
use groupcache_group::handoff::{Page, PageRequest};
use groupcache_proto::cluster::{Caller, ListPageRequest};
use tokio::time::timeout_at;

use crate::peers::call_result;
use crate::peers::links::Link;
use crate::peers::target::LocalNode;
use crate::wire::pages::{cursor_to_wire, page_from_wire};

pub(super) async fn list_page(
    local: &LocalNode,
    link: &Link,
    peer: &str,
    call: Call<PageRequest>,
) -> Result<Page, PeerError> {
    let Call { group, version, deadline, request } = call;
    let caller =
        Caller { known_as: group.known_as(), expected_boot: link.boot, ..local.caller(peer, version) };
    let message = ListPageRequest {
        caller: Some(caller),
        group: group.to_string(),
        ring_hash: request.ring_hash,
        cursor: request.cursor.map(cursor_to_wire),
    };
    let answer = timeout_at(deadline, link.handoff.clone().list_page(message)).await;
    let answer = call_result(answer);
    local.count("list_page", &answer);
    Ok(page_from_wire(answer?.into_inner()))
}
