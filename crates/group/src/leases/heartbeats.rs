//! Sends the heartbeats that renew this node's lease, and drops its copies when the lease expires.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_ring::{Member, Version};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::groups::Groups;
use groupcache_cluster::peer::{Call, HeartbeatOutcome, HeartbeatRequest, Reply};
use groupcache_cluster::rules;

/// Heartbeats in one staleness bound. Copies are dropped only if almost that many are lost in a row.
const HEARTBEATS_PER_BOUND: u32 = 6;

/// The interval while this node has no lease.
const EAGER_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest interval, however small the bound is.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// Sends heartbeats until it is dropped.
pub async fn renew_forever(groups: Arc<Groups>) {
    let mut adopted = groups.subscribe();
    let mut pending = PendingHeartbeats::default();
    loop {
        adopted.borrow_and_update();
        send_heartbeats(&groups, &mut pending);
        let leases = groups.leases();
        let serves = leases.serves(leases.clock().now());
        let regular = (leases.bound() / HEARTBEATS_PER_BOUND).max(MIN_INTERVAL);
        let wait = if serves { regular } else { regular.min(EAGER_INTERVAL) };
        // Wakes up as soon as the lease expires, which is when a group starts serving stale copies.
        let time_left =
            leases.covered_until().map(|until| until.saturating_duration_since(leases.clock().now()));
        let wait = time_left.map_or(wait, |time_left| wait.min(time_left));
        tokio::select! {
            biased;
            changed = adopted.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            () = tokio::time::sleep(wait) => groups.expire_if_due(),
        }
    }
}

/// The heartbeats that have no answer yet, by voter, with their terms. Each voter gets one at a time.
type PendingHeartbeats = BTreeMap<String, (u64, AbortOnDropHandle<()>)>;

fn send_heartbeats(groups: &Arc<Groups>, pending: &mut PendingHeartbeats) {
    let (Some(plan), Some(view)) = (groups.leases().heartbeat_plan(), groups.view()) else {
        pending.clear();
        return;
    };
    pending.retain(|name, _| plan.grantors.iter().any(|voter| voter.name == *name));
    let term = plan.term;
    for voter in plan.grantors {
        if voter.name == view.me() {
            groups.renew_own_lease(term);
            continue;
        }
        let previous = pending.get(&voter.name);
        if !previous.is_some_and(|(previous_term, beat)| *previous_term == term && !beat.is_finished()) {
            let name = voter.name.clone();
            let beat = tokio::spawn(send_heartbeat(groups.clone(), voter, term, plan.version));
            pending.insert(name, (term, AbortOnDropHandle::new(beat)));
        }
    }
}

/// Sends one heartbeat. The renewal counts from the time of sending (G3), so the clock is read first.
async fn send_heartbeat(groups: Arc<Groups>, voter: Member, term: u64, version: Version) {
    let leases = groups.leases();
    let bound = leases.bound();
    let sent = leases.clock().now();
    let deadline = Instant::now() + bound / 2;
    let beat = Call { group: "".into(), version, deadline, request: HeartbeatRequest };
    match groups.peers().ask(&voter, beat).await {
        Ok(Reply { answer: reply, .. }) => {
            if let Some(uptime) = reply.uptime {
                groups.check_clock(&voter.name, uptime, sent);
            }
            match reply.outcome {
                // The shorter of both nodes' bounds, because the bound may just be changing at one of them.
                HeartbeatOutcome::Granted(length) => {
                    let sent = rules::lease_runs_from(sent, || leases.clock().now());
                    groups.granted(&voter.name, term, sent, length.min(bound));
                }
                HeartbeatOutcome::Barred => leases.revoke_lease(&voter.name),
                outcome => tracing::debug!(voter = voter.name, ?outcome, "lease not renewed"),
            }
        }
        Err(error) => tracing::debug!(voter = voter.name, %error, "heartbeat failed"),
    }
}
