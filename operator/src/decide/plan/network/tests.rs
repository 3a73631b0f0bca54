//! Evaluates the policy like a network plugin would, because the test network does not enforce policies.

mod meshes;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::json;

use super::*;
use crate::decide::clients::allows_anonymous;

/// What opens a connection.
enum Source {
    Pod {
        namespace: &'static str,
        labels: BTreeMap<String, String>,
    },
    /// A single address that is not a pod's, in CIDR notation.
    Address(&'static str),
}

fn defaults() -> Defaults {
    Defaults { node_image: "node:1".into(), namespace: "groupcache-system".into(), ..Defaults::default() }
}

/// The policy of a cluster whose defaults are not filled in yet.
fn policy(cluster: &CacheCluster, defaults: &Defaults) -> Option<NetworkPolicy> {
    super::policy(&defaults.cluster.fill(cluster), defaults)
}

fn cluster(name: &str) -> CacheCluster {
    let mut cluster = CacheCluster::new(name, serde_json::from_value(json!({})).expect("a spec"));
    cluster.metadata.namespace = Some("shop".into());
    cluster
}

fn pod(namespace: &'static str, labels: BTreeMap<String, String>) -> Source {
    Source::Pod { namespace, labels }
}

fn node_of(namespace: &'static str, cluster: &CacheCluster) -> Source {
    pod(namespace, names::labels(cluster))
}

/// Whether the pod has every label of the selector; an empty selector matches all pods.
///
/// # Panics
/// If the selector has fields that this function does not support.
fn selects(selector: &LabelSelector, labels: &BTreeMap<String, String>) -> bool {
    assert!(selector.match_expressions.is_none(), "expressions are not supported here");
    let required = selector.match_labels.iter().flatten();
    required.into_iter().all(|(key, value)| labels.get(key) == Some(value))
}

/// As the API documents `NetworkPolicyPeer`: without a namespace selector, a pod selector refers to the policy's own
/// namespace; with one, both must match.
fn is_from(peer: &NetworkPolicyPeer, policy_namespace: &str, source: &Source) -> bool {
    let (namespace, labels) = match (source, &peer.ip_block) {
        (Source::Pod { namespace, labels }, None) => (*namespace, labels),
        (Source::Address(address), Some(block)) => return block.cidr == *address,
        _ => return false,
    };
    let of_namespace = [(NAMESPACE_NAME.to_owned(), namespace.to_owned())].into();
    let namespace_fits = peer
        .namespace_selector
        .as_ref()
        .map_or(namespace == policy_namespace, |selector| selects(selector, &of_namespace));
    let pod_fits = peer.pod_selector.as_ref().is_none_or(|selector| selects(selector, labels));
    namespace_fits && pod_fits
}

/// Whether this policy alone allows the source to connect to that port of a node of the cluster.
fn allows(policy: &NetworkPolicy, target: &CacheCluster, source: &Source, port: i32) -> bool {
    let namespace = policy.metadata.namespace.as_deref().expect("a namespace");
    let spec = policy.spec.as_ref().expect("a spec");
    let isolates = spec.policy_types.iter().flatten().any(|kind| kind == "Ingress")
        && spec.pod_selector.as_ref().is_none_or(|pods| selects(pods, &names::labels(target)));
    // Pods that no policy selects accept all connections.
    !isolates
        || spec.ingress.iter().flatten().any(|rule| {
            let from = rule.from.as_ref().is_none_or(|peers| {
                peers.is_empty() || peers.iter().any(|peer| is_from(peer, namespace, source))
            });
            let to = rule.ports.as_ref().is_none_or(|ports| {
                ports.iter().any(|allowed| {
                    assert!(allowed.end_port.is_none(), "ranges are not supported here");
                    allowed.protocol.as_deref() == Some("TCP") && allowed.port == Some(IntOrString::Int(port))
                })
            });
            from && to
        })
}

#[test]
fn only_nodes_of_the_cluster_and_the_operators_namespace_reach_the_cluster_port() {
    let ours = cluster("ours");
    let other = cluster("other");
    let policy = policy(&ours, &defaults()).expect("a policy");
    let app = || BTreeMap::from([("app".to_owned(), "web".to_owned())]);
    let sources = [
        ("a node of the cluster", node_of("shop", &ours), true),
        ("the operator", pod("groupcache-system", app()), true),
        ("an application beside it", pod("shop", app()), false),
        ("an application elsewhere", pod("team", app()), false),
        ("a node of another cluster", node_of("shop", &other), false),
        // An account that may create pods elsewhere can give them any labels.
        ("a pod elsewhere with a node's labels", node_of("team", &ours), false),
        ("a pod without labels", pod("shop", BTreeMap::new()), false),
    ];
    for (name, source, reaches) in &sources {
        let reached = |port| allows(&policy, &ours, source, port);
        assert_eq!(reached(names::CLUSTER_PORT), *reaches, "{name}");
        let is_in_namespace = matches!(source, Source::Pod { namespace: "shop", .. });
        assert_eq!(reached(names::DATA_PORT), is_in_namespace, "{name}");
        assert!(reached(names::ADMIN_PORT), "{name}");
        assert!(!reached(22), "{name}: an unused port");
    }
}

#[test]
fn the_policy_selects_exactly_the_pods_of_the_cluster() {
    let ours = cluster("ours");
    let other = cluster("other");
    let policy = policy(&ours, &defaults()).expect("a policy");
    let statefulset =
        crate::decide::plan::children(&ours, &defaults(), &crate::decide::plan::mounts::Mounts::default())
            .statefulset
            .unwrap();
    let template =
        statefulset.spec.expect("a spec").template.metadata.expect("metadata").labels.expect("labels");
    let pods = policy.spec.as_ref().and_then(|spec| spec.pod_selector.clone()).expect("a selector");
    assert!(selects(&pods, &template));
    assert!(!selects(&pods, &names::labels(&other)));
}

#[test]
fn each_port_accepts_only_the_clients_in_the_spec() {
    let from = |namespace: &str| json!([{"namespaceSelector": {"matchLabels": {NAMESPACE_NAME: namespace}}}]);
    let reached = |settings: serde_json::Value, source: &'static str| {
        let mut ours = cluster("ours");
        ours.spec = serde_json::from_value(json!({"redis": {}, "networkPolicy": settings})).expect("a spec");
        let policy = policy(&ours, &defaults()).expect("a policy");
        let ports = [8080, 6379, 9090, 8081].into_iter();
        ports.filter(|port| allows(&policy, &ours, &pod(source, BTreeMap::new()), *port)).collect::<Vec<_>>()
    };
    assert_eq!(reached(json!({}), "shop"), [8080, 6379, 9090]);
    assert_eq!(reached(json!({}), "web"), [9090]);
    let both = || json!({"dataFrom": from("web"), "adminFrom": from("monitoring")});
    assert_eq!(reached(both(), "web"), [8080, 6379]);
    assert_eq!(reached(both(), "monitoring"), [9090]);
    assert_eq!(reached(both(), "groupcache-system"), [8081]);
    assert_eq!(reached(both(), "other"), [0; 0]);
    let redis = || json!({"dataFrom": from("web"), "redisFrom": from("rails")});
    assert_eq!((reached(redis(), "web"), reached(redis(), "rails")), (vec![8080, 9090], vec![6379, 9090]));
}

/// Catches: an example that users copy, and that lets pods in without a token, or from every namespace.
#[test]
fn every_example_is_closed() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
    let folders = fs::read_dir(examples).expect("the examples").flatten();
    let files = folders.flat_map(|folder| fs::read_dir(folder.path()).into_iter().flatten().flatten());
    let mut checked = 0;
    for file in files.map(|file| file.path()) {
        // That one only adds a group to the quickstart.
        if file.extension().is_none_or(|extension| extension != "yaml") || file.ends_with("group.yaml") {
            continue;
        }
        let text = fs::read_to_string(&file).expect("text");
        for object in text.split("\n---\n").filter(|object| object.contains("\nkind: CacheCluster\n")) {
            let mut example: CacheCluster = serde_yaml::from_str(object).expect("a CacheCluster");
            example.metadata.namespace = Some("shop".into());
            let policy = policy(&example, &defaults()).expect("a policy");
            let is_open = allows(&policy, &example, &pod("other", BTreeMap::new()), names::DATA_PORT);
            assert!(!is_open && !allows_anonymous(&example), "{}", file.display());
            checked += 1;
        }
    }
    assert!(checked > 10, "only {checked} examples were found");
}
