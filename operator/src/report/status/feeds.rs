//! The conditions ChangesFollowed and QueriesVerified.

use std::collections::{BTreeMap, BTreeSet};

use super::Facts;
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{CHANGES_FOLLOWED, Finding, QUERIES_VERIFIED, reason};

/// The reports about one feed: the nodes on which it is not caught up, and its problems.
#[derive(Default)]
struct FeedFacts<'a> {
    behind: Vec<&'a str>,
    findings: BTreeSet<&'a str>,
}

/// `None` if no node has a finding.
pub(super) fn queries_verified(facts: &Facts<'_>) -> Option<Finding> {
    let reports = facts.live().filter_map(|endpoint| facts.reports.get(&endpoint.pod_uid));
    let findings: BTreeSet<&str> =
        reports.flat_map(|report| &report.query_findings).map(String::as_str).collect();
    let message = Vec::from_iter(findings).join("; ");
    (!message.is_empty()).then(|| Finding::new(QUERIES_VERIFIED, False, reason::ROWS_AT_RISK, message))
}

/// `None` if no node follows a database.
pub(super) fn changes_followed(facts: &Facts<'_>) -> Option<Finding> {
    let mut feeds: BTreeMap<&str, FeedFacts<'_>> = BTreeMap::new();
    for endpoint in facts.live() {
        let Some(report) = facts.reports.get(&endpoint.pod_uid) else { continue };
        for (database, feed) in &report.feeds {
            let reported = feeds.entry(database).or_default();
            reported.behind.extend((!feed.caught_up).then_some(endpoint.name.as_str()));
            reported.findings.extend(feed.findings.iter().map(String::as_str));
        }
    }
    if feeds.is_empty() {
        return None;
    }
    let texts: Vec<String> = feeds.iter().filter_map(|(database, feed)| feed.text(database)).collect();
    let (status, reason) = if feeds.values().any(|feed| !feed.behind.is_empty()) {
        (False, reason::CHANGES_MISSED)
    } else if texts.is_empty() {
        return Some(Finding::new(
            CHANGES_FOLLOWED,
            True,
            reason::FOLLOWING,
            "all change feeds are caught up",
        ));
    } else {
        (True, reason::SETUP_INCOMPLETE)
    };
    Some(Finding::new(CHANGES_FOLLOWED, status, reason, texts.join("; ")))
}

impl FeedFacts<'_> {
    /// `None` if nothing is wrong.
    fn text(&self, database: &str) -> Option<String> {
        let behind = (!self.behind.is_empty())
            .then(|| format!("invalidations are delayed or missed on {}", self.behind.join(", ")));
        let texts: Vec<&str> = behind.as_deref().into_iter().chain(self.findings.iter().copied()).collect();
        (!texts.is_empty()).then(|| format!("{database}: {}", texts.join("; ")))
    }
}
