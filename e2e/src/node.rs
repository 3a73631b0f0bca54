//! Cache nodes as processes without Kubernetes, on loopback or each in a network namespace.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use groupcache_launcher::metrics::Metrics;
use groupcache_launcher::node::Ports;
use groupcache_launcher::ports;
use groupcache_proxy::Proxy;
use serde_json::{Value, json};

use crate::cgroup::Cgroup;
use crate::child_process::ChildProcess;
use crate::http;
use crate::lan::LanHost;
use crate::settings;
use crate::wait;

/// A node is ready once it has copied its share of the key-value entries, which takes half a minute on a starved host.
const START_LIMIT: Duration = Duration::from_secs(120);
/// A node that takes longer to exit has waited for something until its own timeout.
const STOP_LIMIT: Duration = Duration::from_secs(30);
/// How long a node keeps serving after SIGTERM. It is shorter than the 5 s between two address lookups of clients,
/// because a failed connection makes them resolve again immediately.
const DRAIN: &str = "2s";

/// The staleness bound. It is short, because a new node has no read lease for one bound, but longer than a busy machine
/// delays a heartbeat.
const BOUND: &str = "2s";

/// The memory limit, as in a pod. The memory budgets for requests and responses are fractions of it.
const MEMORY_LIMIT: &str = "512Mi";

/// The ports of a node that has its own address: data, cluster, admin, and for Redis clients.
pub const OWN_PORTS: [u16; 4] = [8080, 8081, 8082, 6379];

/// One node; killed when dropped.
#[derive(Debug)]
pub struct Node {
    /// Its name in the ring.
    pub name: String,
    /// The proxy through which other nodes reach it. Only on loopback.
    proxy: Option<Proxy>,
    /// Its network namespace, if it has one.
    host: Option<LanHost>,
    /// The file through which it joins a cgroup of its own.
    cgroup: Option<PathBuf>,
    zone: Option<String>,
    ports: Ports,
    process: Option<ChildProcess>,
}

/// How nodes discover each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// Static membership: each node gets the same `--members` list.
    List,
    /// Gossip, with the first node as the seed.
    Gossip,
}

/// The shared key of nodes that use gossip.
const KEY: &str = "the key of the nodes of this scenario\n";

/// Some nodes of one ring; killed when dropped.
#[derive(Debug)]
pub struct Nodes {
    /// Sorted by name.
    pub nodes: Vec<Node>,
    /// Flags of every node, in addition to its addresses.
    flags: Vec<String>,
    scenario: String,
    folder: tempfile::TempDir,
    discovery: Discovery,
}

impl Nodes {
    /// Starts nodes `a`, `b`, ... with the group `unicode`, and waits until all of them are ready.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn start(scenario: &str, count: usize, loader: SocketAddr) -> Result<Self> {
        Self::start_with(scenario, count, &unicode_configuration(loader))
    }

    /// Like [`Nodes::start`], with other groups and loaders.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn start_with(scenario: &str, count: usize, configuration: &Value) -> Result<Self> {
        Self::start_as(&["--memory-limit", MEMORY_LIMIT], scenario, count, configuration)
    }

    /// Like [`Nodes::start_with`], with extra flags for each node, which must include a memory limit.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn start_as(flags: &[&str], scenario: &str, count: usize, configuration: &Value) -> Result<Self> {
        Self::start_on_loopback(&current_binary()?, flags, scenario, count, configuration)
    }

    /// Starts one node with this many worker threads in a cgroup, from which it takes its memory limit.
    ///
    /// # Errors
    /// When it does not get ready; the error names its log.
    pub fn start_in(
        binary: &Path,
        cgroup: &Cgroup,
        workers: usize,
        scenario: &str,
        configuration: &Value,
    ) -> Result<Self> {
        let script = format!(r#"echo $$ > "$0" && TOKIO_WORKER_THREADS={workers} exec "$@""#);
        let [members, binary] =
            [cgroup.members_file(), binary.to_owned()].map(|path| path.display().to_string());
        Self::start_on_loopback(
            Path::new("sh"),
            &["-c", &script, &members, &binary],
            scenario,
            1,
            configuration,
        )
    }

    /// Starts one node in each of these cgroups, with these flags.
    ///
    /// # Errors
    /// When one does not get ready.
    pub fn start_in_each(
        cgroups: &[Cgroup],
        flags: &[&str],
        scenario: &str,
        configuration: &Value,
    ) -> Result<Self> {
        let mut nodes = Vec::new();
        for (name, cgroup) in ('a'..).zip(cgroups) {
            nodes.push(Node { cgroup: Some(cgroup.members_file()), ..Node::on_loopback(&name.to_string())? });
        }
        Self::launch_all(&current_binary()?, flags, scenario, nodes, configuration, Discovery::List)
    }

    fn start_on_loopback(
        binary: &Path,
        flags: &[&str],
        scenario: &str,
        count: usize,
        configuration: &Value,
    ) -> Result<Self> {
        let mut nodes = Vec::new();
        for name in ('a'..).take(count) {
            let node = Node::on_loopback(&name.to_string())?;
            nodes.push(Node { proxy: Some(Proxy::to(node.ports.cluster)?), ..node });
        }
        Self::launch_all(binary, flags, scenario, nodes, configuration, Discovery::List)
    }

    /// Like [`Nodes::start_with`], with each node in one of these network namespaces, at its own address.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn start_at(hosts: &[LanHost], scenario: &str, configuration: &Value) -> Result<Self> {
        Self::start_binary(&current_binary()?, hosts, scenario, configuration, Discovery::List)
    }

    /// Like [`Nodes::start_at`], with gossip and the first node as the seed.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn join_at(hosts: &[LanHost], scenario: &str, configuration: &Value) -> Result<Self> {
        Self::start_binary(&current_binary()?, hosts, scenario, configuration, Discovery::Gossip)
    }

    /// Starts the node `a` on loopback as the seed of a gossip cluster. The flags must include a memory limit.
    ///
    /// # Errors
    /// When it does not get ready; the error names its log.
    pub fn start_seed(flags: &[&str], scenario: &str, configuration: &Value) -> Result<Self> {
        let nodes = vec![Node::on_loopback("a")?];
        Self::launch_all(&current_binary()?, flags, scenario, nodes, configuration, Discovery::Gossip)
    }

    /// Starts a gossip cluster on loopback, with one node for each entry of `zones`.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn join_in_zones(zones: &[&str], scenario: &str, configuration: &Value) -> Result<Self> {
        Self::join_in_zones_as(&["--memory-limit", MEMORY_LIMIT], zones, scenario, configuration)
    }

    /// Like [`Nodes::join_in_zones`], with extra flags for each node, which must include a memory limit.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn join_in_zones_as(
        flags: &[&str],
        zones: &[&str],
        scenario: &str,
        configuration: &Value,
    ) -> Result<Self> {
        let mut nodes = Vec::new();
        for (name, zone) in ('a'..).zip(zones) {
            nodes.push(Node { zone: Some((*zone).to_owned()), ..Node::on_loopback(&name.to_string())? });
        }
        Self::launch_all(&current_binary()?, flags, scenario, nodes, configuration, Discovery::Gossip)
    }

    /// Starts nodes from a given binary, such as that of another release, each in one of these network namespaces.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn start_binary(
        binary: &Path,
        hosts: &[LanHost],
        scenario: &str,
        configuration: &Value,
        discovery: Discovery,
    ) -> Result<Self> {
        let nodes = hosts.iter().map(Node::at).collect();
        Self::launch_all(binary, &["--memory-limit", MEMORY_LIMIT], scenario, nodes, configuration, discovery)
    }

    /// Like [`Nodes::start_binary`], with each node in a zone of its own.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn start_binary_in_zones(
        binary: &Path,
        hosts: &[LanHost],
        scenario: &str,
        configuration: &Value,
        discovery: Discovery,
    ) -> Result<Self> {
        let in_zone = |host: &LanHost| Node { zone: Some(format!("zone-{}", host.name)), ..Node::at(host) };
        let nodes = hosts.iter().map(in_zone).collect();
        Self::launch_all(binary, &["--memory-limit", MEMORY_LIMIT], scenario, nodes, configuration, discovery)
    }

    /// Like [`Nodes::start_with`], with each node at its own loopback addresses: data, cluster and admin.
    ///
    /// # Errors
    /// When one does not get ready; the error names its log.
    pub fn start_on(addresses: &[[SocketAddr; 3]], scenario: &str, configuration: &Value) -> Result<Self> {
        let redis = ports::free(u16::try_from(addresses.len())?)?;
        let node = |((name, &[data, cluster, admin]), redis): ((char, &[SocketAddr; 3]), SocketAddr)| {
            let ports = Ports { data, cluster, admin, redis };
            Node {
                name: name.to_string(),
                proxy: None,
                host: None,
                cgroup: None,
                zone: None,
                ports,
                process: None,
            }
        };
        let nodes = ('a'..).zip(addresses).zip(redis).map(node).collect();
        let flags = ["--memory-limit", MEMORY_LIMIT];
        Self::launch_all(&current_binary()?, &flags, scenario, nodes, configuration, Discovery::List)
    }

    fn launch_all(
        binary: &Path,
        flags: &[&str],
        scenario: &str,
        nodes: Vec<Node>,
        configuration: &Value,
        discovery: Discovery,
    ) -> Result<Self> {
        let scenario = scenario.to_owned();
        let folder = tempfile::tempdir()?;
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let mut nodes = Self { nodes, flags, scenario, folder, discovery };
        fs::write(nodes.folder.path().join("key"), KEY).context("writing the key")?;
        nodes.write_configuration(configuration)?;
        for index in 0..nodes.nodes.len() {
            nodes.launch_binary(binary, index)?;
        }
        for node in &nodes.nodes {
            node.wait_ready()?;
        }
        Ok(nodes)
    }

    /// Replaces the file that nodes read when they start.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write_configuration(&self, configuration: &Value) -> Result<()> {
        fs::write(self.folder.path().join("groups.json"), configuration.to_string())
            .context("writing the groups")
    }

    /// The data ports of all nodes, as `groupcachectl --address` takes them.
    #[must_use]
    pub fn addresses(&self) -> String {
        let addresses: Vec<String> = self.data().iter().map(ToString::to_string).collect();
        addresses.join(",")
    }

    /// The addresses of all data ports.
    #[must_use]
    pub fn data(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.ports.data).collect()
    }

    /// Waits until every node holds a read lease. A new cluster needs one staleness bound for that.
    ///
    /// # Errors
    /// When a node does not get a lease.
    pub fn wait_serving(&self) -> Result<()> {
        self.nodes.iter().try_for_each(|node| node.wait_serving(true))
    }

    /// The command that declares a node of a gossip cluster gone.
    ///
    /// # Errors
    /// When the path of the binary is not set.
    pub fn forget_command(&self, name: &str) -> Result<Command> {
        let mut command = Command::new(current_binary()?);
        command.args(["forget", name, "--join", &self.nodes[0].peer_address().to_string()]);
        command.arg("--key-file").arg(self.folder.path().join("key"));
        Ok(command)
    }

    /// Sends SIGTERM to a node and waits until it exits.
    ///
    /// # Errors
    /// When it does not end.
    pub fn stop(&mut self, index: usize) -> Result<()> {
        let process = self.nodes[index].process()?;
        process.signal("TERM")?;
        process.wait(STOP_LIMIT).map(drop)
    }

    /// Restarts a node that has exited. Wait for it with [`Node::wait_ready`].
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn launch(&mut self, index: usize) -> Result<()> {
        self.launch_binary(&current_binary()?, index)
    }

    /// Like [`Nodes::launch`], with a given binary, such as that of another release.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn launch_binary(&mut self, binary: &Path, index: usize) -> Result<()> {
        let folder = self.folder.path();
        let members: Vec<String> =
            self.nodes.iter().map(|node| format!("{}={}", node.name, node.peer_address())).collect();
        let discovery = match self.discovery {
            Discovery::List => vec!["--members".into(), members.join(",").into()],
            Discovery::Gossip => vec![
                "--join".into(),
                self.nodes[0].peer_address().to_string().into(),
                "--key-file".into(),
                folder.join("key").into_os_string(),
            ],
        };
        let node = &mut self.nodes[index];
        let mut command = match (&node.host, &node.cgroup) {
            (Some(host), _) => host.command(binary),
            (None, Some(members)) => {
                let mut shell = Command::new("sh");
                shell.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(members).arg(binary);
                shell
            }
            (None, None) => Command::new(binary),
        };
        // An IPv6 node gets its addresses as in a pod: its own without a port, and 0.0.0.0 to listen on.
        let peer = node.peer_address();
        let advertise = if peer.is_ipv6() { peer.ip().to_string() } else { peer.to_string() };
        let mut listen = node.ports;
        for address in [&mut listen.data, &mut listen.cluster, &mut listen.admin, &mut listen.redis] {
            if address.is_ipv6() {
                address.set_ip(Ipv4Addr::UNSPECIFIED.into());
            }
        }
        command.args(&self.flags).args(listen.flags(&node.name, &folder.join("groups.json")));
        command.args(["--drain-delay", DRAIN, "--advertise", &advertise]).args(discovery);
        if node.host.is_some() {
            // As variables, because release 0.8 ignores those, but rejects an unknown flag. It also takes no key
            // with `--members`.
            command.env("GROUPCACHE_ALLOW_ANONYMOUS", "true").env("GROUPCACHE_ALLOW_ANONYMOUS_PEERS", "true");
        }
        if let Some(zone) = &node.zone {
            command.args(["--zone", zone]);
        }
        node.process =
            Some(ChildProcess::start(&format!("{}-node-{}", self.scenario, node.name), &mut command)?);
        Ok(())
    }
}

/// A configuration with the group `unicode`, which has this gRPC loader. The example loader runs one query at a time,
/// so on a busy machine its queue can outlast the default timeout of one second.
#[must_use]
pub fn unicode_configuration(loader: SocketAddr) -> Value {
    json!({
        "groups": [{"name": "unicode", "loader": "names", "maxBytes": "16Mi", "ttl": "1h", "negativeTtl": "1m"}],
        "loaders": [{"name": "names", "grpc": {"target": loader.to_string()}, "timeout": "4s"}],
        "stalenessBound": BOUND, "purgeTimeout": "1s",
    })
}

/// The node binary under test.
fn current_binary() -> Result<PathBuf> {
    settings::path("GROUPCACHE_NODE")
}

impl Node {
    /// A node in a network namespace, which has not been started.
    #[must_use]
    pub fn at(host: &LanHost) -> Self {
        let [data, cluster, admin, redis] = OWN_PORTS.map(|port| SocketAddr::new(host.address, port));
        let ports = Ports { data, cluster, admin, redis };
        Node {
            name: host.name.clone(),
            proxy: None,
            host: Some(host.clone()),
            cgroup: None,
            zone: None,
            ports,
            process: None,
        }
    }

    /// A node on loopback without a proxy, which has not been started.
    ///
    /// # Errors
    /// When no ports are free.
    pub fn on_loopback(name: &str) -> Result<Self> {
        let ports = Ports::free()?;
        Ok(Node {
            name: name.to_owned(),
            proxy: None,
            host: None,
            cgroup: None,
            zone: None,
            ports,
            process: None,
        })
    }

    /// The address that other nodes use.
    fn peer_address(&self) -> SocketAddr {
        self.proxy.as_ref().map_or(self.ports.cluster, |proxy| proxy.address)
    }

    /// The proxy through which other nodes reach it.
    ///
    /// # Errors
    /// When the node has its own address and no proxy.
    pub fn proxy(&self) -> Result<&Proxy> {
        self.proxy.as_ref().context("a node in a namespace has no proxy; cut it off with Lan::cut_off")
    }

    /// Waits until the node holds a read lease, or has lost it.
    ///
    /// # Errors
    /// When that does not happen.
    pub fn wait_serving(&self, expected: bool) -> Result<()> {
        let what =
            format!("node {} {} a read lease", self.name, if expected { "to hold" } else { "to lose" });
        wait::until(&what, START_LIMIT, || {
            let serves = self.metric("groupcache_serving_copies")?;
            let reached = serves == Some(f64::from(u8::from(expected)));
            ensure!(reached, "{serves:?}");
            Ok(())
        })
    }

    /// The addresses of its ports: data, cluster and admin.
    #[must_use]
    pub fn addresses(&self) -> [SocketAddr; 3] {
        [self.ports.data, self.ports.cluster, self.ports.admin]
    }

    /// The address of its port for Redis clients.
    #[must_use]
    pub fn redis(&self) -> SocketAddr {
        self.ports.redis
    }

    /// The value of a key of the group `unicode`, from one HTTP request.
    ///
    /// # Errors
    /// When the node does not respond.
    pub fn get(&self, key: &str) -> Result<http::Response> {
        http::send("GET", self.ports.data, &format!("/v1/groups/unicode/keys/{key}"))
    }

    /// The number of entries of a group in the node's main cache.
    ///
    /// # Errors
    /// When the node does not respond.
    pub fn main_entries(&self, group: &str) -> Result<u64> {
        let name = format!("groupcache_cache_entries{{group=\"{group}\",cache=\"main\"}}");
        self.metric(&name)?.map(|entries| entries as u64).with_context(|| format!("there is no {name}"))
    }

    /// One of its metrics, written as in the exposition format; `None` if the node does not have it.
    ///
    /// # Errors
    /// When the node does not respond.
    pub fn metric(&self, name: &str) -> Result<Option<f64>> {
        Ok(Metrics::read([self.ports.admin])?.get(name))
    }

    /// The process.
    ///
    /// # Errors
    /// When it was never started.
    pub fn process(&mut self) -> Result<&mut ChildProcess> {
        self.process.as_mut().context("the node was never started")
    }

    /// Waits until the node is ready.
    ///
    /// # Errors
    /// When it does not get ready; the error quotes its log.
    pub fn wait_ready(&self) -> Result<()> {
        wait::until(&format!("node {} to be ready", self.name), START_LIMIT, || {
            let response = http::send("GET", self.ports.admin, "/readyz")?;
            ensure!(response.status == 200, "{response:?}");
            Ok(())
        })
        .map_err(|error| {
            let log = self.process.as_ref().map(ChildProcess::log_text).unwrap_or_default();
            anyhow!("{error:#}\nthe node's log:\n{log}")
        })
    }
}
