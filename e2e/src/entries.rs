//! Writes entries to key-value groups, and checks that every acknowledged entry can be read at every node.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::caller::Address;
use crate::{http, wait};

/// The number of new keys per group in each batch. With this many, every node is a replica of some of them.
const NEW_KEYS: usize = 12;
/// The number of keys per group that every batch overwrites.
const OVERWRITTEN_KEYS: usize = 6;
/// How long a request is retried while nodes restart or wait for their read lease.
const LIMIT: Duration = Duration::from_secs(60);

/// The acknowledged entries of some key-value groups.
#[derive(Debug)]
pub struct Entries {
    groups: &'static [&'static str],
    batches: usize,
    /// The last acknowledged value of each key, by its HTTP path.
    acknowledged: BTreeMap<String, String>,
}

impl Entries {
    /// Tracks these groups, which have no entries yet.
    #[must_use]
    pub fn of_groups(groups: &'static [&'static str]) -> Self {
        Self { groups, batches: 0, acknowledged: BTreeMap::new() }
    }

    /// The number of acknowledged entries.
    #[must_use]
    pub fn count(&self) -> usize {
        self.acknowledged.len()
    }

    /// Writes new keys to each group and overwrites some old ones, round-robin over the nodes. A write that fails with
    /// a connection error or a server error is retried at the next node.
    ///
    /// # Errors
    /// When a write is rejected as invalid, or is not acknowledged in time.
    pub fn write_batch(&mut self, nodes: &[Address]) -> Result<()> {
        let batch = self.batches;
        self.batches += 1;
        let mut next_node = batch;
        for group in self.groups {
            let new = (0..NEW_KEYS).map(|n| format!("batch-{batch}-{n}"));
            for key in new.chain((0..OVERWRITTEN_KEYS).map(|n| format!("overwritten-{n}"))) {
                let path = format!("/v1/groups/{group}/keys/{key}");
                let value = format!("{key} of {group}, written in batch {batch}");
                let response = send("PUT", &path, &value, || {
                    next_node += 1;
                    &nodes[next_node % nodes.len()]
                })?;
                ensure!(response.status == 204, "PUT {path}: {response:?}");
                self.acknowledged.insert(path, value);
            }
        }
        Ok(())
    }

    /// Reads every acknowledged entry at every node. A missing or wrong value is never retried.
    ///
    /// # Errors
    /// When an entry is missing or has another value, or a node does not respond in time.
    pub fn ensure_readable(&self, nodes: &[Address], when: &str) -> Result<()> {
        let mut wrong = Vec::new();
        for node in nodes {
            for (path, value) in &self.acknowledged {
                let response = send("GET", path, "", || node)?;
                if response.status != 200 || response.body != *value {
                    wrong.push(format!("{path} at {}: {response:?} instead of {value:?}", node.now()));
                }
            }
        }
        ensure!(
            wrong.is_empty(),
            "{when}, {} of {} reads did not return the acknowledged value: {:#?}",
            wrong.len(),
            self.count() * nodes.len(),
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
