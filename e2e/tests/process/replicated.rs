//! All nodes agree on a Replicated key-value group after writes at any node, a kill, a restart and a partition.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::http;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_e2e::wait;
use serde_json::json;

const KEYS: usize = 60;
const LIMIT: Duration = Duration::from_secs(60);
/// Callers that ask for the same missing key at the same time.
pub(crate) const CALLERS: usize = 9;

/// Three nodes, and the expected value of each key.
struct Sessions {
    nodes: Nodes,
    expected: BTreeMap<String, Option<String>>,
}

impl Sessions {
    fn send(&self, at: usize, method: &str, key: &str, body: &str) -> Result<http::Response> {
        let target = format!("/v1/groups/sessions/keys/{key}");
        http::send_body(method, self.nodes.nodes[at].addresses()[0], &target, body)
    }

    /// Sets or deletes a key at a node.
    fn write(&mut self, at: usize, key: String, value: Option<String>) -> Result<()> {
        let response = match &value {
            Some(value) => self.send(at, "PUT", &key, value)?,
            None => self.send(at, "DELETE", &key, "")?,
        };
        ensure!(response.status == 204, "{key} at node {at}: {response:?}");
        self.expected.insert(key, value);
        Ok(())
    }

    /// Writes every key, at these nodes in turn; every third is deleted.
    fn write_all(&mut self, nodes: &[usize], round: usize) -> Result<()> {
        for n in 0..KEYS {
            let value = (!(n + round).is_multiple_of(3)).then(|| format!("{n} of round {round}"));
            self.write(nodes[n % nodes.len()], format!("key-{n}"), value)?;
        }
        Ok(())
    }

    /// Waits until a node that was partitioned accepts writes again. Until then other nodes answer its Gets.
    fn wait_until_writable(&mut self, at: usize) -> Result<()> {
        wait::until("the node to accept a Set again", LIMIT, || {
            self.write(at, "key-30".to_owned(), Some("of the whole cluster".to_owned()))
        })
    }

    /// Checks that each node answers the expected value of each key; `None` for a deleted key.
    fn check_all_nodes(&self) -> Result<()> {
        for node in &self.nodes.nodes {
            node.wait_ready()?;
        }
        for at in 0..self.nodes.nodes.len() {
            for (key, value) in &self.expected {
                let response = self.send(at, "GET", key, "")?;
                let value_read = match response.status {
                    200 => Some(response.body.clone()),
                    404 => None,
                    _ => anyhow::bail!("{key} at node {at}: {response:?}"),
                };
                ensure!(
                    value_read == *value,
                    "node {at} answers {value_read:?} for {key} instead of {value:?}"
                );
            }
        }
        Ok(())
    }
}

/// Lets many callers ask for a missing key concurrently, at these data ports; returns how many of them computed the
/// value.
pub(crate) fn count_fills(nodes: &[SocketAddr]) -> Result<usize> {
    let folder = tempfile::tempdir()?;
    let computed = folder.path().join("computed");
    let script = format!("echo once >> {}; sleep 1; printf result", computed.display());
    let caller = |n: usize| {
        let address = nodes[n % nodes.len()].to_string();
        let mut command = Command::new(settings::path("GROUPCACHECTL")?);
        command.args(["--address", &address, "fill", "sessions", "report", "--", "sh", "-c", &script]);
        ChildProcess::start(&format!("replicated-caller-{n}"), &mut command)
    };
    let callers: Vec<ChildProcess> = (0..CALLERS).map(caller).collect::<Result<_>>()?;
    for mut caller in callers {
        let status = caller.wait(LIMIT)?;
        ensure!(status.success() && caller.log_text().contains("result"), "{status}: {}", caller.log_text());
    }
    Ok(fs::read_to_string(&computed).context("no caller has computed the value")?.lines().count())
}

/// Catches: a node that is ready before it is in sync; one that keeps entries whose writes it missed; a fill for each
/// node.
#[test]
fn all_nodes_agree_after_a_kill_a_restart_and_a_partition() {
    let scenario = Scenario::begin("replicated");
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{"name": "sessions", "mode": "Replicated", "maxBytes": "64Mi"}],
        "invalidation": {"stalenessBoundSeconds": 2, "purgeTimeoutMilliseconds": 500},
    });
    let nodes = Nodes::start_with("replicated", 3, &configuration).unwrap();
    let mut sessions = Sessions { nodes, expected: BTreeMap::new() };
    sessions.write_all(&[0, 1, 2], 0).unwrap();
    sessions.check_all_nodes().unwrap();
    let data: Vec<SocketAddr> = sessions.nodes.data();
    let fills = count_fills(&data).unwrap();
    sessions.expected.insert("report".to_owned(), Some("result".to_owned()));
    assert_eq!(fills, 1, "of {CALLERS} callers at three nodes one computes the value");
    sessions.check_all_nodes().unwrap();

    sessions.nodes.nodes[1].process().unwrap().signal("KILL").unwrap();
    for n in 0..10 {
        sessions
            .write([0, 2][n % 2], format!("key-{n}"), (n % 2 == 0).then(|| "while b is away".to_owned()))
            .unwrap();
    }
    sessions.nodes.launch(1).unwrap();
    sessions.check_all_nodes().unwrap();
    sessions.write_all(&[1, 2, 0], 1).unwrap();

    sessions.nodes.nodes[2].proxy().unwrap().cut();
    for n in 10..20 {
        sessions
            .write(n % 2, format!("key-{n}"), (n % 2 == 0).then(|| "while c is cut off".to_owned()))
            .unwrap();
    }
    // The node can still call the others, so it may forward requests, but must not answer from its own entries.
    let read = sessions.send(2, "GET", "key-10", "").unwrap();
    assert!(read.status == 503 || read.body == "while c is cut off", "{read:?}");
    let write = sessions.send(2, "PUT", "key-30", "of a minority").unwrap();
    let seen = sessions.send(0, "GET", "key-30", "").unwrap();
    assert!(write.status == 503 || seen.body == "of a minority", "{write:?}, and then {seen:?}");
    sessions.write(0, "key-30".to_owned(), None).unwrap();
    sessions.nodes.nodes[2].proxy().unwrap().restore();
    sessions.wait_until_writable(2).unwrap();
    sessions.check_all_nodes().unwrap();
    sessions.write_all(&[2, 0, 1], 2).unwrap();
    sessions.check_all_nodes().unwrap();
    scenario.end(&format!(
        "3 nodes answer the same {} keys after Sets and Deletes anywhere, a kill and a partition; {CALLERS} callers that miss a key concurrently cause {fills} fill",
        sessions.expected.len()
    ));
}
