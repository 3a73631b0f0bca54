//! A cluster with every kind of key-value group, each node in a network namespace.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::caller::Address;
use crate::counting::CountingSource;
use crate::lan::Lan;
use crate::node::{Discovery, Node, Nodes};
use crate::scenario::Scenario;
use crate::{http, settings, wait};

/// The groups: Owned with one copy, Owned with two, and Replicated.
pub const GROUPS: [&str; 3] = ["one", "two", "all"];

/// A read-through group beside them, whose source answers with a number.
pub const READ_THROUGH_GROUP: &str = "loaded";

/// How long all nodes must be healthy. Right after a fault, they may not have noticed it yet.
const HEALTHY_FOR: Duration = Duration::from_secs(1);
const HEALING_LIMIT: Duration = Duration::from_secs(90);

/// Which nodes hold an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// Its owner.
    One,
    /// Its owner and a backup.
    Two,
    /// All nodes.
    All,
}

/// The state of a group's memory during a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fullness {
    /// All entries fit.
    Free,
    /// It is full, and evicts.
    Evicting,
    /// It is full, and forbids eviction.
    Refusing,
}

/// A key-value group of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: &'static str,
    /// Its mode.
    pub copies: Copies,
    /// The state of its memory.
    pub fullness: Fullness,
}

impl Group {
    /// The [`GROUPS`] of every [`Setup`].
    pub const WITH_FREE_MEMORY: [Group; 3] = [
        Group { name: GROUPS[0], copies: Copies::One, fullness: Fullness::Free },
        Group { name: GROUPS[1], copies: Copies::Two, fullness: Fullness::Free },
        Group { name: GROUPS[2], copies: Copies::All, fullness: Fullness::Free },
    ];

    /// Its entry in the configuration.
    #[must_use]
    pub fn configuration(self, max_bytes: usize) -> Value {
        let mut group = match self.copies {
            Copies::One => json!({"loader": "None", "copies": 1, "eviction": "Allowed"}),
            Copies::Two => json!({"loader": "None", "copies": 2, "eviction": "Allowed"}),
            Copies::All => json!({"mode": "Replicated", "eviction": "Allowed"}),
        };
        group["name"] = self.name.into();
        group["maxBytes"] = max_bytes.to_string().into();
        group["maxValueBytes"] = "64Ki".into();
        if self.fullness == Fullness::Refusing {
            group["eviction"] = "Forbidden".into();
        }
        group
    }

    /// The evictions that these nodes have counted since they started.
    ///
    /// # Errors
    /// When a node does not respond.
    pub fn evictions(self, nodes: &[Node]) -> Result<u64> {
        let name = format!("groupcache_evictions_total{{group=\"{}\"}}", self.name);
        nodes.iter().map(|node| Ok(node.metric(&name)?.unwrap_or_default() as u64)).sum()
    }
}

/// The cluster of a scenario.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The number of nodes. The network has a host for one more.
    pub nodes: usize,
    /// How they find each other.
    pub discovery: Discovery,
    /// The staleness bound.
    pub bound: Duration,
}

impl Setup {
    /// Runs a scenario in a healthy cluster. The scenario returns its summary.
    ///
    /// # Panics
    /// When the scenario fails.
    pub fn run(
        self,
        name: &'static str,
        steps: impl FnOnce(&Lan, &mut Nodes) -> Result<String> + Send + 'static,
    ) {
        self.run_with(name, Vec::new(), steps);
    }

    /// Like [`Setup::run`], with these groups in addition.
    ///
    /// # Panics
    /// When the scenario fails.
    pub fn run_with(
        self,
        name: &'static str,
        mut groups: Vec<Value>,
        steps: impl FnOnce(&Lan, &mut Nodes) -> Result<String> + Send + 'static,
    ) {
        groups.extend([
            json!({"name": GROUPS[0], "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": "16Mi"}),
            json!({"name": GROUPS[1], "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "16Mi"}),
            json!({"name": GROUPS[2], "mode": "Replicated", "eviction": "Allowed", "maxBytes": "16Mi"}),
            json!({"name": READ_THROUGH_GROUP, "loaderName": "source", "maxBytes": "16Mi"}),
        ]);
        let scenario = Scenario::begin(name);
        // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
        let thread = thread::spawn(move || {
            let lan = Lan::create(name, self.nodes + 1)?;
            lan.enter()?;
            let source = CountingSource::start_at(lan.clients.address, Duration::ZERO)?;
            let configuration = json!({
                "resources": {"limits": {"memory": "512Mi"}},
                "groups": groups,
                "loaders": [{"name": "source", "http": {"url": source.url()}}],
                "invalidation": {"stalenessBoundSeconds": self.bound.as_secs(), "purgeTimeoutMilliseconds": 1000},
            });
            let binary = settings::path("GROUPCACHE_NODE")?;
            let hosts = &lan.nodes[..self.nodes];
            let mut nodes = Nodes::start_binary(&binary, hosts, name, &configuration, self.discovery)?;
            wait_until_healed(&nodes.nodes)?;
            steps(&lan, &mut nodes)
        });
        scenario.end(&thread.join().expect("the scenario's thread panicked").expect("the scenario failed"));
    }
}

/// Waits until these nodes are the Active members, are ready and hold leases.
///
/// # Errors
/// When that does not happen.
pub fn wait_until_healed(nodes: &[Node]) -> Result<()> {
    let check = |node: &Node| {
        let ready = http::send("GET", node.addresses()[2], "/readyz")?;
        ensure!(ready.status == 200, "{}: {ready:?}", node.name);
        let members = node.metric("groupcache_members{state=\"active\"}")?;
        ensure!(members == Some(nodes.len() as f64), "{} has {members:?} members", node.name);
        ensure!(node.metric("groupcache_serving_copies")? == Some(1.0), "{} has no lease", node.name);
        Ok(())
    };
    let mut unhealthy_at = Instant::now();
    wait::until("the cluster to heal", HEALING_LIMIT, || {
        nodes.iter().try_for_each(check).inspect_err(|_| unhealthy_at = Instant::now())?;
        ensure!(unhealthy_at.elapsed() >= HEALTHY_FOR, "it has only just become healthy");
        Ok(())
    })
}

/// The data ports of these nodes.
#[must_use]
pub fn data_ports(nodes: &[Node]) -> Vec<Address> {
    nodes.iter().map(|node| node.addresses()[0].into()).collect()
}

/// The Redis ports of these nodes.
#[must_use]
pub fn redis_ports(nodes: &[Node]) -> Vec<SocketAddr> {
    nodes.iter().map(Node::redis).collect()
}
