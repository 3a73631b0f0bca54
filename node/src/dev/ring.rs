//! The in-process nodes of a cluster, and their control plane.
//!
//! As in the operator, `groupcache-control` makes the decisions. Slots take the place of pods.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use futures::future::join_all;
use groupcache_control::endpoint::Endpoint;
use groupcache_control::ledger::settle::SettlementTracker;
use groupcache_control::ledger::{Ledger, ObservedVersions};
use groupcache_control::quiescence::{has_taken_over, is_quiescent};
use groupcache_control::report::{self, Report};
use groupcache_control::roster::RosterTimers;
use groupcache_control::step::{Step, StepInput, step};
use groupcache_member::configuration;
use groupcache_member::membership::Outcome;
use groupcache_process::telemetry::LogFilter;
use groupcache_ring::{State, Version};
use tokio::time::Instant;

use crate::dev::cluster_spec::ClusterSpec;
use crate::dev::secrets::Secrets;
use crate::dev::slot::{Ports, Slot, StartSettings};

/// How long a crashed node is down, like a container that restarts.
const RESTART_DELAY: Duration = Duration::from_secs(2);

/// Timeout for the handoff of a leaving node, which cannot finish if there is no other node.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(10);

/// The cluster, with its desired and its current state.
pub(super) struct Ring {
    /// Random, because several may use one database.
    uid: String,
    spec: ClusterSpec,
    secrets: Secrets,
    ports: Ports,
    log: LogFilter,
    /// By ordinal.
    nodes: BTreeMap<usize, Slot>,
    ledger: Option<Ledger>,
    settling: SettlementTracker,
    timers: RosterTimers,
    reports: HashMap<String, Report>,
    /// The number of slots created so far, for unique uids.
    created_slots: u64,
}

/// The state of a node, for the output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeStatus {
    pub(super) name: String,
    pub(super) data: SocketAddr,
    pub(super) admin: SocketAddr,
    pub(super) redis: Option<SocketAddr>,
    /// It owns keys and holds a read lease.
    pub(super) ready: bool,
}

impl Ring {
    pub(super) fn new(spec: ClusterSpec, ports: Ports, log: LogFilter) -> anyhow::Result<Self> {
        let secrets = Secrets::write(&spec)?;
        Ok(Ring {
            uid: format!("dev-{:016x}", rand::random::<u64>()),
            spec,
            secrets,
            ports,
            log,
            nodes: BTreeMap::new(),
            ledger: None,
            settling: SettlementTracker::default(),
            timers: RosterTimers::default(),
            reports: HashMap::new(),
            created_slots: 0,
        })
    }

    /// The desired state.
    pub(super) fn spec(&self) -> &ClusterSpec {
        &self.spec
    }

    /// Replaces the desired state.
    ///
    /// # Errors
    /// If the files of its Secrets cannot be written.
    pub(super) fn change(&mut self, spec: ClusterSpec) -> anyhow::Result<()> {
        self.secrets.update(&spec)?;
        self.spec = spec;
        Ok(())
    }

    /// The state of all nodes.
    pub(super) fn nodes(&self) -> Vec<NodeStatus> {
        let owns = |name: &str| {
            let member = self.ledger.as_ref().and_then(|ledger| ledger.snapshot.member(name));
            member.is_some_and(|member| member.state == State::Active)
        };
        let status = |node: &Slot| NodeStatus {
            name: node.name.clone(),
            data: node.data,
            admin: node.admin,
            redis: node.redis,
            ready: node.is_ready() && node.has_lease() && owns(&node.name),
        };
        self.nodes.values().map(status).collect()
    }

    /// True if the cluster has its desired state, and all nodes are ready.
    pub(super) fn is_ready(&self) -> bool {
        let Some(ledger) = &self.ledger else { return self.spec.replicas == 0 };
        let has_snapshot =
            |node: &Slot| self.reports.get(&node.uid).is_some_and(|report| report.has(ledger.version()));
        self.nodes.len() == self.spec.replicas
            && ledger.is_configured_as(&self.spec.configuration)
            && self.nodes.values().all(has_snapshot)
            && self.nodes().iter().all(|node| node.ready)
    }

    /// The groups that some node does not cache yet, because of their `sourceLagSeconds`.
    pub(super) fn lagging_groups(&self) -> BTreeSet<&str> {
        self.nodes.values().flat_map(Slot::lagging_groups).collect()
    }

    /// Stops a node like a crash. It restarts with an empty cache, like a container.
    ///
    /// # Errors
    /// If there is no such node.
    pub(super) async fn crash(&mut self, ordinal: usize) -> anyhow::Result<String> {
        let node = self.nodes.get_mut(&ordinal).with_context(|| format!("there is no node {ordinal}"))?;
        node.crash(Instant::now() + RESTART_DELAY).await;
        Ok(node.name.clone())
    }

    /// Stops all nodes concurrently.
    pub(super) async fn stop(&mut self) {
        join_all(std::mem::take(&mut self.nodes).into_values().map(Slot::stop)).await;
    }

    /// Takes one step towards the desired state.
    ///
    /// # Errors
    /// If a node does not start, or rejects its snapshot. The step continues with the other nodes.
    pub(super) async fn step(&mut self) -> anyhow::Result<()> {
        let now = Instant::now();
        self.stop_leaving(now).await;
        let created = self.create_missing_slots(now);
        let started = self.start_missing_nodes(now).await;
        self.update_reports();
        let pushed = self.advance(now).and_then(|()| self.push());
        self.nodes.values_mut().for_each(Slot::note_new_groups);
        self.replace_outdated(now);
        created.and(started).and(pushed)
    }

    /// The settings for starting nodes. When they change, the nodes must be replaced.
    fn start_settings(&self) -> StartSettings {
        StartSettings {
            memory_limit: self.spec.memory_limit,
            cache_percent: self.spec.cache_percent,
            tokens: self.spec.tokens.is_some().then(|| self.secrets.tokens()),
            redis: self.spec.redis,
            certificate: self.spec.certificate.is_some().then(|| self.secrets.certificate()),
            secrets: self.secrets.values(),
        }
    }

    fn create_missing_slots(&mut self, now: Instant) -> anyhow::Result<()> {
        let settings = self.start_settings();
        for ordinal in 0..self.spec.replicas {
            if !self.nodes.contains_key(&ordinal) {
                self.created_slots += 1;
                let name = format!("{}-{ordinal}", self.spec.name);
                let node = Slot::new(
                    &name,
                    &format!("{name}.{}", self.created_slots),
                    self.ports,
                    ordinal,
                    settings.clone(),
                    now,
                )?;
                self.nodes.insert(ordinal, node);
            }
        }
        Ok(())
    }

    async fn start_missing_nodes(&mut self, now: Instant) -> anyhow::Result<()> {
        let mut started = Ok(());
        for node in self.nodes.values_mut().filter(|node| node.needs_start(now)) {
            if let Err(error) = node.start(self.log.clone()).await {
                node.crash(now + RESTART_DELAY).await;
                // The first error is returned: later ones often have the same cause.
                started = started.and(Err(error.context(format!("{} does not start", node.name))));
            }
        }
        started
    }

    /// Updates the reports of all nodes.
    fn update_reports(&mut self) {
        for node in self.nodes.values() {
            let report = self.reports.entry(node.uid.clone()).or_default();
            node.update_report(report);
        }
        let uids: HashSet<&str> = self.nodes.values().map(|node| node.uid.as_str()).collect();
        self.reports.retain(|uid, _| uids.contains(uid.as_str()));
    }

    /// Determines the next membership and configuration.
    fn advance(&mut self, now: Instant) -> anyhow::Result<()> {
        let endpoints: Vec<Endpoint> = self.nodes.values().filter_map(Slot::endpoint).collect();
        if endpoints.is_empty() {
            return Ok(());
        }
        let alive = self.nodes.values().map(|node| node.uid.clone()).collect();
        let replicas = self.spec.replicas;
        let input = StepInput {
            now,
            cluster_uid: self.uid.clone(),
            ledger: self.ledger.as_ref(),
            known: ObservedVersions {
                status: Version::PROVISIONAL,
                reported: report::highest(&self.reports),
                written: self.ledger.as_ref().map(Ledger::version),
                recovered: false,
                claimed_epoch: 0,
            },
            endpoints: &endpoints,
            reports: &self.reports,
            alive: &alive,
            held: &HashSet::new(),
            replicas,
            staying: if replicas == 0 { usize::MAX } else { replicas },
            third_owner_early: false,
            configuration: self.has_enough_memory().then(|| self.spec.configuration.clone()),
            signer: None,
        };
        let Step { next, .. } = step(input, &mut self.settling, &mut self.timers)?;
        if let Some(next) = next {
            self.ledger = Some(next);
        }
        Ok(())
    }

    /// Whether every node has enough memory for the new groups. Until then the previous ones stay in effect.
    fn has_enough_memory(&self) -> bool {
        let fits = |node: &Slot| configuration::check(&self.spec.configuration, node.group_bytes()).is_ok();
        self.ledger.is_none() || self.nodes.values().all(fits)
    }

    /// Offers the current snapshot to every node.
    fn push(&self) -> anyhow::Result<()> {
        let Some(ledger) = &self.ledger else { return Ok(()) };
        let signed = ledger.to_wire();
        let mut result = Ok(());
        for node in self.nodes.values() {
            if let Some(Outcome::Refused(errors)) = node.offer(ledger.version(), &signed) {
                result =
                    Err(anyhow::anyhow!("{} rejected the configuration: {}", node.name, errors.join("; ")));
            }
        }
        result
    }

    /// Replaces nodes with outdated start settings, one at a time, as a rollout does.
    fn replace_outdated(&mut self, now: Instant) {
        let is_stable = self.ledger.as_ref().is_some_and(|ledger| is_quiescent(ledger, &self.reports));
        let settings = self.start_settings();
        let outdated = self.nodes.values_mut().rev().find(|node| !node.has_settings(&settings));
        if let Some(node) = outdated.filter(|_| is_stable) {
            node.leave(now);
        }
    }

    /// Stops leaving nodes that have finished their handoff.
    async fn stop_leaving(&mut self, now: Instant) {
        let replicas = self.spec.replicas;
        for (ordinal, node) in &mut self.nodes {
            if *ordinal >= replicas {
                node.leave(now);
            }
        }
        let ledger = self.ledger.as_ref();
        let taken_over = ledger.is_some_and(|ledger| has_taken_over(ledger, &self.reports));
        let is_draining = |name: &str| {
            let member = ledger.and_then(|ledger| ledger.snapshot.member(name));
            member.is_none_or(|member| member.state == State::Draining)
        };
        let may_stop = |node: &Slot| {
            let since = node.leaving_since()?;
            let is_done =
                replicas == 0 || now >= since + HANDOFF_TIMEOUT || (taken_over && is_draining(&node.name));
            is_done.then_some(())
        };
        let done: Vec<usize> = self
            .nodes
            .iter()
            .filter(|(_, node)| may_stop(node).is_some())
            .map(|(ordinal, _)| *ordinal)
            .collect();
        join_all(done.iter().filter_map(|ordinal| self.nodes.remove(ordinal)).map(Slot::stop)).await;
    }
}
