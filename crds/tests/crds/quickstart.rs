//! Tests that the quickstart manifests are consistent.

use groupcache_crds::CacheCluster;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use serde::Deserialize;

const CLUSTER: &str = include_str!("../../../examples/quickstart/cachecluster.yaml");
const LOADER: &str = include_str!("../../../examples/quickstart/loader.yaml");
const POLICIES: &str = include_str!("../../../examples/network-policies/cache.yaml");

/// Catches: an ordinary Service. gRPC keeps one connection to its address, so one pod would get all loads of a node.
#[test]
fn the_loaders_service_is_headless() {
    let cluster: CacheCluster = serde_yaml::from_str(CLUSTER).expect("a CacheCluster");
    let targets: Vec<&str> = cluster
        .spec
        .loaders
        .iter()
        .filter_map(|loader| Some(loader.grpc.as_ref()?.target.as_str()))
        .collect();
    assert_eq!(targets.len(), 1);
    let (name, _) = targets[0].split_once(':').expect("a host and a port");
    let services = serde_yaml::Deserializer::from_str(LOADER).filter_map(|document| {
        let object = serde_yaml::Value::deserialize(document).expect("YAML");
        (object["kind"] == "Service").then(|| serde_yaml::from_value::<Service>(object).expect("a Service"))
    });
    let service = services.into_iter().find(|service| service.name_any() == name).expect("the Service");
    assert_eq!(service.spec.and_then(|spec| spec.cluster_ip).as_deref(), Some("None"));
}

/// The local cluster's plugin and DNS show neither mistake.
#[test]
fn the_policies_allow_the_dns_of_openshift_and_deny_the_rest_last() {
    let documents = serde_yaml::Deserializer::from_str(POLICIES);
    let policies: Vec<_> =
        documents.map(|document| NetworkPolicy::deserialize(document).expect("a policy")).collect();
    assert_eq!(policies.last().map(ResourceExt::name_any).as_deref(), Some("default-deny"));
    let dns = policies.into_iter().find(|policy| policy.name_any() == "dns").expect("the policy");
    let rules = dns.spec.and_then(|spec| spec.egress).expect("rules");
    let ports: Vec<_> =
        rules.into_iter().filter_map(|rule| rule.ports).flatten().map(|port| port.port).collect();
    assert_eq!(ports, [53, 53, 5353, 5353].map(|port| Some(IntOrString::Int(port))));
}
