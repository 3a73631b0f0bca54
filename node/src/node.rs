//! Startup and shutdown of a node: a ring member with additional ports for applications and probes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use futures::future::join_all;
use groupcache_cluster::clock::Clock;
use groupcache_group::groups::Groups;
use groupcache_member::clock::boot_time;
use groupcache_member::cluster::control::Control;
use groupcache_member::member::Member;
use groupcache_member::membership::Membership;
use groupcache_member::parts::Parts;
use groupcache_member::program::Program;
use groupcache_ports::client_queue::ClientQueue;
use groupcache_ports::guard::Guard;
use groupcache_ports::listener::Limits;
use groupcache_ports::listener::port::{Port, bind};
use groupcache_process::admin::Admin;
use groupcache_process::host_names::HostNames;
use groupcache_process::process_metrics::ProcessMetrics;
use groupcache_process::readiness::{Condition, Readiness};
use groupcache_process::shutdown::{Shutdown, ShutdownResult};
use groupcache_process::telemetry::LogFilter;
use groupcache_process::{build_info, control_thread};
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use crate::calls::Calls;
use crate::compression::Compression;
use crate::data::{encrypted, endpoints};
use crate::exporter::Exporter;
use crate::inspect::page::Page;
use crate::inspect::{self, Inspector};
use crate::memory_pressure;
use crate::overload::monitor;
use crate::overload::shedder::Shedder;
use crate::program::NodeProgram;
use crate::protected_mode::ProtectedMode;
use crate::redis::RedisServer;
use crate::start::config::Config;

/// Concurrent calls on one client connection.
const CLIENT_STREAMS: u32 = 128;

/// Timeout for closing all ports, and the share of it for the ports of applications. Kubernetes kills a node 25 s after
/// its drain delay and handoff time (`operator/src/decide/plan/statefulset.rs`).
const CLOSE_TIMEOUT: Duration = Duration::from_secs(23);
const CLIENT_CLOSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The rest of the drain delay once clients have no other node to move to. Meanwhile it leaves the Service's endpoints.
const LAST_NODE_DELAY: Duration = Duration::from_secs(2);

/// A running node.
#[derive(Debug)]
pub struct Node {
    /// Address of the data port, for applications.
    pub data: SocketAddr,
    /// Address of the cluster port, for other nodes and the operator.
    pub cluster: SocketAddr,
    /// Address of the admin port, for probes and metrics.
    pub admin: SocketAddr,
    /// Address of the port for Redis clients.
    pub redis: Option<SocketAddr>,
    config: Config,
    shutdown: Shutdown,
    readiness: Readiness,
    accepting: Condition,
    member: Member,
    clients: Arc<ClientQueue>,
    shedder: Arc<Shedder>,
    data_port: Port,
    redis_port: Option<Port>,
    admin_port: Port,
}

impl Node {
    /// Starts a node. Its ports are open when this returns; it is ready once it has a membership that contains it.
    ///
    /// # Errors
    /// If a port cannot be bound, or the fixed membership is invalid.
    pub async fn start(config: Config, shutdown: Shutdown, log: Option<LogFilter>) -> anyhow::Result<Node> {
        Self::start_with_clock(config, shutdown, log, boot_time()).await
    }

    /// Like [`Node::start`], with another clock for leases and TTLs, such as the virtual time of a test.
    ///
    /// # Errors
    /// As for [`Node::start`].
    pub async fn start_with_clock(
        config: Config,
        shutdown: Shutdown,
        log: Option<LogFilter>,
        clock: Clock,
    ) -> anyhow::Result<Node> {
        groupcache_store::cache::pack_medium_entries();
        let data = bind(config.data_address, "data").await?;
        let admin = bind(config.admin_address, "admin").await?;
        let redis = match config.redis_address {
            Some(address) => Some(bind(address, "redis").await?),
            None => None,
        };
        let redis_address = redis.as_ref().map(TcpListener::local_addr).transpose()?;
        let addresses = (data.local_addr()?, admin.local_addr()?);
        tracing::info!(name = config.member.name, memory = %config.member.memory, "starting");

        let readiness = Readiness::new();
        let accepting = readiness.condition("accepting", "starting");
        let program = Arc::new(NodeProgram::new(&config, clock)?);
        let adds = Arc::clone(&program) as Arc<dyn Program>;
        let metrics = program.metrics.member.clone();
        let mut member = Member::start(&config.member, adds, metrics, &readiness).await?;
        let parts = &member.parts;
        let calls = Calls::new(Arc::clone(&parts.groups), program.incoming.clone(), program.access.clone())
            .with_shedder(Arc::clone(&program.shedder))
            .with_getter_metrics(program.metrics.getters.clone())
            .with_zone_metrics(program.metrics.zones.clone());
        let compression = Compression::start(&parts.groups)?;
        let control = Arc::clone(&parts.control) as Arc<dyn Control>;
        let (mut endpoints, health) = endpoints::data(&calls, Arc::clone(&control), &program.go)?;
        let inspector =
            Inspector::new(&calls, control, &program, &readiness, &compression, &config, addresses.0.port());
        endpoints.router = endpoints.router.merge(inspect::service::routes(inspector.clone()));
        let names = HostNames::of_this_machine(config.member.advertise.as_deref());
        let protected_mode = ProtectedMode::of(&config, &names, &program.metrics.protected_mode);
        endpoints.guard = protected_mode.clone().map(|mode| mode as Arc<dyn Guard>);
        let certificate = program.data_certificate.as_ref();
        let acceptor = encrypted::acceptor(data, &program.clients, certificate);
        let data_port = parts.serve(acceptor, endpoints, data_limits(&config));
        let open_redis = |redis| {
            let server = RedisServer::new(
                calls,
                program.redis_group.clone(),
                parts.outgoing.clone(),
                config.member.memory.limit,
            );
            let limits = Limits { port: "redis", ..data_limits(&config) };
            let acceptor = encrypted::acceptor(redis, &program.clients, certificate);
            let metrics = parts.metrics.connections.clone();
            Port::open(|end| server.serve(acceptor, protected_mode, limits, end, metrics))
        };
        let redis_port = redis.map(open_redis);
        program.watch_files(&config, &mut member.background);
        let clients = Arc::clone(&program.clients);
        let shedder = Arc::clone(&program.shedder);
        member.background.spawn(Arc::clone(&clients).dispatch_forever());
        member.background.spawn(Arc::clone(&clients).watch_for_pauses());
        let follower = Arc::clone(&program);
        let groups = Arc::clone(&member.parts.groups);
        member.background.spawn(async move { follower.feeds.follow(groups).await });
        let page = Page::start(inspector, config.page_shows_keys.then_some(names), &mut member.background);
        let admin_port =
            serve_admin(admin, registry(parts, program, &readiness, compression), &readiness, log, page);
        accepting.met();
        member.background.spawn(endpoints::report(health, readiness.clone()));

        tracing::info!(data = %addresses.0, cluster = %member.cluster, admin = %addresses.1, "serving");
        Ok(Node {
            data: addresses.0,
            cluster: member.cluster,
            admin: addresses.1,
            redis: redis_address,
            config,
            shutdown,
            readiness,
            accepting,
            member,
            clients,
            shedder,
            data_port,
            redis_port,
            admin_port,
        })
    }

    /// Starts to measure the queue delay, and to shed load by it. In a container, also starts to evict entries when the
    /// process nears the memory limit. Both are only right for a node that has its process to itself.
    pub fn monitor_load(&mut self) {
        let groups = Arc::clone(self.groups());
        let monitor = monitor::run(Arc::clone(&self.shedder), Arc::clone(&self.clients), groups);
        self.member.background.spawn(control_thread::isolate(monitor));
        let memory = self.config.member.memory;
        if memory.fills_container() {
            let tables = self.groups().memory().tables.clone();
            let relief = memory_pressure::relieve_forever(memory, tables);
            self.member.background.spawn(control_thread::isolate(relief));
        }
    }

    /// Decides which reads are shed.
    #[must_use]
    pub fn shedder(&self) -> &Shedder {
        &self.shedder
    }

    /// Serves until shutdown is requested, then drains: the node reports not ready, serves for the drain delay and
    /// until its entries are handed off, and closes its ports.
    pub async fn run(mut self) -> ShutdownResult {
        self.shutdown.draining().await;
        self.member.parts.control.drain();
        self.accepting.unmet("draining");
        let shutdown = self.shutdown.clone();
        let ending = tokio::select! {
            ending = self.drain() => ending,
            () = shutdown.aborted() => ShutdownResult::Forced,
        };
        let calls = if ending == ShutdownResult::Clean { "all finished" } else { "some were aborted" };
        self.kill().await;
        tracing::info!(calls, "stopped");
        ending
    }

    async fn drain(&mut self) -> ShutdownResult {
        let announcement = self.member.parts.control.announce();
        let delay = self.config.drain_delay;
        tracing::info!(seconds = delay.as_secs(), "draining: reporting not ready, still serving");
        let control = &self.member.parts.control;
        // The clients of a static membership may move to nodes that it does not list, behind a load balancer.
        let is_static = self.config.member.fixed.is_some();
        let alone = async {
            control.wait_until_alone().await;
            tracing::info!("no other node remains: cutting the drain short");
            sleep(LAST_NODE_DELAY).await;
        };
        let clients_moved = async {
            tokio::select! {
                () = sleep(delay) => {}
                () = alone, if !is_static => {}
            }
        };
        tokio::join!(announcement, clients_moved, self.member.hand_over());
        self.member.wait_for_receivers().await;
        let now = Instant::now();
        // Client ports close first: meanwhile other nodes can still call this one.
        let client_ports = [&mut self.data_port].into_iter().chain(&mut self.redis_port);
        let closed = join_all(client_ports.map(|port| port.close(now + CLIENT_CLOSE_TIMEOUT)));
        // Leased copies are recalled while their streams are still open.
        let ((), clients_done) = tokio::join!(self.member.groups().lender().stop(), closed);
        self.member.release_lease().await;
        let nodes_done = self.member.port.close(now + CLOSE_TIMEOUT).await;
        self.member.leave().await;
        if nodes_done && clients_done.into_iter().all(|done| done) {
            ShutdownResult::Clean
        } else {
            ShutdownResult::Forced
        }
    }

    /// Stops immediately and drops all connections, as a crash would.
    pub async fn kill(self) {
        let ports = [self.data_port, self.member.port, self.admin_port].into_iter().chain(self.redis_port);
        join_all(ports.map(Port::cut)).await;
    }

    /// Whether the node is ready, and which conditions are not met.
    #[must_use]
    pub fn readiness(&self) -> &Readiness {
        &self.readiness
    }

    /// The node's membership.
    #[must_use]
    pub fn membership(&self) -> &Arc<Membership> {
        &self.member.parts.membership
    }

    /// The groups that this node serves.
    #[must_use]
    pub fn groups(&self) -> &Arc<Groups> {
        self.member.groups()
    }
}

fn registry(
    parts: &Parts,
    program: Arc<NodeProgram>,
    readiness: &Readiness,
    compression: Compression,
) -> Registry {
    let mut registry = Registry::default();
    build_info::register(&mut registry, "node", env!("CARGO_PKG_VERSION"));
    registry.register_collector(Box::new(ProcessMetrics));
    program.metrics.register(&mut registry);
    let exporter = Exporter { parts: parts.clone(), program, readiness: readiness.clone() };
    registry.register_collector(Box::new(exporter));
    registry.register_collector(Box::new(compression));
    registry
}

fn serve_admin(
    listener: TcpListener,
    registry: Registry,
    readiness: &Readiness,
    log: Option<LogFilter>,
    page: Router,
) -> Port {
    let mut admin = Admin::new(Arc::new(registry), readiness.clone()).with_routes(page);
    if let Some(log) = log {
        admin = admin.with_log_filter(log);
    }
    Port::open(|end| control_thread::isolate(admin.serve(listener, end.close)))
}

fn data_limits(config: &Config) -> Limits {
    Limits {
        port: "data",
        max_connections: config.max_connections,
        max_streams: CLIENT_STREAMS,
        max_age: Some(config.max_connection_age),
        spread: config.drain_spread,
    }
}
