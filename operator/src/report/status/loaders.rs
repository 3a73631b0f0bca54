//! The condition LoadersReachable.

use std::collections::BTreeMap;

use groupcache_control::report::Reach;
use groupcache_settings::group::Group;

use super::Facts;
use crate::report::conditions::ConditionStatus::{False, True, Unknown};
use crate::report::conditions::{Finding, LOADERS_REACHABLE, reason};

/// The number of loaders that a message names.
const MAX_NAMED: usize = 3;

/// The failures of one loader: the groups and nodes for which it fails, and the first error.
#[derive(Default)]
struct LoaderFailures<'a> {
    groups: Vec<&'a str>,
    nodes: Vec<&'a str>,
    failure: &'a str,
}

pub(super) fn reachable(facts: &Facts<'_>) -> Finding {
    let finding = |status, reason, message: String| Finding::new(LOADERS_REACHABLE, status, reason, message);
    if !facts.cluster.spec.groups.iter().any(Group::needs_named_loader) {
        return finding(True, reason::NO_LOADERS, "no group has a loader".to_owned());
    }
    let mut failing: BTreeMap<&str, LoaderFailures<'_>> = BTreeMap::new();
    let mut answers = false;
    for endpoint in facts.live() {
        let Some(report) = facts.reports.get(&endpoint.pod_uid) else { continue };
        for ((group, loader), reach) in &report.loaders {
            answers |= *reach == Reach::Answers;
            if let Reach::Fails(failure) = reach {
                failing.entry(loader).or_default().add(group, &endpoint.name, failure);
            }
        }
    }
    if !failing.is_empty() {
        let mut texts: Vec<String> =
            failing.iter().take(MAX_NAMED).map(|(loader, failures)| failures.text(loader)).collect();
        let more = failing.len().saturating_sub(MAX_NAMED);
        texts.extend((more > 0).then(|| format!("and {more} more")));
        return finding(False, reason::FAILING, texts.join("; "));
    }
    if answers {
        return finding(True, reason::ANSWERING, "every loader that has been called is healthy".to_owned());
    }
    finding(Unknown, reason::NOT_ASKED, "no loader has been called yet".to_owned())
}

impl<'a> LoaderFailures<'a> {
    fn add(&mut self, group: &'a str, node: &'a str, failure: &'a str) {
        if self.failure.is_empty() {
            self.failure = failure;
        }
        for (names, name) in [(&mut self.groups, group), (&mut self.nodes, node)] {
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }

    fn text(&self, loader: &str) -> String {
        let groups = self.groups.join(", ");
        let nodes = self.nodes.join(", ");
        let why = if self.failure.is_empty() { "its circuit breaker is open" } else { self.failure };
        format!("{loader} fails for {groups} at {nodes}: {why}")
    }
}
