//! Reports what the audits of groups have found. The check names are part of the JSON output.

use std::collections::BTreeMap;

use groupcache_proto::inspect::{AuditStatus, ExplainResponse, MissedRemove, StatusResponse};
use groupcache_proto::inspection::printable;

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::Warning;
use crate::cli::screen::millis;

/// Missed Removes older than this are not reported.
const RECENT_MS: u64 = 60 * 60 * 1000;

/// Returns no checks for a cluster without audited groups. They only warn, because a deploy can change values, too.
pub(super) fn checks(nodes: &[StatusResponse]) -> Vec<Check> {
    let groups = totals(nodes);
    if groups.is_empty() {
        return Vec::new();
    }
    vec![
        Check::new(
            ["the audit has found no missed Remove in the last hour", "values have changed without a Remove"],
            Warning,
            missed_removes(&groups),
            "the audit has removed these keys; find the code that changes their data, and add a Remove after its commit",
        ),
        Check::new(
            [
                "the audit can compare the values of its groups",
                "the audit cannot find missed Removes in a group",
            ],
            Warning,
            groups.iter().filter_map(|(name, audit)| why_blind(name, audit)),
            "it needs keys that are read again at their owner within the TTL, and values without timestamps or random parts",
        ),
    ]
}

/// What the audit knows of one key; `None` if its group has none.
pub(super) fn describe_key(nodes: &[ExplainResponse]) -> Option<String> {
    let findings = nodes.iter().filter_map(|node| Some((node.missed_remove_age_ms?, &node.node)));
    if let Some((age_ms, node)) = findings.min() {
        return Some(format!("it had changed without a Remove; {node} removed it {} ago", millis(age_ms)));
    }
    match nodes.iter().filter_map(|node| node.audit_comparisons).reduce(u64::saturating_add)? {
        0 => Some("no entry of this group has been compared yet".to_owned()),
        count => Some(format!("no missed Remove is on record; comparisons in this group: {count}")),
    }
}

/// The audit of each group, summed over the nodes.
fn totals(nodes: &[StatusResponse]) -> BTreeMap<&str, AuditStatus> {
    let mut totals = BTreeMap::<&str, AuditStatus>::new();
    for group in nodes.iter().flat_map(|node| &node.groups) {
        let Some(audit) = &group.audit else { continue };
        let total = totals.entry(&group.name).or_default();
        total.comparisons += audit.comparisons;
        total.missed += audit.missed;
        total.unstable += audit.unstable;
        total.missed_removes.extend(audit.missed_removes.iter().cloned());
    }
    totals
}

/// One finding for each group, so that a group with many keys does not hide the others.
fn missed_removes(groups: &BTreeMap<&str, AuditStatus>) -> Vec<String> {
    let mut findings = Vec::new();
    for (name, audit) in groups {
        let mut recent: Vec<_> = audit.missed_removes.iter().filter(|key| key.age_ms <= RECENT_MS).collect();
        recent.sort_by_key(|key| key.age_ms);
        let Some(newest) = recent.first() else { continue };
        findings.push(format!(
            "group {name}: {} of {} comparisons, the last one {} ago. Recent keys: {}",
            audit.missed,
            audit.comparisons,
            millis(newest.age_ms),
            list_keys(&recent)
        ));
    }
    findings
}

fn list_keys(missed: &[&MissedRemove]) -> String {
    const SHOWN_KEYS: usize = 10;
    let mut keys = Vec::new();
    for key in missed.iter().take(SHOWN_KEYS) {
        let end = if key.is_cut { "..." } else { "" };
        keys.push(format!("{}{end}", printable(&key.key)));
    }
    keys.join(", ")
}

fn why_blind(name: &str, audit: &AuditStatus) -> Option<String> {
    if audit.comparisons == 0 {
        Some(format!("group {name}: no entry has been compared yet"))
    } else if audit.unstable > audit.comparisons / 2 {
        Some(format!(
            "group {name}: in {} of {} comparisons, the loads of a key differed from each other",
            audit.unstable, audit.comparisons
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use groupcache_proto::inspect::GroupStatus;

    use super::*;

    fn findings(audits: Vec<Option<AuditStatus>>) -> Vec<Vec<String>> {
        let mut nodes = Vec::new();
        for audit in audits {
            let group = GroupStatus { name: "users".to_owned(), audit, ..GroupStatus::default() };
            nodes.push(StatusResponse { groups: vec![group], ..StatusResponse::default() });
        }
        checks(&nodes).into_iter().map(|check| check.findings).collect()
    }

    fn with_missed(key: &'static str, age_ms: u64) -> Option<AuditStatus> {
        let missed_removes = vec![MissedRemove { age_ms, key: key.into(), is_cut: false }];
        Some(AuditStatus { comparisons: 10, missed: 1, unstable: 0, missed_removes })
    }

    #[test]
    fn recent_keys_of_all_nodes_are_named_as_text() {
        let nodes = vec![
            with_missed("a", 9_000),
            with_missed("b\x1b", 2_000),
            with_missed("old", RECENT_MS + 1),
            None,
        ];
        let expected = r"group users: 3 of 30 comparisons, the last one 2s ago. Recent keys: b\u{1b}, a";
        assert_eq!(findings(nodes), [vec![expected], vec![]]);
    }

    #[test]
    fn an_audit_that_cannot_find_anything_does_not_look_healthy() {
        assert!(findings(vec![None]).is_empty());
        assert_eq!(
            findings(vec![Some(AuditStatus::default())])[1],
            ["group users: no entry has been compared yet"]
        );
        let unstable = AuditStatus { comparisons: 10, unstable: 6, ..AuditStatus::default() };
        assert!(findings(vec![Some(unstable)])[1][0].contains("in 6 of 10 comparisons"));
    }
}
