//! Reads the metrics of a node, and sums their series.

use std::net::SocketAddr;

use anyhow::{Result, ensure};

use crate::http;

/// The metrics of a node at one moment.
#[derive(Debug)]
pub struct Metrics(String);

impl Metrics {
    /// Reads them from an admin port.
    ///
    /// # Errors
    /// When the node does not respond.
    pub fn at(admin: SocketAddr) -> Result<Self> {
        Ok(Metrics(http::send("GET", admin, "/metrics")?.body))
    }

    /// The sum of the series of `groupcache_NAME` whose labels contain this text.
    ///
    /// # Errors
    /// When there is no such series.
    pub fn sum(&self, name: &str, label: &str) -> Result<f64> {
        let prefix = format!("groupcache_{name}");
        let series = self.0.lines().filter_map(|line| line.strip_prefix(&prefix)?.rsplit_once(' '));
        let series = series.filter(|(labels, _)| labels.is_empty() || labels.starts_with('{'));
        let values: Vec<&str> =
            series.filter(|(labels, _)| labels.contains(label)).map(|(_, value)| value).collect();
        ensure!(!values.is_empty(), "there is no {name} with {label:?}");
        values.into_iter().map(|value| Ok(value.parse::<f64>()?)).sum()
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
