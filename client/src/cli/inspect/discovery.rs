//! Finds the other nodes of a cluster from the address of one.

use std::net::SocketAddr;

use futures::future::join_all;
use groupcache_proto::inspect::{Member, StatusResponse};

use crate::cli::fanout::Fanout;
use crate::cli::inspect::responses::NodeResponses;
use crate::resolve::{Dns, Resolve};
use crate::target::Target;

/// If there is only one address, adds the members that answer where its node expects them. The others may be healthy,
/// as behind a port-forward, so they are left out rather than reported as down.
pub(super) async fn add_members(fanout: &mut Fanout<'_>) {
    let Some(seed) = fanout.seed() else { return };
    let Some(status) = NodeResponses::statuses(fanout).await.answers.pop() else { return };
    // Seen from another network, the members' addresses may belong to other servers, which must not get the token.
    if fanout.sends_plaintext_token() && !is_reached_directly(&status, seed).await {
        return;
    }
    let others = status.members.iter().filter(|member| member.name != status.node);
    let found = join_all(others.map(|member| connect(fanout, member, seed))).await;
    for node in found.into_iter().flatten() {
        fanout.merge(node);
    }
}

/// Looks for the nodes again, as at the start of the command.
pub(super) async fn add_new_nodes(fanout: &mut Fanout<'_>) {
    // The name may have no address for a moment.
    let Ok(mut found) = Fanout::without_retries(fanout.shared()).await else { return };
    add_members(&mut found).await;
    fanout.merge(found);
}

/// Whether `seed` is the address that the node reports for itself.
async fn is_reached_directly(status: &StatusResponse, seed: SocketAddr) -> bool {
    let Some(own) = status.members.iter().find(|member| member.name == status.node) else { return false };
    addresses(own, seed).await.contains(&seed)
}

/// Returns the first connection on which a node with the member's name answers.
async fn connect<'a>(fanout: &Fanout<'a>, member: &Member, seed: SocketAddr) -> Option<Fanout<'a>> {
    for address in addresses(member, seed).await {
        let node = fanout.to(address).ok()?;
        let answers = NodeResponses::statuses(&node).await.answers;
        if answers.iter().any(|answer| answer.node == member.name) {
            return Some(node);
        }
    }
    None
}

async fn addresses(member: &Member, seed: SocketAddr) -> Vec<SocketAddr> {
    let Ok(port @ 1..) = u16::try_from(member.data_port) else { return Vec::new() };
    if member.data_host.is_empty() {
        return vec![SocketAddr::new(seed.ip(), port)];
    }
    let target = Target { host: member.data_host.clone(), port, tls: false };
    Dns::new(vec![target]).resolve().await.unwrap_or_default()
}
