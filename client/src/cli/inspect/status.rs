//! The `status` command: problems first, then the nodes, groups and loaders.

use std::cmp::Reverse;
use std::io::{self, Write, stdout};

use groupcache_proto::inspect::StatusResponse;
use serde_json::{Value, json};

use crate::cli::check_list::{Check, Verdict};
use crate::cli::inspect::responses::NodeResponses;
use crate::cli::inspect::stats::{Stats, totals};
use crate::cli::inspect::writes;
use crate::cli::output::{Outcome, Output};
use crate::cli::screen::{Screen, amount, millis, size, time};

/// The maximum number of groups per table, so that the output fits on one screen.
const SHOWN_GROUPS: usize = 10;

pub(super) fn print(
    nodes: &NodeResponses<StatusResponse>,
    checks: &[Check],
    output: Output,
) -> io::Result<Outcome> {
    let problems: Vec<&Check> = checks.iter().filter(|check| check.result != Verdict::Ok).collect();
    let groups = totals(&nodes.answers);
    if output == Output::Json {
        let report = json!({
            "problems": problems,
            "nodes": nodes.answers.iter().map(node_json).collect::<Value>(),
            "groups": groups.iter().map(|group| group.as_json("")).collect::<Value>(),
            "broadcasting_groups": writes::broadcasting_groups(&nodes.answers),
            "unanswered": nodes.failures_json(),
        });
        writeln!(stdout(), "{report}")?;
        return Ok(nodes.outcome());
    }
    let mut screen = Screen::new();
    if problems.is_empty() {
        screen.line(&format!("All {} checks pass.", checks.len()));
    }
    problems.iter().for_each(|check| check.show(&mut screen));
    if !nodes.answers.is_empty() {
        screen.space();
        screen.table(
            ["NODE", "STATE", ">MEMORY", ">LIMIT", ">VERSION", "RELEASE", ">UP", "ZONE"],
            nodes.answers.iter().map(node_row),
        );
        show_groups(&mut screen, groups);
        show_broadcasting_groups(&mut screen, &nodes.answers);
    }
    screen.print()?;
    Ok(nodes.outcome())
}

fn show_groups(screen: &mut Screen, mut groups: Vec<Stats>) {
    groups.sort_by(|one, other| other.gets.total_cmp(&one.gets));
    screen.space();
    let titles = ["GROUP", ">GETS", ">HITS", ">LOADS", ">FAILED", ">ENTRIES", ">BYTES", ">LIMIT"];
    screen.table(titles, groups.iter().take(SHOWN_GROUPS).map(group_row));
    if groups.len() > SHOWN_GROUPS {
        screen.line(&format!(
            "and {} groups with fewer Gets; --output json has all",
            groups.len() - SHOWN_GROUPS
        ));
    }
    if groups.iter().any(|group| group.bytes_saved > 0) {
        screen.space();
        let compressed = groups.iter().filter(|group| group.bytes_saved > 0).take(SHOWN_GROUPS);
        screen.table(["GROUP", ">COMPRESSION", ">SAVED", ">CPU TIME"], compressed.map(compression_row));
    }
    groups.sort_by_cached_key(|group| Reverse((group.failing_nodes, group.load_time(99))));
    if groups.iter().any(|group| group.loader.is_some()) {
        screen.space();
        screen.table(
            ["LOADER", ">P50", ">P99", "GROUP", "STATE", ">TIMEOUT"],
            groups.iter().filter_map(loader_row).take(SHOWN_GROUPS),
        );
    }
}

fn show_broadcasting_groups(screen: &mut Screen, nodes: &[StatusResponse]) {
    let groups = writes::broadcasting_groups(nodes);
    if groups.is_empty() {
        return;
    }
    screen.space();
    let rows =
        groups.into_iter().take(SHOWN_GROUPS).map(|(name, setting)| [name.to_owned(), setting.to_owned()]);
    screen.table(["GROUP", "ALWAYS BROADCASTS BECAUSE OF"], rows);
}

fn group_row(group: &Stats) -> [String; 8] {
    let [hits, ..] = group.cells();
    [
        group.name.clone(),
        amount(group.gets),
        hits,
        amount(group.loads),
        amount(group.failures),
        amount(group.entries as f64),
        size(group.bytes),
        size(group.max_bytes),
    ]
}

fn compression_row(group: &Stats) -> [String; 4] {
    [
        group.name.clone(),
        format!("{:.1}x", group.compression_ratio()),
        size(group.bytes_saved),
        format!("{:.1} s", group.compression_seconds),
    ]
}

/// `None` for a group without a loader.
fn loader_row(group: &Stats) -> Option<[String; 6]> {
    let loader = group.loader.clone()?;
    let [_, p50, p99] = group.cells();
    let state = match (group.failing_nodes, group.load_time(99)) {
        (0, None) => "idle".to_owned(),
        (0, Some(_)) => "answers".to_owned(),
        (nodes, _) => format!("fails at {nodes}"),
    };
    Some([loader, p50, p99, group.name.clone(), state, time(group.load_timeout)])
}

/// The node's state in its own membership.
fn state(node: &StatusResponse) -> &str {
    node.members.iter().find(|member| member.name == node.node).map_or("no member", |member| &member.state)
}

fn node_row(node: &StatusResponse) -> [String; 8] {
    let [memory, limit] = [node.memory_bytes, node.memory_limit_bytes].map(size);
    [
        node.node.clone(),
        state(node).to_owned(),
        memory,
        limit,
        node.version.clone(),
        node.release.clone(),
        millis(node.uptime_ms),
        if node.zone.is_empty() { "-".to_owned() } else { node.zone.clone() },
    ]
}

fn node_json(node: &StatusResponse) -> Value {
    json!({
        "node": node.node,
        "state": state(node),
        "zone": node.zone,
        "direct_writes": writes::code(node),
        "ready": node.not_ready.is_empty(),
        "serves_copies": node.serves_copies,
        "version": node.version,
        "ring_hash": format!("{:016x}", node.ring_hash),
        "release": node.release,
        "uptime_ms": node.uptime_ms,
        "memory_bytes": node.memory_bytes,
        "memory_limit_bytes": node.memory_limit_bytes,
    })
}
