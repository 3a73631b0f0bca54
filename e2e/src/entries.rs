//! Writes and deletes entries of key-value groups, and checks that every node returns what was acknowledged.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::caller::Address;
use crate::{http, wait};

/// The number of new keys per group in each batch. With this many, every node is a replica of some of them.
const NEW_KEYS: usize = 12;
/// The number of keys per group that every batch overwrites.
const OVERWRITTEN_KEYS: usize = 6;
/// The number of keys per group, of those that the batch before has added, that every batch deletes.
const DELETED_KEYS: usize = 4;
/// The pause between continuous writes. It bounds the number of entries that must be read back.
const PAUSE: Duration = Duration::from_millis(20);
/// How long a request is retried while nodes restart or wait for their read lease.
const LIMIT: Duration = Duration::from_secs(60);

/// The acknowledged entries of some key-value groups.
#[derive(Debug)]
pub struct Entries {
    groups: &'static [&'static str],
    batches: usize,
    writes: usize,
    /// The last acknowledged value of each key, by its HTTP path; `None` if it was deleted.
    acknowledged: BTreeMap<String, Option<String>>,
}

impl Entries {
    /// Tracks these groups, which have no entries yet.
    #[must_use]
    pub fn of_groups(groups: &'static [&'static str]) -> Self {
        Self { groups, batches: 0, writes: 0, acknowledged: BTreeMap::new() }
    }

    /// The number of acknowledged entries.
    #[must_use]
    pub fn count(&self) -> usize {
        self.acknowledged.values().flatten().count()
    }

    /// Writes new keys to each group, and overwrites and deletes some old ones, round-robin over the nodes. A write
    /// that fails with a connection error or a server error is retried at the next node.
    ///
    /// # Errors
    /// When a write is rejected as invalid, or is not acknowledged in time.
    pub fn write_batch(&mut self, nodes: &[Address]) -> Result<()> {
        for (path, value) in self.next_batch() {
            self.write(nodes, path, value)?;
        }
        Ok(())
    }

    /// Writes one batch after another until the flag is set.
    ///
    /// # Errors
    /// As [`Entries::write_batch`].
    pub fn write_until(&mut self, nodes: &[Address], is_over: &AtomicBool) -> Result<()> {
        while !is_over.load(Ordering::Relaxed) {
            for (path, value) in self.next_batch() {
                self.write(nodes, path, value)?;
                thread::sleep(PAUSE);
            }
        }
        Ok(())
    }

    /// The path and the value of each write; no value for a delete.
    fn next_batch(&mut self) -> Vec<(String, Option<String>)> {
        let batch = self.batches;
        self.batches += 1;
        let mut writes = Vec::new();
        let mut add = |key: String, is_delete: bool| {
            for group in self.groups {
                let value = (!is_delete).then(|| format!("{key} of {group}, written in batch {batch}"));
                writes.push((format!("/v1/groups/{group}/keys/{key}"), value));
            }
        };
        (0..NEW_KEYS).for_each(|n| add(format!("batch-{batch}-{n}"), false));
        (0..OVERWRITTEN_KEYS).for_each(|n| add(format!("overwritten-{n}"), false));
        if let Some(before) = batch.checked_sub(1) {
            (0..DELETED_KEYS).for_each(|n| add(format!("batch-{before}-{n}"), true));
        }
        writes
    }

    fn write(&mut self, nodes: &[Address], path: String, value: Option<String>) -> Result<()> {
        let method = if value.is_some() { "PUT" } else { "DELETE" };
        // Staying at a node for one write per group lets every node write to every group.
        let mut next_node = self.writes / self.groups.len();
        self.writes += 1;
        let response = send(method, &path, value.as_deref().unwrap_or_default(), || {
            next_node += 1;
            &nodes[next_node % nodes.len()]
        })?;
        ensure!(response.status == 204, "{method} {path}: {response:?}");
        self.acknowledged.insert(path, value);
        Ok(())
    }

    /// Reads every acknowledged entry at every node. A missing or wrong value is never retried.
    ///
    /// # Errors
    /// When an entry is missing, has another value or has come back, or a node does not respond in time.
    pub fn ensure_readable(&self, nodes: &[Address], when: &str) -> Result<()> {
        let mut wrong = Vec::new();
        for node in nodes {
            for (path, value) in &self.acknowledged {
                let response = send("GET", path, "", || node)?;
                let is_right = match value {
                    Some(value) => response.status == 200 && response.body == *value,
                    None => response.status == 404,
                };
                if !is_right {
                    wrong.push(format!("{path} at {}: {response:?} instead of {value:?}", node.now()));
                }
            }
        }
        ensure!(
            wrong.is_empty(),
            "{when}, {} of {} reads did not return the acknowledged value: {:#?}",
            wrong.len(),
            self.acknowledged.len() * nodes.len(),
            &wrong[..wrong.len().min(10)]
        );
        Ok(())
    }
}

/// Sends a request until a node responds with a status below 500. `node` chooses the node for each attempt.
fn send<'a>(
    method: &str,
    path: &str,
    body: &str,
    mut node: impl FnMut() -> &'a Address,
) -> Result<http::Response> {
    wait::until(&format!("a response to {method} {path}"), LIMIT, || {
        let address = node().now();
        let response = http::send_body(method, address, path, body)?;
        ensure!(response.status < 500, "{address}: {response:?}");
        Ok(response)
    })
}
