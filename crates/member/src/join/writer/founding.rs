//! Founds a ring: writes the first membership, when no living process belongs to a ring with a writer.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

use crate::join::gossip::process::Process;
use crate::join::gossip::seeds::Seeds;
use groupcache_control::ledger::ObservedVersions;
use groupcache_control::writer::has_lost_majority;
use groupcache_proto::cluster::FollowResponse;
use groupcache_proto::convert;
use groupcache_ring::{Snapshot, Version};
use tokio::time::Instant;

use crate::join::writer::liveness::has_ended;
use crate::join::writer::observation::Statuses;
use crate::join::writer::state::{Founding, WriterState};
use crate::join::writer::{ACTIVE_PAUSE, Writer};

/// Waiting time before founding, in which the members of an existing ring can be heard. They call lost members every
/// second.
const MIN_WAIT: Duration = Duration::from_secs(3);
/// Waiting time if some processes belong to a ring: its writer should ask this process to follow, which it does every
/// second. The same if some do not respond.
const MIN_WAIT_FOR_WRITER: Duration = Duration::from_secs(10);

/// After this time without a request to follow, no process at the addresses to join from considers itself the founder.
const FOUNDER_SILENCE: Duration = Duration::from_secs(5);

/// The living processes at the addresses to join from.
pub(super) fn at_seeds<'a>(alive: &'a [Process], seeds: &Seeds) -> impl Iterator<Item = &'a Process> {
    alive.iter().filter(|process| seeds.addresses.contains(&process.address))
}

/// The id of the process that founds the ring: of those at the addresses to join from, the first by name.
pub(super) fn founder<'a>(alive: &'a [Process], seeds: &Seeds) -> Option<&'a u64> {
    let first = at_seeds(alive, seeds).min_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
    first.map(|process| &process.id)
}

/// The last membership that a node knew before it restarted, from its file.
#[derive(Clone, Debug)]
pub struct EarlierRing {
    /// The membership.
    pub snapshot: Snapshot,
    /// The file.
    pub file: PathBuf,
}

impl Writer {
    /// False while the ring of this node before its restart may go on without it. A second one would accept changes
    /// that are lost when the two meet.
    pub(super) fn may_begin(&self, alive: &[Process]) -> bool {
        self.silent_ring(alive).is_none()
    }

    /// The ring of this node before its restart, while most of its members may still run, but do not respond.
    pub(super) fn silent_ring(&self, alive: &[Process]) -> Option<&EarlierRing> {
        let earlier = self.earlier.as_ref().filter(|_| self.membership.in_force().is_none())?;
        (!has_lost_majority(&earlier.snapshot, |member| has_ended(member, alive))).then_some(earlier)
    }

    /// The addresses whose processes may found a ring: those to join from.
    ///
    /// Processes that list only each other would all wait for another founder. So this one adds itself if most of them
    /// are alive, and none has asked it to follow for some time. If their lists do not name it, they do not follow it.
    pub(super) fn founding_seeds(&self, alive: &[Process]) -> Seeds {
        let seeds = self.seeds.borrow().clone();
        let mut with_me = seeds.clone();
        with_me.addresses.insert(self.me.address);
        let are_most_alive = at_seeds(alive, &with_me).count() * 2 > with_me.count();
        let is_asked = self.following.lock().last_asked.elapsed() < FOUNDER_SILENCE;
        // Before the names are looked up, the list is empty.
        if seeds.count() > 0 && are_most_alive && !is_asked { with_me } else { seeds }
    }

    /// The uids of the processes that begin as Joining in a ring after an earlier one, and so drop their entries. The
    /// others own keys at once, and keep their groups without a loader.
    ///
    /// A process that lacks the last membership of the earlier ring was cut off, and would bring back old values. If
    /// that is the founder, all begin as Joining: processes follow only the first owner.
    pub(super) fn outdated(&self, statuses: &Statuses) -> HashSet<String> {
        let version = |status: &FollowResponse| convert::version(status.version.as_ref());
        let last = statuses.values().map(version).max().unwrap_or_default();
        let has_entries = self.membership.in_force().is_some_and(|ring| ring.view.may_keep());
        let is_founder_outdated = has_entries && self.membership.version() < last;
        let is_outdated = |uid: &str, status: &FollowResponse| {
            is_founder_outdated || (uid != self.me.uid() && status.ring_hash != 0 && version(status) < last)
        };
        statuses.iter().filter(|(uid, status)| is_outdated(uid, status)).map(|(uid, _)| uid.clone()).collect()
    }

    /// Asks all processes to follow, and writes the first membership once most of the addresses to join from follow,
    /// and no ring with a writer has been heard of. Returns the pause until the next round.
    pub(super) async fn found_ring(&self, alive: &[Process], state: &mut WriterState) -> Duration {
        self.request_followers(None, alive, state).await;
        let seeds = self.founding_seeds(alive);
        let me = self.me.uid();
        let follows = |process: &&Process| state.is_followed_by(&process.uid(), &me);
        let following = at_seeds(alive, &seeds).filter(follows).count();
        if following * 2 <= seeds.count() {
            state.founding = None;
            return ACTIVE_PAUSE;
        }
        let new_founding = || Founding {
            since: Instant::now(),
            cluster_uid: format!("ring-{:016x}", rand::random::<u64>()),
        };
        let founding = state.founding.get_or_insert_with(new_founding).clone();
        let is_ring_known = state.statuses.values().any(|status| !status.cluster_uid.is_empty());
        // A process that is not in the first membership drops its entries, which may be the only ones that are left.
        let is_one_late = !alive.iter().all(|process| state.statuses.contains_key(&process.uid()));
        if founding.since.elapsed()
            < if is_ring_known || is_one_late { MIN_WAIT_FOR_WRITER } else { MIN_WAIT }
        {
            return ACTIVE_PAUSE;
        }
        // Processes may still have versions of an earlier ring: the new one starts above them.
        let before = match state.epoch {
            0 | 1 => Version::PROVISIONAL,
            epoch => Version::new(epoch - 1, 1),
        };
        let known = ObservedVersions { status: before, ..ObservedVersions::default() };
        tracing::info!(
            ring = founding.cluster_uid,
            "founding a ring, because no living process belongs to one with a writer"
        );
        self.write_next(founding.cluster_uid, None, known, alive, state)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn only_a_process_at_an_address_to_join_from_founds_a_ring() {
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let processes = [Process::new("a", at(1)), Process::new("b", at(2)), Process::new("c", at(3))];
        assert_eq!(founder(&processes, &[at(2), at(3)].into_iter().collect()), Some(&processes[1].id));
        assert_eq!(founder(&processes, &[at(4)].into_iter().collect()), None);
    }
}
