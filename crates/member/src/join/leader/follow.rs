//! Handles requests to follow a leader.

use std::sync::Arc;
use std::time::Duration;

use groupcache_control::configuration::{immutable_change, is_equivalent};
use groupcache_control::leader as election;
use groupcache_proto::cluster::{FollowRequest, FollowResponse, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::{Member, Snapshot, Version};
use tokio::time::Instant;

use crate::join::leader::Leader;
use crate::join::leader::bootstrap;
use crate::join::leader::liveness::is_alive;
use crate::membership::{AdoptedSnapshot, Outcome};

/// After this long without a lease, this node assumes that its ring has lost its quorum, and will join any other.
const CUT_OFF_AFTER: Duration = Duration::from_secs(10);

/// The leader that this process follows.
#[derive(Clone, Debug)]
pub(super) struct FollowedLeader {
    /// 0: none yet.
    pub(super) epoch: u64,
    uid: String,
    /// When this process last held a read lease.
    last_served: Instant,
    /// When this process was last asked to follow a legitimate leader.
    pub(super) last_asked: Instant,
    /// The uid of the leader that sent the last snapshot, and its version. A leader sends only what it has adopted.
    pub(super) last_sent: Option<(String, Version)>,
}

impl FollowedLeader {
    pub(super) fn none(now: Instant) -> Self {
        FollowedLeader { epoch: 0, uid: String::new(), last_served: now, last_asked: now, last_sent: None }
    }

    pub(super) fn note_serving(&mut self, serves: bool, now: Instant) {
        if serves {
            self.last_served = now;
        }
    }

    /// A process follows one leader per epoch, and none of an earlier epoch.
    fn may_follow(&self, epoch: u64, uid: &str) -> bool {
        epoch > self.epoch || (epoch == self.epoch && epoch > 0 && self.uid == uid)
    }
}

/// Follows the caller if this process agrees that it should be the leader. Returns the status of this process.
pub fn handle(leader: &Leader, request: FollowRequest) -> FollowResponse {
    let name = request.caller.map(|caller| caller.node).unwrap_or_default();
    let offered = request.snapshot.as_ref().and_then(parse);
    let should_write = should_write(leader, &name, &request.pod_uid, offered.as_ref());
    if should_write {
        leader.following.lock().last_asked = Instant::now();
    }
    let follows = should_write && try_follow(leader, request.epoch, &request.pod_uid);
    let faults = match request.snapshot.filter(|_| follows) {
        Some(signed) => adopt(leader, signed, offered.as_ref()),
        None => Vec::new(),
    };
    if let Some(offered) = offered.filter(|_| follows && faults.is_empty()) {
        leader.following.lock().last_sent = Some((request.pod_uid, offered.version()));
    }
    status(leader, follows, faults)
}

/// Follows the process with this uid, unless this process already follows another one in this epoch or a later one.
pub(super) fn try_follow(leader: &Leader, epoch: u64, uid: &str) -> bool {
    let mut following = leader.following.lock();
    let is_allowed = following.may_follow(epoch, uid);
    if is_allowed {
        following.epoch = epoch;
        following.uid = uid.to_owned();
        // Must precede the response that reports the current version: from then on, no snapshot of an earlier
        // leader may be adopted.
        leader.membership.follow(epoch);
    }
    is_allowed
}

fn should_write(leader: &Leader, name: &str, uid: &str, offered: Option<&Snapshot>) -> bool {
    let alive = leader.alive.borrow().clone();
    let is_caller = |member: &Member| member.name == name && member.pod_uid == uid;
    let writes =
        |ring: &Snapshot| election::leader(ring, |member| is_alive(member, &alive)).is_some_and(is_caller);
    match (leader.membership.ring(), offered) {
        (None, None) => {
            let bootstrapper = bootstrap::bootstrapper(&alive, &leader.seeds.borrow());
            let is_bootstrapper = |id| alive.iter().any(|process| process.id == id && process.uid() == uid);
            bootstrapper.is_some_and(|id| is_bootstrapper(*id)) && bootstrap::may_bootstrap(leader, &alive)
        }
        (None, Some(ring)) => writes(ring),
        (Some(own_ring), None) => writes(own_ring.view.snapshot()),
        (Some(own_ring), Some(ring)) => {
            let own_ring = own_ring.view.snapshot();
            if own_ring.cluster_uid() == ring.cluster_uid() {
                // The offered snapshot may make another process the leader.
                return writes(own_ring) || (ring.version() > own_ring.version() && writes(ring));
            }
            let is_cut_off = leader.following.lock().last_served.elapsed() >= CUT_OFF_AFTER;
            writes(ring) && (is_cut_off || election::outranks(ring, own_ring))
        }
    }
}

/// Adopts the leader's snapshot. Returns its errors if it is invalid.
fn adopt(leader: &Leader, signed: SignedSnapshot, offered: Option<&Snapshot>) -> Vec<String> {
    let ring = leader.membership.ring();
    let is_of_another = ring
        .zip(offered)
        .is_some_and(|(mine, theirs)| mine.view.snapshot().cluster_uid() != theirs.cluster_uid());
    // This node stays in its ring until it can adopt the other one's snapshot: its ring may need it for a majority.
    match leader.membership.offer_of_any_ring(signed) {
        Outcome::Refused(faults) => return faults,
        Outcome::Adopted if is_of_another => {
            tracing::warn!("two rings have met, and this node moves to the larger one: it drops its entries");
        }
        _ => {}
    }
    Vec::new()
}

/// The status of this process.
pub(super) fn status(leader: &Leader, follows: bool, faults: Vec<String>) -> FollowResponse {
    let following = leader.following.lock().clone();
    let ring = leader.membership.ring();
    let in_force = leader.membership.in_force();
    let local_status = (leader.local_status)();
    // Without a ring, this node's last version tells the bootstrapping process which members are up to date.
    let earlier =
        leader.earlier.as_ref().filter(|_| ring.is_none()).map(|earlier| earlier.snapshot.version());
    let version = leader.membership.version().max(earlier.unwrap_or_default());
    FollowResponse {
        follows,
        epoch: following.epoch,
        writer: following.uid,
        cluster_uid: ring
            .as_ref()
            .map_or_else(String::new, |ring| ring.view.snapshot().cluster_uid().to_owned()),
        version: Some(convert::version_to_wire(version)),
        ring_hash: in_force.map_or(0, |now| now.view.ring_hash()),
        boot: leader.membership.me().boot,
        taking_over: local_status.taking_over,
        draining: local_status.draining,
        configured: leader.own_configuration.is_some(),
        wanted: leader.own_configuration.clone().filter(|own| should_propose(ring.as_ref(), own)),
        faults,
        zone: local_status.zone,
        machine: local_status.machine,
    }
}

/// A change of immutable fields is not proposed, because the leader must not apply it.
fn should_propose(
    ring: Option<&Arc<AdoptedSnapshot>>,
    own: &groupcache_proto::cluster::Configuration,
) -> bool {
    let current = ring.map(|ring| ring.configuration());
    current.is_none_or(|current| !is_equivalent(current, own) && immutable_change(current, own).is_none())
}

fn parse(signed: &SignedSnapshot) -> Option<Snapshot> {
    convert::membership(&convert::open(signed).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: two processes that both write in one epoch, and so two memberships of one version.
    #[test]
    fn a_process_follows_one_leader_per_epoch_and_none_of_an_earlier_one() {
        let mut following = FollowedLeader::none(Instant::now());
        assert!(following.may_follow(3, "a") && !following.may_follow(0, "a"));
        following.epoch = 3;
        following.uid = "a".to_owned();
        assert!(following.may_follow(3, "a") && following.may_follow(4, "b"));
        assert!(!following.may_follow(3, "b") && !following.may_follow(2, "a"));
    }
}
