//! Asks voters to stop renewing the leases of unreachable nodes, for a Remove (R2) or a key-value round (L1).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_ring::Member;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::leases::Leases;
use crate::peer::{Call, FenceRequest, PeerError, Peers, RemoveId, Reply};
use crate::view::{MembershipsInEffect, View};

/// The timeout for unfencing. A failure is harmless, because a fence soon expires by itself.
const UNFENCE_TIMEOUT: Duration = Duration::from_secs(1);

/// A voter's answer: how long its last renewal to any of the fenced nodes may still be valid.
pub type FenceReply = Result<Reply<Duration>, PeerError>;

/// Sets and removes the fences of one Remove or round.
pub struct FenceClient {
    /// Voters keep the fences of each id apart.
    pub id: RemoveId,
    /// This node's view.
    pub view: Arc<View>,
    /// The interface to the other voters.
    pub peers: Arc<dyn Peers>,
    /// This node's own state as a voter.
    pub leases: Arc<Leases>,
}

impl FenceClient {
    /// Asks a voter to fence the nodes. If it is this node, that happens before the future is polled.
    pub fn fence(
        &self,
        voter: &Arc<Member>,
        nodes: &Arc<[String]>,
        deadline: Instant,
    ) -> BoxFuture<'static, FenceReply> {
        self.send(voter, FenceRequest { id: self.id, nodes: nodes.clone(), unfence: false }, deadline)
    }

    /// Asks a voter to remove its fence on the nodes, without waiting for it.
    pub fn unfence(&self, voter: &Arc<Member>, nodes: &Arc<[String]>) {
        let Ok(runtime) = Handle::try_current() else { return };
        let request = FenceRequest { id: self.id, nodes: nodes.clone(), unfence: true };
        runtime.spawn(self.send(voter, request, Instant::now() + UNFENCE_TIMEOUT));
    }

    fn send(
        &self,
        voter: &Arc<Member>,
        request: FenceRequest,
        deadline: Instant,
    ) -> BoxFuture<'static, FenceReply> {
        let version = self.view.version();
        if voter.name == self.view.me() {
            let answer = self.leases.fence(request.id, &request.nodes, request.unfence);
            return Box::pin(std::future::ready(Ok(Reply { version, answer })));
        }
        let peers = self.peers.clone();
        let voter = voter.clone();
        // A lease covers all groups of a node.
        let call = Call { group: "".into(), version, deadline, request };
        Box::pin(async move { peers.ask(&voter, call).await })
    }
}

/// The voters of all memberships in effect except the unreachable ones, in order of their names.
#[must_use]
pub fn reachable_voters(in_effect: &MembershipsInEffect, unreachable: &BTreeSet<String>) -> Vec<Arc<Member>> {
    let memberships = &in_effect.previous_memberships;
    let is_voter = |name: &String| memberships.iter().any(|membership| membership.voters.contains(name));
    let members = in_effect.members.values();
    members.filter(|member| is_voter(&member.name) && !unreachable.contains(&member.name)).cloned().collect()
}
