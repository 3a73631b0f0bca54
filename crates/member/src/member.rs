//! A member of a ring without ports for applications. Applications embed it, and a node is built on it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_control::handoff::handoff_time;
use groupcache_group::groups::Groups;
use groupcache_group::handoff;
use groupcache_group::leases::{heartbeats, predecessor};
use groupcache_process::control_thread;
use groupcache_process::readiness::{Condition, Readiness};
use groupcache_ring::State;
use groupcache_ring::snapshot::MAX_MEMBERS;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::cluster;
use crate::cluster::control::Control;
use crate::config::Config;
use crate::control::NodeControl;
use crate::first_lease;
use crate::join::gossip::Gossip;
use crate::key_value_readiness;
use crate::membership::file::SnapshotFile;
use crate::membership::{AdoptedSnapshot, Membership, Outcome};
use crate::metrics::MemberMetrics;
use crate::parts::{self, Parts, ProcessIdentity};
use crate::peer_probes;
use crate::program::Program;
use crate::shared_key;
use groupcache_ports::accepting::Acceptor;
use groupcache_ports::listener::Limits;
use groupcache_ports::listener::port::{Port, bind};
use groupcache_ports::secured;
use groupcache_ports::shared_port::{self, ApplicationPort};

/// Concurrent calls on one connection of a peer. Nodes limit themselves to fewer.
const PEER_STREAMS: u32 = 1024;

/// Limits of the cluster port. Each member opens up to 13 connections, and as many to a process that has just
/// replaced another.
const CLUSTER_LIMITS: Limits = Limits {
    port: "cluster",
    max_connections: 10 * MAX_MEMBERS,
    max_streams: PEER_STREAMS,
    max_age: None,
    spread: Duration::ZERO,
};

/// How long a stopping member waits for a ring in which it owns no keys.
const RING_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it then waits for a ring that still needs it for a quorum. A change settles in one staleness bound.
const SETTLING_TIMEOUT: Duration = Duration::from_secs(15);
/// How long it waits, concurrently, for the others to take over the entries of key-value groups.
const PARTITIONS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the remaining calls may take afterwards.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a restarted member waits between its announcement and its first heartbeat. It is longer than a Remove waits
/// for a member that has stopped.
const FIRST_HEARTBEAT_DELAY: Duration = Duration::from_millis(200);

/// A process in a ring: it owns keys, serves other members and acknowledges their purges.
pub struct Member {
    /// Address of the cluster port, for other members and the operator.
    pub cluster: SocketAddr,
    /// The member's components.
    pub parts: Parts,
    /// The cluster port.
    pub port: Port,
    /// `None` without `--join`, and once this member has left the gossip.
    gossip: Option<Gossip>,
    /// How long it waits for the new owners of its entries when it stops.
    handoff_time: Duration,
    /// Tasks that are aborted when the member is dropped.
    pub background: JoinSet<()>,
}

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

impl Member {
    /// Starts a member. Its port is open when this returns; it is ready once it has a membership that contains it.
    ///
    /// # Errors
    /// If the port cannot be bound, or the static membership is invalid.
    pub async fn start(
        config: &Config,
        program: Arc<dyn Program>,
        metrics: MemberMetrics,
        readiness: &Readiness,
    ) -> anyhow::Result<Member> {
        let cluster = bind(config.cluster_address, "cluster").await?;
        let address = cluster.local_addr()?;
        Self::start_on((cluster, address), config, program, metrics, readiness).await
    }

    /// Starts a member on a port that the application has bound and keeps using. The application accepts its own
    /// connections from the returned port.
    ///
    /// # Errors
    /// As [`Member::start`].
    pub async fn share(
        port: TcpListener,
        config: &Config,
        program: Arc<dyn Program>,
        readiness: &Readiness,
    ) -> anyhow::Result<(Member, ApplicationPort)> {
        let address = port.local_addr()?;
        let (members, application) = shared_port::share(port, address, shared_key::CLUSTER);
        let metrics = MemberMetrics::default();
        let member = Self::start_on((members, address), config, program, metrics, readiness).await?;
        Ok((member, application))
    }

    async fn start_on(
        (cluster, address): (impl Acceptor, SocketAddr),
        config: &Config,
        program: Arc<dyn Program>,
        metrics: MemberMetrics,
        readiness: &Readiness,
    ) -> anyhow::Result<Member> {
        let has_membership = readiness.condition("membership", "no snapshot has been applied yet");
        let has_lease =
            readiness.condition("grants", "no read lease yet: it follows shortly after the membership");
        let agrees = readiness.condition("agreement", "starting");
        agrees.met();
        let reaches_peers = readiness.condition("peers", "starting");
        reaches_peers.met();

        let mut background = JoinSet::new();
        let identity = ProcessIdentity::new(config, address).await?;
        let (parts, gossip, versions) = parts::build(config, identity, program, metrics, &mut background);
        // Before the port opens: the first push may arrive immediately, and must be stored like all later ones.
        offer_initial_snapshot(config, &parts.membership, &mut background)?;
        background.spawn(Arc::clone(&parts.control).compare_member_lists());
        let acceptor = secured::acceptor(cluster, parts.certificates.as_ref());
        let control = Arc::clone(&parts.control) as Arc<dyn Control>;
        let port =
            parts.serve(acceptor, cluster::endpoints::of(Arc::clone(&parts.groups), control), CLUSTER_LIMITS);
        background.spawn(update_membership_readiness(has_membership, Arc::clone(&parts.membership)));
        let control = Arc::clone(&parts.control);
        background.spawn(async move { control.catch_up_with(versions).await });
        let control = Arc::clone(&parts.control);
        background.spawn(async move { control.introduce().await });
        let control = Arc::clone(&parts.control);
        background.spawn(async move { control.update_agreement(agrees).await });
        if config.join.is_some() {
            let in_ring = readiness.condition("ring", "looking for other members");
            let control = Arc::clone(&parts.control);
            background.spawn(async move { control.update_ring_readiness(in_ring).await });
        }
        let renewals = renew_lease(Arc::clone(&parts.control), Arc::clone(&parts.groups));
        background.spawn(control_thread::isolate(renewals));
        background.spawn(predecessor::rule_out(Arc::clone(&parts.groups)));
        background.spawn(Arc::clone(parts.groups.pool()).balance_forever());
        background.spawn(groupcache_group::memory::make_room_forever(Arc::clone(&parts.groups)));
        background.spawn(first_lease::wait(has_lease, Arc::clone(&parts.groups), parts.probes.is_held()));
        background.spawn(peer_probes::update_readiness(reaches_peers, parts.probes.is_held()));
        background.spawn(key_value_readiness::update_readiness(readiness, Arc::clone(&parts.groups)));
        if let (Some(folder), Some(reloader)) = (&config.tls_dir, parts.certificates.clone()) {
            background.spawn(reloader.follow(folder.clone(), groupcache_tls::mounted::LOOK));
        }
        let handoff_time = handoff_time(Some(config.memory.limit));
        Ok(Member { cluster: address, parts, port, gossip, handoff_time, background })
    }

    /// The groups that this member serves.
    #[must_use]
    pub fn groups(&self) -> &Arc<Groups> {
        &self.parts.groups
    }

    /// Waits until the ring has been stable for one staleness bound. By then all members hold leases; without one, a
    /// member caches nothing and loads its keys repeatedly.
    pub async fn settled(&self) {
        let bound = self.parts.groups.leases().bound();
        let mut in_force = self.parts.membership.subscribe();
        let is_settled = |snapshot: &Option<Arc<AdoptedSnapshot>>| {
            snapshot
                .as_ref()
                .is_some_and(|snapshot| snapshot.view.snapshot().previous_memberships().is_empty())
        };
        loop {
            let _ = in_force.wait_for(is_settled).await;
            if timeout(bound, in_force.changed()).await.is_err() {
                return;
            }
        }
    }

    /// Leaves the ring gracefully: hands off the entries, then closes the port.
    pub async fn stop(mut self) {
        self.parts.control.drain();
        self.parts.control.announce().await;
        self.hand_over().await;
        self.wait_for_receivers().await;
        self.release_lease().await;
        self.port.close(Instant::now() + CLOSE_TIMEOUT).await;
        self.leave().await;
    }

    /// Waits until the other members own this draining member's keys, unless the membership is static, and have taken
    /// over the entries of key-value groups. With `--join`, it also waits until they have a quorum without it.
    pub fn hand_over(&self) -> impl Future<Output = ()> + use<> {
        let can_leave_ring = self.gossip.is_some() || !self.parts.control.pod_uid().is_empty();
        let control = Arc::clone(&self.parts.control);
        let membership = Arc::clone(&self.parts.membership);
        let groups = Arc::clone(self.groups());
        async move {
            groups.roles().leave();
            // If all members leave at the same time, they remain owners, and none has to wait for the others.
            let has_left_ring = can_leave_ring
                && tokio::select! {
                    left = timeout(RING_CHANGE_TIMEOUT, wait_until_no_owner(&membership)) => left.is_ok(),
                    () = control.wait_until_alone() => false,
                };
            let quorum = async {
                if has_left_ring {
                    control.wait_for_quorum_without_me().await;
                }
            };
            let groups = groups.all();
            let partitions =
                join_all(groups.iter().filter_map(|group| Some(group.key_value()?.wait_until_handed_over())));
            let _ = tokio::join!(timeout(SETTLING_TIMEOUT, quorum), timeout(PARTITIONS_TIMEOUT, partitions));
        }
    }

    /// Waits until the new owners have copied the entries of read-through groups, for as long as they make progress.
    /// Key-value groups that need longer than [`Member::hand_over`] waits get the same time. Call it after that.
    pub fn wait_for_receivers(&self) -> impl Future<Output = ()> + use<> {
        let groups = Arc::clone(self.groups());
        let control = Arc::clone(&self.parts.control);
        let deadline = Instant::now() + self.handoff_time;
        async move {
            tokio::select! {
                () = handoff::wait_for_receivers(&groups, deadline) => {}
                () = control.wait_until_alone() => {}
            }
            handoff::finish_migrations(&groups, deadline).await;
        }
    }

    /// Gives up the read lease and tells the other members, so that their writes do not wait for it to expire (G7).
    /// Call it just before the port closes: this member caches nothing afterwards.
    pub fn release_lease(&self) -> impl Future<Output = ()> + use<> {
        let groups = Arc::clone(self.groups());
        let control = Arc::clone(&self.parts.control);
        async move {
            groups.lender().stop().await;
            groups.release_lease();
            control.announce().await;
        }
    }

    /// Leaves the gossip. Call it after the port is closed.
    pub async fn leave(&mut self) {
        if let Some(gossip) = self.gossip.take() {
            gossip.leave().await;
        }
    }
}

/// Requests a lease, and keeps renewing it.
///
/// A process that starts with a membership may replace another. Until all peers call the new one, their Removes fence
/// it, and would have to wait for any lease that it already had.
async fn renew_lease(control: Arc<NodeControl>, groups: Arc<Groups>) {
    if groups.view().is_some_and(|view| view.others().next().is_some()) {
        control.announce().await;
        tokio::time::sleep(FIRST_HEARTBEAT_DELAY).await;
    }
    heartbeats::renew_forever(groups).await;
}

/// Waits until this member is no longer an owner.
async fn wait_until_no_owner(membership: &Membership) {
    let mut in_force = membership.subscribe();
    let owns = |in_force: &Option<Arc<AdoptedSnapshot>>| {
        let view = in_force.as_ref().map(|snapshot| &snapshot.view);
        view.is_some_and(|view| view.my_state() == Some(State::Active))
    };
    let _ = in_force.wait_for(|snapshot| !owns(snapshot)).await;
}

/// Offers the membership that a node starts with: the fixed one, or those stored on disk.
fn offer_initial_snapshot(
    config: &Config,
    membership: &Arc<Membership>,
    background: &mut JoinSet<()>,
) -> anyhow::Result<()> {
    if let Some(fixed) = &config.fixed {
        if let Outcome::Refused(faults) = membership.offer(fixed.clone()) {
            anyhow::bail!("the membership or the configuration is invalid:\n  {}", faults.join("\n  "));
        }
        return Ok(());
    }
    // Offer both files, not only the first one found: the newer snapshot wins, and a later push replaces either.
    if let Some(folder) = &config.snapshot_dir {
        let stored = SnapshotFile::stored_in(folder);
        stored.offer_to(membership);
        background.spawn(stored.store_changes(membership.subscribe()));
    }
    if let Some(path) = &config.ledger {
        let ledger = SnapshotFile::at(path);
        ledger.offer_to(membership);
        background.spawn(ledger.offer_until_adopted(Arc::clone(membership)));
    }
    if membership.in_force().is_none() && config.join.is_none() {
        tracing::info!("there is no membership yet: waiting for one to be pushed");
    }
    Ok(())
}

/// Maintains a readiness condition that is met while the membership lists this node as Joining or Active.
pub async fn update_membership_readiness(condition: Condition, membership: Arc<Membership>) {
    let mut in_force = membership.subscribe();
    loop {
        if let Some(snapshot) = in_force.borrow_and_update().clone() {
            let version = snapshot.view.version();
            match snapshot.view.my_state() {
                Some(State::Joining | State::Active) => condition.met(),
                Some(State::Draining) => {
                    condition.unmet(format!("in snapshot {version} this node is draining"));
                }
                None => condition.unmet(format!("snapshot {version} does not contain this node")),
            }
        }
        if in_force.changed().await.is_err() {
            return;
        }
    }
}
