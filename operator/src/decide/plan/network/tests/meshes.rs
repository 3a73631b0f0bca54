//! Checks the policy and the pods against the rules of Linkerd and Istio ambient, because no mesh runs in the tests.
//!
//! The rules are from <https://linkerd.io/2/common-errors/network-policy/>, Linkerd's destination controller, and
//! <https://istio.io/latest/docs/ambient/usage/networkpolicy/>.

use serde_json::Value;

use super::*;
use crate::decide::plan::children;
use crate::decide::plan::mounts::Mounts;

const TUNNELS: [i32; 2] = [4143, 15008];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Connection {
    Blocked,
    /// The mesh neither encrypts nor authorizes it.
    Direct,
    Meshed,
}

/// The objects of a cluster.
struct Planned {
    cluster: CacheCluster,
    policy: NetworkPolicy,
    skipped_ports: Vec<i32>,
}

impl Planned {
    fn new(spec: &Value) -> Self {
        let mut cluster = cluster("ours");
        cluster.spec = serde_json::from_value(spec.clone()).expect("a spec");
        let plan = children(&cluster, &defaults(), &Mounts::default());
        let pod = json!(plan.statefulset.expect("one"))["spec"]["template"]["metadata"].take();
        let skipped = pod["annotations"]["config.linkerd.io/skip-inbound-ports"].as_str().expect("ports");
        let skipped_ports = skipped.split(',').map(|port| port.parse().expect("a port")).collect();
        Planned { cluster, policy: plan.policy.expect("a policy"), skipped_ports }
    }

    fn allows(&self, source: &Source, port: i32) -> bool {
        allows(&self.policy, &self.cluster, source, port)
    }

    /// A client's proxy connects to port 4143, unless the target's annotation skips the port.
    fn with_linkerd(&self, source: &Source, port: i32) -> Connection {
        let (arrival, connection) = if self.skipped_ports.contains(&port) {
            (port, Connection::Direct)
        } else {
            (4143, Connection::Meshed)
        };
        if self.allows(source, arrival) { connection } else { Connection::Blocked }
    }

    /// All connections between pods of the mesh arrive at port 15008. No port can be left out.
    fn with_ambient(&self, source: &Source) -> Connection {
        if self.allows(source, 15008) { Connection::Meshed } else { Connection::Blocked }
    }
}

fn pod_in(namespace: &'static str) -> Source {
    pod(namespace, BTreeMap::new())
}

/// A pod with the labels that the chart gives the operator, whatever its values.
fn operator() -> Source {
    let chart = include_str!("../../../../../../charts/groupcache-operator/templates/_helpers.tpl");
    let fixed = chart.lines().filter(|line| line.starts_with("app.") && !line.contains("{{"));
    let labels = fixed.filter_map(|line| line.split_once(": "));
    pod("groupcache-system", labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn from(namespaces: &[&str]) -> Value {
    namespaces
        .iter()
        .map(|name| json!({"namespaceSelector": {"matchLabels": {NAMESPACE_NAME: name}}}))
        .collect()
}

/// All combinations of some lists of clients, with and without the Redis port and TLS between the nodes.
fn specs(tunnels: Option<&str>) -> Vec<Value> {
    let lists = [from(&[]), from(&["web"]), from(&["rails"]), from(&["web", "rails"])];
    let others = [json!({}), json!({"redis": {}}), json!({"tls": {"peer": {"mode": "Disabled"}}})];
    let mut specs = Vec::new();
    for data in &lists {
        for redis in &lists {
            for admin in &lists {
                for mut spec in others.clone() {
                    spec["networkPolicy"] = json!({"dataFrom": data, "redisFrom": redis, "adminFrom": admin, "meshTunnels": tunnels});
                    specs.push(spec);
                }
            }
        }
    }
    specs
}

#[test]
fn the_mesh_protects_the_client_ports() {
    let web = from(&["web"]);
    let rails = from(&["rails"]);
    let default = Planned::new(&json!({"redis": {}}));
    assert_eq!(default.with_linkerd(&pod_in("shop"), 8080), Connection::Meshed);
    assert_eq!(default.with_ambient(&pod_in("shop")), Connection::Meshed);
    for policy in [
        json!({"dataFrom": web}),
        json!({"dataFrom": web, "redisFrom": web, "adminFrom": from(&["monitoring", "web"])}),
        json!({"dataFrom": rails, "redisFrom": web, "adminFrom": from(&["monitoring"]), "meshTunnels": "Allowed"}),
    ] {
        let planned = Planned::new(&json!({"redis": {}, "networkPolicy": policy}));
        let client = pod_in("web");
        assert_eq!(planned.with_linkerd(&client, 8080), Connection::Meshed, "{policy}");
        assert_eq!(planned.with_linkerd(&client, 6379), Connection::Meshed, "{policy}");
        assert_eq!(planned.with_ambient(&client), Connection::Meshed, "{policy}");
    }
}

/// Catches: a policy that cuts off meshed clients which it should admit.
#[test]
fn whoever_is_admitted_to_a_port_reaches_it_with_linkerd() {
    for spec in [None, Some("Allowed"), Some("Forbidden")].into_iter().flat_map(specs) {
        let planned = Planned::new(&spec);
        let node = node_of("shop", &planned.cluster);
        assert_eq!(planned.with_linkerd(&node, 8081), Connection::Direct, "{spec}");
        assert_eq!(planned.with_linkerd(&operator(), 8081), Connection::Direct, "{spec}");
        for source in ["web", "rails", "other"].map(pod_in) {
            for port in [8080, 6379, 9090].into_iter().filter(|port| planned.allows(&source, *port)) {
                assert_ne!(planned.with_linkerd(&source, port), Connection::Blocked, "{port}: {spec}");
            }
        }
    }
}

#[test]
fn the_nodes_and_the_operator_reach_the_nodes_in_an_ambient_mesh() {
    for spec in [None, Some("Allowed")].into_iter().flat_map(specs) {
        let planned = Planned::new(&spec);
        assert_eq!(planned.with_ambient(&node_of("shop", &planned.cluster)), Connection::Meshed, "{spec}");
        assert_eq!(planned.with_ambient(&operator()), Connection::Meshed, "{spec}");
    }
}

/// A tunnel reaches every port.
#[test]
fn no_tunnel_bypasses_a_restriction_by_default() {
    for spec in specs(None) {
        let planned = Planned::new(&spec);
        let mut restricted = vec![8080, 9090];
        if spec["redis"].is_object() {
            restricted.push(6379);
        }
        for source in ["web", "rails", "other", "shop", "groupcache-system"].map(pod_in) {
            if TUNNELS.iter().any(|tunnel| planned.allows(&source, *tunnel)) {
                assert!(restricted.iter().all(|port| planned.allows(&source, *port)), "{spec}");
                assert!(spec["tls"].is_null(), "the cluster port is exposed: {spec}");
            }
        }
    }
}

#[test]
fn allowed_tunnels_admit_exactly_the_clients_of_the_data_and_redis_ports() {
    for spec in specs(Some("Allowed")) {
        let planned = Planned::new(&spec);
        for source in ["web", "rails", "other"].map(pod_in) {
            let is_client = planned.allows(&source, 8080) || planned.allows(&source, 6379);
            assert_eq!(TUNNELS.map(|tunnel| planned.allows(&source, tunnel)), [is_client; 2], "{spec}");
        }
    }
}

#[test]
fn forbidden_tunnels_admit_nobody() {
    for spec in specs(Some("Forbidden")) {
        let planned = Planned::new(&spec);
        for source in [pod_in("web"), node_of("shop", &planned.cluster), operator()] {
            assert_eq!(TUNNELS.map(|tunnel| planned.allows(&source, tunnel)), [false; 2], "{spec}");
        }
    }
}

#[test]
fn the_probes_of_an_ambient_mesh_reach_only_the_admin_port() {
    let mut ours = cluster("ours");
    let restricted = json!({"networkPolicy": {"dataFrom": from(&["web"]), "adminFrom": from(&["web"])}});
    ours.spec = serde_json::from_value(restricted).expect("a spec");
    let probes = ["169.254.7.127/32", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"].map(Source::Address);
    for is_ipv6 in [false, true] {
        let policy = policy(&ours, &Defaults { is_ipv6, ..defaults() }).expect("a policy");
        let reach = |port| probes.each_ref().map(|probe| allows(&policy, &ours, probe, port));
        assert_eq!(reach(9090), [!is_ipv6, is_ipv6]);
        assert_eq!([8080, 8081, 4143, 15008].map(reach), [[false; 2]; 4]);
    }
}
