//! Decides which process may bootstrap a ring when no live process belongs to one with a leader.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

use crate::join::gossip::process::Process;
use crate::join::gossip::seeds::Seeds;
use groupcache_control::leader::has_lost_majority;
use groupcache_proto::cluster::FollowResponse;
use groupcache_proto::convert;
use groupcache_ring::Snapshot;

use crate::join::leader::Leader;
use crate::join::leader::liveness::has_ended;
use crate::join::leader::observation::Statuses;

/// After this long without a request to follow, this process assumes that no seed is bootstrapping a ring.
const BOOTSTRAPPER_TIMEOUT: Duration = Duration::from_secs(5);

/// The live processes at seed addresses.
pub(super) fn at_seeds<'a>(alive: &'a [Process], seeds: &Seeds) -> impl Iterator<Item = &'a Process> {
    alive.iter().filter(|process| seeds.addresses.contains(&process.address))
}

/// The id of the process that bootstraps the ring: the live seed whose name sorts first.
pub(super) fn bootstrapper<'a>(alive: &'a [Process], seeds: &Seeds) -> Option<&'a u64> {
    let first = at_seeds(alive, seeds).min_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
    first.map(|process| &process.id)
}

/// The last membership that a node recorded before it restarted.
#[derive(Clone, Debug)]
pub struct EarlierRing {
    /// The membership.
    pub snapshot: Snapshot,
    /// The file.
    pub file: PathBuf,
}

/// False while this node's ring from before its restart may still be running. A second ring would accept writes
/// that are lost when the two meet.
pub(super) fn may_bootstrap(leader: &Leader, alive: &[Process]) -> bool {
    unresponsive_ring(leader, alive).is_none()
}

/// This node's ring from before its restart, while most of its members are unresponsive but may still be running.
pub(super) fn unresponsive_ring<'a>(leader: &'a Leader, alive: &[Process]) -> Option<&'a EarlierRing> {
    let earlier = leader.earlier.as_ref().filter(|_| leader.membership.in_force().is_none())?;
    (!has_lost_majority(&earlier.snapshot, |member| has_ended(member, alive))).then_some(earlier)
}

/// The addresses whose processes may bootstrap a ring: the seeds.
///
/// Processes that list only each other would all wait for someone else to bootstrap. This process therefore adds
/// itself if most seeds are alive and none has asked it to follow for a while. They do not follow it unless their
/// own lists include it.
pub(super) fn seeds(leader: &Leader, alive: &[Process]) -> Seeds {
    let seeds = leader.seeds.borrow().clone();
    let mut with_me = seeds.clone();
    with_me.addresses.insert(leader.me.address);
    let are_most_alive = at_seeds(alive, &with_me).count() * 2 > with_me.count();
    let is_asked = leader.following.lock().last_asked.elapsed() < BOOTSTRAPPER_TIMEOUT;
    // Before the names are looked up, the list is empty.
    if seeds.count() > 0 && are_most_alive && !is_asked { with_me } else { seeds }
}

/// The uids of the processes that start as Joining when a ring replaces an earlier one, and so drop their entries.
/// The others own keys immediately and keep their key-value groups.
///
/// A process that lacks the earlier ring's last membership was partitioned, and would bring back old values. If
/// that is the bootstrapping process, all start as Joining, because processes follow only the first owner.
pub(super) fn outdated(leader: &Leader, statuses: &Statuses) -> HashSet<String> {
    let version = |status: &FollowResponse| convert::version(status.version.as_ref());
    let last = statuses.values().map(version).max().unwrap_or_default();
    let has_entries = leader.membership.in_force().is_some_and(|ring| ring.view.may_keep());
    let is_bootstrapper_outdated = has_entries && leader.membership.version() < last;
    let is_outdated = |uid: &str, status: &FollowResponse| {
        is_bootstrapper_outdated
            || (uid != leader.me.uid() && status.ring_hash != 0 && version(status) < last)
    };
    statuses.iter().filter(|(uid, status)| is_outdated(uid, status)).map(|(uid, _)| uid.clone()).collect()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn only_a_process_at_a_seed_address_bootstraps_a_ring() {
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let processes = [Process::new("a", at(1)), Process::new("b", at(2)), Process::new("c", at(3))];
        assert_eq!(bootstrapper(&processes, &[at(2), at(3)].into_iter().collect()), Some(&processes[1].id));
        assert_eq!(bootstrapper(&processes, &[at(4)].into_iter().collect()), None);
    }
}
