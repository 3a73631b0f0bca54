//! Handles membership requests on the cluster port: pushed snapshots, and newer versions seen from peers. `processes`
//! decides which process acts as a member.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use groupcache_group::groups::Groups;
use groupcache_group::handoff;
use groupcache_process::readiness::Condition;
use groupcache_proto::cluster::{
    ApplyOutcome, ApplyRequest, ApplyResponse, Caller, DeclareGoneRequest, DeclareGoneResponse, Feature,
    FollowRequest, FollowResponse, ListReport, SignedSnapshot,
};
use groupcache_proto::convert;
use groupcache_ring::{Member, Version};
use groupcache_tls::reloader::Reloader;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, timeout_at};

use crate::cluster::control::Control;
use crate::gone_members::DeclarationError;
use crate::join::leader::{self, Leader, follow};
use crate::long_poll;
use crate::member_lists::MemberLists;
use crate::membership::{Membership, Outcome, ThisProcess};
use crate::peer_probes::PeerProbes;
use crate::peers::{PeerClient, PeerVersion};
use crate::program::Program;
use crate::replicas;
use crate::wire::pages::progress_to_wire;

mod processes;

/// Without these, the operator of release 0.8 skips its check that entries fit.
const FEATURES: [Feature; 3] = [Feature::CallerLoads, Feature::Lending, Feature::OrderedEviction];

/// Timeout for fetching a snapshot from peers.
const PULL_TIMEOUT: Duration = Duration::from_secs(1);

/// How many other members to ask for a snapshot if the node that reported it is not known here yet.
const OTHER_SOURCES: usize = 3;

/// Answers requests about this node's membership, and keeps it up to date with that of its peers.
pub struct NodeControl {
    membership: Arc<Membership>,
    peers: Arc<PeerClient>,
    versions: mpsc::Sender<PeerVersion>,
    draining: Arc<AtomicBool>,
    /// The boot ids of the members that have announced their shutdown.
    stopping_peers: watch::Sender<HashMap<String, u64>>,
    /// Members that still know an earlier process of this node. They get an announcement with the new boot id.
    outdated_peers: Mutex<BTreeSet<String>>,
    outdated_peer_added: Notify,
    /// When each member stopped responding while another process claims its name.
    unheard_since: Mutex<HashMap<String, Instant>>,
    /// A lock for each member whose snapshot is being fetched, so that concurrent calls share one fetch.
    pulls: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
    /// Host and port at which others reach the cluster port; empty: the address in their membership is used.
    address: String,
    certificates: Option<Reloader>,
    program: Arc<dyn Program>,
    groups: Arc<Groups>,
    /// Only with `--join`.
    leader: Option<Arc<Leader>>,
    /// Only with a static member list.
    lists: OnceLock<MemberLists>,
    /// Absent in simulated nodes.
    probes: Option<Arc<PeerProbes>>,
}

impl fmt::Debug for NodeControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeControl").field("me", self.me()).finish_non_exhaustive()
    }
}

impl NodeControl {
    /// `versions` is the queue of versions seen from peers, which [`NodeControl::catch_up_with`] consumes.
    #[must_use]
    pub fn new(
        membership: Arc<Membership>,
        peers: Arc<PeerClient>,
        versions: mpsc::Sender<PeerVersion>,
        address: String,
        certificates: Option<Reloader>,
        program: Arc<dyn Program>,
        groups: Arc<Groups>,
    ) -> Self {
        let draining = Arc::default();
        let outdated_peers = Mutex::default();
        let outdated_peer_added = Notify::new();
        NodeControl {
            membership,
            peers,
            versions,
            draining,
            stopping_peers: watch::Sender::default(),
            outdated_peers,
            outdated_peer_added,
            unheard_since: Mutex::default(),
            pulls: Mutex::default(),
            address,
            certificates,
            program,
            groups,
            leader: None,
            lists: OnceLock::new(),
            probes: None,
        }
    }

    /// Adds the probes that an operator may ask for.
    pub(crate) fn with_probes(mut self, probes: Arc<PeerProbes>) -> Self {
        self.probes = Some(probes);
        self
    }

    /// Adds the leader for `--join`. `draining` is shared with it.
    #[must_use]
    pub fn with_leader(mut self, draining: Arc<AtomicBool>, leader: Arc<Leader>) -> Self {
        self.draining = draining;
        self.leader = Some(leader);
        self
    }

    /// Fetches newer snapshots from the peers that report them. Runs until the queue is closed.
    pub async fn catch_up_with(&self, mut versions: mpsc::Receiver<PeerVersion>) {
        while let Some(mentioned) = versions.recv().await {
            self.pull(&mentioned.node, mentioned.version, Instant::now() + PULL_TIMEOUT).await;
        }
    }

    /// Maintains a readiness condition that is met while the members agree on a static membership.
    pub async fn update_agreement(&self, condition: Condition) {
        let view = || self.groups.view();
        self.peers.agreement().update_readiness(condition, view, || self.groups.leases().bound()).await;
    }

    /// Compares a static member list with those of other nodes, until the future is dropped. Call it before any port
    /// is served, because Removes depend on it.
    pub(crate) fn compare_member_lists(self: Arc<Self>) -> impl Future<Output = ()> {
        let hash = self.peers.agreement().number();
        if let Some(view) = self.groups.view().filter(|_| hash != 0) {
            self.lists.get_or_init(|| MemberLists::new(hash, view, Arc::clone(self.groups.leases())));
        }
        async move {
            if let Some(lists) = self.lists.get() {
                lists.compare_forever(&*self.peers).await;
            }
        }
    }

    /// With `--join`, maintains a readiness condition that is met once this node is an owner and the ring can tolerate
    /// the loss of another member.
    pub async fn update_ring_readiness(&self, condition: Condition) {
        if let Some(leader) = &self.leader {
            leader::readiness::update(leader, condition).await;
        }
    }

    /// With `--join`, the number of unresponsive processes, while the ring lacks a quorum to bootstrap or change.
    #[must_use]
    pub fn missing_processes(&self) -> usize {
        self.leader.as_deref().map_or(0, leader::readiness::missing_processes)
    }

    /// With `--join`, waits until the ring has a quorum without this node, which is leaving.
    pub async fn wait_for_quorum_without_me(&self) {
        if let Some(leader) = &self.leader {
            leader.wait_for_quorum_without_me().await;
        }
    }

    /// Marks the node as draining.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    /// Waits until no process is left that could take over this node's entries or clients: it is the only member, or
    /// all others are shutting down too. A member that does not respond may only be partitioned, so it still counts.
    pub async fn wait_until_alone(&self) {
        let mut snapshots = self.membership.subscribe();
        let mut stopping = self.stopping_peers.subscribe();
        let is_stopping = |member: &Member| {
            let boot = self.peers.current(member).boot;
            self.stopping_peers.borrow().get(&member.name) == Some(&boot)
        };
        while self
            .groups
            .view()
            .is_some_and(|view| !view.go_processes().is_empty() || !view.others().all(is_stopping))
        {
            tokio::select! {
                _ = snapshots.changed() => {}
                _ = stopping.changed() => {}
            }
        }
    }

    fn me(&self) -> &ThisProcess {
        self.membership.me()
    }

    /// Fetches snapshots from `node`, or from other members if `node` is unknown here, until `version` is adopted.
    async fn pull(&self, node: &str, version: Version, deadline: Instant) {
        let Some(in_force) = self.membership.in_force() else { return };
        let named: Vec<Member> =
            in_force.view.others().filter(|member| member.name == node).cloned().collect();
        let sources = if named.is_empty() {
            in_force.view.others().take(OTHER_SOURCES).cloned().collect()
        } else {
            named
        };
        for member in sources {
            let Ok(_pulling) = timeout_at(deadline, self.pull_lock(&member.name).lock_owned()).await else {
                return;
            };
            if self.membership.version() >= version {
                return;
            }
            match self.peers.snapshot(&member, deadline).await {
                Ok(Some(signed)) => {
                    self.membership.offer(signed);
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(node = member.name, %error, "a newer snapshot could not be fetched");
                }
            }
        }
    }

    fn pull_lock(&self, member: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut pulls = self.pulls.lock();
        pulls.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(pulls.entry(member.to_owned()).or_default())
    }

    /// Offers a pushed snapshot to the membership, and builds the response.
    fn handle_push(&self, mut request: ApplyRequest) -> ApplyResponse {
        let outcome = match (self.target_mismatch(&request), request.snapshot.take()) {
            (Some(error), _) => Outcome::Refused(vec![error]),
            (None, None) => Outcome::Refused(vec!["the snapshot is missing".to_owned()]),
            (None, Some(signed)) => self.membership.offer(signed),
        };
        // A push with an older snapshot may come from a deposed operator.
        if let (Outcome::Adopted | Outcome::Unchanged, Some(probes)) = (&outcome, &self.probes) {
            probes.note_push(&request);
        }
        match outcome {
            Outcome::Adopted => self.response(ApplyOutcome::Adopted, Vec::new()),
            Outcome::Unchanged => self.response(ApplyOutcome::Unchanged, Vec::new()),
            Outcome::Older => self.response(ApplyOutcome::Older, Vec::new()),
            Outcome::Refused(faults) => self.response(ApplyOutcome::Refused, faults),
        }
    }

    /// Builds a response with the state of this node.
    fn response(&self, outcome: ApplyOutcome, faults: Vec<String>) -> ApplyResponse {
        let in_force = self.membership.in_force();
        let certificates = self.certificates.as_ref().map(Reloader::current);
        let response = ApplyResponse {
            version: Some(convert::version_to_wire(self.membership.version())),
            ring_hash: in_force.map_or(0, |now| now.view.ring_hash()),
            boot: self.boot(),
            outcome: outcome.into(),
            faults,
            certificate: certificates
                .as_ref()
                .map(|certificates| certificates.leaf.clone())
                .unwrap_or_default(),
            authorities: certificates.map(|certificates| certificates.trust.clone()).unwrap_or_default(),
            loaders: self.program.loader_states(),
            feeds: self.program.feed_states(),
            taking_over: self.groups.are_taking_over(),
            secrets: self.program.secret_files(),
            draining: self.is_draining(),
            handoff: Some(progress_to_wire(handoff::progress(&self.groups))),
            replicas: Some(replicas::report(self.name(), &self.groups, &self.groups.all())),
            features: FEATURES.map(i32::from).into(),
            connectivity: self.probes.as_ref().and_then(|it| it.report(self.groups.leases().serves_now())),
            state: 0,
        };
        ApplyResponse { state: long_poll::state_hash(&response), ..response }
    }

    fn target_mismatch(&self, request: &ApplyRequest) -> Option<String> {
        let me = self.me();
        let name = &request.expected_node;
        let uid = &request.expected_pod_uid;
        if !name.is_empty() && **name != *me.name {
            return Some(format!("this is the node {}, not {name}", me.name));
        }
        if !uid.is_empty() && !me.pod_uid.is_empty() && *uid != me.pod_uid {
            return Some(format!("this is the pod {}, not {uid}", me.pod_uid));
        }
        None
    }
}

impl Control for NodeControl {
    fn name(&self) -> &str {
        &self.me().name
    }

    fn pod_uid(&self) -> &str {
        &self.me().pod_uid
    }

    fn boot(&self) -> u64 {
        self.me().boot
    }

    fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    fn apply(&self, request: ApplyRequest) -> BoxFuture<'_, ApplyResponse> {
        let wait = long_poll::requested_wait(request.wait_ms);
        let known = request.known_state;
        let response = self.handle_push(request);
        if wait.is_zero() || response.outcome() != ApplyOutcome::Unchanged {
            return Box::pin(ready(response));
        }
        let version = response.version;
        let current = move || {
            let response = self.response(ApplyOutcome::Unchanged, Vec::new());
            let outcome =
                if response.version == version { ApplyOutcome::Unchanged } else { ApplyOutcome::Older };
            ApplyResponse { outcome: outcome.into(), ..response }
        };
        Box::pin(long_poll::wait_for_change(
            known,
            wait,
            self.membership.subscribe(),
            || self.is_draining(),
            current,
        ))
    }

    fn follow(&self, request: FollowRequest) -> Option<FollowResponse> {
        self.leader.as_ref().map(|leader| follow::handle(leader, request))
    }

    fn declare_gone(&self, request: &DeclareGoneRequest) -> Result<DeclareGoneResponse, DeclarationError> {
        let leader = self.leader.as_ref().ok_or(DeclarationError::NoRing)?;
        if !request.names.is_empty() {
            leader.declare_gone(request)?;
        }
        let departed = self.groups.leases().departed();
        let response = DeclareGoneResponse { departed: departed.names() };
        if !request.dry_run {
            for name in request.names.iter().chain(&request.former_members) {
                departed.forget(name);
            }
        }
        Ok(response)
    }

    fn compare_lists(&self, report: &ListReport) -> Option<ListReport> {
        Some(self.lists.get()?.answer(report))
    }

    fn snapshot(&self) -> Option<SignedSnapshot> {
        self.membership.in_force().map(|now| now.signed.clone())
    }

    fn recognise<'a>(&'a self, caller: &'a Caller, announced: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.check_process(caller, announced))
    }

    fn agrees(&self, node: &str, content: u64) -> Result<(), String> {
        self.peers.agreement().check(node, content)
    }

    fn wrong_process(&self, node: &str) {
        // Only accept member names; otherwise any caller could grow the set without bound.
        let is_member =
            self.membership.in_force().is_some_and(|now| now.view.snapshot().member(node).is_some());
        if is_member && self.outdated_peers.lock().insert(node.to_owned()) {
            self.outdated_peer_added.notify_one();
        }
    }

    fn note_stopping(&self, node: &str, boot: u64) {
        let Some(view) = self.groups.view() else { return };
        self.stopping_peers.send_modify(|stopping| {
            stopping.insert(node.to_owned(), boot);
            stopping.retain(|name, _| view.member(name).is_some());
        });
    }

    fn note_version(&self, node: &str, version: Version) {
        if version > self.membership.version() {
            // If the queue is full, the peer's next call reports the version again.
            let _ = self.versions.try_send(PeerVersion { node: Arc::from(node), version });
        }
    }

    fn catch_up(&self, node: &str, version: Version, until: Instant) -> BoxFuture<'_, ()> {
        let node = node.to_owned();
        Box::pin(async move {
            if version > self.membership.version() {
                self.pull(&node, version, until).await;
            }
        })
    }
}
