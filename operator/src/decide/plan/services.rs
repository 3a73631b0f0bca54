//! The three Services: one for applications, one for the operator, and one for clients without load balancing.

use groupcache_crds::CacheCluster;
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::decide::plan::{mesh, statefulset};
use crate::names;

/// The Service for applications: the addresses of ready nodes.
#[must_use]
pub fn ready(cluster: &CacheCluster) -> Service {
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        ports: Some(application_ports(cluster)),
        ..spec(cluster)
    };
    service(names::child_with(cluster, names::base(cluster), &cluster.spec.service_metadata), "ready", spec)
}

/// The Service for the operator: the addresses of all nodes, ready or not. It governs the StatefulSet.
#[must_use]
pub fn members(cluster: &CacheCluster) -> Service {
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        ports: Some(vec![port("cluster", names::CLUSTER_PORT, cluster_protocol(cluster))]),
        ..spec(cluster)
    };
    service(names::child(cluster, names::members(cluster)), names::MEMBERS, spec)
}

/// A single address for all ready nodes, for curl and other clients without load balancing.
#[must_use]
pub fn balanced(cluster: &CacheCluster) -> Service {
    let settings = &cluster.spec.balanced_service;
    let spec = ServiceSpec {
        // The variants are named as Kubernetes names them.
        type_: Some(format!("{:?}", settings.type_)),
        traffic_distribution: settings.traffic_distribution.map(|word| format!("{word:?}")),
        ports: Some(application_ports(cluster)),
        ..spec(cluster)
    };
    service(
        names::child_with(cluster, names::balanced(cluster), &cluster.spec.service_metadata),
        "balanced",
        spec,
    )
}

fn service(mut metadata: ObjectMeta, role: &str, spec: ServiceSpec) -> Service {
    let labels = metadata.labels.get_or_insert_default();
    labels.insert(names::SERVICE_LABEL.to_owned(), role.to_owned());
    mesh::mark_ports_opaque(&mut metadata);
    Service { metadata, spec: Some(spec), ..Service::default() }
}

fn spec(cluster: &CacheCluster) -> ServiceSpec {
    ServiceSpec {
        type_: Some("ClusterIP".to_owned()),
        selector: Some(names::selector(cluster)),
        ..ServiceSpec::default()
    }
}

/// The ports for applications. The data port serves gRPC and HTTP/1.1, with or without TLS, so its protocol is declared
/// as TCP: service meshes would have to guess it otherwise.
fn application_ports(cluster: &CacheCluster) -> Vec<ServicePort> {
    let redis = cluster.spec.redis.as_ref().map(|_| port("redis", names::REDIS_PORT, "tcp"));
    [port("data", names::DATA_PORT, "tcp")].into_iter().chain(redis).collect()
}

/// The protocol of the cluster port for service meshes. A mesh that expects HTTP/2 there finds TLS, and closes the
/// connection.
fn cluster_protocol(cluster: &CacheCluster) -> &'static str {
    if statefulset::is_secured(cluster) { "tls" } else { "kubernetes.io/h2c" }
}

fn port(name: &str, number: i32, protocol: &str) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number,
        target_port: Some(IntOrString::String(name.to_owned())),
        protocol: Some("TCP".to_owned()),
        app_protocol: Some(protocol.to_owned()),
        ..ServicePort::default()
    }
}
