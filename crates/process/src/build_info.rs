//! The metric that reports the name and version of the running binary.

use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use crate::metrics::Metric;

/// The declaration of the metric.
pub const METRIC: Metric = Metric {
    name: "groupcache_build_info",
    kind: MetricType::Info,
    labels: &[("component", &[]), ("version", &[])],
    help: "Always 1; the labels give the component and its version",
};

/// Registers `groupcache_build_info{component,version} 1`.
pub fn register(registry: &mut Registry, component: &str, version: &str) {
    let labels = METRIC.labels.iter().map(|(name, _)| *name).zip([component, version]);
    let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect::<Vec<_>>();
    registry.register(METRIC.name.trim_end_matches("_info"), METRIC.help, Info::new(labels));
}
