//! Lists both kinds of group again and again, beside Gets, while two nodes join the one that has all entries, and that
//! one stops.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;
use groupcache_e2e::scenario::{Scenario, format_count, format_time};
use groupcache_e2e::{background, load, sized};
use serde_json::json;

use crate::joined::wait_for_owners;
use crate::keys::{keys_in, output};

const LIMIT: Duration = Duration::from_secs(300);
const BATCH_KEYS: u64 = 500;
/// Leaves CPU time for the rollout.
const PAUSE: Duration = Duration::from_millis(300);
/// The traffic has other keys than the listing, so that no entry is loaded again.
const TRAFFIC: [&str; 6] =
    ["--group=items", "--key-pattern=9-{}", "--keys=500", "--callers=4", "--rate=200", "--until-signal"];

fn fill(node: SocketAddr, group: &str, keys: u64) -> Result<()> {
    let mut connection = Connection::open(node, LIMIT)?;
    for first in (0..keys).step_by(BATCH_KEYS as usize) {
        let names: Vec<_> =
            (first..keys.min(first + BATCH_KEYS)).map(|key| format!("{group}:key-{key}")).collect();
        let words: Vec<&str> =
            ["MSET"].into_iter().chain(names.iter().flat_map(|name| [name, "v"])).collect();
        let reply = connection.call(&words)?;
        ensure!(reply == "+OK", "{reply}");
    }
    Ok(())
}

/// For each key, whether it is listed. Fails if one is listed twice.
fn list(address: &str, group: &str, keys: u64) -> Result<Vec<bool>> {
    let mut is_listed = vec![false; keys as usize];
    for key in keys_in(&output(address, &format!("keys {group} --prefix key-"), None)?) {
        let index: usize = key.strip_prefix("key-").with_context(|| format!("{key} is listed"))?.parse()?;
        ensure!(!is_listed[index], "{key} is listed twice");
        is_listed[index] = true;
    }
    Ok(is_listed)
}

/// Lists a group until the rollout is over, and compares the listings with the last one. Returns their number.
fn list_repeatedly(address: &str, group: &str, keys: u64, is_over: &AtomicBool) -> Result<usize> {
    let mut listings = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        listings.push(list(address, group, keys)?);
        thread::sleep(PAUSE);
    }
    let stayed = list(address, group, keys)?;
    for (number, listing) in listings.iter().enumerate() {
        let missing =
            listing.iter().zip(&stayed).filter(|(is_listed, stays)| **stays && !**is_listed).count();
        ensure!(missing == 0, "listing {number} of {group} lacks {missing} keys that stayed cached");
    }
    let count = stayed.iter().filter(|is_listed| **is_listed).count() as u64;
    // A handoff may lose 1 %.
    let required = if group == "items" { keys * 99 / 100 } else { keys };
    ensure!(count >= required, "{count} of {keys} keys of {group} are listed after the rollout");
    Ok(listings.len())
}

fn roll(nodes: &mut Nodes) -> Result<()> {
    for index in [1, 2] {
        nodes.launch(index)?;
        nodes.nodes[index].wait_ready()?;
    }
    wait_for_owners(nodes, 3, &[0, 1, 2])?;
    // The handoff of a million entries may take longer than `Nodes::stop` waits.
    let process = nodes.nodes[0].process()?;
    process.signal("TERM")?;
    process.wait(LIMIT)?;
    wait_for_owners(nodes, 2, &[1, 2]).map(drop)
}

pub(super) fn run(name: &'static str, keys: u64) -> Result<()> {
    let scenario = Scenario::begin(name);
    let configuration = json!({
        "resources": {"limits": {"memory": "1Gi"}},
        "groups": [
            {"name": "items", "loaderName": "sized", "maxBytes": "160Mi"},
            {"name": "carts", "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "160Mi"},
        ],
        "loaders": [{"name": "sized", "timeoutMilliseconds": 20_000, "http": {"url": format!("http://{}/{{key}}", sized::start()?)}}],
    });
    let mut nodes = Nodes::start_seed(&["--memory-limit", "1Gi"], name, &configuration)?;
    nodes.wait_serving()?;
    for group in ["items", "carts"] {
        fill(nodes.nodes[0].redis(), group, keys)?;
    }
    nodes.nodes.extend([Node::on_loopback("b")?, Node::on_loopback("c")?]);
    let address = &nodes.addresses();
    let traffic =
        load::start_process(&format!("{name}-load"), address, &[&TRAFFIC[..], &["--deadline=30s"]].concat())?;

    let started = Instant::now();
    ensure!(list(address, "items", keys)?.iter().all(|is_listed| *is_listed), "keys are missing at first");
    let quiet = started.elapsed();

    let started = Instant::now();
    let mut of_carts = 0;
    let of_items = background::during(
        |is_over| list_repeatedly(address, "items", keys, is_over),
        || {
            let list = |is_over: &AtomicBool| list_repeatedly(address, "carts", keys, is_over);
            of_carts = background::during(list, || roll(&mut nodes))?;
            Ok(())
        },
    )?;
    let report = load::stop_process(traffic)?;
    report.ensure_no_errors("beside the listings")?;
    scenario.end(&format!(
        "{} keys of one node were listed in {}; {of_items} listings of a read-through group and {of_carts} of a key-value \
         group in {} around a rollout were complete; {}",
        format_count(keys),
        format_time(quiet),
        format_time(started.elapsed()),
        report.summary(),
    ));
    Ok(())
}
