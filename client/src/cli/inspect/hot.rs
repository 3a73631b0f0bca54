//! The `hot` command: the most requested, loaded and waited-for keys across all nodes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{Write, stdout};

use clap::ValueEnum;
use groupcache_proto::inspect::{HotKey, HotKeysRequest, HotKeysResponse};
use groupcache_proto::inspection::printable;
use serde_json::{Value, json};

use crate::cli::fanout::Fanout;
use crate::cli::inspect::args::Rate;
use crate::cli::inspect::responses::{NodeResponses, service};
use crate::cli::output::{Outcome, Output, bytes_field};
use crate::cli::screen::{Screen, amount, or_dash, size};

/// How a rate is shown and read.
struct List {
    heading: &'static str,
    column: &'static str,
    field: &'static str,
    rate: fn(&HotKey) -> f64,
}

fn list(rate: Rate) -> List {
    match rate {
        Rate::Gets => {
            List { heading: "Most requested", column: ">GETS/S", field: "by_gets", rate: |key| key.gets }
        }
        Rate::Loads => {
            List { heading: "Most loaded", column: ">LOADS/S", field: "by_loads", rate: |key| key.loads }
        }
        Rate::Waits => {
            List { heading: "Most waited for", column: ">WAITS/S", field: "by_waits", rate: |key| key.waits }
        }
    }
}

pub(super) async fn hot(
    fanout: &Fanout<'_>,
    group: Option<&str>,
    by: Option<Rate>,
    limit: usize,
    output: Output,
) -> anyhow::Result<Outcome> {
    let request = HotKeysRequest { group: group.unwrap_or_default().to_owned() };
    let replies = fanout.ask(request, async |channel, request| service(channel).hot_keys(request).await);
    let (replies, statuses) = tokio::join!(replies, NodeResponses::statuses(fanout));
    let nodes = NodeResponses::new(replies, |answer| &answer.node).require_any()?;
    let mut keys = summed(&nodes.answers);
    let mut screen = Screen::new();
    let mut report = json!({ "unanswered": nodes.failures_json() });
    nodes.show_failures(&mut screen);
    statuses.show_unasked(&mut screen);
    let rates = Rate::value_variants().iter().filter(|rate| by.is_none_or(|by| by == **rate));
    for List { heading, column, field, rate } in rates.copied().map(list) {
        keys.sort_by(|one, other| rate(other).total_cmp(&rate(one)));
        let first: Vec<&HotKey> = keys.iter().take(limit).take_while(|key| rate(key) > 0.0).collect();
        report[field] = first.iter().copied().map(as_json).collect();
        if first.is_empty() {
            screen.heading(&format!("{heading}: no key in the last 30 seconds"));
            continue;
        }
        screen.heading(heading);
        screen.table(
            ["KEY", column, "GROUP", ">SIZE", "OWNER"],
            first.into_iter().map(|key| row(key, rate(key))),
        );
    }
    match output {
        Output::Json => writeln!(stdout(), "{report}")?,
        Output::Text => screen.print()?,
    }
    Ok(nodes.outcome())
}

fn row(key: &HotKey, rate: f64) -> [String; 5] {
    let text = printable(&key.key) + if key.is_cut { "…" } else { "" };
    [text, amount(rate), key.group.clone(), or_dash(key.value_bytes.map(size)), key.owner.clone()]
}

/// Sums the rates of each key across nodes.
fn summed(nodes: &[HotKeysResponse]) -> Vec<HotKey> {
    let mut keys = BTreeMap::new();
    for key in nodes.iter().flat_map(|node| &node.keys) {
        match keys.entry((&key.group, &key.key, key.is_cut)) {
            Entry::Vacant(first) => {
                first.insert(key.clone());
            }
            Entry::Occupied(sum) => {
                let sum = sum.into_mut();
                sum.gets += key.gets;
                sum.loads += key.loads;
                sum.waits += key.waits;
                sum.value_bytes = sum.value_bytes.or(key.value_bytes);
            }
        }
    }
    keys.into_values().collect()
}

fn as_json(key: &HotKey) -> Value {
    let (field, text) = bytes_field("key", &key.key);
    json!({
        "group": key.group,
        field: text,
        "key_is_cut": key.is_cut,
        "gets_per_second": key.gets,
        "loads_per_second": key.loads,
        "waits_per_second": key.waits,
        "owner": key.owner,
        "value_bytes": key.value_bytes,
    })
}
