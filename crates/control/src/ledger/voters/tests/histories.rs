//! The voters of every membership that the control plane writes, over random joins, rolling updates and departures.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use groupcache_ring::{Snapshot, State};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use crate::endpoint::Endpoint;
use crate::ledger::settle::SettlementTracker;
use crate::ledger::{Ledger, ObservedVersions};
use crate::quiescence::is_quiescent;
use crate::report::{Applied, Report};
use crate::roster::RosterTimers;
use crate::step::{StepInput, step};

const DOMAINS: [&str; 3] = ["a", "b", "c"];

/// What the three failure domains are.
#[derive(Clone, Copy, Debug)]
enum Topology {
    Zones,
    Machines,
}

struct Cluster {
    topology: Topology,
    random: StdRng,
    now: Instant,
    endpoints: Vec<Endpoint>,
    reports: HashMap<String, Report>,
    ledger: Option<Ledger>,
    settling: SettlementTracker,
    timers: RosterTimers,
}

impl Cluster {
    fn new(seed: u64, topology: Topology) -> Self {
        let mut cluster = Cluster {
            topology,
            random: StdRng::seed_from_u64(seed),
            now: Instant::now(),
            endpoints: Vec::new(),
            reports: HashMap::new(),
            ledger: None,
            settling: SettlementTracker::default(),
            timers: RosterTimers::default(),
        };
        for _ in 0..cluster.random.random_range(3..=15) {
            let domain = cluster.emptiest_domain();
            cluster.add(domain);
        }
        cluster.settle();
        cluster
    }

    fn snapshot(&self) -> &Snapshot {
        &self.ledger.as_ref().unwrap().snapshot
    }

    fn nodes_in(&self, domain: &str) -> Vec<String> {
        let names = self.endpoints.iter().map(|endpoint| endpoint.name.clone());
        names.filter(|name| domain_of(name) == domain).collect()
    }

    fn emptiest_domain(&self) -> &'static str {
        DOMAINS.into_iter().min_by_key(|domain| self.nodes_in(domain).len()).unwrap()
    }

    /// Names are random, so that their order says nothing about the domains.
    fn add(&mut self, domain: &str) -> String {
        let name = format!("{:08x}.{domain}", self.random.random::<u32>());
        let (zone, machine) = match self.topology {
            Topology::Zones => (domain.to_owned(), name.clone()),
            Topology::Machines => (String::new(), domain.to_owned()),
        };
        self.endpoints.push(Endpoint {
            name: name.clone(),
            pod_uid: name.clone(),
            address: format!("{name}:1"),
            zone,
            machine,
            serving: true,
            terminating: false,
        });
        name
    }

    fn remove(&mut self, name: &str) {
        let position = self.endpoints.iter().position(|endpoint| endpoint.name == name).unwrap();
        if self.random.random() {
            self.endpoints[position].terminating = true;
            self.step();
        }
        self.endpoints.remove(position);
        self.settle();
    }

    fn join(&mut self) {
        let domain = self.emptiest_domain();
        self.add(domain);
        self.settle();
    }

    fn depart(&mut self) {
        let nodes = DOMAINS.map(|domain| self.nodes_in(domain));
        let fullest = nodes.iter().max_by_key(|nodes| nodes.len()).unwrap();
        let name = fullest.choose(&mut self.random).unwrap();
        self.remove(name);
    }

    /// The surge pod may be anywhere, and each replacement is where its predecessor was.
    fn roll(&mut self) {
        let old = self.endpoints.clone();
        let domain = DOMAINS.choose(&mut self.random).unwrap();
        let surge = self.add(domain);
        self.settle();
        for endpoint in old {
            self.remove(&endpoint.name);
            self.add(domain_of(&endpoint.name));
            self.settle();
        }
        self.remove(&surge);
    }

    /// A new leader, and a probe that fails for a moment.
    fn disturb(&mut self) {
        let version = self.snapshot().version();
        self.reports.clear();
        self.settling = SettlementTracker::default();
        self.timers = RosterTimers::default();
        self.step();
        let position = self.random.random_range(0..self.endpoints.len());
        for serving in [false, true] {
            self.endpoints[position].serving = serving;
            self.step();
        }
        assert_eq!(self.snapshot().version(), version);
    }

    fn settle(&mut self) {
        for _ in 0..20 {
            self.step();
            if is_quiescent(self.ledger.as_ref().unwrap(), &self.reports) {
                return;
            }
        }
        panic!("the membership keeps changing: {:#?}", self.snapshot());
    }

    fn step(&mut self) {
        self.now += Duration::from_secs(5);
        let input = StepInput {
            now: self.now,
            cluster_uid: "uid".into(),
            ledger: self.ledger.as_ref(),
            known: ObservedVersions::default(),
            endpoints: &self.endpoints,
            reports: &self.reports,
            alive: &self.endpoints.iter().map(|endpoint| endpoint.pod_uid.clone()).collect(),
            held: &HashSet::new(),
            replicas: self.endpoints.len(),
            staying: usize::MAX,
            third_owner_early: false,
            configuration: None,
            signer: None,
        };
        if let Some(next) = step(input, &mut self.settling, &mut self.timers).unwrap().next {
            assert_spread(&next.snapshot);
            self.ledger = Some(next);
        }
        let applied = Some(Applied { version: self.snapshot().version(), ring_hash: 0, boot: 1 });
        for endpoint in &self.endpoints {
            self.reports.insert(endpoint.pod_uid.clone(), Report { applied, ..Report::default() });
        }
    }
}

fn domain_of(name: &str) -> &str {
    name.split_once('.').unwrap().1
}

/// The loss of any domain leaves a majority. No set can do that while a domain has no Active member.
fn assert_spread(snapshot: &Snapshot) {
    let active = snapshot.members().iter().filter(|member| member.state == State::Active);
    let domains: BTreeSet<&str> = active.map(|member| domain_of(&member.name)).collect();
    if domains.len() < DOMAINS.len() {
        return;
    }
    let voters = snapshot.voters();
    for lost in DOMAINS {
        let left = voters.iter().filter(|voter| domain_of(voter) != lost).count();
        assert!(left * 2 > voters.len(), "{lost} has the majority of {voters:?}");
    }
}

#[test]
fn the_loss_of_one_of_three_zones_or_machines_always_leaves_a_majority() {
    for seed in 0..20 {
        for topology in [Topology::Zones, Topology::Machines] {
            println!("seed {seed}, {topology:?}");
            let mut cluster = Cluster::new(seed, topology);
            for _ in 0..12 {
                match cluster.random.random_range(0..6) {
                    0 | 1 if cluster.endpoints.len() < 15 => cluster.join(),
                    2 | 3 if cluster.endpoints.len() > 3 => cluster.depart(),
                    4 => cluster.roll(),
                    _ => cluster.disturb(),
                }
                let size = cluster.endpoints.len();
                assert_eq!(cluster.snapshot().voters().len(), (size - 1 + size % 2).min(7), "of {size}");
            }
        }
    }
}
