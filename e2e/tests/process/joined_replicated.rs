//! Three nodes that use gossip replicate a key-value group, and no deleted key comes back.
//!
//! Sets and Deletes go to any node while one of them is killed, restarts, and another is partitioned.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::http;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Nodes, OWN_PORTS};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::wait;
use serde_json::json;

use crate::replicated::{CALLERS, count_fills};

const NODES: usize = 3;
const KEYS: usize = 10_000;
/// The number of threads that send calls.
const CALLER_THREADS: usize = 8;
const CUT: Duration = Duration::from_secs(10);
const LIMIT: Duration = Duration::from_secs(60);

/// Sends a request for each key of a range, to these nodes in turn. Each must be answered with this status.
fn call_all(
    nodes: &Nodes,
    at: &[usize],
    keys: std::ops::Range<usize>,
    (method, status): (&str, u16),
) -> Result<()> {
    let call = |n: usize| -> Result<()> {
        let address = nodes.nodes[at[n % at.len()]].addresses()[0];
        let target = format!("/v1/groups/sessions/keys/key-{n}");
        // A node that has just come back may reject requests until it is in sync.
        wait::until(&format!("{method} of key-{n} at {address}"), LIMIT, || {
            let response = http::send_body(method, address, &target, "value")?;
            ensure!(response.status != 503, "{response:?}");
            Ok(response)
        })
        .and_then(|response| {
            ensure!(response.status == status, "{method} of key-{n} at {address}: {response:?}");
            Ok(())
        })
    };
    thread::scope(|scope| {
        let spawn = |index: usize| {
            let keys = keys.clone();
            let call = &call;
            scope.spawn(move || keys.skip(index).step_by(CALLER_THREADS).try_for_each(call))
        };
        let threads: Vec<_> = (0..CALLER_THREADS).map(spawn).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a caller panicked"))
    })
}

fn delete_everywhere() -> Result<String> {
    let lan = Lan::create("joined-replicated", NODES)?;
    lan.enter()?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{"name": "sessions", "mode": "Replicated", "maxBytes": "64Mi"}],
        "invalidation": {"stalenessBoundSeconds": 2, "purgeTimeoutMilliseconds": 500},
    });
    let mut nodes = Nodes::join_at(&lan.nodes, "joined-replicated", &configuration)?;
    let data: Vec<_> = nodes.data();
    let fills = count_fills(&data)?;
    ensure!(fills == 1, "{CALLERS} callers that miss a key concurrently caused {fills} fills");

    call_all(&nodes, &[0, 1, 2], 0..KEYS, ("PUT", 204))?;
    call_all(&nodes, &[2, 0, 1], 0..KEYS / 4, ("DELETE", 204))?;
    // This node writes the memberships, and all others join from its address.
    nodes.nodes[0].process()?.signal("KILL")?;
    call_all(&nodes, &[1, 2], KEYS / 4..KEYS / 2, ("DELETE", 204))?;
    nodes.launch(0)?;
    nodes.nodes[0].wait_ready()?;
    call_all(&nodes, &[0, 1, 2], KEYS / 2..KEYS * 3 / 4, ("DELETE", 204))?;

    lan.cut_off(2, &[OWN_PORTS[1]])?;
    let cut = Instant::now();
    call_all(&nodes, &[0, 1], KEYS * 3 / 4..KEYS, ("DELETE", 204))?;
    thread::sleep(CUT.saturating_sub(cut.elapsed()));
    lan.restore(2)?;
    let healed = Instant::now();
    call_all(&nodes, &[2], KEYS - 1..KEYS, ("GET", 404))?;
    let recovered = healed.elapsed();
    for node in 0..NODES {
        call_all(&nodes, &[node], 0..KEYS, ("GET", 404))?;
    }
    Ok(format!(
        "3 nodes with gossip: 0 of {KEYS} deleted keys came back at any of them; {CALLERS} callers that miss a key concurrently cause {fills} fill; the partitioned node responds {:.1} s after the network heals",
        recovered.as_secs_f64()
    ))
}

/// Catches: a node that resurrects keys that were deleted while it was down.
#[test]
fn no_deleted_key_comes_back_in_a_gossip_cluster() {
    let scenario = Scenario::begin("joined_replicated");
    scenario.end(&delete_everywhere().unwrap());
}
