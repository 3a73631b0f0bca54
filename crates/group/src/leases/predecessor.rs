//! Asks the voters whether an earlier process of this node holds a lease. If not, no write waits for its clients (N8).
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use groupcache_cluster::fencing::reachable_voters;
use groupcache_cluster::peer::{Call, HeartbeatRequest};
use groupcache_cluster::view::View;
use groupcache_ring::{Member, Version};
use tokio::time::{Instant, timeout};

use crate::groups::Groups;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks until the voters rule out such a lease, or the leases of its clients have expired anyway.
pub async fn rule_out(groups: Arc<Groups>) {
    let lender = groups.lender();
    let mut adopted = groups.subscribe();
    while lender.predecessor_leases().is_some() {
        adopted.borrow_and_update();
        if lender.lends()
            && let Some(view) = groups.view()
            && is_ruled_out(&groups, &view).await
        {
            return lender.rule_out_predecessor();
        }
        let _ = timeout(RETRY_INTERVAL, adopted.changed()).await;
    }
}

/// True if so many voters have no renewal for a predecessor that it lacks a majority in every membership in effect.
async fn is_ruled_out(groups: &Groups, view: &View) -> bool {
    let voters = reachable_voters(view.in_effect(), &BTreeSet::from([view.me().to_owned()]));
    let mut answers: FuturesUnordered<_> = voters.iter().map(|voter| ask(groups, view, voter)).collect();
    let mut without_renewal = BTreeSet::new();
    while let Some(voter) = answers.next().await {
        without_renewal.extend(voter);
        let is_blocked = view.unsettled().iter().all(|membership| {
            let voters = membership.voters.iter().filter(|voter| without_renewal.contains(voter));
            !membership.voters.is_empty() && voters.count() >= membership.blocking()
        });
        if is_blocked {
            return true;
        }
    }
    false
}

/// Returns the voter's name if it rules out a predecessor.
async fn ask<'a>(groups: &Groups, view: &View, voter: &'a Member) -> Option<&'a String> {
    let deadline = Instant::now() + CALL_TIMEOUT;
    // A heartbeat of this version gets no renewal, for which Removes that fence this node would have to wait.
    let version = Version::PROVISIONAL;
    let call = Call { group: "".into(), version, deadline, request: HeartbeatRequest::default() };
    let reply = groups.peers().ask(voter, call).await.ok()?;
    // A newer membership may have voters that this node does not know.
    (reply.answer.rules_out_predecessor && reply.version <= view.version()).then_some(&voter.name)
}
