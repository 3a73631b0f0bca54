//! The findings in a node's report on its key-value groups, for the operator and the CLI.

use crate::inspect::{KeyValueGroup, Redundancy};

/// A larger share is reported. Four nodes in three zones, which cannot be spread better, reach 117%.
const MAX_SHARE_PERCENT: u32 = 125;

/// Says why a group lacks replicas, if it does.
#[must_use]
pub fn missing_replicas(group: &KeyValueGroup) -> Option<String> {
    let cause = match group.redundancy() {
        Redundancy::Unspecified | Redundancy::Complete => return None,
        Redundancy::NodeFailed => "a node has failed, and its replicas have not been restored yet",
        Redundancy::TooFewNodes => "there are fewer nodes than copies",
        Redundancy::ShortOfMemory => "it keeps fewer copies than configured, because they would not fit",
    };
    Some(format!("group {}: {cause}", group.name))
}

/// Says that a node gets much more than an even share of a group, if it does.
#[must_use]
pub fn imbalance(node: &str, group: &KeyValueGroup) -> Option<String> {
    let KeyValueGroup { name, share_percent, .. } = group;
    (*share_percent > MAX_SHARE_PERCENT).then(|| {
        format!("group {name}: {node} gets up to {share_percent}% of an even share, because its zone or machine has fewer nodes than others")
    })
}
