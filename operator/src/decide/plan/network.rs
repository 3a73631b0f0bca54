//! The NetworkPolicy, which restricts ingress to the nodes.

use groupcache_crds::CacheCluster;
use groupcache_crds::management::Keep;
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::names;

/// The label that Kubernetes puts on every namespace.
const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// Only nodes and the operator's namespace may connect to the cluster port. The other ports are open, unless the spec
/// lists their clients.
#[must_use]
pub fn policy(cluster: &CacheCluster, operator_namespace: &str) -> Option<NetworkPolicy> {
    let pods = LabelSelector { match_labels: Some(names::selector(cluster)), ..LabelSelector::default() };
    let operators = LabelSelector {
        match_labels: Some([(NAMESPACE_NAME.to_owned(), operator_namespace.to_owned())].into()),
        ..LabelSelector::default()
    };
    let nodes = vec![
        NetworkPolicyPeer { pod_selector: Some(pods.clone()), ..NetworkPolicyPeer::default() },
        NetworkPolicyPeer { namespace_selector: Some(operators), ..NetworkPolicyPeer::default() },
    ];
    let settings = &cluster.spec.network_policy;
    let redis_from = if settings.redis_from.is_empty() { &settings.data_from } else { &settings.redis_from };
    let redis = cluster.spec.redis.as_ref().map(|_| (names::REDIS_PORT, redis_from));
    let ports = [(names::DATA_PORT, &settings.data_from), (names::ADMIN_PORT, &settings.admin_from)];
    let ingress = rules(ports.into_iter().chain(redis).chain([(names::CLUSTER_PORT, &nodes)]));
    let spec = NetworkPolicySpec {
        pod_selector: Some(pods),
        policy_types: Some(vec!["Ingress".to_owned()]),
        ingress: Some(ingress),
        egress: None,
    };
    (settings.mode == Keep::Managed)
        .then(|| NetworkPolicy { metadata: names::child(cluster, names::base(cluster)), spec: Some(spec) })
}

/// One rule for all ports with the same clients. An empty list means all clients.
fn rules<'a>(
    ports: impl Iterator<Item = (i32, &'a Vec<NetworkPolicyPeer>)>,
) -> Vec<NetworkPolicyIngressRule> {
    let mut rules: Vec<NetworkPolicyIngressRule> = Vec::new();
    for (number, clients) in ports {
        let from = (!clients.is_empty()).then(|| clients.clone());
        match rules.iter_mut().find(|rule| rule.from == from) {
            Some(rule) => rule.ports.get_or_insert_default().push(port(number)),
            None => rules.push(NetworkPolicyIngressRule { from, ports: Some(vec![port(number)]) }),
        }
    }
    rules
}

/// Ports are given by number, because not every network plugin supports named ports.
fn port(number: i32) -> NetworkPolicyPort {
    NetworkPolicyPort {
        port: Some(IntOrString::Int(number)),
        protocol: Some("TCP".to_owned()),
        end_port: None,
    }
}

#[cfg(test)]
mod tests;
