//! Health checks derived from the status of each node. The check names are part of the JSON output.

use std::collections::{BTreeMap, BTreeSet};

use groupcache_proto::inspect::{GroupStatus, StatusResponse};
use groupcache_proto::inspection::printable;
use groupcache_ring::snapshot::MAX_VOTERS;

use crate::cli::check_list::Verdict::{Failed, Warning};
use crate::cli::check_list::{Check, Verdict};
use crate::cli::inspect::responses::NodeResponses;
use crate::cli::inspect::stats::totals;
use crate::cli::inspect::{anonymous, audit, refusals, voters, writes};
use crate::cli::screen::{millis, size, time};

/// Failed Removes older than this are not reported.
const RECENT_REMOVE_MS: u64 = 15 * 60 * 1000;

/// Above this percentage of its memory limit, a node risks being OOM-killed.
const MEMORY_PERCENT: u64 = 90;

/// The loader of a group whose callers load its values. It has no address that could be wrong.
pub(super) const CALLER_LOADER: &str = "Caller";

/// Runs every check for which there is enough data.
pub(super) fn of(nodes: &NodeResponses<StatusResponse>) -> Vec<Check> {
    if nodes.answers.is_empty() && nodes.failures.is_empty() {
        return Vec::new();
    }
    let silent: Vec<_> =
        nodes.failures.iter().map(|(address, failure)| format!("{address}: {}", failure.message)).collect();
    let silent_count = silent.len();
    let mut checks = vec![Check::new(
        ["every node answers", "a node does not answer"],
        Failed,
        silent,
        "check that it runs, its address and the token, and read its log; an overloaded node may be slow to accept connections",
    )];
    if nodes.answers.is_empty() {
        return checks;
    }
    checks.push(Check::new(
        ["all nodes run the same release", "the nodes run different releases"],
        Warning,
        differences(&nodes.answers, |node| format!("release {}", node.release)),
        "finish the upgrade",
    ));
    checks.push(Check::new(
        ["every member of the ring was asked", "a member of the ring was not asked"],
        Warning,
        nodes.unasked(),
        "it is down, or was not found from here: list all nodes in --address, separated by commas, or use kubectl groupcache",
    ));
    checks.extend(of_ring(&nodes.answers, silent_count));
    checks.push(refusals::check(&nodes.answers));
    checks.extend(anonymous::check(&nodes.answers));
    checks.extend(voters::checks(&nodes.answers));
    checks.extend(writes::check(&nodes.answers));
    checks.extend(of_groups(&nodes.answers));
    checks.extend(of_value_sizes(&nodes.answers));
    checks.extend(audit::checks(&nodes.answers));
    checks.extend(of_queries(&nodes.answers));
    checks.extend(of_feeds(&nodes.answers));
    checks
}

fn of_ring(nodes: &[StatusResponse], silent: usize) -> Vec<Check> {
    vec![
        Check::new(
            ["every node is ready", "a node is not ready"],
            Failed,
            per_node(nodes, not_ready),
            "wait if it is starting or stopping; else read its log",
        ),
        Check::new(
            ["the nodes agree on the owners of keys", "the nodes disagree on the owners of keys"],
            Failed,
            differences(nodes, |node| format!("ring {:016x}", node.ring_hash)),
            "retry in a few seconds; if it persists, check that the operator and the other nodes can reach their cluster port",
        ),
        Check::new(
            ["every node may serve from its memory", "a node cannot serve from its cache"],
            Failed,
            per_node(nodes, no_lease),
            "check that it reaches the cluster port of most other nodes",
        ),
        Check::new(
            ["the ring can lose a node", "the ring cannot lose a node"],
            Warning,
            no_spare_node(nodes, silent),
            "run three nodes or more, and restore those that are down",
        ),
        Check::new(
            ["every node has memory to spare", "a node is close to its memory limit"],
            Warning,
            per_node(nodes, low_memory),
            "see its metric groupcache_memory_bytes; raise the memory limit, or lower memory.cachePercent",
        ),
    ]
}

/// The finding of each node that has one, after the node's name.
fn per_node(nodes: &[StatusResponse], finding: fn(&StatusResponse) -> Option<String>) -> Vec<String> {
    let mut findings = Vec::new();
    for node in nodes {
        if let Some(finding) = finding(node) {
            findings.push(format!("{}: {finding}", node.node));
        }
    }
    findings
}

fn not_ready(node: &StatusResponse) -> Option<String> {
    if node.not_ready.is_empty() {
        return None;
    }
    Some(node.not_ready.join("; "))
}

fn no_lease(node: &StatusResponse) -> Option<String> {
    if node.serves_copies {
        return None;
    }
    Some("it has no read lease, so every Get calls the loader".to_owned())
}

fn low_memory(node: &StatusResponse) -> Option<String> {
    if node.memory_bytes <= node.memory_limit_bytes / 100 * MEMORY_PERCENT {
        return None;
    }
    Some(format!("it uses {} of {}", size(node.memory_bytes), size(node.memory_limit_bytes)))
}

/// Why one more failure could leave the voters without a majority. `silent` addresses did not answer.
fn no_spare_node(nodes: &[StatusResponse], silent: usize) -> Option<String> {
    let members = nodes.iter().map(|node| &node.members).max_by_key(|members| members.len())?;
    let active: Vec<_> = members.iter().filter(|member| member.state == "Active").collect();
    if active.len() < 3 {
        return Some(format!("it has only {} of 3 active members", active.len()));
    }
    let mut without_answer = 0;
    let mut without_lease = 0;
    for member in &active {
        match nodes.iter().find(|node| node.node == member.name) {
            None => without_answer += 1,
            Some(node) if !node.serves_copies => without_lease += 1,
            Some(_) => {}
        }
    }
    // A member that was not asked may be healthy. Any that is down may be a voter.
    let down = without_answer.min(silent) + without_lease;
    let voters = match voters::of_ring(nodes).len() {
        // No node that has answered knows any voters.
        0 => active.len().min(MAX_VOTERS),
        reported => reported,
    };
    let tolerated = (voters - 1) / 2;
    if down < tolerated {
        return None;
    }
    Some(format!("it has already lost {down} of {} members", active.len()))
}

fn of_groups(nodes: &[StatusResponse]) -> Vec<Check> {
    vec![
        of_loaders(nodes),
        Check::new(
            ["loads take less than half of their time limit", "loads take more than half of their timeout"],
            Warning,
            slow_loaders(nodes),
            "`hot --by waits` names the keys that callers wait for",
        ),
        Check::new(
            ["no Remove has failed in the last 15 minutes", "a Remove has failed in the last 15 minutes"],
            Warning,
            groups(nodes).filter_map(|(node, group)| failed_remove(node, group)),
            "the nodes that it names may serve the old value: repeat it once they answer, with a deadline of 8 s or more",
        ),
    ]
}

/// Nodes do not probe loaders, so nothing is known about one that has had no load.
fn of_loaders(nodes: &[StatusResponse]) -> Check {
    const NAME: &str = "every loader answers";
    let failing = failing_loaders(nodes);
    if !failing.is_empty() {
        let remedy = "check the loader's settings, and its log or that of its database; `hot --by loads` names the keys";
        return Check::new([NAME, "a loader fails"], Failed, failing, remedy);
    }
    let mut untested = Vec::new();
    for group in totals(nodes) {
        if group.loads + group.failures == 0.0 && group.loader.is_some_and(|loader| loader != CALLER_LOADER) {
            untested.push(format!("group {}: not tried yet; get a key that is not cached", group.name));
        }
    }
    // No warning, because every new cluster is in this state.
    let name = if untested.is_empty() { NAME } else { "no loader has failed" };
    Check { name, problem: "", result: Verdict::Ok, findings: untested, remedy: None }
}

/// Every group of every node, with the node's name.
fn groups(nodes: &[StatusResponse]) -> impl Iterator<Item = (&str, &GroupStatus)> {
    nodes.iter().flat_map(|node| node.groups.iter().map(move |group| (node.node.as_str(), group)))
}

/// One finding per group, since the nodes usually agree.
fn failing_loaders(nodes: &[StatusResponse]) -> Vec<String> {
    let mut by_group = BTreeMap::new();
    for (node, group) in groups(nodes) {
        if let Some(loader) = &group.loader
            && let Some(failure) = &loader.failure
        {
            by_group.insert(&group.name, format!("group {} at {node}: {failure}", group.name));
        }
    }
    by_group.into_values().collect()
}

fn slow_loaders(nodes: &[StatusResponse]) -> Vec<String> {
    let mut findings = Vec::new();
    for group in totals(nodes) {
        if let Some(loader) = &group.loader
            && let Some(p99) = group.load_time(99)
            && p99 >= group.load_timeout / 2
        {
            findings.push(format!(
                "loader {loader} of group {}: p99 is {}, timeout is {}",
                group.name,
                time(p99),
                time(group.load_timeout)
            ));
        }
    }
    findings
}

fn failed_remove(node: &str, group: &GroupStatus) -> Option<String> {
    let failed = group.last_failed_remove.as_ref()?;
    if failed.age_ms > RECENT_REMOVE_MS {
        return None;
    }
    let call = match &failed.key {
        Some(key) => format!("Remove of {}", printable(key)),
        None => "Flush, or Remove by tag or prefix,".to_owned(),
    };
    Some(format!(
        "{call} in group {}, {} ago at {node}: {}",
        group.name,
        millis(failed.age_ms),
        failed.reason
    ))
}

/// Returns a check only if it has findings, because nodes of release 0.8 report none.
fn of_value_sizes(nodes: &[StatusResponse]) -> Option<Check> {
    let mut by_group = BTreeMap::new();
    for (_, group) in groups(nodes) {
        if let Some(value) = group.last_oversize.as_ref().filter(|value| value.age_ms <= refusals::RECENT_MS)
        {
            let key = printable(&value.key);
            let bytes = size(value.value_bytes);
            let age = millis(value.age_ms);
            let finding = format!("group {}: key {key}, {bytes}, {age} ago: {}", group.name, value.reason);
            by_group.insert(&group.name, finding);
        }
    }
    if by_group.is_empty() {
        return None;
    }
    Some(Check::new(
        ["no value was too large to cache", "values were too large to cache in the last 15 minutes"],
        Warning,
        by_group.into_values(),
        "every Get of such a key loads it: raise the limit (maxValueBytes is at most 8Mi), or split the value",
    ))
}

/// Returns a check only if it fails, because a status does not say whether a loader is a query.
fn of_queries(nodes: &[StatusResponse]) -> Option<Check> {
    let mut findings = BTreeSet::new();
    for (_, group) in groups(nodes) {
        let Some(loader) = &group.loader else { continue };
        for finding in &loader.findings {
            findings.insert(format!("group {}: {finding}", group.name));
        }
    }
    if findings.is_empty() {
        return None;
    }
    Some(Check::new(
        ["every loader is verified", "a loader's settings do not fit its source"],
        Failed,
        findings,
        "correct the settings as the finding says, or mark it as intended",
    ))
}

/// Returns no checks for a cluster without change feeds.
fn of_feeds(nodes: &[StatusResponse]) -> Vec<Check> {
    let feeds: Vec<_> = groups(nodes).flat_map(|(_, group)| &group.feeds).collect();
    if feeds.is_empty() {
        return Vec::new();
    }
    // Sets, because the findings usually repeat across groups and nodes.
    let mut behind = BTreeSet::new();
    let mut caught_up = BTreeSet::new();
    for feed in feeds {
        let database = &feed.database;
        let findings = feed.findings.iter().map(|finding| format!("database {database}: {finding}"));
        if feed.whole {
            caught_up.extend(findings);
        } else if feed.findings.is_empty() {
            behind.insert(format!("database {database}: the feed is starting, or is more than 5 s behind"));
        } else {
            behind.extend(findings);
        }
    }
    vec![
        Check::new(
            ["the changes of every database are followed", "the changes of a database are not followed"],
            Failed,
            behind,
            "until this is fixed, loaded values are cached for at most 5 s",
        ),
        Check::new(
            ["every change feed has sound settings", "a change feed has a dangerous setting"],
            Warning,
            caught_up,
            "run the statement in the finding",
        ),
    ]
}

/// Lists each value of a property with the nodes that have it, or nothing if all nodes agree.
fn differences(nodes: &[StatusResponse], property: impl Fn(&StatusResponse) -> String) -> Vec<String> {
    let mut names_by_value = BTreeMap::<String, Vec<&str>>::new();
    for node in nodes {
        names_by_value.entry(property(node)).or_default().push(&node.node);
    }
    if names_by_value.len() <= 1 {
        return Vec::new();
    }
    names_by_value.iter().map(|(value, names)| format!("{}: {value}", names.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use groupcache_proto::inspect::{LoaderStatus, Member};

    use super::*;

    /// What the check says about a group with this loader, given its loads at each node.
    fn verdict_on(loader: Option<&str>, loads: [u64; 2]) -> (&'static str, usize) {
        let loader = loader.map(|name| LoaderStatus { name: name.to_owned(), ..LoaderStatus::default() });
        let nodes = loads.map(|loads| StatusResponse {
            groups: vec![GroupStatus { loads, loader: loader.clone(), ..GroupStatus::default() }],
            ..StatusResponse::default()
        });
        let check = of_loaders(&nodes);
        assert_eq!(check.result, Verdict::Ok);
        (check.name, check.findings.len())
    }

    #[test]
    fn a_loader_is_said_to_answer_only_after_a_load_at_some_node() {
        assert_eq!(verdict_on(Some("people"), [0, 0]), ("no loader has failed", 1));
        assert_eq!(verdict_on(Some("people"), [0, 1]), ("every loader answers", 0));
        assert_eq!(verdict_on(Some("Caller"), [0, 0]), ("every loader answers", 0));
        assert_eq!(verdict_on(None, [0, 0]), ("every loader answers", 0));
    }

    /// Whether a ring with members in these states can lose one, if only the first `answering` of them answer.
    fn can_lose_one(states: &[&str], answering: usize, silent: usize) -> bool {
        let mut members = Vec::new();
        for (index, state) in states.iter().enumerate() {
            members.push(Member { name: index.to_string(), state: (*state).to_owned(), ..Member::default() });
        }
        let mut nodes = Vec::new();
        for member in &members[..answering] {
            nodes.push(StatusResponse {
                node: member.name.clone(),
                members: members.clone(),
                serves_copies: true,
                ..StatusResponse::default()
            });
        }
        no_spare_node(&nodes, silent).is_none()
    }

    #[test]
    fn members_that_are_down_count_against_the_failures_that_a_ring_tolerates() {
        assert!(can_lose_one(&["Active"; 3], 3, 0));
        assert!(can_lose_one(&["Active"; 3], 1, 0), "the others were not asked");
        assert!(!can_lose_one(&["Active"; 3], 2, 1));
        assert!(!can_lose_one(&["Active", "Active", "Joining"], 2, 0));
        assert!(!can_lose_one(&["Active"; 4], 3, 1), "three of them vote");
        assert!(can_lose_one(&["Active"; 5], 4, 1));
    }

    #[test]
    fn a_ring_with_fewer_voters_for_its_zones_tolerates_fewer_failures() {
        let names = ["0", "1", "2", "3", "4"].map(str::to_owned);
        let members =
            names.clone().map(|name| Member { name, state: "Active".to_owned(), ..Member::default() });
        let node = StatusResponse {
            node: "0".to_owned(),
            members: members.into(),
            voters: names[..3].into(),
            serves_copies: true,
            ..StatusResponse::default()
        };
        assert_eq!(no_spare_node(&[node], 1).as_deref(), Some("it has already lost 1 of 5 members"));
    }
}
