//! Reports whether writes are broadcast, and why. The check name is part of the JSON output.

use std::collections::{BTreeMap, BTreeSet};

use groupcache_proto::inspect::{DirectWrites, StatusResponse};

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::Warning;

/// `None` if direct writes would save nothing, or no node reports on them.
pub(super) fn check(nodes: &[StatusResponse]) -> Option<Check> {
    if nodes.iter().all(|node| node.direct_writes() == DirectWrites::Unspecified) {
        return None;
    }
    Some(Check::new(
        ["writes go only to the replicas of their keys", "writes are broadcast to all nodes"],
        Warning,
        causes(nodes),
        "this costs CPU on every node, and any slow node delays every write: remove the cause, or leave room for it",
    ))
}

/// The groups that always broadcast, each with the setting that causes it.
pub(super) fn broadcasting_groups(nodes: &[StatusResponse]) -> BTreeMap<&str, &str> {
    let mut settings = BTreeMap::new();
    for node in nodes.iter().filter(|node| node.direct_writes() != DirectWrites::Unspecified) {
        for group in node.groups.iter().filter(|group| !group.broadcast_setting.is_empty()) {
            settings.insert(group.name.as_str(), group.broadcast_setting.as_str());
        }
    }
    settings
}

/// The node's state as one word; `None` if it reports none.
pub(super) fn code(node: &StatusResponse) -> Option<&'static str> {
    match node.direct_writes() {
        DirectWrites::Unspecified => None,
        DirectWrites::Allowed => Some("allowed"),
        DirectWrites::StaticMembers => Some("static_members"),
        DirectWrites::GoProcesses => Some("go_processes"),
        DirectWrites::Disabled => Some("disabled"),
        DirectWrites::Tracking => Some("tracking"),
        DirectWrites::Settling => Some("settling"),
        DirectWrites::AwaitingVoters => Some("awaiting_voters"),
    }
}

/// One node stops the direct writes of all, so those that only wait are named only if no cause is known.
fn causes(nodes: &[StatusResponse]) -> Vec<String> {
    let mut causes = Vec::new();
    if names_in(nodes, DirectWrites::StaticMembers).is_some() {
        causes.push("the nodes run with --members; direct writes need --join or the operator".to_owned());
    }
    if names_in(nodes, DirectWrites::GoProcesses).is_some() {
        causes.push("Go processes share the ring".to_owned());
    }
    if names_in(nodes, DirectWrites::Disabled).is_some() {
        let settings: BTreeSet<&str> = broadcasting_groups(nodes).into_values().collect();
        causes
            .push(format!("the settings of every group require it: {}", Vec::from_iter(settings).join(", ")));
    }
    if let Some(names) = names_in(nodes, DirectWrites::Tracking) {
        causes.push(format!("{names}: a Redis client tracks keys for client-side caching"));
    }
    let settling = names_in(nodes, DirectWrites::Settling);
    let waiting = names_in(nodes, DirectWrites::AwaitingVoters);
    if settling.is_some() || waiting.is_some() {
        causes.extend(departed(nodes));
    }
    if let Some(names) = settling {
        causes.push(format!(
            "{names}: waiting for a minute without restarts, tracking or changes of members and groups, \
             and for handoffs"
        ));
    }
    if let Some(names) = waiting.filter(|_| causes.is_empty()) {
        causes.push(format!(
            "{names}: the voters are out of reach, or wait for a node that is down or was not asked"
        ));
    }
    causes
}

/// The nodes in this state, if there are any.
fn names_in(nodes: &[StatusResponse], state: DirectWrites) -> Option<String> {
    let names: Vec<&str> =
        nodes.iter().filter(|node| node.direct_writes() == state).map(|node| node.node.as_str()).collect();
    if names.is_empty() { None } else { Some(names.join(", ")) }
}

fn departed(nodes: &[StatusResponse]) -> Option<String> {
    let voters = nodes.iter().filter(|node| node.voters.contains(&node.node));
    let names: BTreeSet<&str> = voters.flat_map(|voter| &voter.departed).map(String::as_str).collect();
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "{} left without stopping gracefully, and may return for 10 minutes; with --join, \
         `groupcache-node forget` ends the wait",
        Vec::from_iter(names).join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use groupcache_proto::inspect::DirectWrites::{Allowed, AwaitingVoters, Disabled, Tracking, Unspecified};
    use groupcache_proto::inspect::GroupStatus;

    use super::*;
    use crate::cli::check_list::Verdict;

    /// The nodes `n0`, `n1` and so on, of which the first votes.
    fn nodes(states: &[DirectWrites]) -> Vec<StatusResponse> {
        let mut nodes = Vec::new();
        for (index, state) in states.iter().enumerate() {
            nodes.push(StatusResponse {
                node: format!("n{index}"),
                voters: vec!["n0".to_owned()],
                direct_writes: (*state).into(),
                ..StatusResponse::default()
            });
        }
        nodes
    }

    fn only_finding(nodes: &[StatusResponse]) -> String {
        let mut check = check(nodes).unwrap();
        assert_eq!((check.result, check.findings.len()), (Verdict::Warning, 1), "{check:?}");
        check.findings.remove(0)
    }

    #[test]
    fn the_node_that_stops_direct_writes_is_named_and_not_those_that_wait_for_it() {
        let finding = only_finding(&nodes(&[AwaitingVoters, Tracking, AwaitingVoters]));
        assert!(finding.starts_with("n1: a Redis client tracks"), "{finding}");
        let finding = only_finding(&nodes(&[AwaitingVoters, Unspecified, AwaitingVoters]));
        assert!(finding.starts_with("n0, n2: the voters"), "{finding}");
    }

    #[test]
    fn a_former_member_is_named_if_a_voter_waits_for_it() {
        let mut nodes = nodes(&[AwaitingVoters; 2]);
        nodes[0].departed.push("crashed".to_owned());
        nodes[1].departed.push("known-to-no-voter".to_owned());
        let finding = only_finding(&nodes);
        assert!(finding.starts_with("crashed left") && finding.contains("forget"), "{finding}");
    }

    #[test]
    fn a_setting_is_a_warning_only_if_it_leaves_no_direct_writes() {
        let mut nodes = nodes(&[Allowed]);
        let broadcast_setting = "mode: Replicated".to_owned();
        nodes[0].groups.push(GroupStatus {
            name: "g".to_owned(),
            broadcast_setting,
            ..GroupStatus::default()
        });
        assert_eq!(check(&nodes).unwrap().result, Verdict::Ok);
        assert_eq!(Vec::from_iter(broadcasting_groups(&nodes)), [("g", "mode: Replicated")]);
        nodes[0].set_direct_writes(Disabled);
        assert!(only_finding(&nodes).ends_with(": mode: Replicated"));
        nodes[0].set_direct_writes(Unspecified);
        assert!(check(&nodes).is_none() && broadcasting_groups(&nodes).is_empty());
    }
}
