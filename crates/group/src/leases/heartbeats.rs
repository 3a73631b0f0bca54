//! Sends the heartbeats that renew this node's lease, and suspends its groups when the lease expires.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::leases::Entries;
use groupcache_cluster::peer::{Call, HeartbeatOutcome, HeartbeatReply, HeartbeatRequest};
use groupcache_ring::{Member, Version};
use tokio::time::Instant;

use crate::groups::Groups;
use crate::leases::catch_up::{Progress, read_log};
use groupcache_cluster::rules;

/// Heartbeats in one staleness bound. The lease expires only if almost that many are lost in a row.
const HEARTBEATS_PER_BOUND: u32 = 6;

/// The interval while this node has no lease, or waits for the end of its restriction.
const EAGER_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest interval, however small the bound is.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// Sends heartbeats until it is dropped.
pub async fn renew_forever(groups: Arc<Groups>) {
    let mut adopted = groups.subscribe();
    let mut pending = PendingHeartbeats::default();
    loop {
        adopted.borrow_and_update();
        groups.advance_restriction();
        note_call_delay(&groups);
        send_heartbeats(&groups, &mut pending);
        let leases = groups.leases();
        leases.trim_logs();
        leases.give_up_if_removed(|| drop_suspended_entries(&groups));
        let serves = leases.serves(leases.clock().now());
        let regular = (leases.bound() / HEARTBEATS_PER_BOUND).max(MIN_INTERVAL);
        let wait =
            if serves && !groups.restrictor.is_lifting() { regular } else { regular.min(EAGER_INTERVAL) };
        // Wakes up as soon as the lease expires, which is when a group starts serving stale copies.
        let time_left =
            leases.covered_until().map(|until| until.saturating_duration_since(leases.clock().now()));
        let wait = time_left.map_or(wait, |time_left| wait.min(time_left));
        tokio::select! {
            biased;
            () = drive(&mut pending) => {}
            changed = adopted.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            () = groups.restrictor.wake.notified() => {}
            () = tokio::time::sleep(wait) => groups.expire_if_due(),
        }
    }
}

/// Lets Gets wait longer for a new lease while this node or a voter is short of CPU.
fn note_call_delay(groups: &Groups) {
    let Some(view) = groups.view() else { return };
    let voters = view.others().filter(|member| view.snapshot().voters().contains(&member.name));
    let delay = voters.map(|voter| groups.peers().timeout_extension(voter)).max();
    groups.leases().renewal_wait().set_call_delay(delay.unwrap_or_default());
}

/// Frees the memory of a node that may never get a lease again.
fn drop_suspended_entries(groups: &Groups) {
    for group in groups.all() {
        if let Some(group) = group.read_through() {
            group.regain(Entries::Drop);
        }
    }
}

/// The heartbeats that have no answer yet, by voter, with their terms. Each voter gets one at a time.
type PendingHeartbeats = BTreeMap<String, (u64, BoxFuture<'static, ()>)>;

/// Runs the pending heartbeats, and never returns. Tasks of their own would leave the control thread.
async fn drive(pending: &mut PendingHeartbeats) {
    poll_fn(|cx| {
        pending.retain(|_, (_, heartbeat)| heartbeat.as_mut().poll(cx).is_pending());
        Poll::<()>::Pending
    })
    .await;
}

fn send_heartbeats(groups: &Arc<Groups>, pending: &mut PendingHeartbeats) {
    let (Some(plan), Some(view)) = (groups.leases().heartbeat_plan(), groups.view()) else {
        pending.clear();
        return;
    };
    pending.retain(|name, _| plan.voters.iter().any(|voter| voter.name == *name));
    let term = plan.term;
    for voter in plan.voters {
        if voter.name == view.me() {
            renew_own_lease(groups, view.me(), term, plan.version);
            continue;
        }
        let previous = pending.get(&voter.name);
        if previous.is_none_or(|(previous_term, _)| *previous_term != term) {
            let name = voter.name.clone();
            let beat = Box::pin(send_heartbeat(groups.clone(), voter, term, plan.version));
            pending.insert(name, (term, beat));
        }
    }
}

/// If this node is a voter, renews its own lease under the same rules as for other nodes.
fn renew_own_lease(groups: &Groups, me: &str, term: u64, version: Version) {
    loop {
        let heartbeat = Heartbeat::new(groups, me, term);
        let reply = groups.answer_heartbeat(me.into(), version, heartbeat.request);
        if heartbeat.handle_reply(groups, reply) == Progress::Complete {
            return;
        }
    }
}

/// Sends one heartbeat, and one more for each further page of the voter's log.
async fn send_heartbeat(groups: Arc<Groups>, voter: Member, term: u64, version: Version) {
    loop {
        let heartbeat = Heartbeat::new(&groups, &voter.name, term);
        let deadline = Instant::now() + heartbeat.bound / 2;
        let call = Call { group: "".into(), version, deadline, request: heartbeat.request };
        let reply = match groups.peers().ask(&voter, call).await {
            Ok(reply) => reply.answer,
            Err(error) => return tracing::debug!(voter = voter.name, %error, "heartbeat failed"),
        };
        if let Some(uptime) = reply.uptime {
            groups.check_clock(&voter.name, uptime, heartbeat.sent);
        }
        if heartbeat.handle_reply(&groups, reply) == Progress::Complete {
            return;
        }
    }
}

/// A heartbeat that is about to be sent. The renewal counts from the time of sending (G3), so the clock is read first.
struct Heartbeat<'a> {
    voter: &'a str,
    term: u64,
    sent: Instant,
    bound: Duration,
    request: HeartbeatRequest,
}

impl<'a> Heartbeat<'a> {
    fn new(groups: &Groups, voter: &'a str, term: u64) -> Self {
        let leases = groups.leases();
        let request = HeartbeatRequest { cursor: Some(leases.cursor(voter)), report: leases.restriction() };
        Heartbeat { voter, term, sent: leases.clock().now(), bound: leases.bound(), request }
    }

    fn handle_reply(&self, groups: &Groups, reply: HeartbeatReply) -> Progress {
        let leases = groups.leases();
        match reply.outcome {
            HeartbeatOutcome::Granted(length) => {
                if read_log(groups, self.voter, reply.log) == Progress::Partial {
                    return Progress::Partial;
                }
                let sent = rules::lease_runs_from(self.sent, || leases.clock().now());
                // The shorter of both nodes' bounds, because the bound may just be changing at one of them.
                let length = length.min(self.bound);
                groups.granted(self.voter, self.term, sent, length);
                if reply.confirms_restriction {
                    leases.confirm_restriction(self.voter, self.term, self.request.report, sent + length);
                }
            }
            HeartbeatOutcome::Fenced => leases.revoke_lease(self.voter),
            outcome => tracing::debug!(voter = self.voter, ?outcome, "lease not renewed"),
        }
        Progress::Complete
    }
}
