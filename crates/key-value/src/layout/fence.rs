//! Makes sure that the members which a round cannot reach have no lease (L1).

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_all};
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::{BarRequest, Call, RemoveId};
use groupcache_cluster::simulation::{Rule, is_off, random_state};
use groupcache_ring::Member;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout_at};

use crate::layout::cluster_status::{ClusterStatus, poll_timeout};
use crate::node::{Node, RETRY_INTERVAL};
use crate::wire::message::{Request, Response};

/// The transport rounds the remaining time of a lease up, so that an expired one has this much left.
const ROUNDING: Duration = Duration::from_millis(1);

/// The voters' fences on the silent members. Dropping it lifts them: a node whose lease has expired serves nothing
/// until it has been in a round.
pub(crate) struct Fence {
    node: Arc<Node>,
    request: BarRequest,
    voters: Vec<Member>,
    /// Until then the members have no lease, even if voters restart. `None` if there are no such members.
    holds_until: Option<Instant>,
}

impl Fence {
    /// Waits until the leases have expired. Returns `None` if a member answers after all, or too few voters do.
    pub(crate) async fn raise(node: &Arc<Node>, survey: &ClusterStatus) -> Option<Fence> {
        let silent = survey.to_fence();
        let nodes = silent.iter().map(|member| member.name.clone()).collect();
        let request = BarRequest { id: RemoveId(random_state().hash_one(0u8)), nodes, lift: false };
        let mut fence = Fence { node: node.clone(), request, voters: Vec::new(), holds_until: None };
        if silent.is_empty() || is_off(Rule::FenceSilent) {
            return Some(fence);
        }
        // This process may have been paused during the survey.
        let polls = silent.iter().map(|member| answers(node, member, poll_timeout(node, &member.name)));
        if join_all(polls).await.contains(&true) {
            return None;
        }
        let is_voter =
            |name: &str| survey.view.unsettled().iter().any(|it| it.grantors.iter().any(|it| it == name));
        let members = survey.view.in_effect().members.values();
        let voters = members.filter(|member| is_voter(&member.name) && !survey.silent.contains(&member.name));
        fence.voters = voters.map(|voter| Member::clone(voter)).collect();
        loop {
            let asked = node.now();
            let remaining = fence.remaining(survey).await.filter(|_| node.leases.serves_now())?;
            if remaining <= ROUNDING {
                sleep(remaining).await;
                fence.holds_until = Some(survey.bound_after(asked));
                return Some(fence);
            }
            let returns = select_all(silent.iter().map(|member| Box::pin(returns(node, member))));
            // Two nodes may be fencing each other. The one that loses its lease first gives up.
            let is_fenced =
                node.wait_for(|| (!node.leases.serves_now() && !node.leases.are_awaited()).then_some(()));
            tokio::select! {
                biased;
                _ = returns => return None,
                () = is_fenced => return None,
                () = sleep(remaining) => {}
            }
        }
    }

    pub(crate) fn holds(&self) -> bool {
        self.holds_until.is_none_or(|until| self.node.now() < until)
    }

    /// Fences the members, and returns how long it takes until they lack a majority in every membership in effect.
    async fn remaining(&self, survey: &ClusterStatus) -> Option<Duration> {
        let answers =
            join_all(self.voters.iter().map(|voter| send(&self.node, voter, self.request.clone()))).await;
        let mut longest = Duration::ZERO;
        for membership in survey.view.unsettled().iter().filter(|membership| membership.blocking() > 0) {
            let of_voters =
                self.voters.iter().zip(&answers).filter(|(it, _)| membership.grantors.contains(&it.name));
            let mut times: Vec<Duration> = of_voters.filter_map(|(_, answer)| *answer).collect();
            times.sort_unstable();
            longest = longest.max(*times.get(membership.blocking() - 1)?);
        }
        Some(longest)
    }
}

impl Drop for Fence {
    fn drop(&mut self) {
        let Ok(runtime) = Handle::try_current() else { return };
        for voter in std::mem::take(&mut self.voters) {
            let node = self.node.clone();
            let request = BarRequest { lift: true, ..self.request.clone() };
            runtime.spawn(async move { send(&node, &voter, request).await });
        }
    }
}

async fn send(node: &Node, voter: &Member, request: BarRequest) -> Option<Duration> {
    let view = node.router.view()?;
    if voter.name == view.me() {
        return Some(node.leases.fence(request.id, &request.nodes, request.lift));
    }
    let deadline = after(Instant::now(), node.timeout());
    let call = Call { group: node.address.clone(), version: view.version(), deadline, request };
    let reply = timeout_at(deadline, node.peers.ask(voter, call)).await.ok()?.ok()?;
    (reply.version <= view.version()).then_some(reply.answer)
}

async fn answers(node: &Node, member: &Member, time: Duration) -> bool {
    let known = node.router.routes().placement.as_ref().map(|placement| placement.layout.epoch);
    matches!(node.ask(member, &Request::Poll(known), time).await, Ok(Response::Status(_)))
}

async fn returns(node: &Node, member: &Member) {
    while !answers(node, member, node.timeout()).await {
        sleep(RETRY_INTERVAL).await;
    }
    node.router.change(|routes| routes.unreachable.retain(|name| *name != member.name));
}
