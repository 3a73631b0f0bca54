//! Health checks of key-value groups. The check names are part of the JSON output.

use std::collections::BTreeSet;

use groupcache_proto::inspect::replication_service_client::ReplicationServiceClient;
use groupcache_proto::inspect::{KeyValueGroup, ReplicasRequest, ReplicasResponse};
use groupcache_proto::replicas::{imbalance, missing_replicas};

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::Warning;
use crate::cli::fanout::Fanout;
use crate::cli::inspect::responses::NodeResponses;

/// From this percentage of a limit on, a group that forbids eviction is about to reject writes.
const FULL_PERCENT: u64 = 90;

/// Returns no checks for a cluster without key-value groups. Other checks report the nodes that do not answer.
pub(super) async fn checks(fanout: &Fanout<'_>) -> Vec<Check> {
    let replies = fanout.ask(ReplicasRequest {}, async |channel, request| {
        ReplicationServiceClient::new(channel).replicas(request).await
    });
    let nodes = NodeResponses::new(replies.await, |answer| &answer.node).answers;
    if nodes.iter().all(|node| node.groups.is_empty()) {
        return Vec::new();
    }
    vec![
        Check::new(
            ["every key-value group has all of its replicas", "a key-value group lacks replicas"],
            Warning,
            findings(&nodes, |_, group| missing_replicas(group)),
            "another failure can lose entries: restore the nodes that are down, add nodes, or raise maxBytes",
        ),
        Check::new(
            ["key-value groups are spread evenly", "a key-value group is spread unevenly"],
            Warning,
            findings(&nodes, imbalance),
            "run the same number of nodes in each zone and on each machine",
        ),
        Check::new(
            [
                "no group that forbids eviction is nearly full",
                "a group that forbids eviction is full or nearly so",
            ],
            Warning,
            findings(&nodes, nearly_full),
            "it rejects writes when it is full: raise the limit, add nodes, or remove keys",
        ),
    ]
}

/// The distinct findings about all groups. `finding` gets the name of the node.
fn findings(
    nodes: &[ReplicasResponse],
    finding: fn(&str, &KeyValueGroup) -> Option<String>,
) -> BTreeSet<String> {
    let mut findings = BTreeSet::new();
    for node in nodes {
        for group in &node.groups {
            findings.extend(finding(&node.node, group));
        }
    }
    findings
}

fn nearly_full(node: &str, group: &KeyValueGroup) -> Option<String> {
    let usage = group.usage?;
    let limits = [("maxBytes", usage.bytes, usage.max_bytes), ("maxKeys", usage.keys, usage.max_keys)];
    for (field, used, limit) in limits {
        if let Some(percent) = used.saturating_mul(100).checked_div(limit)
            && percent >= FULL_PERCENT
        {
            return Some(format!("group {} at {node}: {percent}% of {field}", group.name));
        }
    }
    None
}
