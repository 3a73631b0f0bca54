//! Asks the other members for their status, and updates the routes from their answers.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::view::View;
use groupcache_ring::Member;

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::local_status::PollSummary;
use crate::layout::participant;
use crate::layout::recovery::{self, Base};
use crate::node::{Node, SendError};
use crate::wire::message::{Request, Response, Status};

/// The timeout for a member that is known to be gone, and whose silence costs no entries.
const SHORT_TIMEOUT: Duration = Duration::from_millis(100);

/// Polls the members, and learns which nodes to avoid and which layout to route by. `None` without a membership.
pub(super) async fn refresh(node: &Node) -> Option<ClusterStatus> {
    let mut cluster = collect(node, node.router.view()?).await;
    if cluster.is_unfenceable() {
        node.replica.note_unfenceable(cluster.bound_after(cluster.began));
    }
    let unreachable = cluster.silent.iter().cloned().collect();
    cluster.add_own(Status { unreachable, ..cluster.own().clone() });

    let base = recovery::base(&cluster);
    let has_handoff_targets =
        cluster.answers.iter().any(|(name, status)| name != cluster.view.me() && !status.is_leaving);
    node.local.note_poll(PollSummary { silent: cluster.silent.clone(), has_handoff_targets });
    node.router.set_unreachable(&cluster.silent);
    if let Base::Layout(layout) = base
        && cluster.is_active_somewhere(layout.epoch)
    {
        node.replica.follow(layout);
    }
    Some(cluster)
}

/// Asks the members of every membership in effect.
pub(crate) async fn collect(node: &Node, view: Arc<View>) -> ClusterStatus {
    let routes = node.router.routes();
    let known = routes.placement.as_ref().map(|placement| &placement.layout);
    let mut members = Vec::new();
    // While static member lists differ, this node's list may lack participants.
    if known.is_some_and(|layout| layout.roster.is_none()) {
        members.clone_from(&routes.members);
    }
    members.extend(view.in_effect().members.values().map(|member| Member::clone(member)));
    let mut cluster = ClusterStatus::new(view, members, node.leases.bound(), node.now());
    cluster.layouts.extend(known.map(|layout| (layout.epoch, layout.clone())));

    let request = Request::Poll(known.map(|layout| layout.epoch));
    let polls = cluster.members.values().map(async |member| {
        let response = node.ask(member, &request, timeout_for(node, &member.name)).await;
        (member.name.clone(), response)
    });
    for (name, response) in join_all(polls).await {
        record(node, &mut cluster, name, response);
    }
    cluster.add_own(participant::status(node, None));
    cluster.spread = node.now().saturating_duration_since(cluster.began);
    cluster
}

/// Replaces what the status says about a member with its latest response.
pub(super) fn record(
    node: &Node,
    cluster: &mut ClusterStatus,
    name: String,
    response: Result<Response, SendError>,
) {
    cluster.answers.remove(&name);
    match response {
        Ok(Response::Status(status)) => {
            node.callers.note_clock(status.instance, status.clock, node.now());
            cluster.add(name, *status);
            return;
        }
        Err(SendError::UnknownGroup) => return,
        Err(SendError::NotRunning) => {
            cluster.not_running.insert(name.clone());
        }
        _ => {}
    }
    if node.leases.released_by(&name).is_some() {
        cluster.released.insert(name.clone());
    }
    cluster.silent.insert(name);
}

/// How long a member may take to answer a poll.
pub(super) fn timeout_for(node: &Node, name: &str) -> Duration {
    let routes = node.router.routes();
    let is_excluded =
        routes.placement.as_ref().is_some_and(|placement| placement.layout.index_of(name).is_none());
    let is_away = is_excluded && routes.unreachable.contains(name) && !node.local.is_returning(name);
    let is_gone = is_away || node.leases.released_by(name).is_some();
    if is_gone { SHORT_TIMEOUT.min(node.timeout()) } else { node.timeout() }
}
