//! Determines which members are alive, and whether a ring has permanently lost its quorum.

use crate::join::gossip::process::Process;
use groupcache_control::leader;
use groupcache_ring::{Member, Snapshot, State};
use tokio::time::sleep;

use crate::join::leader::{ACTIVE_PAUSE, Leader};

impl Leader {
    /// Leaves the ring if it has permanently lost its quorum.
    pub(super) fn leave_if_over(&self, ring: &Snapshot, alive: &[Process]) -> bool {
        let is_over = leader::has_lost_majority(ring, |member| has_ended(member, alive));
        if is_over {
            tracing::warn!(
                "this ring has ended, because a majority of its voters have terminated; bootstrapping a new ring"
            );
            self.membership.leave();
        }
        is_over
    }

    /// Waits until the others have a quorum without this process, which is leaving. If it left while it is the only
    /// voter of a membership in effect, they would wait for it forever.
    pub async fn wait_for_quorum_without_me(&self) {
        while let Some(ring) = self.membership.ring() {
            let alive = self.alive.borrow().clone();
            let me = self.me.uid();
            let stays = |member: &Member| member.pod_uid != me && is_alive(member, &alive);
            let is_owner = ring.view.my_state() == Some(State::Active);
            let can_leave = !is_owner && leader::has_majority(ring.view.snapshot(), stays);
            if can_leave || !ring.view.snapshot().members().iter().any(stays) {
                return;
            }
            sleep(ACTIVE_PAUSE).await;
        }
    }
}

pub(super) fn is_alive(member: &Member, alive: &[Process]) -> bool {
    alive.iter().any(|process| process.uid() == member.pod_uid)
}

/// Whether the member's process counts as terminated, because another process has taken its name or address. An
/// unresponsive process may only be partitioned.
pub(super) fn has_ended(member: &Member, alive: &[Process]) -> bool {
    let has_successor = alive.iter().any(|process| process.name == member.name);
    !is_alive(member, alive) && (has_successor || is_address_taken(member, alive))
}

/// Whether another process listens at the member's address, which only one can do at a time.
pub(super) fn is_address_taken(member: &Member, alive: &[Process]) -> bool {
    !is_alive(member, alive) && alive.iter().any(|process| process.address.to_string() == member.address)
}
