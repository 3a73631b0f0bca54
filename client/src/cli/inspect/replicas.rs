//! Health checks of key-value groups. The check names are part of the JSON output.

use std::collections::BTreeSet;

use groupcache_proto::inspect::replication_service_client::ReplicationServiceClient;
use groupcache_proto::inspect::{KeyValueGroup, ReplicasRequest};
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
    let groups = || nodes.iter().flat_map(|node| node.groups.iter().map(move |group| (&*node.node, group)));
    if groups().next().is_none() {
        return Vec::new();
    }
    let findings = |finding: fn(&str, &KeyValueGroup) -> Option<String>| -> BTreeSet<String> {
        groups().filter_map(|(node, group)| finding(node, group)).collect()
    };
    vec![
        Check::new(
            ["every key-value group has all of its replicas", "a key-value group lacks replicas"],
            Warning,
            findings(|_, group| missing_replicas(group)),
            "another failure can lose entries: restore the nodes that are down, add nodes, or raise maxBytes",
        ),
        Check::new(
            ["key-value groups are spread evenly", "a key-value group is spread unevenly"],
            Warning,
            findings(imbalance),
            "run the same number of nodes in each zone and on each machine",
        ),
        Check::new(
            [
                "no group that forbids eviction is nearly full",
                "a group that forbids eviction is full or nearly so",
            ],
            Warning,
            findings(nearly_full),
            "it rejects writes when it is full: raise the limit, add nodes, or remove keys",
        ),
        Check::new(
            ["no key-value group waits for older members", "a key-value group waits for older members"],
            Warning,
            findings(|_, group| older_members(group)),
            "finish the upgrade",
        ),
    ]
}

fn nearly_full(node: &str, group: &KeyValueGroup) -> Option<String> {
    let usage = group.usage?;
    let limits = [("maxBytes", usage.bytes, usage.max_bytes), ("maxKeys", usage.keys, usage.max_keys)];
    limits.into_iter().find_map(|(field, used, limit)| {
        let percent = used.saturating_mul(100).checked_div(limit)?;
        (percent >= FULL_PERCENT).then(|| format!("group {} at {node}: {percent}% of {field}", group.name))
    })
}

fn older_members(group: &KeyValueGroup) -> Option<String> {
    let effect = match group.usage {
        Some(_) => "eviction: Forbidden is not in effect yet",
        None => "each node still evicts on its own",
    };
    group.has_older_members.then(|| format!("group {}: {effect}", group.name))
}
