//! Reports what the audits of groups have found. The check names are part of the JSON output.

use std::collections::BTreeMap;

use groupcache_proto::inspect::{AuditStatus, ExplainResponse, StatusResponse};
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
            "the audit has removed these keys, and --output json lists all; find the code that changes their data, and add a Remove after its commit",
        ),
        Check::new(
            [
                "the audit can compare the values of its groups",
                "the audit has too few usable comparisons of a group",
            ],
            Warning,
            groups.iter().filter_map(|(name, audit)| why_blind(name, audit)),
            "wait for up to one TTL, or raise auditPercent; it needs keys that are read again at their owner, and values without timestamps or random parts",
        ),
    ]
}

/// What the audit knows of one key; `None` in a key-value group.
pub(super) fn describe_key(nodes: &[ExplainResponse], owner: &str) -> Option<String> {
    let findings = nodes.iter().filter_map(|node| Some((node.missed_remove_age_ms?, &node.node)));
    if let Some((age_ms, node)) = findings.min() {
        return Some(format!("it had changed without a Remove; {node} removed it {} ago", millis(age_ms)));
    }
    let Some(comparisons) = nodes.iter().filter_map(|node| node.audit_comparisons).max() else {
        let is_read_through = nodes.iter().any(|node| !node.replicas.is_empty());
        return is_read_through
            .then(|| "off; set the group's auditPercent to find missed Removes".to_owned());
    };
    let Some(at_owner) = nodes.iter().find(|node| node.node == owner) else {
        return Some(format!("unknown: its owner {owner} is not among the nodes that answered (--address)"));
    };
    let so_far = match comparisons {
        0 => "no entry of this group has been compared yet",
        _ => "no missed Remove is confirmed",
    };
    Some(match at_owner.next_audit_ms {
        Some(0) => format!("{so_far}; the next read at its owner compares it with the source"),
        Some(ms) => format!("{so_far}; in {}, a read at its owner compares it with the source", millis(ms)),
        None => format!("{so_far}, and no comparison of this key is planned"),
    })
}

/// The audit of each group, summed over the nodes.
fn totals(nodes: &[StatusResponse]) -> BTreeMap<&str, AuditStatus> {
    let mut totals = BTreeMap::<&str, AuditStatus>::new();
    for group in nodes.iter().flat_map(|node| &node.groups) {
        let Some(audit) = &group.audit else { continue };
        let total = totals.entry(&group.name).or_default();
        total.comparisons += audit.comparisons;
        total.unstable += audit.unstable;
        total.missed_removes.extend(audit.missed_removes.iter().cloned());
    }
    totals
}

/// One finding for each key. The groups take turns, because the text output shows only the first findings.
fn missed_removes(groups: &BTreeMap<&str, AuditStatus>) -> Vec<String> {
    let mut findings = Vec::new();
    for (name, audit) in groups {
        let mut recent: Vec<_> = audit.missed_removes.iter().filter(|key| key.age_ms <= RECENT_MS).collect();
        recent.sort_by_key(|key| key.age_ms);
        for (turn, missed) in recent.into_iter().enumerate() {
            let end = if missed.is_cut { "..." } else { "" };
            let key = printable(&missed.key);
            let finding = format!("group {name}, {} ago: {key}{end}", millis(missed.age_ms));
            findings.push((turn, missed.age_ms, finding));
        }
    }
    findings.sort();
    findings.into_iter().map(|(_, _, finding)| finding).collect()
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
    use groupcache_proto::inspect::{GroupStatus, MissedRemove};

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
        Some(AuditStatus { comparisons: 10, unstable: 0, missed_removes })
    }

    #[test]
    fn recent_keys_of_all_nodes_are_named_as_text() {
        let nodes = vec![
            with_missed("a", 9_000),
            with_missed("b\x1b", 2_000),
            with_missed("old", RECENT_MS + 1),
            None,
        ];
        let expected = vec![r"group users, 2s ago: b\u{1b}", "group users, 9s ago: a"];
        assert_eq!(findings(nodes), [expected, vec![]]);
    }

    #[test]
    fn only_the_owner_can_say_that_no_remove_of_a_key_was_missed() {
        let mut node = ExplainResponse {
            node: "a".to_owned(),
            replicas: vec!["a".to_owned()],
            ..ExplainResponse::default()
        };
        assert!(describe_key(std::slice::from_ref(&node), "a").unwrap().starts_with("off; set"));
        node.audit_comparisons = Some(5);
        node.next_audit_ms = Some(3_000);
        let nodes = [node];
        assert!(describe_key(&nodes, "b").unwrap().starts_with("unknown: its owner b"));
        assert!(describe_key(&nodes, "a").unwrap().starts_with("no missed Remove is confirmed; in 3s"));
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
