//! Aggregates node counters by group or by node, as totals or as rates between two samples.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use groupcache_proto::inspect::{GroupStatus, LoadTime, StatusResponse};
use groupcache_proto::inspection::percentile;
use serde_json::{Value, json};

use crate::cli::inspect::args::Rows;
use crate::cli::screen::{or_dash, time};

/// The stats of one group across all nodes, or of all groups on one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Stats {
    pub(super) name: String,
    pub(super) gets: f64,
    hits: f64,
    pub(super) loads: f64,
    pub(super) failures: f64,
    pub(super) entries: u64,
    pub(super) bytes: u64,
    pub(super) max_bytes: u64,
    pub(super) bytes_saved: u64,
    pub(super) compression_seconds: f64,
    /// The name of a group's loader.
    pub(super) loader: Option<String>,
    pub(super) load_timeout: Duration,
    /// The number of nodes on which the loader is failing.
    pub(super) failing_nodes: usize,
    recent_loads: Vec<LoadTime>,
}

impl Stats {
    pub(super) fn hit_ratio(&self) -> Option<f64> {
        if self.gets > 0.0 { Some((self.hits / self.gets).min(1.0)) } else { None }
    }

    /// How many times more memory the entries would take without compression.
    pub(super) fn compression_ratio(&self) -> f64 {
        1.0 + self.bytes_saved as f64 / self.bytes.max(1) as f64
    }

    /// Returns a percentile of the recent load latency.
    pub(super) fn load_time(&self, percent: u64) -> Option<Duration> {
        percentile(&self.recent_loads, percent)
    }

    /// The hit ratio, and the median and the 99th percentile of the recent loads, for a table.
    pub(super) fn cells(&self) -> [String; 3] {
        let hits = self.hit_ratio().map(|ratio| format!("{:.1}%", ratio * 100.0));
        [hits, self.load_time(50).map(time), self.load_time(99).map(time)].map(or_dash)
    }

    /// `unit` is the suffix for the names of the counter fields.
    pub(super) fn as_json(&self, unit: &str) -> Value {
        let load_ms = |percent| self.load_time(percent).map(|time| time.as_secs_f64() * 1000.0);
        json!({
            "name": self.name,
            format!("gets{unit}"): self.gets,
            "hit_ratio": self.hit_ratio(),
            format!("loads{unit}"): self.loads,
            format!("failures{unit}"): self.failures,
            "loader": self.loader,
            "load_p50_ms": load_ms(50),
            "load_p99_ms": load_ms(99),
            "entries": self.entries,
            "bytes": self.bytes,
            "max_bytes": self.max_bytes,
            "compression_ratio": self.compression_ratio(),
            format!("compression_seconds{unit}"): self.compression_seconds,
        })
    }

    /// Adds a group at one node. `counted` turns one of its counters into a total or a rate.
    fn add(&mut self, group: &GroupStatus, by: Rows, counted: impl Fn(fn(&GroupStatus) -> u64) -> f64) {
        self.gets += counted(|group| group.gets);
        self.hits += counted(|group| group.hits);
        self.loads += counted(|group| group.loads);
        self.failures += counted(|group| group.load_failures);
        self.compression_seconds += counted(|group| group.compression_micros) / 1e6;
        self.bytes_saved += group.bytes_saved;
        self.entries += group.entries;
        self.bytes += group.bytes;
        self.max_bytes += group.max_bytes;
        self.recent_loads.extend(group.loader.iter().flat_map(|loader| &loader.recent_loads));
        if by == Rows::Group
            && let Some(loader) = &group.loader
        {
            self.loader = Some(loader.name.clone());
            self.load_timeout = Duration::from_millis(loader.timeout_ms);
            self.failing_nodes += usize::from(loader.failure.is_some());
        }
    }
}

/// The totals of each group since the nodes started, in the order of their names.
pub(super) fn totals(nodes: &[StatusResponse]) -> Vec<Stats> {
    let mut rows = BTreeMap::new();
    for group in nodes.iter().flat_map(|node| &node.groups) {
        row(&mut rows, &group.name).add(group, Rows::Group, |counter| counter(group) as f64);
    }
    rows.into_values().collect()
}

/// Returns per-second rates since an earlier sample. A node or group that is new or has restarted contributes only its
/// sizes.
pub(super) fn rates(before: &[StatusResponse], nodes: &[StatusResponse], by: Rows) -> Vec<Stats> {
    let mut rows = BTreeMap::new();
    for node in nodes {
        let earlier =
            before.iter().find(|earlier| earlier.node == node.node && earlier.uptime_ms < node.uptime_ms);
        let seconds = earlier.map_or(1.0, |earlier| (node.uptime_ms - earlier.uptime_ms) as f64 / 1000.0);
        let groups = earlier.iter().flat_map(|earlier| &earlier.groups);
        let groups: HashMap<&String, &GroupStatus> = groups.map(|group| (&group.name, group)).collect();
        for group in &node.groups {
            let earlier = groups.get(&group.name).unwrap_or(&group);
            let row = row(&mut rows, if by == Rows::Node { &node.node } else { &group.name });
            row.add(group, by, |counter| counter(group).saturating_sub(counter(earlier)) as f64 / seconds);
        }
    }
    rows.into_values().collect()
}

fn row<'a, 'b>(rows: &'b mut BTreeMap<&'a String, Stats>, name: &'a String) -> &'b mut Stats {
    rows.entry(name).or_insert_with(|| Stats { name: name.clone(), ..Stats::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, uptime_ms: u64, [gets, hits]: [u64; 2]) -> StatusResponse {
        let group = GroupStatus { name: "g".into(), gets, hits, bytes: 7, ..Default::default() };
        StatusResponse { node: name.into(), uptime_ms, groups: vec![group], ..Default::default() }
    }

    #[test]
    fn rates_are_summed_over_the_nodes_that_kept_running() {
        let before = [node("a", 1_000, [100, 0]), node("b", 1_000, [0; 2]), node("restarted", 9_000, [5, 0])];
        let now =
            [node("a", 3_000, [300, 100]), node("b", 3_000, [200, 200]), node("restarted", 500, [90, 0])];
        let stats = |by| {
            rates(&before, &now, by)
                .iter()
                .map(|row| (row.gets, row.hit_ratio(), row.bytes))
                .collect::<Vec<_>>()
        };
        assert_eq!(stats(Rows::Group), [(200.0, Some(0.75), 21)]);
        assert_eq!(stats(Rows::Node), [(100.0, Some(0.5), 7), (100.0, Some(1.0), 7), (0.0, None, 7)]);
    }
}
