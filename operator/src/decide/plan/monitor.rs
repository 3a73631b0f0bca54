//! The PodMonitor, which has the Prometheus operator scrape the nodes.

use groupcache_crds::CacheCluster;
use groupcache_crds::management::Keep;
use groupcache_crds::metadata::OwnMetadata;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::{CustomResource, ResourceExt};
use serde::{Deserialize, Serialize};

use crate::names;

/// The fields of a PodMonitor that this operator uses. The CRD belongs to the Prometheus operator.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "monitoring.coreos.com",
    version = "v1",
    kind = "PodMonitor",
    namespaced,
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct PodMonitorSpec {
    /// The pods.
    pub selector: LabelSelector,
    /// The ports.
    pub pod_metrics_endpoints: Vec<Endpoint>,
}

/// One port of every pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The port's name.
    pub port: String,
    /// The path.
    pub path: String,
    /// The scrape interval.
    pub interval: String,
    /// Labels that are added to every series. Monitors of earlier releases have none.
    #[serde(default)]
    pub relabelings: Vec<Relabeling>,
}

/// A label with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Relabeling {
    /// The label.
    pub target_label: String,
    /// Its value.
    pub replacement: String,
}

/// The PodMonitor, if the spec asks for one. `label` is the metric label for the cluster's name.
#[must_use]
pub fn monitor(cluster: &CacheCluster, label: &str) -> Option<PodMonitor> {
    let settings = &cluster.spec.monitoring.pod_monitor;
    if settings.mode == Keep::Disabled {
        return None;
    }
    let labels = OwnMetadata { labels: settings.labels.clone(), ..OwnMetadata::default() };
    let metadata = names::child_with(cluster, names::base(cluster), &labels);
    let selector = LabelSelector { match_labels: Some(names::selector(cluster)), ..LabelSelector::default() };
    let endpoint = Endpoint {
        port: "admin".to_owned(),
        path: "/metrics".to_owned(),
        interval: format!("{}s", settings.interval_seconds),
        // The label exists on the operator's series, too. A node does not know the name, and a namespace may have
        // several clusters.
        relabelings: vec![Relabeling { target_label: label.to_owned(), replacement: cluster.name_any() }],
    };
    let spec = PodMonitorSpec { selector, pod_metrics_endpoints: vec![endpoint] };
    Some(PodMonitor { metadata, spec })
}
