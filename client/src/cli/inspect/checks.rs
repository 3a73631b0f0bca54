//! Health checks derived from the status of each node. The check names are part of the JSON output.

use std::collections::{BTreeMap, BTreeSet};

use groupcache_proto::inspect::{FeedStatus, GroupStatus, StatusResponse};
use groupcache_proto::inspection::printable;
use groupcache_ring::snapshot::MAX_VOTERS;

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::{Failed, Warning};
use crate::cli::inspect::responses::NodeResponses;
use crate::cli::inspect::stats::totals;
use crate::cli::screen::{millis, size, time};

/// Failed Removes older than this are not reported.
const RECENT_REMOVE_MS: u64 = 15 * 60 * 1000;

/// Above this percentage of its memory limit, a node risks being OOM-killed.
const MEMORY_PERCENT: u64 = 90;

/// Runs every check for which there is enough data.
pub(super) fn of(nodes: &NodeResponses<StatusResponse>) -> Vec<Check> {
    if nodes.answers.is_empty() && nodes.failures.is_empty() {
        return Vec::new();
    }
    let failures = |is_old: bool| {
        let failures = nodes.failures.iter().filter(move |(_, failure)| failure.is_old == is_old);
        failures.map(|(address, failure)| format!("{address}: {}", failure.message))
    };
    let releases = differences(&nodes.answers, |node| format!("release {}", node.release));
    let mut checks = vec![Check::new(
        ["every node answers", "a node does not answer"],
        Failed,
        failures(false),
        "check the address and the token, and read the log of that node",
    )];
    if !nodes.answers.is_empty() || failures(true).next().is_some() {
        checks.push(Check::new(
            ["all nodes run the same release", "the nodes run different releases"],
            Warning,
            failures(true).chain(releases),
            "finish the upgrade",
        ));
    }
    if !nodes.answers.is_empty() {
        let remedy = "list all nodes in --address, separated by commas, or use the Service NAME-members";
        checks.push(Check::new(
            ["every member of the ring was asked", "a member of the ring was not asked"],
            Warning,
            nodes.unasked(),
            remedy,
        ));
        checks.extend(of_ring(&nodes.answers, failures(false).count()));
        checks.extend(of_groups(&nodes.answers));
        checks.extend(of_queries(&nodes.answers));
        checks.extend(of_feeds(&nodes.answers));
    }
    checks
}

fn of_ring(nodes: &[StatusResponse], silent: usize) -> [Check; 5] {
    let each = |finding: fn(&StatusResponse) -> Option<String>| {
        nodes.iter().filter_map(move |node| Some(format!("{}: {}", node.node, finding(node)?)))
    };
    [
        Check::new(
            ["every node is ready", "a node is not ready"],
            Failed,
            each(|node| (!node.not_ready.is_empty()).then(|| node.not_ready.join("; "))),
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
            each(|node| {
                (!node.serves_copies)
                    .then(|| "it has no read lease, so every Get calls the loader".to_owned())
            }),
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
            each(|node| {
                let used = node.memory_bytes;
                let limit = node.memory_limit_bytes;
                (used > limit / 100 * MEMORY_PERCENT)
                    .then(|| format!("it uses {} of {}", size(used), size(limit)))
            }),
            "raise the memory limit, or lower the groups' maxBytes",
        ),
    ]
}

/// Why one more failure could leave the voters without a majority. `silent` addresses did not answer.
fn no_spare_node(nodes: &[StatusResponse], silent: usize) -> Option<String> {
    let members = nodes.iter().map(|node| &node.members).max_by_key(|members| members.len())?;
    let active: Vec<_> = members.iter().filter(|member| member.state == "Active").collect();
    if active.len() < 3 {
        return Some(format!("it has only {} of 3 active members", active.len()));
    }
    let answers = || active.iter().filter_map(|member| nodes.iter().find(|node| node.node == member.name));
    // A member that was not asked may be healthy. Any that is down may be a voter.
    let down =
        (active.len() - answers().count()).min(silent) + answers().filter(|node| !node.serves_copies).count();
    let tolerated = (active.len().min(MAX_VOTERS) - 1) / 2;
    (down >= tolerated).then(|| format!("it has already lost {down} of {} members", active.len()))
}

fn of_groups(nodes: &[StatusResponse]) -> [Check; 3] {
    let groups = || nodes.iter().flat_map(|node| node.groups.iter().map(move |group| (&*node.node, group)));
    // Report one finding per group, since the nodes usually agree.
    let failing: BTreeMap<&String, String> = groups()
        .filter_map(|(node, group)| {
            let failure = group.loader.as_ref()?.failure.as_ref()?;
            Some((&group.name, format!("group {} at {node}: {failure}", group.name)))
        })
        .collect();
    let slow = totals(nodes).into_iter().filter_map(|group| {
        let p99 = group.load_time(99).filter(|p99| *p99 >= group.load_timeout / 2)?;
        let loader = group.loader?;
        let name = group.name;
        let limit = time(group.load_timeout);
        Some(format!("loader {loader} of group {name}: p99 is {}, timeout is {limit}", time(p99)))
    });
    [
        Check::new(
            ["every loader answers", "a loader fails"],
            Failed,
            failing.into_values(),
            "check the loader's settings, and its log or that of its database; `hot --by loads` names the keys",
        ),
        Check::new(
            ["loads take less than half of their time limit", "loads take more than half of their timeout"],
            Warning,
            slow,
            "`hot --by waits` names the keys that callers wait for",
        ),
        Check::new(
            ["no Remove has failed in the last 15 minutes", "a Remove has failed in the last 15 minutes"],
            Warning,
            groups().filter_map(|(node, group)| failed_remove(node, group)),
            "the nodes that it names may serve the old value: repeat it once they answer, with a deadline of 8 s or more",
        ),
    ]
}

/// Returns a check only if it fails, because a status does not say whether a loader is a query.
fn of_queries(nodes: &[StatusResponse]) -> Option<Check> {
    let of_group = |group: &GroupStatus| {
        let findings = group.loader.iter().flat_map(|loader| &loader.findings);
        findings.map(|finding| format!("group {}: {finding}", group.name)).collect::<Vec<_>>()
    };
    let findings: BTreeSet<String> = nodes.iter().flat_map(|node| &node.groups).flat_map(of_group).collect();
    (!findings.is_empty()).then(|| {
        Check::new(
            ["every loader is verified", "values of a loader may be stale or missing"],
            Failed,
            findings,
            "correct the settings as the finding says, or mark it as intended",
        )
    })
}

/// Returns no checks for a cluster without change feeds.
fn of_feeds(nodes: &[StatusResponse]) -> Vec<Check> {
    const LATE: &str = "the feed is starting, or is more than 5 s behind";
    let feeds = || nodes.iter().flat_map(|node| &node.groups).flat_map(|group| &group.feeds);
    if feeds().next().is_none() {
        return Vec::new();
    }
    // Deduplicate the findings, which usually repeat across groups and nodes.
    let findings = |caught_up: bool| -> BTreeSet<String> {
        let of_feed = |feed: &FeedStatus| {
            let late = (!caught_up && feed.findings.is_empty()).then_some(LATE);
            let findings = feed.findings.iter().map(String::as_str).chain(late);
            findings.map(|finding| format!("database {}: {finding}", feed.database)).collect::<Vec<_>>()
        };
        feeds().filter(|feed| feed.whole == caught_up).flat_map(of_feed).collect()
    };
    vec![
        Check::new(
            ["the changes of every database are followed", "the changes of a database are not followed"],
            Failed,
            findings(false),
            "until this is fixed, loaded values are cached for at most 5 s",
        ),
        Check::new(
            ["every change feed has sound settings", "a change feed has a dangerous setting"],
            Warning,
            findings(true),
            "run the statement in the finding",
        ),
    ]
}

fn failed_remove(node: &str, group: &GroupStatus) -> Option<String> {
    let failed = group.last_failed_remove.as_ref().filter(|failed| failed.age_ms <= RECENT_REMOVE_MS)?;
    let call = failed.key.as_ref().map_or("Flush, or Remove by tag or prefix,".to_owned(), |key| {
        format!("Remove of {}", printable(key))
    });
    Some(format!(
        "{call} in group {}, {} ago at {node}: {}",
        group.name,
        millis(failed.age_ms),
        failed.reason
    ))
}

/// Lists each value of a property with the nodes that have it, or nothing if all nodes agree.
fn differences(nodes: &[StatusResponse], property: impl Fn(&StatusResponse) -> String) -> Vec<String> {
    let values: BTreeSet<String> = nodes.iter().map(&property).collect();
    let finding = |value: &String| {
        let names = nodes.iter().filter(|node| property(node) == *value).map(|node| &*node.node);
        format!("{}: {value}", names.collect::<Vec<_>>().join(", "))
    };
    if values.len() > 1 { values.iter().map(finding).collect() } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use groupcache_proto::inspect::Member;

    use super::*;

    #[test]
    fn members_that_are_down_count_against_the_failures_that_a_ring_tolerates() {
        let can_lose_one = |states: &[&str], answering: usize, silent: usize| {
            let member =
                |(at, state): (usize, &&str)| Member { name: at.to_string(), state: (*state).to_owned() };
            let status = |at: usize| StatusResponse {
                node: at.to_string(),
                members: states.iter().enumerate().map(member).collect(),
                serves_copies: true,
                ..StatusResponse::default()
            };
            no_spare_node(&(0..answering).map(status).collect::<Vec<_>>(), silent).is_none()
        };
        assert!(can_lose_one(&["Active"; 3], 3, 0));
        assert!(can_lose_one(&["Active"; 3], 1, 0), "the others were not asked");
        assert!(!can_lose_one(&["Active"; 3], 2, 1));
        assert!(!can_lose_one(&["Active", "Active", "Joining"], 2, 0));
        assert!(!can_lose_one(&["Active"; 4], 3, 1), "three of them vote");
        assert!(can_lose_one(&["Active"; 5], 4, 1));
    }
}
