//! Reads batches through every ready node while nodes are replaced, and checks each value.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::counting::CountingSource;
use crate::endpoints::Endpoints;
use crate::redis::Connection;

/// The read-through group that the batches read.
pub const GROUP: &str = "batches";
const KEYS: usize = 100;
const PAUSE: Duration = Duration::from_millis(50);
const LIMIT: Duration = Duration::from_secs(30);

/// A Redis client that reads the same keys again and again.
#[derive(Debug)]
pub struct Batches<'a> {
    source: &'a CountingSource,
    ports: Endpoints,
    /// The value of each key at the source.
    values: Vec<u64>,
    /// The number of MGETs so far.
    pub rounds: usize,
}

impl<'a> Batches<'a> {
    /// Reads at these Redis ports. `source` is that of [`GROUP`].
    #[must_use]
    pub fn new(source: &'a CountingSource, ports: Endpoints) -> Self {
        Batches { source, ports, values: vec![0; KEYS], rounds: 0 }
    }

    /// In each round, changes and removes one key, and then reads all of them through another node.
    ///
    /// # Errors
    /// When a value is wrong, or a reply is an error, or the connections to two nodes fail.
    pub fn read_until(&mut self, is_over: &AtomicBool) -> Result<()> {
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

    /// Returns the elements of the reply. A node can stop before it leaves the endpoints, so after a broken connection
    /// the call is repeated at the next.
    fn call(&self, node: usize, words: &[&str], elements: usize) -> Result<Vec<String>> {
        let ports = self.ports.addresses();
        ensure!(!ports.is_empty(), "no node is ready");
        match call_at(ports[node % ports.len()], words, elements) {
            Err(error) if error.is::<io::Error>() => {
                call_at(ports[(node + 1) % ports.len()], words, elements)
            }
            result => result,
        }
    }
}

fn call_at(port: SocketAddr, words: &[&str], elements: usize) -> Result<Vec<String>> {
    let mut connection = Connection::open(port, LIMIT)?;
    let first = connection.call(words)?;
    ensure!(!first.starts_with('-'), "{} failed: {first}", words[0]);
    (0..elements).map(|_| Ok(connection.reply()?)).collect()
}
