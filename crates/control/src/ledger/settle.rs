//! Decides when a membership is settled, so that no node acts by an older one any more (rule G5). Pure.
//!
//! A membership settles after its predecessor, and only when one of these conditions has held for one staleness bound
//! without interruption:
//!
//! * All members of the predecessor have adopted it.
//! * A majority of the predecessor's grantors has adopted it. They grant nothing by the predecessor any more.
//!
//! After the staleness bound, all grants by the predecessor have expired. The first condition needs this wait, too,
//! because a grantor may have granted just before it adopted.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use groupcache_ring::{PreviousMembership, Version};
use tokio::time::Instant;

use crate::ledger::{Ledger, chain, is_valid};
use crate::report::Report;

/// The versions that the nodes have adopted, and the running waits. A new operator starts without them, and waits the
/// full staleness bound again.
#[derive(Clone, Debug, Default)]
pub struct SettlementTracker {
    /// The newest version that each pod has reported. It never decreases: a node keeps its membership on disk, also
    /// when its container restarts.
    adopted: HashMap<String, Version>,
    /// The time since when enough nodes have adopted a membership.
    since: BTreeMap<Version, Instant>,
}

/// The input for [`SettlementTracker::update`].
#[derive(Clone, Copy, Debug)]
pub struct SettleInput<'a> {
    /// The present time.
    pub now: Instant,
    /// The ledger.
    pub ledger: &'a Ledger,
    /// The last report of each node, by pod uid.
    pub reports: &'a HashMap<String, Report>,
    /// The uids of all existing pods and endpoints.
    ///
    /// A member without a pod counts as if it had adopted everything, because a process that has ended serves nothing.
    /// Kubernetes removes a pod from the API only after its containers have ended. If a user deletes a pod by force,
    /// the user is responsible for that.
    pub alive: &'a HashSet<String>,
}

/// The settled version, and what the next one waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// The newest settled version.
    pub settled: Version,
    /// What the next membership waits for; `None` if the one in force is settled.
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
        /// The rest of it.
        left: Duration,
    },
}

/// The predecessor of a membership.
#[derive(Clone, Copy, Debug)]
enum Predecessor<'a> {
    Known(&'a PreviousMembership),
    /// No member could keep copies in it, so there are no grants to wait for.
    WithoutKeepers,
    /// It was lost with the ledger. The present members are used instead.
    Lost,
}

impl SettlementTracker {
    /// Notes the reports, and returns the settled version.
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
                None if recorded > Version::PROVISIONAL => Predecessor::WithoutKeepers,
                None => Predecessor::Lost,
            };
            // The waits of several memberships run at the same time, but a membership never settles before its
            // predecessor.
            let wait = self.wait(input, predecessor, membership);
            match (wait, &settlement.waits) {
                (_, Some(_)) => {}
                (None, None) => settlement.settled = membership.version,
                (wait, None) => settlement.waits = wait,
            }
        }
        settlement
    }

    /// Notes that a pod has adopted a version.
    pub fn note(&mut self, uid: &str, version: Version) {
        let adopted = self.adopted.entry(uid.to_owned()).or_default();
        *adopted = version.max(*adopted);
    }

    /// Notes the versions that nodes have adopted, and removes nodes and memberships that no longer bind.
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
        if all_adopted && matches!(predecessor, Predecessor::WithoutKeepers) {
            return None;
        }
        let enough = match predecessor {
            _ if former.majority() > 0 => {
                let late = former.grantors.iter().filter(|name| behind.contains(&name.as_str())).count();
                former.grantors.len() - late >= former.majority()
            }
            // Neither membership has grantors. After the bound, each node has the newer one or is cut off.
            Predecessor::WithoutKeepers => true,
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
    /// The text for the status. It does not have the remaining time, because the status would then change continuously.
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
