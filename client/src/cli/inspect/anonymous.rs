//! The check for calls that nodes serve only because anonymous clients are allowed.

use groupcache_proto::inspect::{AnonymousCalls, StatusResponse};

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::Warning;
use crate::cli::inspect::refusals::RECENT_MS;
use crate::cli::screen::millis;

/// `None` unless a node has tokens, but does not require them.
pub(super) fn check(nodes: &[StatusResponse]) -> Option<Check> {
    if !nodes.iter().any(|node| node.anonymous_calls.is_some_and(|calls| calls.allowed)) {
        return None;
    }
    let mut findings = Vec::new();
    for node in nodes {
        match node.anonymous_calls {
            // Release 0.8 does not count them.
            None => {
                findings.push(format!("{}: unknown, because it does not count them; upgrade it", node.node));
            }
            Some(AnonymousCalls { count, age_ms, .. }) if count > 0 && age_ms <= RECENT_MS => {
                findings.push(format!(
                    "{}: {count} since it started, the last {} ago",
                    node.node,
                    millis(age_ms)
                ));
            }
            Some(_) => {}
        }
    }
    Some(Check::new(
        ["no call lacked the token in the last 15 minutes", "calls lacked the token in the last 15 minutes"],
        Warning,
        findings,
        "give every application the token before you forbid anonymous clients, or these calls will fail",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(calls: &[Option<AnonymousCalls>]) -> Option<Vec<String>> {
        let node =
            |calls: &_| StatusResponse { node: "a".into(), anonymous_calls: *calls, ..Default::default() };
        check(&calls.iter().map(node).collect::<Vec<_>>()).map(|check| check.findings)
    }

    #[test]
    fn an_open_cluster_passes_only_if_every_node_counts_and_has_seen_no_recent_call() {
        let open = |count, age_ms| Some(AnonymousCalls { allowed: true, count, age_ms });
        assert_eq!(findings(&[open(0, 0), open(7, RECENT_MS + 1)]).unwrap(), [""; 0]);
        assert_eq!(findings(&[open(7, 3_000)]).unwrap(), ["a: 7 since it started, the last 3s ago"]);
        assert!(findings(&[open(0, 0), None]).unwrap()[0].contains("unknown"));
        assert_eq!(findings(&[None, Some(AnonymousCalls { allowed: false, count: 7, age_ms: 0 })]), None);
    }
}
