//! The check for calls and connections that nodes have refused.

use groupcache_proto::inspect::{Refusals, StatusResponse};

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::Warning;
use crate::cli::screen::millis;

/// Older calls are not reported.
pub(super) const RECENT_MS: u64 = 15 * 60 * 1000;

pub(super) fn check(nodes: &[StatusResponse]) -> Check {
    let mut findings = Vec::new();
    for node in nodes {
        for refusals in node.refusals.iter().filter(|refusals| refusals.age_ms <= RECENT_MS) {
            let Refusals { reason, count, age_ms, client } = refusals;
            let of_client = if client.is_empty() { String::new() } else { format!(" of {client}") };
            let age = millis(*age_ms);
            findings.push(format!(
                "{}: {count} for {reason}, the last{of_client} {age} ago: {}",
                node.node,
                advice(reason)
            ));
        }
    }
    Check::new(
        ["no call met a limit in the last 15 minutes", "calls were refused in the last 15 minutes"],
        Warning,
        findings,
        "see docs/operations/resource-limits.md#calls-that-are-refused; the counts are since each node started",
    )
}

fn advice(reason: &str) -> &'static str {
    match reason {
        "memory" => {
            "no memory was free in time; look for a slow source, share connections, or raise the memory limit"
        }
        "connections" => "there are too many; share them, or raise the memory limit or --max-connections",
        "load_queue" => "the source is too slow for the deadlines of its callers, or maxQueued is too low",
        "cpu" => "the node was short of CPU; raise its CPU limit, or add nodes",
        "too_large" => "a value or a request exceeded its size limit",
        "slow_sender" => "a client did not finish a request or a transaction in time",
        "slow_reader" => "a client did not read its responses in time",
        "resets" => "a client canceled hundreds of calls at once; use longer deadlines",
        _ => "a later release knows this reason",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_refusals_are_named_with_their_node_and_reason() {
        let refusals = vec![
            Refusals { reason: "memory".into(), count: 7, age_ms: 3_000, client: String::new() },
            Refusals {
                reason: "slow_reader".into(),
                count: 2,
                age_ms: 4_000,
                client: "10.0.0.7:5000".into(),
            },
            Refusals { reason: "cpu".into(), count: 9, age_ms: RECENT_MS + 1, client: String::new() },
        ];
        let node = StatusResponse { node: "a".into(), refusals, ..StatusResponse::default() };
        let Check { result, findings, .. } = check(&[node]);
        assert_eq!(result, Warning);
        assert_eq!(
            findings,
            [
                format!("a: 7 for memory, the last 3s ago: {}", advice("memory")),
                format!("a: 2 for slow_reader, the last of 10.0.0.7:5000 4s ago: {}", advice("slow_reader"))
            ]
        );
    }
}
