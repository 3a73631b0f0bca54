//! Decides when a membership has settled, meaning that no node acts on an older one any more (rule G5).
//!
//! A membership settles after its predecessor, once one of these conditions has held continuously for one staleness
//! bound:
//!
//! * All members of the predecessor have adopted it.
//! * A majority of the predecessor's voters have adopted it, and so no longer renew leases under the predecessor.
//!
//! By then every lease under the predecessor has expired. The first condition also needs the wait, because a voter may
//! have renewed a lease just before adopting. See `docs/design/membership.md`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use groupcache_ring::{PreviousMembership, Version};
use tokio::time::Instant;

use crate::ledger::{Ledger, chain, is_valid};
use crate::report::Report;

/// Tracks adopted versions and running waits. A new leader starts empty and waits the full staleness bound again.
#[derive(Clone, Debug, Default)]
pub struct SettlementTracker {
    /// The newest version that each pod has reported. It never decreases, because a node persists its membership across
    /// container restarts.
    adopted: HashMap<String, Version>,
    /// When enough nodes had first adopted each membership.
    since: BTreeMap<Version, Instant>,
}

/// The input for [`SettlementTracker::update`].
#[derive(Clone, Copy, Debug)]
pub struct SettleInput<'a> {
    /// The current time.
    pub now: Instant,
    /// The ledger.
    pub ledger: &'a Ledger,
    /// The last report of each node, by pod uid.
    pub reports: &'a HashMap<String, Report>,
    /// The uids of all existing pods and endpoints.
    ///
    /// A member without a pod counts as having adopted everything, because a terminated process serves nothing.
    /// Kubernetes removes a pod from the API only after its containers have stopped. A user who force-deletes a pod is
    /// responsible for ensuring that.
    pub alive: &'a HashSet<String>,
}

/// The settled version, and what the next one waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// The newest settled version.
    pub settled: Version,
    /// What the next membership waits for; `None` if the current one is settled.
    pub waits: Option<Wait>,
}

/// What a membership waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// These members, or enough of them, must adopt it.
    Adoption {
        /// The membership.
        version: Version,
        /// The names of the members.
        by: Vec<String>,
    },
    /// The staleness bound must pass.
    Bound {
        /// The membership.
        version: Version,
        /// The staleness bound.
        bound: Duration,
        /// The remaining time.
        left: Duration,
    },
}

/// The predecessor of a membership.
#[derive(Clone, Copy, Debug)]
enum Predecessor<'a> {
    Known(&'a PreviousMembership),
    /// No member could cache in it, so there are no leases to wait for.
    WithoutCachingMembers,
    /// It was lost with the ledger. The current members are used instead.
    Lost,
}

impl SettlementTracker {
    /// Records the reports, and returns the settled version.
    pub fn update(&mut self, input: &SettleInput<'_>) -> Settlement {
        let chain = chain::memberships(input.ledger);
        self.note_adopted(input, &chain);
        let recorded = input.ledger.snapshot.settled();
        let mut settlement = Settlement { settled: recorded, waits: None };
        for (position, membership) in chain.iter().enumerate() {
            if membership.version <= recorded {
                continue;
            }
            let predecessor = match position.checked_sub(1) {
                Some(position) => Predecessor::Known(&chain[position]),
                None if recorded > Version::PROVISIONAL => Predecessor::WithoutCachingMembers,
                None => Predecessor::Lost,
            };
            // The waits of several memberships run concurrently, but a membership never settles before its predecessor.
            let wait = self.wait(input, predecessor, membership);
            match (wait, &settlement.waits) {
                (_, Some(_)) => {}
                (None, None) => settlement.settled = membership.version,
                (wait, None) => settlement.waits = wait,
            }
        }
        settlement
    }

    /// Records that a pod has adopted a version.
    pub fn note(&mut self, uid: &str, version: Version) {
        let adopted = self.adopted.entry(uid.to_owned()).or_default();
        *adopted = version.max(*adopted);
    }

    /// Records adopted versions, and forgets nodes and memberships that are no longer in effect.
    fn note_adopted(&mut self, input: &SettleInput<'_>, chain: &[PreviousMembership]) {
        for (uid, report) in input.reports {
            if let Some(applied) = report.applied.filter(|applied| is_valid(applied.version)) {
                self.note(uid, applied.version);
            }
        }
        let members: HashSet<&str> =
            chain.iter().flat_map(|m| &m.members).map(|member| member.pod_uid.as_str()).collect();
        self.adopted.retain(|uid, _| members.contains(uid.as_str()));
        self.since.retain(|version, _| chain.iter().any(|membership| membership.version == *version));
    }

    /// What the membership waits for; `None` if it may settle.
    fn wait(
        &mut self,
        input: &SettleInput<'_>,
        predecessor: Predecessor<'_>,
        membership: &PreviousMembership,
    ) -> Option<Wait> {
        let version = membership.version;
        let former = if let Predecessor::Known(previous) = predecessor { previous } else { membership };
        let has_adopted = |uid: &String| {
            let reported = self.adopted.get(uid).is_some_and(|adopted| *adopted >= version);
            reported || !input.alive.contains(uid)
        };
        let behind: Vec<&str> =
            former.members.iter().filter(|m| !has_adopted(&m.pod_uid)).map(|m| m.name.as_str()).collect();
        let all_adopted = behind.is_empty();
        if all_adopted && matches!(predecessor, Predecessor::WithoutCachingMembers) {
            return None;
        }
        let enough = match predecessor {
            _ if former.majority() > 0 => {
                let late = former.voters.iter().filter(|name| behind.contains(&name.as_str())).count();
                former.voters.len() - late >= former.majority()
            }
            // Neither membership has voters. After the bound, each node has the newer one or is partitioned.
            Predecessor::WithoutCachingMembers => true,
            Predecessor::Lost => behind.len() * 2 < former.members.len(),
            Predecessor::Known(_) => false,
        };
        if !all_adopted && !enough {
            self.since.remove(&version);
            return Some(Wait::Adoption { version, by: behind.into_iter().map(str::to_owned).collect() });
        }
        let bound = input.ledger.longest_bound;
        let end = *self.since.entry(version).or_insert(input.now) + bound;
        let left = end.saturating_duration_since(input.now);
        (!left.is_zero()).then_some(Wait::Bound { version, bound, left })
    }
}

impl Settlement {
    /// When the next update is due even if nothing changes.
    #[must_use]
    pub fn recheck_after(&self) -> Option<Duration> {
        match self.waits {
            Some(Wait::Bound { left, .. }) => Some(left),
            _ => None,
        }
    }
}

impl fmt::Display for Wait {
    /// The status text. It omits the remaining time, which would make the status change continuously.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Wait::Adoption { version, by } => write!(f, "waiting for {} to adopt {version}", by.join(", ")),
            Wait::Bound { version, bound, .. } => {
                write!(
                    f,
                    "waiting for the staleness bound of {} s to pass since {version}",
                    bound.as_secs()
                )?;
                write!(f, " was adopted")
            }
        }
    }
}

#[cfg(test)]
mod tests;
