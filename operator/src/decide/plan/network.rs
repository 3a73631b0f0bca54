//! The NetworkPolicy, which restricts ingress to the nodes.

use groupcache_crds::CacheCluster;
use groupcache_crds::management::Keep;
use k8s_openapi::api::networking::v1::{
    IPBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::decide::plan::Defaults;
use crate::decide::plan::mesh::{self, AMBIENT_PORT, LINKERD_PORT, Tunnels};
use crate::names;

/// The label that Kubernetes puts on every namespace.
const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";
/// The labels of the operator's pods that no value of the chart changes.
const OPERATOR_LABELS: [(&str, &str); 2] =
    [("app.kubernetes.io/component", "operator"), ("app.kubernetes.io/part-of", "groupcache")];
/// The source addresses that Istio ambient gives to the kubelet's probes.
const AMBIENT_PROBES_IPV4: &str = "169.254.7.127/32";
const AMBIENT_PROBES_IPV6: &str = "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128";

/// Only nodes and the operator's namespace may connect to the cluster port, and only the listed clients to the data and
/// Redis ports. The admin port is open unless its clients are listed. The cluster must have the defaults filled in.
#[must_use]
pub fn policy(cluster: &CacheCluster, defaults: &Defaults) -> Option<NetworkPolicy> {
    let settings = &cluster.spec.network_policy;
    if settings.mode == Keep::Disabled {
        return None;
    }
    let pods = having(names::selector(cluster));
    let nodes = NetworkPolicyPeer { pod_selector: Some(pods.clone()), ..NetworkPolicyPeer::default() };
    let operator_namespace = NetworkPolicyPeer {
        namespace_selector: Some(having([(NAMESPACE_NAME, &defaults.namespace)])),
        ..NetworkPolicyPeer::default()
    };
    // Not its whole namespace, whose other pods would get past `dataFrom` through a tunnel.
    let operator =
        NetworkPolicyPeer { pod_selector: Some(having(OPERATOR_LABELS)), ..operator_namespace.clone() };

    let mut ports = vec![
        (names::DATA_PORT, settings.data_from.clone()),
        (names::ADMIN_PORT, admin_clients(&settings.admin_from, defaults)),
    ];
    if cluster.spec.redis.is_some() {
        let clients = if settings.redis_from.is_empty() { &settings.data_from } else { &settings.redis_from };
        ports.push((names::REDIS_PORT, clients.clone()));
    }
    ports.push((names::CLUSTER_PORT, vec![nodes.clone(), operator_namespace]));
    let tunnels = mesh::tunnels(cluster);
    if tunnels != Tunnels::Closed {
        ports.extend([LINKERD_PORT, AMBIENT_PORT].map(|port| (port, vec![nodes.clone(), operator.clone()])));
    }
    let spec = NetworkPolicySpec {
        pod_selector: Some(pods),
        policy_types: Some(vec!["Ingress".to_owned()]),
        ingress: Some(rules(ports)),
        egress: None,
    };
    let mut policy =
        NetworkPolicy { metadata: names::child(cluster, names::base(cluster)), spec: Some(spec) };
    if tunnels == Tunnels::Open {
        admit_clients(&mut policy, LINKERD_PORT);
        admit_clients(&mut policy, AMBIENT_PORT);
    }
    Some(policy)
}

/// Admits the clients of the data and Redis ports to the port of a tunnel.
pub fn admit_clients(policy: &mut NetworkPolicy, tunnel: i32) {
    let rules = policy.spec.iter_mut().flat_map(|spec| spec.ingress.iter_mut().flatten());
    for ports in rules.filter_map(|rule| rule.ports.as_mut()) {
        let is_for_clients =
            ports.contains(&port(names::DATA_PORT)) || ports.contains(&port(names::REDIS_PORT));
        if is_for_clients && !ports.contains(&port(tunnel)) {
            ports.push(port(tunnel));
        }
    }
}

/// The listed clients, and the probes of an ambient mesh, which network plugins do not recognize as the kubelet's.
fn admin_clients(listed: &[NetworkPolicyPeer], defaults: &Defaults) -> Vec<NetworkPolicyPeer> {
    let mut clients = listed.to_vec();
    if !clients.is_empty() {
        // Not both: Azure's plugin ignores a whole policy that has an IPv6 address.
        let cidr = if defaults.is_ipv6 { AMBIENT_PROBES_IPV6 } else { AMBIENT_PROBES_IPV4 };
        let probes = IPBlock { cidr: cidr.to_owned(), except: None };
        clients.push(NetworkPolicyPeer { ip_block: Some(probes), ..NetworkPolicyPeer::default() });
    }
    clients
}

fn having(labels: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> LabelSelector {
    let labels = labels.into_iter().map(|(name, value)| (name.into(), value.into()));
    LabelSelector { match_labels: Some(labels.collect()), ..LabelSelector::default() }
}

/// One rule for all ports with the same clients. An empty list means all clients.
fn rules(ports: Vec<(i32, Vec<NetworkPolicyPeer>)>) -> Vec<NetworkPolicyIngressRule> {
    let mut rules: Vec<NetworkPolicyIngressRule> = Vec::new();
    for (number, clients) in ports {
        let from = (!clients.is_empty()).then_some(clients);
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
