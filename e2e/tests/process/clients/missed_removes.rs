//! The audit of cached functions in Python and Spring, each in two processes.
//!
//! Their results have sets and maps, which each process orders in its own way. With correct removals no Remove counts
//! as missed, and a function that fails in an audit fails no call. Then some results change without a removal.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::Language;
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Driver, GROUP};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::wait;

use crate::clients::{NEAR_BYTES, configuration, ensure_all};
use crate::missed_removes::application::{
    Application, KEYS, describe_outcomes, find_forgotten, outcomes, run_rounds,
};

const TTL: Duration = Duration::from_secs(40);

/// The function fails for these keys in the first half of a TTL, in which only an audit runs it.
const FAILING: Range<usize> = 950..1_000;

/// The Spring driver has a thread for each call.
const KEYS_AT_ONCE: usize = 20;

#[derive(Default)]
struct Source {
    versions: HashMap<usize, u64>,
    loaded: HashMap<usize, Instant>,
    failures: u64,
}

impl Source {
    fn version(&self, key: usize) -> u64 {
        self.versions.get(&key).copied().unwrap_or_default()
    }

    fn load(&mut self, key: usize) -> String {
        if FAILING.contains(&key) && self.loaded.get(&key).is_some_and(|loaded| loaded.elapsed() < TTL / 2) {
            self.failures += 1;
            return "failed".to_owned();
        }
        self.loaded.insert(key, Instant::now());
        format!("={}", self.version(key))
    }
}

fn lock(source: &Mutex<Source>) -> MutexGuard<'_, Source> {
    source.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Processes {
    drivers: [Driver; 2],
    source: Arc<Mutex<Source>>,
}

impl Processes {
    fn start(name: &str, language: Language, nodes: &Nodes) -> Result<Self> {
        let source = Arc::new(Mutex::new(Source::default()));
        let shared = source.clone();
        let loads = driver::source(move |key| lock(&shared).load(key.parse().expect("a key is a number")));
        let start = || Driver::start(name, language, &nodes.addresses(), NEAR_BYTES, loads.clone());
        let drivers = [start()?, start()?];
        // The first Remove in a new cluster waits for the leases that earlier processes might have granted.
        wait::until("a removal", ANSWER_LIMIT, || drivers[0].run("remove unused"))?;
        Ok(Self { drivers, source })
    }
}

impl Application for Processes {
    const TTL: Duration = TTL;

    fn read_all(&mut self) -> Result<()> {
        // The first caller runs the function, and both processes shall.
        self.drivers.reverse();
        for first in KEYS.step_by(KEYS_AT_ONCE) {
            let mut calls = Vec::new();
            for driver in &self.drivers {
                for key in first..first + KEYS_AT_ONCE {
                    calls.push((key, driver.send(&format!("get-user {key}"))));
                }
            }
            for (key, call) in calls {
                call.wait().with_context(|| format!("a call for {key}"))?;
            }
        }
        Ok(())
    }

    fn change(&mut self, keys: Range<usize>) -> Result<()> {
        for key in keys {
            *lock(&self.source).versions.entry(key).or_default() += 1;
        }
        Ok(())
    }

    fn remove(&mut self, keys: Range<usize>) -> Result<()> {
        let driver = &self.drivers[0];
        let mut calls = Vec::new();
        for key in keys {
            let command = if driver.language == Language::Spring && key.is_multiple_of(2) {
                format!("set-user {key} {}", lock(&self.source).version(key))
            } else {
                format!("remove-user {key}")
            };
            calls.push(driver.send(&command));
        }
        ensure_all(&calls, "")
    }
}

fn run(name: &str, language: Language) -> Result<String> {
    // With a shorter staleness bound, a node on a busy machine could lose its lease, which prevents verdicts.
    let mut configuration = configuration(8);
    let group = &mut configuration["groups"][0];
    group["ttlSeconds"] = TTL.as_secs().into();
    group["negativeTtlSeconds"] = TTL.as_secs().into();
    group["auditPercent"] = 100.into();
    let nodes = Nodes::start_with(name, 3, &configuration)?;
    nodes.wait_serving()?;
    let mut processes = Processes::start(name, language, &nodes)?;

    run_rounds(&mut processes, || Ok(false))?;
    let correct = format!("with correct removals: {}", describe_outcomes(&nodes, GROUP)?);
    ensure!(outcomes(&nodes, GROUP, "missed")? == 0, "{correct}");
    let found = find_forgotten(&mut processes, &nodes, GROUP).context(correct.clone())?;
    let failures = lock(&processes.source).failures;
    ensure!(failures > 0, "no function has failed in an audit");
    Ok(format!("{correct}; then {found}; {failures} failed audits fail no call"))
}

/// Catches: a result that counts as changed because another process has encoded it.
#[test]
fn only_the_forgotten_removals_of_python_functions_are_found() {
    let name = "clients_missed_removes_python";
    let scenario = Scenario::begin(name);
    scenario.end(&run(name, Language::Python).unwrap());
}

/// Catches: the same, also after a `@CachePut`.
#[test]
fn only_the_forgotten_evictions_of_spring_methods_are_found() {
    let name = "clients_missed_removes_spring";
    let scenario = Scenario::begin(name);
    scenario.end(&run(name, Language::Spring).unwrap());
}
