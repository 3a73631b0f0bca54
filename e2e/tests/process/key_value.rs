//! Key-value groups on real processes: the Redis port counts a deleted key once.

use std::time::Duration;

use anyhow::ensure;
use groupcache_e2e::key_value::{GROUPS, Setup};
use groupcache_e2e::node::Discovery;
use groupcache_e2e::redis::Connection;

mod availability;
mod entries;

const LIMIT: Duration = Duration::from_secs(30);
const ROUNDS: usize = 200;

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
