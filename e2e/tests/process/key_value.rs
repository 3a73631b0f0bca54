//! Key-value groups on real processes: of concurrent callers, one deletes a key, and one fills it.
//!
//! Guarantee: P9.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::key_value::{GROUPS, Setup};
use groupcache_e2e::node::Discovery;
use groupcache_e2e::redis::Connection;
use groupcache_e2e::{http, settings};

mod availability;
mod capacity;
mod entries;
mod eviction;
mod fewer_copies;

const LIMIT: Duration = Duration::from_secs(30);
const ROUNDS: usize = 200;
/// Callers that ask for the same missing key at the same time.
const CALLERS: usize = 9;

/// Three nodes with a static member list and the default staleness bound.
const STATIC: Setup = Setup { nodes: 3, discovery: Discovery::List, bound: Duration::from_secs(5) };

/// Catches: a DEL that counts its keys before it deletes them, so that several callers redeem one token.
#[test]
fn exactly_one_of_several_concurrent_dels_counts_the_key() {
    STATIC.run("concurrent_dels", |_, nodes| {
        for at in [[0, 1, 2], [0, 0, 0]] {
            let open = at.iter().map(|at| Connection::open(nodes.nodes[*at].redis(), LIMIT));
            let mut connections = open.collect::<Result<Vec<_>, _>>()?;
            for key in (0..ROUNDS).flat_map(|round| GROUPS.map(|group| format!("{group}:token-{round}"))) {
                let reply = connections[0].call(&["SET", &key, "1"])?;
                ensure!(reply == "+OK", "SET {key}: {reply}");
                connections.iter_mut().try_for_each(|connection| connection.send(&["DEL", &key]))?;
                let mut replies =
                    connections.iter_mut().map(Connection::reply).collect::<Result<Vec<_>, _>>()?;
                replies.sort();
                ensure!(replies == [":0", ":0", ":1"], "DEL {key} at nodes {at:?}: {replies:?}");
            }
        }
        Ok(format!("one of three DELs counted the key in each of {} rounds", 2 * ROUNDS * GROUPS.len()))
    });
}

/// Lets many callers ask for a missing key concurrently, at these data ports; returns how many of them computed the
/// value.
fn count_fills(nodes: &[SocketAddr], group: &str) -> Result<usize> {
    let folder = tempfile::tempdir()?;
    let computed = folder.path().join("computed");
    let script = format!("echo once >> {}; sleep 1; printf result", computed.display());
    let caller = |n: usize| {
        let address = nodes[n % nodes.len()].to_string();
        let mut command = Command::new(settings::path("GROUPCACHECTL")?);
        command.args(["--address", &address, "fill", group, "report", "--", "sh", "-c", &script]);
        ChildProcess::start(&format!("fill-{group}-caller-{n}"), &mut command)
    };
    let callers: Vec<ChildProcess> = (0..CALLERS).map(caller).collect::<Result<_>>()?;
    for mut caller in callers {
        let status = caller.wait(LIMIT)?;
        ensure!(status.success() && caller.log_text().contains("result"), "{status}: {}", caller.log_text());
    }
    Ok(fs::read_to_string(&computed).context("no caller has computed the value")?.lines().count())
}

/// Catches: a fill for each node.
#[test]
fn one_of_several_callers_that_miss_a_key_fills_it() {
    let setup = Setup { nodes: 3, discovery: Discovery::Gossip, bound: Duration::from_secs(2) };
    setup.run("concurrent_fills", |_, nodes| {
        for group in GROUPS {
            let fills = count_fills(&nodes.data(), group)?;
            ensure!(fills == 1, "{fills} fills in the group {group}");
            for node in nodes.data() {
                let response = http::send("GET", node, &format!("/v1/groups/{group}/keys/report"))?;
                ensure!(response.body == "result", "{group} at {node}: {response:?}");
            }
        }
        Ok(format!("{CALLERS} callers at three nodes caused one fill in each kind of group"))
    });
}
