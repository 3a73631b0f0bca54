//! Batch reads through every node throughout the upgrade and the rollback.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;

pub(super) const GROUP: &str = "pages";
const KEYS: usize = 100;
const PAUSE: Duration = Duration::from_millis(50);
const LIMIT: Duration = Duration::from_secs(30);

pub(super) struct Batches<'a> {
    source: &'a CountingSource,
    ports: Vec<SocketAddr>,
    /// The value of each key at the source.
    values: Vec<u64>,
    pub(super) rounds: usize,
}

impl<'a> Batches<'a> {
    pub(super) fn new(source: &'a CountingSource, nodes: &Nodes) -> Self {
        let ports = nodes.nodes.iter().map(Node::redis).collect();
        Batches { source, ports, values: vec![0; KEYS], rounds: 0 }
    }

    /// In each round, changes and removes one key, and then reads all of them through another node.
    pub(super) fn read_until(&mut self, is_over: &AtomicBool) -> Result<()> {
        let keys: Vec<String> = (0..KEYS).map(|index| format!("{GROUP}:page-{index}")).collect();
        let mut mget = vec!["MGET"];
        mget.extend(keys.iter().map(String::as_str));
        while !is_over.load(Ordering::Relaxed) {
            let changed = self.rounds % KEYS;
            self.values[changed] = self.source.bump(&format!("page-{changed}"));
            self.call(self.rounds, &["DEL", &keys[changed]], 0)?;
            let values = self.call(self.rounds + 1, &mget, KEYS)?;
            let expected: Vec<String> = self.values.iter().map(|value| format!("={value}")).collect();
            ensure!(values == expected, "an MGET returned {values:?} instead of {expected:?}");
            self.rounds += 1;
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Returns the elements of the reply. One node at a time is restarting, so a failed call is repeated at the next.
    fn call(&self, node: usize, words: &[&str], elements: usize) -> Result<Vec<String>> {
        let port = |node| self.ports[node % self.ports.len()];
        call_at(port(node), words, elements).or_else(|_| call_at(port(node + 1), words, elements))
    }
}

fn call_at(port: SocketAddr, words: &[&str], elements: usize) -> Result<Vec<String>> {
    let mut connection = Connection::open(port, LIMIT)?;
    let first = connection.call(words)?;
    ensure!(!first.starts_with('-'), "{} failed: {first}", words[0]);
    (0..elements).map(|_| Ok(connection.reply()?)).collect()
}
