//! The condition Replicated.

use std::collections::BTreeSet;

use groupcache_control::report::Report;
use groupcache_proto::inspect::Redundancy;
use groupcache_proto::replicas::{imbalance, missing_replicas};

use crate::report::conditions::ConditionStatus::{False, True, Unknown};
use crate::report::conditions::{Finding, REPLICATED, reason};

/// The reasons for missing replicas. Those that do not pass by themselves come first.
const CAUSES: [(Redundancy, &str); 3] = [
    (Redundancy::ShortOfMemory, reason::SHORT_OF_MEMORY),
    (Redundancy::TooFewNodes, reason::TOO_FEW_NODES),
    (Redundancy::NodeFailed, reason::NODE_FAILED),
];

/// `None` if no node reports a key-value group.
pub(super) fn replicated(reports: &[(&str, &Report)]) -> Option<Finding> {
    let groups = || {
        reports
            .iter()
            .flat_map(|(node, report)| report.key_value_groups.iter().map(move |group| (*node, group)))
    };
    groups().next()?;
    let missing: BTreeSet<String> = groups().filter_map(|(_, group)| missing_replicas(group)).collect();
    let uneven = groups().filter_map(|(node, group)| imbalance(node, group));
    let message = missing.into_iter().chain(uneven).collect::<Vec<_>>().join("; ");
    let cause = CAUSES.iter().find(|(cause, _)| groups().any(|(_, group)| group.redundancy() == *cause));
    if let Some((_, reason)) = cause {
        return Some(Finding::new(REPLICATED, False, reason, message));
    }
    let in_sync = groups().filter(|(_, group)| group.redundancy() == Redundancy::Complete);
    let in_sync: BTreeSet<&String> = in_sync.map(|(_, group)| &group.name).collect();
    if let Some((_, group)) = groups().find(|(_, group)| !in_sync.contains(&group.name)) {
        let message = format!("group {} is not in sync on any node", group.name);
        return Some(Finding::new(REPLICATED, Unknown, reason::NOT_IN_SYNC, message));
    }
    Some(if message.is_empty() {
        Finding::new(REPLICATED, True, reason::ALL_REPLICAS, "every key-value group has all of its replicas")
    } else {
        Finding::new(REPLICATED, True, reason::UNBALANCED, message)
    })
}
