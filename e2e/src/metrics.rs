//! The sums of a node's metrics that scenarios ask for. A missing series is an error.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use groupcache_launcher::metrics;

/// The metrics of a node at one moment.
#[derive(Debug)]
pub struct Metrics(metrics::Metrics);

impl Metrics {
    /// Reads them from an admin port.
    ///
    /// # Errors
    /// When the node does not respond.
    pub fn at(admin: SocketAddr) -> Result<Self> {
        metrics::Metrics::read([admin]).map(Metrics)
    }

    /// The sum of the series of `groupcache_NAME` whose labels contain this text.
    ///
    /// # Errors
    /// When there is no such series.
    pub fn sum(&self, name: &str, label: &str) -> Result<f64> {
        let sum = self.0.sum(&format!("groupcache_{name}"), &[label]);
        sum.with_context(|| format!("there is no {name} with {label:?}"))
    }

    /// The sum of one group's series.
    ///
    /// # Errors
    /// When there is no such series.
    pub fn of_group(&self, name: &str, group: &str) -> Result<f64> {
        self.sum(name, &format!("group=\"{group}\""))
    }

    /// The sum of all series.
    ///
    /// # Errors
    /// When there is no such series.
    pub fn total(&self, name: &str) -> Result<f64> {
        self.sum(name, "")
    }

    /// The ratio of the values that are compressed.
    ///
    /// # Errors
    /// When the node has no read-through group.
    pub fn compression_ratio(&self) -> Result<f64> {
        Ok(self.total("compressed_plain_bytes")? / self.total("compressed_stored_bytes")?.max(1.0))
    }
}
