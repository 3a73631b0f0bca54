//! The names, addresses and paths of a local cluster, derived from its name, index and size.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use groupcache_tools::distribution::Distribution;
use serde::{Deserialize, Serialize};

/// The maximum number of clusters per machine. Each uses one /24 and two /16 networks in 10.0.0.0/8, and one host port.
pub(crate) const MAX_CLUSTERS: u8 = 32;
/// The maximum number of nodes per cluster. Each needs about 150 MB of memory.
pub(crate) const MAX_NODES: u8 = 9;

/// The second byte of the networks of the cluster with index 0.
const NODE_NETWORK: u8 = 80;
const POD_NETWORK: u8 = 112;
const SERVICE_NETWORK: u8 = 144;
/// The last byte of the first node's address.
const FIRST_NODE: u8 = 11;
/// The port on the host's loopback for the API server of the cluster with index 0.
const FIRST_HOST_PORT: u16 = 16_443;
/// Names are part of socket paths, which may have at most 107 bytes.
const MAX_NAME_LENGTH: usize = 20;

/// A cluster's layout. All names, addresses and paths are derived from its name, index and size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) name: String,
    /// Unique among the clusters on this machine.
    pub(crate) index: u8,
    pub(crate) nodes: u8,
    /// A component that is restarted must be of the same release as the others.
    #[serde(default)]
    pub(crate) distribution: Distribution,
}

/// A node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodePlan {
    /// `node-1`, `node-2`, ...
    pub(crate) name: String,
    pub(crate) address: Ipv4Addr,
    /// The range of the pods' addresses, a /24.
    pub(crate) pods: String,
    /// The network namespace.
    pub(crate) namespace: String,
}

/// Checks the name of a cluster.
///
/// # Errors
/// When the name is invalid; the message describes valid names.
pub(crate) fn check_name(name: &str) -> Result<()> {
    let letters = name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    if !letters || name.len() > MAX_NAME_LENGTH || !name.starts_with(|c: char| c.is_ascii_lowercase()) {
        bail!(
            "invalid cluster name {name:?}: use 1 to {MAX_NAME_LENGTH} of a-z, 0-9 and '-', beginning with a letter"
        );
    }
    Ok(())
}

impl Plan {
    pub(crate) fn new(name: &str, index: u8, nodes: u8) -> Result<Self> {
        check_name(name)?;
        if nodes == 0 || nodes > MAX_NODES {
            bail!("invalid number of nodes {nodes}: a local cluster has 1 to {MAX_NODES}");
        }
        if index >= MAX_CLUSTERS {
            bail!(
                "{MAX_CLUSTERS} clusters are already running on this machine: stop one with \
                 `cargo xtask cluster down --name NAME`"
            );
        }
        Ok(Self { name: name.to_owned(), index, nodes, distribution: Distribution::default() })
    }

    pub(crate) fn node(&self, number: u8) -> NodePlan {
        let name = format!("node-{number}");
        NodePlan {
            address: Ipv4Addr::new(10, NODE_NETWORK + self.index, 0, FIRST_NODE + number - 1),
            pods: format!("10.{}.{number}.0/24", POD_NETWORK + self.index),
            namespace: format!("{}{name}", namespace_prefix(&self.name)),
            name,
        }
    }

    pub(crate) fn all_nodes(&self) -> impl Iterator<Item = NodePlan> + '_ {
        (1..=self.nodes).map(|number| self.node(number))
    }

    /// The address of the API server, in the control plane's namespace.
    pub(crate) fn control_plane(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, NODE_NETWORK + self.index, 0, 1)
    }

    pub(crate) fn control_plane_namespace(&self) -> String {
        format!("{}control-plane", namespace_prefix(&self.name))
    }

    /// The address range of all pods.
    pub(crate) fn pods(&self) -> String {
        format!("10.{}.0.0/16", POD_NETWORK + self.index)
    }

    pub(crate) fn services(&self) -> String {
        format!("10.{}.0.0/16", SERVICE_NETWORK + self.index)
    }

    /// The ClusterIP of the Service `kubernetes`.
    pub(crate) fn api_service(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, SERVICE_NETWORK + self.index, 0, 1)
    }

    /// The ClusterIP of the Service `kube-dns`.
    pub(crate) fn dns_service(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, SERVICE_NETWORK + self.index, 0, 10)
    }

    /// The URL of the API server for the control plane and the nodes.
    pub(crate) fn inner_server(&self) -> String {
        format!("https://{}:6443", self.control_plane())
    }

    /// The port on the host's loopback for the API server.
    pub(crate) fn host_port(&self) -> u16 {
        FIRST_HOST_PORT + u16::from(self.index)
    }

    pub(crate) fn paths(&self) -> Paths {
        Paths::new(&self.name)
    }
}

/// The prefix of a cluster's namespace names. It ends with a dot, which cluster names cannot contain, so that one
/// cluster never matches another's namespaces.
pub(crate) fn namespace_prefix(name: &str) -> String {
    format!("groupcache-{name}.")
}

/// The directories of one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Paths {
    /// Configurations, keys, the data of etcd, and the containers of the nodes. `down` removes it.
    pub(crate) state: PathBuf,
    /// Sockets and pid files. `down` removes it.
    pub(crate) run: PathBuf,
    /// One log for each component, and the API server's audit log. `down` removes it unless the logs are to be kept.
    pub(crate) logs: PathBuf,
    /// The logs of the previous cluster with this name.
    pub(crate) previous_logs: PathBuf,
    /// The cluster's group, relative to each cgroup hierarchy.
    pub(crate) cgroup: PathBuf,
}

impl Paths {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            state: Path::new("/var/lib/groupcache").join(name),
            run: Path::new("/run/groupcache").join(name),
            logs: Path::new("/var/log/groupcache").join(name),
            previous_logs: Path::new("/var/log/groupcache").join(format!("{name}.previous")),
            cgroup: Path::new("groupcache").join(name),
        }
    }

    /// The file with the plan of the cluster, which every later command reads.
    pub(crate) fn plan(&self) -> PathBuf {
        self.state.join("cluster.json")
    }

    /// The kubeconfig for users, with the API server's port on the host's loopback.
    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.state.join("kubeconfig")
    }

    pub(crate) fn containerd_socket(&self, node: &str) -> PathBuf {
        self.run.join(node).join("containerd.sock")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_clusters_share_a_network_or_a_port() {
        let mut networks = BTreeSet::new();
        let mut ports = BTreeSet::new();
        for index in 0..MAX_CLUSTERS {
            let plan = Plan::new("some", index, 2).unwrap();
            networks.extend([plan.control_plane().octets()[1], plan.dns_service().octets()[1]]);
            networks.insert(plan.pods().split('.').nth(1).unwrap().parse().unwrap());
            ports.insert(plan.host_port());
        }
        assert_eq!(networks.len(), 3 * usize::from(MAX_CLUSTERS));
        assert_eq!(ports.len(), usize::from(MAX_CLUSTERS));
    }

    #[test]
    fn each_node_has_its_own_address_range_and_namespace() {
        let plan = Plan::new("demo", 1, 2).unwrap();

        let nodes: Vec<NodePlan> = plan.all_nodes().collect();

        assert_eq!(nodes[0].address, Ipv4Addr::new(10, 81, 0, 11));
        assert_eq!(nodes[1].address, Ipv4Addr::new(10, 81, 0, 12));
        assert_eq!(nodes[1].pods, "10.113.2.0/24");
        assert_eq!(nodes[1].namespace, "groupcache-demo.node-2");
    }

    #[test]
    fn clusters_with_similar_names_share_no_namespace() {
        assert!(
            !Plan::new("a-1", 0, 1).unwrap().control_plane_namespace().starts_with(&namespace_prefix("a"))
        );
    }

    #[test]
    fn invalid_names_are_rejected() {
        for name in ["", "A", "1a", "a/b", "..", "a.b", "a_b", "a-name-that-is-too-long"] {
            assert!(check_name(name).is_err(), "{name:?} was accepted");
        }
        for name in ["a", "groupcache", "test-2"] {
            check_name(name).unwrap();
        }
    }

    #[test]
    fn the_numbers_of_nodes_and_clusters_are_limited() {
        assert!(Plan::new("a", 0, 0).is_err());
        assert!(Plan::new("a", 0, MAX_NODES + 1).is_err());
        assert!(Plan::new("a", MAX_CLUSTERS, 1).is_err());
    }
}
