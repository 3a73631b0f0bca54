//! `--linearizable`: records every call to a key-value group during faults, and checks the histories against P9.
//!
//! A run is a series of episodes. Each begins in a healthy cluster, injects one fault or several overlapping ones, and
//! ends when the cluster has healed. `groupcache-history` states the rules.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::settings::Eviction;
use groupcache_history::check::{Anomaly, check};
use groupcache_history::guarantee::{self, Guarantee};
use groupcache_history::operation::{self, Call, Operation};

use crate::checker::Violation;
use crate::faults::Fault;
use crate::linearizable::callers::{Callers, Probe};
use crate::linearizable::cluster::Cluster;
use crate::linearizable::disruption::Disruption;
use crate::linearizable::summary::Summary;
use crate::plan::{FullGroup, Plan};
use crate::rng::SeededRng;
use crate::shared::Shared;
use crate::world::{Options, Outcome, thread_cpu_time};

mod callers;
mod cluster;
mod disruption;
mod group_calls;
mod lifecycle;
mod memory;
mod replicas;
pub mod summary;

/// The staleness bound in milliseconds. It is the same for all seeds, so that their latencies are comparable.
const BOUND: u64 = 1000;

/// The number of episodes in a run.
const EPISODES: usize = 4;

/// The fraction (per mille) of them that begin with [`Run::restart_after_expiry`].
const EXPIRY_EPISODES: u64 = 150;

/// The cluster has healed once it has looked healthy for this many milliseconds. Right after a fault, nodes may not
/// have noticed it yet.
const HEALTHY_FOR: u64 = 300;

/// The time between two looks at the cluster's health, and the timeout for healing, in milliseconds.
const HEALTH_INTERVAL: u64 = 50;
const HEALING_LIMIT: u64 = 90_000;

/// How long after the last episode every call must succeed, in milliseconds.
const RECOVERY_TIME: u64 = 2 * BOUND;

/// A copy of an entry expires later by its time in transit, and faults hold messages for up to four staleness bounds.
const EXPIRY_GRACE: Duration = Duration::from_millis(10 * BOUND);

/// In this time the callers replace a small part of a full group, so older entries must make room.
const MIN_LIFETIME: Duration = Duration::from_millis(30);

/// Without faults, an eviction reaches all replicas within a few round trips.
const REPLICATION_TIME: Duration = Duration::from_millis(100);

/// The timeout for the callers to fill a group, in milliseconds.
const FILLING_LIMIT: u64 = 30_000;

/// The number of invalid histories that a run shows, because reducing one takes many searches.
const MAX_VIOLATIONS: usize = 3;

/// Runs one seed. Its remainder by 4 selects a Replicated group (0) or the number of copies. Faults overlap if its
/// remainder by 8 is at least 4.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Outcome {
    run_with(seed, None, options)
}

/// Like [`run`], in a group that evicts all the time.
#[must_use]
pub fn run_evicting(seed: u64, options: &Options) -> Outcome {
    run_with(seed, Some(memory::limits(seed, Eviction::Allowed)), options)
}

/// Like [`run`], in a full group that forbids eviction.
#[must_use]
pub fn run_without_eviction(seed: u64, options: &Options) -> Outcome {
    run_with(seed, Some(memory::limits(seed, Eviction::Forbidden)), options)
}

fn run_with(seed: u64, full: Option<FullGroup>, options: &Options) -> Outcome {
    let began = thread_cpu_time();
    options.begin(seed);
    let plan = Plan::key_value(seed);
    let copies = Some(seed as usize % 4).filter(|copies| *copies > 0);
    let plan = Plan { copies, full, keys: 1, bound: BOUND, window: plan.window.min(400), ..plan };
    let shared = Shared::new(plan, options.keep_journal);
    let mut run = Run {
        cluster: Cluster::start(&shared),
        callers: Callers::new(&shared),
        rng: SeededRng::new(seed, 20),
        overlaps: seed % 8 >= 4,
        episodes: Vec::new(),
        losses: Vec::new(),
        evictions: 0,
        may_overdraw: false,
        has_exceeded_limits: false,
        shared,
    };
    if let Err(what) = run.run_phases() {
        let what = format!("{}: {what}", run.description());
        run.shared.checker.lock().report_violation(run.shared.now(), "liveness", what);
    }
    let outcome = run.finish();
    Outcome { cpu_time: thread_cpu_time().saturating_sub(began), ..outcome }
}

/// The time from a fault until the cluster has healed.
struct Episode {
    name: &'static str,
    period: Range<Duration>,
    /// The nodes that the faults hit.
    victims: Vec<usize>,
}

struct Run {
    shared: Arc<Shared>,
    cluster: Cluster,
    callers: Callers,
    rng: SeededRng,
    /// Whether episodes have several faults.
    overlaps: bool,
    episodes: Vec<Episode>,
    /// The periods in which entries may be lost.
    losses: Vec<Range<Duration>>,
    /// The highest count of evictions so far.
    evictions: u64,
    /// True during an episode. Without eviction, the excess may also remain afterwards.
    may_overdraw: bool,
    has_exceeded_limits: bool,
}

impl Run {
    /// Returns an error if the cluster does not recover.
    fn run_phases(&mut self) -> Result<(), String> {
        self.heal()?;
        self.callers.is_active = true;
        if self.shared.plan.full.is_some() {
            self.run_until_full()?;
        } else if self.shared.plan.seed % 16 >= 8 {
            replicas::store_large_values(&self.cluster);
        }
        self.run_for(BOUND);
        for _ in 0..EPISODES {
            self.may_overdraw = true;
            self.run_episode()?;
            self.may_overdraw = self.eviction() == Some(Eviction::Forbidden);
            self.callers.read_all(&self.cluster);
            let pause = self.rng.number(0, BOUND);
            self.run_for(pause);
        }
        self.callers.is_active = false;
        self.run_for(RECOVERY_TIME);
        self.wait_for_calls()?;
        if let Some(what) = replicas::disagreement(&self.cluster, self.callers.keys()) {
            self.shared.checker.lock().report_violation(self.shared.now(), "P9", what);
        }
        // All reads come first, because a write would hide a wrong value.
        self.probe_at_all_nodes(Probe::GetAll)?;
        if self.shared.plan.full.is_some() {
            self.probe_freed_memory()?;
        } else {
            self.probe_at_all_nodes(Probe::SetAll)?;
        }
        self.callers.failed_probe.take().map_or(Ok(()), Err)
    }

    fn run_until_full(&mut self) -> Result<(), String> {
        while self.evictions == 0 && self.refused_writes() == 0 {
            if self.shared.now() > FILLING_LIMIT {
                return Err("the group neither evicts nor refuses writes".to_owned());
            }
            self.run_for(HEALTH_INTERVAL);
        }
        Ok(())
    }

    fn probe_at_all_nodes(&mut self, probe: Probe) -> Result<(), String> {
        self.cluster.open_nodes().into_iter().try_for_each(|node| self.probe(node, probe))
    }

    fn probe(&mut self, node: usize, probe: Probe) -> Result<(), String> {
        self.callers.probe(&self.cluster, node, probe);
        self.wait_for_calls()
    }

    /// Empties the group, and checks that the faults have left no memory reserved.
    fn probe_freed_memory(&mut self) -> Result<(), String> {
        self.probe(self.cluster.open_nodes()[0], Probe::DeleteAll)?;
        let before = memory::evictions(&self.cluster);
        self.probe_at_all_nodes(Probe::SetPagesThatFit)?;
        if memory::evictions(&self.cluster) > before {
            return Err("the group evicts although all its entries fit".to_owned());
        }
        Ok(())
    }

    fn run_episode(&mut self) -> Result<(), String> {
        let began = self.now();
        let mut victims = Vec::new();
        let first = if self.rng.permille(EXPIRY_EPISODES) {
            self.restart_after_expiry(&mut victims)
        } else {
            self.disrupt(&Disruption::SINGLE, &mut victims)
        };
        let mut loses_from = (self.shared.plan.copies == Some(1) && !first.is_scaling()).then_some(began);
        if self.overlaps && self.rng.permille(400) {
            loses_from.get_or_insert(self.now());
            let sequences: [fn(&mut Self, &mut Vec<usize>); 2] =
                [Self::restart_during_pause, Self::kill_during_replication];
            self.rng.one_of(&sequences)(self, &mut victims);
        } else if self.overlaps {
            for _ in 0..self.rng.number(1, 4) {
                let pause = self.rng.number(0, 2 * BOUND);
                self.run_for(pause);
                loses_from.get_or_insert(self.now());
                self.disrupt(&[&Disruption::SINGLE[..], &Disruption::LARGE].concat(), &mut victims);
            }
        }
        let healed = self.heal();
        let name = if self.overlaps { "overlapping faults" } else { first.name() };
        self.episodes.push(Episode { name, period: began..self.now(), victims });
        self.losses.extend(loses_from.map(|from| from..Duration::from_millis(self.shared.now())));
        healed
    }

    /// Pauses a node until the others have gone on without it and then restarted, so that it alone has entries, and
    /// they are outdated. Random faults seldom line up like this.
    fn restart_during_pause(&mut self, victims: &mut Vec<usize>) {
        let nodes = self.cluster.running_nodes();
        let paused = self.rng.one_of(&nodes);
        self.cluster.add_fault(Fault::Frozen(paused), self.rng.number(5 * BOUND, 7 * BOUND));
        victims.push(paused);
        self.run_for(4 * BOUND);
        self.disrupt(&[Disruption::RestartAll], victims);
    }

    /// Kills a node whose last writes have reached only some of their backups.
    fn kill_during_replication(&mut self, victims: &mut Vec<usize>) {
        let nodes = self.cluster.running_nodes();
        let at = self.rng.index(nodes.len());
        let primary = nodes[at];
        let backup = nodes[(at + 1) % nodes.len()];
        self.cluster.add_fault(Fault::OneWayCut(primary, backup), BOUND);
        self.callers.call_cold_keys(&self.cluster, |value| Call::Set(value, None));
        self.run_for(BOUND / 20);
        self.cluster.add_fault(Fault::Crashed(primary), BOUND);
        victims.push(primary);
    }

    /// Restarts a node just after its entries have expired. Their last writes have reached one backup late, which would
    /// keep them for that much longer. The delay is shorter than a timeout, so the restart is the only failure.
    fn restart_after_expiry(&mut self, victims: &mut Vec<usize>) -> Disruption {
        let nodes = self.cluster.running_nodes();
        let at = self.rng.index(nodes.len());
        let primary = nodes[at];
        let backup = nodes[(at + 1) % nodes.len()];
        let delay = self.shared.plan.window * 3 / 4;
        let round_trips = BOUND / 20;
        let ttl = Duration::from_millis(round_trips + delay);
        self.callers.call_cold_keys(&self.cluster, |value| Call::Set(value, Some(ttl)));
        self.run_for(round_trips);
        self.cluster.add_fault(Fault::HeldLink(primary, backup), delay);
        self.callers.call_cold_keys(&self.cluster, |_| Call::Increment(1));
        self.run_for(delay + round_trips / 2);
        self.callers.call_cold_keys(&self.cluster, |_| Call::Get);
        self.run_for(round_trips / 2);
        self.cluster.add_fault(Fault::Crashed(primary), 1);
        victims.push(primary);
        self.callers.call_cold_keys(&self.cluster, |_| Call::Get);
        Disruption::QuickRestart
    }

    /// Injects one of these faults while calls are in progress.
    fn disrupt(&mut self, choices: &[Disruption], victims: &mut Vec<usize>) -> Disruption {
        self.callers.begin_burst();
        let delay = self.rng.number(1, 15);
        self.run_for(delay);
        loop {
            let disruption = self.rng.one_of(choices);
            // The operator holds a scale-down that would not fit.
            if disruption.shrinks() && self.eviction() == Some(Eviction::Forbidden) {
                continue;
            }
            if let Some(hit) = disruption.inject(&mut self.cluster, &mut self.rng) {
                *self.shared.checker.lock().stats.faults.entry(disruption.name()).or_default() += 1;
                self.shared
                    .journal()
                    .describe(self.shared.now(), || format!("fault: {} {hit:?}", disruption.name()));
                victims.extend(hit);
                return disruption;
            }
        }
    }

    /// Runs until all faults have ended and the cluster has healed.
    fn heal(&mut self) -> Result<(), String> {
        let limit = self.shared.now() + HEALING_LIMIT;
        let mut unhealthy_at = self.shared.now();
        while self.shared.now() < unhealthy_at + HEALTHY_FOR {
            self.run_for(HEALTH_INTERVAL);
            match self.cluster.unhealthy_reason() {
                Some(reason) if self.shared.now() > limit => {
                    return Err(format!("the cluster has not healed after {HEALING_LIMIT} ms: {reason}"));
                }
                Some(_) => unhealthy_at = self.shared.now(),
                None => {}
            }
        }
        self.shared.journal().describe(self.shared.now(), || "fault: healed".to_owned());
        Ok(())
    }

    fn wait_for_calls(&mut self) -> Result<(), String> {
        for _ in 0..2 * callers::TIMEOUT {
            if self.callers.is_idle() {
                return Ok(());
            }
            self.run_for(1);
        }
        Err("a call has not ended long after its deadline".to_owned())
    }

    fn run_for(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds {
            self.shared.advance();
            self.callers.begin_calls(&self.cluster);
            self.cluster.step();
            self.callers.record_results();
            if let Some(limits) = self.shared.plan.full
                && self.shared.now().is_multiple_of(HEALTH_INTERVAL)
            {
                self.check_memory(if self.may_overdraw { memory::with_overdraft(limits) } else { limits });
            }
        }
    }

    fn check_memory(&mut self, limits: FullGroup) {
        self.evictions = self.evictions.max(memory::evictions(&self.cluster));
        if !self.has_exceeded_limits
            && let Some(what) = memory::excess(&self.cluster, limits)
        {
            self.has_exceeded_limits = true;
            self.shared.checker.lock().report_violation(self.shared.now(), "P6", what);
        }
    }

    /// `None` if the group has free memory.
    fn eviction(&self) -> Option<Eviction> {
        self.shared.plan.full.map(|full| full.eviction)
    }

    fn refused_writes(&self) -> u64 {
        self.callers
            .patient_writes
            .iter()
            .filter(|write| write.outcome == operation::Outcome::Refused)
            .count() as u64
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.shared.now())
    }

    fn description(&self) -> String {
        let Plan { nodes, copies, .. } = self.shared.plan;
        let mode = copies.map_or("Replicated".to_owned(), |copies| format!("copies: {copies}"));
        format!("{mode}, {nodes} nodes, {} faults", if self.overlaps { "overlapping" } else { "single" })
    }

    /// Checks the history of every key.
    fn check_histories(&self, summary: &mut Summary) -> Vec<Violation> {
        let is_replicated = self.shared.plan.copies.is_none();
        let eviction = (self.eviction() == Some(Eviction::Allowed)).then(|| guarantee::Eviction {
            min_lifetime: MIN_LIFETIME,
            replication_time: REPLICATION_TIME,
            faults: self.episodes.iter().map(|episode| episode.period.clone()).collect(),
        });
        let guarantee =
            Guarantee { is_replicated, eviction, losses: self.losses.clone(), expiry_grace: EXPIRY_GRACE };
        let mut violations = Vec::new();
        for (key, operations) in self.callers.histories().enumerate() {
            summary.keys += 1;
            summary.operations += operations.len() as u64;
            let Err(violation) = check(&operations, &guarantee) else { continue };
            let during = self.episodes.iter().rfind(|episode| episode.period.start <= violation.at);
            let after = during
                .map_or("no fault yet".to_owned(), |it| format!("after {} at {:.3?}", it.name, it.period));
            violations.push(Violation {
                at: violation.at.as_millis() as u64,
                guarantee: if violation.anomaly == Anomaly::Undecided { "undecided" } else { "P9" },
                what: format!("{}; {after}: key-{key}: {violation}", self.description()),
            });
            if violations.len() == MAX_VIOLATIONS {
                break;
            }
        }
        violations
    }

    /// The episode during which a write ran, if any.
    fn episode_of(&self, write: &Operation) -> Option<&Episode> {
        self.episodes.iter().find(|it| it.period.start <= write.ended && write.called <= it.period.end)
    }

    fn finish(self) -> Outcome {
        let mut stats = self.shared.checker.lock().stats.clone();
        for write in &self.callers.patient_writes {
            let episode = self.episode_of(write);
            stats.succeeded += u64::from(write.reply().is_some());
            stats.called_across += u64::from(episode.is_some());
            if episode.is_none_or(|episode| !episode.victims.contains(&write.node)) {
                stats.histories.record_write(
                    episode.map_or("no fault", |episode| episode.name),
                    write,
                    self.shared.plan.seed,
                );
            }
        }
        stats.histories.evictions = self.evictions;
        stats.histories.refused = self.refused_writes();
        let mut violations = self.check_histories(&mut stats.histories);
        violations.extend(self.shared.checker.lock().violations.iter().cloned());
        violations.sort_by_key(|violation| violation.at);
        let journal = self.shared.journal();
        stats.simulated = self.shared.now();
        stats.events = journal.count();
        let seed = self.shared.plan.seed;
        let digest = journal.digest();
        Outcome { seed, stats, violations, digest, journal: journal.tail(0), cpu_time: Duration::ZERO }
    }
}
