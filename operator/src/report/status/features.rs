//! The condition FeaturesActive.

use groupcache_control::report::Report;

use crate::report::conditions::ConditionStatus::False;
use crate::report::conditions::{FEATURES_ACTIVE, Finding, reason};

/// `None` unless some nodes are too old for this operator.
pub(super) fn active(reports: &[(&str, &Report)]) -> Option<Finding> {
    let older: Vec<&str> =
        reports.iter().filter(|(_, report)| report.is_older_release).map(|(node, _)| *node).collect();
    if older.is_empty() {
        return None;
    }
    let message = format!(
        "these nodes run a release before 0.4, which this operator does not support: {}; upgrade one release at a time",
        older.join(", ")
    );
    Some(Finding::new(FEATURES_ACTIVE, False, reason::OLDER_NODES, message))
}
