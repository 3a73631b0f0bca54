//! The condition FeaturesActive.

use groupcache_control::report::Report;
use groupcache_settings::group::Group;

use crate::report::conditions::ConditionStatus::False;
use crate::report::conditions::{FEATURES_ACTIVE, Finding, reason};

/// `None` unless the groups use features that some nodes lack.
pub(super) fn active(groups: &[Group], reports: &[(&str, &Report)]) -> Option<Finding> {
    let older: Vec<&str> =
        reports.iter().filter(|(_, report)| report.is_older_release).map(|(node, _)| *node).collect();
    let waiting: Vec<String> = groups.iter().flat_map(features).collect();
    if older.is_empty() || waiting.is_empty() {
        return None;
    }
    let message = format!("waiting for an upgrade of {}: {}", older.join(", "), waiting.join("; "));
    Some(Finding::new(FEATURES_ACTIVE, False, reason::OLDER_NODES, message))
}

/// The features of a group that need all nodes.
fn features(group: &Group) -> impl Iterator<Item = String> {
    let features = [
        (group.is_key_value() && !group.forbids_eviction()).then_some("ordered eviction"),
        group.forbids_eviction().then_some("eviction: Forbidden"),
        group.is_loaded_by_callers().then_some("loader: Caller"),
        group.lends().then_some("nearCache: Leased"),
    ];
    features.into_iter().flatten().map(move |feature| format!("{feature} in group {}", group.name))
}
