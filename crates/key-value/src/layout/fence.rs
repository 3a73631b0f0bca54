//! Makes sure that the members which a round cannot reach have no lease (L1).

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_all};
use groupcache_cluster::expiry::after;
use groupcache_cluster::fencing::{FenceClient, reachable_voters};
use groupcache_cluster::peer::RemoveId;
use groupcache_cluster::simulation::{Rule, is_off, random_state};
use groupcache_ring::Member;
use tokio::time::{Instant, sleep};

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::poll;
use crate::node::{Node, RETRY_INTERVAL};
use crate::wire::message::{Request, Response};

/// The transport rounds the remaining time of a lease up, so that an expired one has this much left.
const ROUNDING: Duration = Duration::from_millis(1);

/// The voters' fences on the silent members. Dropping it removes them: a node whose lease has expired serves nothing
/// until it has been in a round (L2).
pub(super) struct Fence {
    node: Arc<Node>,
    id: RemoveId,
    fenced: Arc<[String]>,
    voters: Vec<Arc<Member>>,
    /// Until then the members have no lease, even if voters restart. `None` if there are no such members.
    holds_until: Option<Instant>,
}

impl Fence {
    /// Waits until the leases have expired. Returns `None` if a member answers after all, or too few voters do.
    pub(super) async fn raise(node: &Arc<Node>, cluster: &ClusterStatus) -> Option<Fence> {
        let silent = cluster.to_fence();
        let mut fence = Fence {
            node: node.clone(),
            id: RemoveId(random_state().hash_one(0u8)),
            fenced: silent.iter().map(|member| member.name.clone()).collect(),
            voters: Vec::new(),
            holds_until: None,
        };
        if silent.is_empty() || is_off(Rule::FenceSilent) {
            return Some(fence);
        }
        // If this process was paused during the poll, healthy members have seemed silent.
        let polls = silent.iter().map(|member| answers(node, member, poll::timeout_for(node, &member.name)));
        if join_all(polls).await.contains(&true) {
            return None;
        }
        fence.voters = reachable_voters(cluster.view.in_effect(), &cluster.silent);
        // The voters are asked again after the wait, because one that has restarted has forgotten the fence.
        loop {
            let asked = node.now();
            let remaining = fence.remaining_lease(cluster).await?;
            if !node.leases.serves_now() {
                return None;
            }
            if remaining <= ROUNDING {
                sleep(remaining).await;
                fence.holds_until = Some(cluster.bound_after(asked));
                return Some(fence);
            }
            let one_returns = select_all(silent.iter().map(|member| Box::pin(wait_for_return(node, member))));
            tokio::select! {
                biased;
                _ = one_returns => return None,
                // Two nodes may be fencing each other. The one that loses its lease first gives up.
                () = node.wait_until(|| !node.has_lease()) => return None,
                () = sleep(remaining) => {}
            }
        }
    }

    pub(super) fn holds(&self) -> bool {
        self.holds_until.is_none_or(|until| self.node.now() < until)
    }

    /// Fences the members, and returns how long it takes until they lack a majority in every membership in effect.
    async fn remaining_lease(&self, cluster: &ClusterStatus) -> Option<Duration> {
        let client = self.client()?;
        let deadline = after(Instant::now(), self.node.timeout());
        let replies =
            join_all(self.voters.iter().map(|voter| client.fence(voter, &self.fenced, deadline))).await;
        let mut longest = Duration::ZERO;
        for membership in cluster.view.unsettled().iter().filter(|membership| membership.blocking() > 0) {
            let mut times = Vec::new();
            for (voter, reply) in self.voters.iter().zip(&replies) {
                // Under a newer membership, voters that this node does not know may renew the leases.
                if let Ok(reply) = reply
                    && reply.version <= client.view.version()
                    && membership.voters.contains(&voter.name)
                {
                    times.push(reply.answer);
                }
            }
            times.sort_unstable();
            longest = longest.max(*times.get(membership.blocking() - 1)?);
        }
        Some(longest)
    }

    fn client(&self) -> Option<FenceClient> {
        Some(FenceClient {
            id: self.id,
            view: self.node.router.view()?,
            peers: self.node.peers.clone(),
            leases: self.node.leases.clone(),
        })
    }
}

impl Drop for Fence {
    fn drop(&mut self) {
        let Some(client) = self.client() else { return };
        for voter in &self.voters {
            client.unfence(voter, &self.fenced);
        }
    }
}

async fn answers(node: &Node, member: &Member, time: Duration) -> bool {
    matches!(node.ask(member, &Request::Poll(node.router.epoch()), time).await, Ok(Response::Status(_)))
}

async fn wait_for_return(node: &Node, member: &Member) {
    while !answers(node, member, node.timeout()).await {
        sleep(RETRY_INTERVAL).await;
    }
    node.router.mark_reachable(&member.name);
}
