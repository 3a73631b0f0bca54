//! A slot for a node, with the name, uid and ports that a pod would have. It is empty while the node restarts.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use groupcache_control::endpoint::Endpoint;
use groupcache_control::report::{Applied, Report};
use groupcache_member::config as member;
use groupcache_member::membership::Outcome;
use groupcache_member::memory::Memory;
use groupcache_member::peers::IdleTimeout;
use groupcache_process::shutdown::Shutdown;
use groupcache_process::telemetry::LogFilter;
use groupcache_proto::cluster::SignedSnapshot;
use groupcache_ring::Version;
use tokio::time::Instant;

use crate::node::Node;
use crate::start::config::{AnonymousClients, Config};
use crate::start::data_ports::DataPorts;

/// In-process nodes have no network between them: an unresponsive node is only waiting for CPU, and a stopped one
/// resets its connections.
const IDLE_TIMEOUT: IdleTimeout = IdleTimeout { first: Duration::from_secs(1), next: Duration::from_secs(3) };

/// The ports of the first node; the others use the following ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ports {
    /// The address that they listen on. The cluster ports have no TLS, so they stay on loopback.
    pub(super) host: IpAddr,
    /// Whom they serve if the cluster has no tokens.
    pub(super) anonymous_clients: AnonymousClients,
    pub(super) data: u16,
    pub(super) admin: u16,
    pub(super) redis: u16,
}

/// Settings that require a new node when they change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StartSettings {
    pub(super) memory_limit: u64,
    pub(super) cache_percent: u32,
    pub(super) tokens: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) secrets: PathBuf,
    pub(super) redis: bool,
}

/// A slot for a node.
pub(super) struct Slot {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) data: SocketAddr,
    pub(super) admin: SocketAddr,
    pub(super) redis: Option<SocketAddr>,
    data_ports: DataPorts,
    anonymous_clients: AnonymousClients,
    /// The address of the cluster port, once it is known. A restarted node keeps it, as in a pod.
    cluster: Option<SocketAddr>,
    settings: StartSettings,
    memory: Memory,
    /// `None`: the node has crashed, or was not started yet.
    node: Option<Node>,
    /// When an empty slot gets a new node.
    restart_at: Instant,
    leaving_since: Option<Instant>,
    /// When each group of the node begins to cache. A new group caches nothing for its `sourceLagSeconds`.
    lag_ends: HashMap<Arc<str>, Instant>,
}

impl Slot {
    /// Creates an empty slot for the node with this ordinal, which is to start at `start_at`.
    ///
    /// # Errors
    /// If a port number is too large.
    pub(super) fn new(
        name: &str,
        uid: &str,
        ports: Ports,
        ordinal: usize,
        settings: StartSettings,
        start_at: Instant,
    ) -> anyhow::Result<Self> {
        let address = |first: u16| {
            let port = usize::from(first) + ordinal;
            let port =
                u16::try_from(port).map_err(|_| anyhow::anyhow!("{name} would need the port {port}"))?;
            anyhow::Ok(SocketAddr::new(ports.host, port))
        };
        Ok(Slot {
            name: name.to_owned(),
            uid: uid.to_owned(),
            data: address(ports.data)?,
            admin: address(ports.admin)?,
            redis: settings.redis.then(|| address(ports.redis)).transpose()?,
            data_ports: DataPorts::Consecutive { first: ports.data },
            anonymous_clients: ports.anonymous_clients,
            cluster: None,
            memory: Memory::detect(Some(settings.memory_limit), settings.cache_percent),
            settings,
            node: None,
            restart_at: start_at,
            leaving_since: None,
            lag_ends: HashMap::new(),
        })
    }

    /// True if the slot is empty and its node should be started now.
    pub(super) fn needs_start(&self, now: Instant) -> bool {
        self.node.is_none() && now >= self.restart_at
    }

    /// Starts the node.
    ///
    /// # Errors
    /// If a port is in use, or the certificate is invalid.
    pub(super) async fn start(&mut self, log: LogFilter) -> anyhow::Result<()> {
        let local = Config::local(&self.name);
        let member = member::Config {
            pod_uid: self.uid.clone(),
            cluster_address: self.cluster.unwrap_or(local.member.cluster_address),
            memory: self.memory,
            idle_timeout: IDLE_TIMEOUT,
            ..local.member
        };
        let config = Config {
            member,
            data_address: self.data,
            data_ports: self.data_ports,
            redis_address: self.redis,
            admin_address: self.admin,
            data_tls_dir: self.settings.certificate.clone(),
            token_dir: self.settings.tokens.clone(),
            anonymous_clients: self.anonymous_clients,
            secret_dir: self.settings.secrets.clone(),
            feed_slots_stay: false,
            // With tokens, other hosts must not see keys without one.
            page_shows_keys: self.admin.ip().is_loopback() || self.settings.tokens.is_none(),
            ..local
        };
        let node = Node::start(config, Shutdown::new(), Some(log)).await?;
        self.cluster = Some(node.cluster);
        self.node = Some(node);
        Ok(())
    }

    /// Stops the node like a crash. A new one is started at `restart_at`.
    pub(super) async fn crash(&mut self, restart_at: Instant) {
        self.restart_at = restart_at;
        self.lag_ends.clear();
        if let Some(node) = self.node.take() {
            node.kill().await;
        }
    }

    /// Stops the node permanently.
    pub(super) async fn stop(self) {
        if let Some(node) = self.node {
            node.kill().await;
        }
    }

    /// Marks the node as leaving, which starts the handoff of its entries.
    pub(super) fn leave(&mut self, now: Instant) {
        self.leaving_since.get_or_insert(now);
    }

    pub(super) fn leaving_since(&self) -> Option<Instant> {
        self.leaving_since
    }

    pub(super) fn has_settings(&self, settings: &StartSettings) -> bool {
        self.settings == *settings
    }

    pub(super) fn is_ready(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.readiness().is_ready())
    }

    /// A ready node lacks its lease for a moment when the membership changes.
    pub(super) fn has_lease(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.groups().leases().serves_now())
    }

    /// Starts the lag of the groups that the node has created since the last call.
    pub(super) fn note_new_groups(&mut self) {
        let Some(node) = &self.node else { return };
        let mut lag_ends = HashMap::new();
        for group in node.groups().all() {
            let settings = group.settings();
            let known = self.lag_ends.get(&settings.name).copied();
            lag_ends
                .insert(Arc::clone(&settings.name), known.unwrap_or(Instant::now() + settings.source_lag));
        }
        self.lag_ends = lag_ends;
    }

    /// The groups that do not cache yet because of their `sourceLagSeconds`.
    pub(super) fn lagging_groups(&self) -> impl Iterator<Item = &str> {
        let now = Instant::now();
        self.lag_ends.iter().filter(move |(_, end)| now < **end).map(|(name, _)| &**name)
    }

    /// The maximum sum of the groups' budgets.
    pub(super) fn group_bytes(&self) -> u64 {
        self.memory.groups
    }

    /// The node from the control plane's point of view; `None`: it has no address yet.
    pub(super) fn endpoint(&self) -> Option<Endpoint> {
        Some(Endpoint {
            name: self.name.clone(),
            pod_uid: self.uid.clone(),
            address: self.cluster?.to_string(),
            zone: String::new(),
            machine: String::new(),
            serving: self.is_ready(),
            terminating: self.leaving_since.is_some(),
        })
    }

    /// Updates the node's report.
    pub(super) fn update_report(&self, report: &mut Report) {
        let Some(node) = &self.node else { return };
        let membership = node.membership();
        report.applied = membership.in_force().map(|in_force| Applied {
            version: in_force.view.version(),
            ring_hash: in_force.view.ring_hash(),
            boot: membership.me().boot,
        });
        report.taking_over = node.groups().are_taking_over();
    }

    /// Offers the node a snapshot, unless it already has this version.
    pub(super) fn offer(&self, version: Version, signed: &SignedSnapshot) -> Option<Outcome> {
        let membership = self.node.as_ref()?.membership();
        (membership.version() < version).then(|| membership.offer(signed.clone()))
    }
}
