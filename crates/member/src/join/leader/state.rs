//! The state of a leader between two rounds.

use std::collections::HashMap;
use std::time::Duration;

use groupcache_control::ledger::Ledger;
use groupcache_control::ledger::settle::SettlementTracker;
use groupcache_control::roster::RosterTimers;
use groupcache_proto::convert;
use groupcache_ring::{Member, Snapshot, Version};
use tokio::time::Instant;

use crate::join::leader::observation::Statuses;

/// A ring that is being bootstrapped.
#[derive(Clone, Debug)]
pub(super) struct Bootstrap {
    pub(super) since: Instant,
    pub(super) cluster_uid: String,
}

/// The leader's state between rounds. A new leader starts without it, which restarts some timers.
#[derive(Default)]
pub(super) struct LeaderState {
    /// The epoch in which this process writes; 0: not chosen yet.
    pub(super) epoch: u64,
    /// The status of all processes in the last round, including this one.
    pub(super) statuses: Statuses,
    pub(super) bootstrap: Option<Bootstrap>,
    /// The membership that this process has written last.
    pub(super) ledger: Option<Ledger>,
    pub(super) settling: SettlementTracker,
    pub(super) timers: RosterTimers,
    /// When members became unresponsive, by uid.
    pub(super) unresponsive: HashMap<String, Instant>,
    /// A membership newer than this process's, which another process has adopted.
    pub(super) later: Option<Snapshot>,
    /// When this leader lost its majority.
    pub(super) blocked_since: Option<Instant>,
    /// The first version of the current members, and when this leader learned of it.
    pub(super) members_since: Option<(Version, Instant)>,
}

impl LeaderState {
    /// The newest known membership of the ring of `in_force`.
    pub(super) fn newest_of<'a>(&'a self, in_force: &'a Snapshot) -> &'a Snapshot {
        let later = self.later.as_ref().filter(|later| {
            later.cluster_uid() == in_force.cluster_uid() && later.version() > in_force.version()
        });
        later.unwrap_or(in_force)
    }

    /// Whether the members have been stable for one purge timeout. Until then a new process may not peek at other
    /// nodes' entries (K4), so as an owner it would reload its keys.
    pub(super) fn are_first_windows_closed(&mut self, ledger: &Ledger, now: Instant) -> bool {
        let known = self.members_since.filter(|(version, _)| *version == ledger.membership_since);
        let (_, since) = *self.members_since.insert(known.unwrap_or((ledger.membership_since, now)));
        now >= since + Duration::from_millis(ledger.configuration.purge_timeout_ms)
    }

    /// Whether this process has written that version.
    pub(super) fn wrote(&self, version: Version) -> bool {
        self.ledger.as_ref().is_some_and(|ledger| ledger.version() == version)
    }

    /// The version that this process has written last in the current epoch.
    pub(super) fn written(&self) -> Option<Version> {
        self.ledger.as_ref().map(Ledger::version).filter(|version| version.epoch == self.epoch)
    }

    /// Whether the process follows `leader` in the current epoch. Promises of earlier epochs do not count.
    pub(super) fn is_followed_by(&self, uid: &str, leader: &str) -> bool {
        let status = self.statuses.get(uid);
        status.is_some_and(|status| status.follows && status.epoch == self.epoch && status.writer == leader)
    }

    /// Whether the member has this version, or a later one.
    pub(super) fn has(&self, member: &Member, version: Version) -> bool {
        let status = self.statuses.get(&member.pod_uid);
        status.is_some_and(|status| convert::version(status.version.as_ref()) >= version)
    }
}

#[cfg(test)]
mod tests {
    use groupcache_proto::cluster::FollowResponse;

    use super::*;

    /// Catches: a leader that counts promises of an earlier epoch, although another process may write in this one.
    #[test]
    fn only_promises_of_this_epoch_to_this_leader_count() {
        let status = |epoch, leader: &str| FollowResponse {
            follows: true,
            epoch,
            writer: leader.to_owned(),
            ..FollowResponse::default()
        };
        let statuses = [("a", status(3, "me")), ("b", status(2, "me")), ("c", status(3, "another"))];
        let statuses = statuses.into_iter().map(|(uid, status)| (uid.to_owned(), status)).collect();
        let state = LeaderState { epoch: 3, statuses, ..LeaderState::default() };
        let followed = ["a", "b", "c", "d"].map(|uid| state.is_followed_by(uid, "me"));
        assert_eq!(followed, [true, false, false, false]);
    }
}
