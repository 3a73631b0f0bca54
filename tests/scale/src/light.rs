//! A stub node (`--light`): it adopts, acknowledges and drains like a real one, but stores nothing and calls no peer.
//!
//! Real nodes form a full mesh, and both ends of each connection are file descriptors of this process, which limits
//! them to a few dozen. The operator cannot tell the two kinds apart: port, certificate and responses are the same.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use groupcache_cluster::clock::Clock;
use groupcache_cluster::peer::Peers;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_member::certificates::certificates;
use groupcache_member::cluster;
use groupcache_member::cluster::control::Control;
use groupcache_member::control::NodeControl;
use groupcache_member::member;
use groupcache_member::membership::{Membership, ThisProcess};
use groupcache_member::metrics::MemberMetrics;
use groupcache_member::peers::PeerClient;
use groupcache_member::program::OwnGroups;
use groupcache_node::start::config::Config;
use groupcache_ports::listener::{self, Limits, PortShutdown};
use groupcache_ports::outgoing::Outgoing;
use groupcache_ports::secured;
use groupcache_process::readiness::Readiness;
use groupcache_process::shutdown::Shutdown;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The budget for answers in transit. A stub node has none.
const ANSWERS: u64 = 1 << 20;

/// A stub node that serves its cluster port.
pub(crate) struct LightNode {
    readiness: Readiness,
    membership: Arc<Membership>,
    control: Arc<NodeControl>,
    shutdown: Shutdown,
    drain_delay: Duration,
    end: PortShutdown,
    port: JoinHandle<()>,
}

impl LightNode {
    /// Starts to serve. The node is ready once a membership contains it.
    ///
    /// # Errors
    /// When the port cannot be bound, or the certificates cannot be used.
    pub(crate) async fn start(config: &Config, shutdown: Shutdown) -> Result<Self> {
        let listener = TcpListener::bind(config.member.cluster_address).await?;
        let certificates = certificates(config.member.tls_dir.as_deref())?;
        let metrics = MemberMetrics::default();
        let me = ThisProcess::new(&config.member.name, &config.member.pod_uid);
        // Announcements are not read: a stub node gets memberships only from the operator.
        let (announcements, _) = mpsc::channel(1);
        let dialer = secured::dialer(certificates.as_ref());
        let peers = Arc::new(PeerClient::new(
            Arc::clone(&me.name),
            me.boot,
            dialer,
            config.member.idle_timeout,
            announcements.clone(),
            metrics.peers.clone(),
            Clock::runtime(),
        ));
        let install = Box::new(|_, _| {});
        let membership = Membership::new(me, config.member.memory.groups, metrics.snapshots.clone(), install)
            .signed_for(certificates.clone());
        let membership = Arc::new(membership);
        let groups = Arc::new(Groups::new(Arc::clone(&peers) as Arc<dyn Peers>, Leases::standalone()));
        let program = Arc::new(OwnGroups(Arc::new([])));
        let address = config.member.cluster_address.to_string();
        let control = NodeControl::new(
            Arc::clone(&membership),
            peers,
            announcements,
            address,
            certificates.clone(),
            program,
            Arc::clone(&groups),
        );
        let control = Arc::new(control);
        let end = PortShutdown::default();
        let server = listener::serve(
            secured::acceptor(listener, certificates.as_ref()),
            cluster::endpoints::of(groups, Arc::clone(&control) as Arc<dyn Control>),
            limits(config),
            end.clone(),
            Outgoing::new(ANSWERS),
            metrics.connections.clone(),
        );
        let port = tokio::spawn(server);
        let readiness = Readiness::new();
        Ok(Self { readiness, membership, control, shutdown, drain_delay: config.drain_delay, end, port })
    }

    /// Whether it is ready.
    pub(crate) fn readiness(&self) -> &Readiness {
        &self.readiness
    }

    /// Serves until it is stopped, and drains.
    pub(crate) async fn run(self) {
        let member = self.readiness.condition("membership", "no snapshot has been applied yet");
        tokio::select! {
            // The condition stops holding when it is no longer updated.
            () = member::update_membership_readiness(member, self.membership) => {}
            () = self.shutdown.draining() => {}
        }
        self.control.drain();
        tokio::select! {
            () = sleep(self.drain_delay) => {}
            () = self.shutdown.aborted() => {}
        }
        self.end.close.cancel();
        self.end.abort.cancel();
        let _ = self.port.await;
    }
}

fn limits(config: &Config) -> Limits {
    Limits {
        port: "cluster",
        max_connections: config.max_connections,
        max_streams: 64,
        max_age: None,
        spread: Duration::ZERO,
    }
}
