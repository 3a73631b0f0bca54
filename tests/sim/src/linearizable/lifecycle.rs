//! What a process does when it starts and when it stops gracefully, in the order of a real member.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::view::View;
use groupcache_ring::State;
use tokio::time::{sleep, timeout};

use crate::messages::delivery::Request;
use crate::messages::node::Node;
use crate::messages::peers::PeerCall;
use crate::shared::node_of;

const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(500);
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(30);

/// The time between the last new call of a client and the release of the lease.
const CLIENT_CLOSE_TIME: Duration = Duration::from_millis(30);

/// Tells the other members that this process has started, or has released its lease.
pub(super) async fn announce(node: Arc<Node>, released: bool) {
    let Some(view) = node.groups.view() else { return };
    let send =
        |to| PeerCall::send(&node.delivery, node.me, to, node.version(), Request::Announce { released });
    let mut calls: Vec<PeerCall> = view.others().map(|member| send(node_of(&member.name))).collect();
    let _ = timeout(ANNOUNCE_TIMEOUT, join_all(calls.iter_mut().map(PeerCall::answer))).await;
}

/// Hands off the entries, after the membership has changed if the member `drains`, and releases the lease.
pub(super) async fn stop(node: Arc<Node>, drains: bool) {
    node.groups.roles().leave();
    let _ = timeout(HANDOFF_TIMEOUT, hand_off(&node, drains)).await;
    sleep(CLIENT_CLOSE_TIME).await;
    node.groups.release_lease();
    announce(node, true).await;
}

async fn hand_off(node: &Node, drains: bool) {
    let is_needed = |view: Arc<View>| {
        view.my_state() == Some(State::Active) || !view.snapshot().previous_memberships().is_empty()
    };
    let _ = node.groups.subscribe().wait_for(|_| !drains || !node.groups.view().is_some_and(is_needed)).await;
    if let Some(group) = node.group()
        && let Some(group) = group.key_value()
    {
        group.wait_until_handed_over().await;
    }
}
