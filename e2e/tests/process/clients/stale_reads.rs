//! No client returns a removed value while clients and nodes are killed, frozen, partitioned, restarted and scaled.
//!
//! Guarantees: P1, P13.

mod long;
mod releases;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::contract::{Feature, Language, STALE_READS};
use groupcache_e2e::driver::{ANSWER_LIMIT, Driver};
use groupcache_e2e::fault::Fault;
use groupcache_e2e::key_value::wait_until_healed;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::near_checker::{KEYS, NearChecker};
use groupcache_e2e::node::{Discovery, Nodes};
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::{background, settings, wait};
use groupcache_proxy::Proxy;

use crate::clients::{NEAR_BYTES, configuration};

const BOUND_SECONDS: u64 = 2;
/// Longer than a lease, plus the purge timeout after which a node is fenced.
const LONG: Duration = Duration::from_millis(3500);
const READ_PAUSE: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug)]
enum Disruption {
    Node(Fault),
    /// The last node leaves the ring, and joins again.
    Scale,
    PauseClients(Duration),
    CutClients(Duration),
    KillClients,
    /// A node restarts while its clients cannot notice that.
    HiddenRestart,
    /// A node restarts with the binary that this setting names.
    Replace(&'static str),
}

/// The disruptions of the run in CI.
const BASIC: [Disruption; 4] = [
    Disruption::CutClients(LONG),
    Disruption::Node(Fault::Cut(LONG)),
    Disruption::KillClients,
    Disruption::HiddenRestart,
];

/// The clients of one language.
struct Clients {
    language: Language,
    /// Reads and writes, and suffers only from the faults of nodes.
    writer: Driver,
    /// Reads through the proxies, and is paused and killed.
    victim: Mutex<Arc<Driver>>,
}

impl Clients {
    fn victim(&self) -> Arc<Driver> {
        self.victim.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

struct Applications {
    name: &'static str,
    checker: Arc<NearChecker>,
    proxies: Vec<Proxy>,
    clients: Vec<Clients>,
}

impl Applications {
    fn start(name: &'static str, languages: Vec<Language>, nodes: &Nodes) -> Result<Self> {
        let proxies = nodes.data().into_iter().map(Proxy::to).collect::<Result<_, _>>()?;
        let mut all = Applications { name, checker: Arc::default(), proxies, clients: Vec::new() };
        for language in languages {
            let writer = Driver::start(name, language, &nodes.addresses(), NEAR_BYTES, all.checker.source())?;
            let victim = Mutex::new(all.start_victim(language)?);
            all.clients.push(Clients { language, writer, victim });
        }
        Ok(all)
    }

    fn start_victim(&self, language: Language) -> Result<Arc<Driver>> {
        let addresses: Vec<String> = self.proxies.iter().map(|proxy| proxy.address.to_string()).collect();
        Driver::start(self.name, language, &addresses.join(","), NEAR_BYTES, self.checker.source())
            .map(Arc::new)
    }

    fn run_until(&self, is_over: &AtomicBool) {
        thread::scope(|scope| {
            for (key, clients) in (0..KEYS).zip(self.clients.iter().cycle()) {
                scope.spawn(move || self.checker.write_until(is_over, &clients.writer, key));
            }
            for key in (0..KEYS).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                for clients in &self.clients {
                    self.checker.read(&clients.writer, format!("the {:?} writer", clients.language), key);
                    self.checker.read(&clients.victim(), format!("the {:?} victim", clients.language), key);
                }
                thread::sleep(READ_PAUSE);
            }
        });
    }

    /// Waits until writes succeed and every client has hits, so that the next fault meets filled near caches.
    fn wait_for_progress(&self) -> Result<()> {
        let counts = || -> Result<Vec<u64>> {
            let hits =
                self.clients.iter().flat_map(|clients| [clients.writer.hits(), clients.victim().hits()]);
            hits.chain([Ok(self.checker.writes())]).collect()
        };
        let before = counts()?;
        wait::until("hits and writes", ANSWER_LIMIT, || {
            let now = counts()?;
            ensure!(
                now.iter().zip(&before).all(|(now, before)| *now > before + KEYS as u64),
                "{before:?}, then {now:?}"
            );
            Ok(())
        })
    }

    fn inject(&self, disruption: Disruption, lan: &Lan, nodes: &mut Nodes, at: usize) -> Result<()> {
        let signal = |signal| self.clients.iter().try_for_each(|clients| clients.victim().signal(signal));
        match disruption {
            Disruption::Node(fault) => fault.inject(lan, nodes, at)?,
            Disruption::Scale => {
                let last = nodes.nodes.len() - 1;
                nodes.stop(last)?;
                wait_until_healed(&nodes.nodes[..last])?;
                self.wait_for_progress()?;
                nodes.launch(last)?;
            }
            Disruption::PauseClients(time) => {
                signal("STOP")?;
                thread::sleep(time);
                signal("CONT")?;
            }
            Disruption::CutClients(time) => {
                self.proxies.iter().for_each(Proxy::cut);
                thread::sleep(time);
                self.proxies.iter().for_each(Proxy::release);
            }
            Disruption::KillClients => {
                signal("KILL")?;
                for clients in &self.clients {
                    let victim = self.start_victim(clients.language)?;
                    *clients.victim.lock().unwrap_or_else(PoisonError::into_inner) = victim;
                }
            }
            Disruption::HiddenRestart => {
                self.proxies[at].cut();
                Fault::Kill(Duration::ZERO).inject(lan, nodes, at)?;
                nodes.wait_serving()?;
                self.proxies[at].restore();
            }
            Disruption::Replace(binary) => {
                nodes.stop(at)?;
                nodes.launch_binary(&settings::path(binary)?, at)?;
            }
        }
        wait_until_healed(&nodes.nodes)
    }
}

/// Checks the clients that share their entries together, and each of the others by itself.
fn run(
    name: &'static str,
    languages: Vec<Language>,
    count: usize,
    discovery: Discovery,
    disruptions: &[Disruption],
    duration: Duration,
) {
    let mut sharing = Vec::new();
    for language in languages {
        if language.supports(Feature::PlainEntries) {
            sharing.push(language);
        } else {
            run_together(name, vec![language], count, discovery, disruptions.to_vec(), duration);
        }
    }
    if !sharing.is_empty() {
        run_together(name, sharing, count, discovery, disruptions.to_vec(), duration);
    }
}

/// Injects each disruption, and repeats them until `duration` has passed. The environment can set another duration.
fn run_together(
    name: &'static str,
    languages: Vec<Language>,
    count: usize,
    discovery: Discovery,
    disruptions: Vec<Disruption>,
    duration: Duration,
) {
    let scenario = Scenario::begin(name);
    println!("{languages:?}");
    let duration = settings::number("SECONDS").map_or(duration, Duration::from_secs);
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let thread = thread::spawn(move || -> Result<String> {
        let lan = Lan::create(name, count)?;
        lan.enter()?;
        let binary = settings::path("GROUPCACHE_NODE")?;
        let mut nodes =
            Nodes::start_binary(&binary, &lan.nodes, name, &configuration(BOUND_SECONDS), discovery)?;
        wait_until_healed(&nodes.nodes)?;
        let applications = Applications::start(name, languages, &nodes)?;
        let started = Instant::now();
        let mut round = 0;
        let workload = |is_over: &AtomicBool| {
            applications.run_until(is_over);
            applications.checker.verdict()
        };
        let verdict = background::during(workload, || {
            while round < disruptions.len() || started.elapsed() < duration {
                applications.wait_for_progress()?;
                let step = round % disruptions.len();
                // Each repetition of a disruption hits the next node.
                let at = (step + round / disruptions.len()) % count;
                println!("{:7.2} {:?} at n{at}", started.elapsed().as_secs_f64(), disruptions[step]);
                applications.inject(disruptions[step], &lan, &mut nodes, at)?;
                round += 1;
            }
            applications.wait_for_progress()
        })?;
        let hits = applications.clients.iter().map(|clients| clients.writer.hits()).sum::<Result<u64>>()?;
        Ok(format!("{count} nodes, {round} faults: {verdict}; {} hits in the writers", format_count(hits)))
    });
    scenario.end(&thread.join().expect("the scenario's thread panicked").expect("the scenario failed"));
}

/// Catches: a client that serves copies without a lease; a write that succeeds before clients have dropped theirs.
#[test]
fn near_caches_return_no_removed_value_through_faults() {
    run("clients_stale_reads", STALE_READS.selected(), 3, Discovery::List, &BASIC, Duration::ZERO);
}
