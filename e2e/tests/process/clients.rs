//! The clients run one getter per cluster, whatever happens to the caller that runs it.
//!
//! 1,000 callers in 10 processes load one key, with each client of `drivers/README.md`. The getter fails, hangs, is
//! canceled or is killed; after a kill, another takes over within 0.5 s.
//!
//! Guarantee: P4.

mod canceled_removals;
mod cpu_quota;
mod direct_writes;
mod failed_refreshes;
mod failed_removals;
mod fleet;
mod frozen;
mod getters;
mod hit_ratio;
mod late_writes;
mod missed_removes;
mod postgres_removals;
mod proxies;
mod rolling_restart;
mod stale_reads;

use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{Feature, Language, ONE_GETTER};
use groupcache_e2e::driver::{ANSWER_LIMIT, Call, Driver, GROUP, Load};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};
use serde_json::{Value, json};

const NAME: &str = "clients";
const PROCESSES: usize = 10;
const CALLERS_PER_PROCESS: usize = 100;
const NEAR_BYTES: u64 = 1 << 20;

/// How long a getter runs after all calls were sent. No other getter may start meanwhile.
const LOAD: Duration = Duration::from_millis(500);

/// How soon another caller must take over a load.
const TAKEOVER: Duration = Duration::from_millis(500);

fn configuration(bound_seconds: u64) -> Value {
    json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{
            "name": GROUP, "loader": "Caller", "loadTimeoutMilliseconds": 10_000, "nearCache": "Leased",
            "maxBytes": "16Mi", "negativeTtlSeconds": 60,
        }],
        "invalidation": {"stalenessBoundSeconds": bound_seconds, "purgeTimeoutMilliseconds": 1000},
    })
}

/// The processes of one application. Each language has its own keys.
struct Application {
    language: Language,
    drivers: Vec<Driver>,
    loads: Receiver<Load>,
}

impl Application {
    fn start(language: Language, nodes: &Nodes) -> Result<Self> {
        let (sender, loads) = mpsc::channel();
        let start = |_| Driver::start(NAME, language, &nodes.addresses(), NEAR_BYTES, sender.clone());
        let drivers: Vec<Driver> = (0..PROCESSES).map(start).collect::<Result<_>>()?;
        // The first Remove in a new cluster waits for the leases that earlier processes might have granted.
        drivers[0].run("remove unused")?;
        Ok(Application { language, drivers, loads })
    }

    fn get(&self, driver: &Driver, key: &str) -> Call {
        driver.send(&format!("get {:?}-{key}", self.language))
    }

    fn next_load(&self) -> Result<Load> {
        self.loads.recv_timeout(ANSWER_LIMIT).context("no getter was called")
    }

    fn ensure_no_load(&self, within: Duration) -> Result<()> {
        ensure!(self.loads.recv_timeout(within).is_err(), "a second getter was called");
        Ok(())
    }

    /// Has all callers wait for one key. Returns their calls by process, and the only getter.
    fn herd(&self, key: &str) -> Result<(Vec<Vec<Call>>, Load)> {
        let callers = |driver| (0..CALLERS_PER_PROCESS).map(|_| self.get(driver, key)).collect();
        let calls = self.drivers.iter().map(callers).collect();
        let load = self.next_load()?;
        // A round trip to all nodes, behind the Gets.
        let removes: Vec<Call> = self.drivers.iter().map(|driver| driver.send("remove unused")).collect();
        ensure_all(&removes, "")?;
        self.ensure_no_load(LOAD)?;
        Ok((calls, load))
    }

    fn shares_a_value(&self) -> Result<()> {
        let (calls, load) = self.herd("cold")?;
        // The waiting callers do not delay other keys.
        let other = self.get(&self.drivers[0], "other");
        self.next_load()?.answer(|_| "missing");
        ensure_all([&other], "missing")?;
        load.answer(|_| "=value");
        ensure_all(calls.iter().flatten(), "=value")?;
        self.ensure_no_load(Duration::ZERO)
    }

    fn shares_an_error(&self) -> Result<()> {
        let (calls, load) = self.herd("failing")?;
        load.answer(|_| "failed");
        ensure!(calls.iter().flatten().all(|call| call.wait().is_err()), "a caller got no error");
        self.ensure_no_load(Duration::ZERO)?;
        let retry = self.get(&self.drivers[0], "failing");
        self.next_load()?.answer(|_| "=value");
        ensure_all([&retry], "=value")
    }

    fn survives_a_cancellation(&self) -> Result<()> {
        let first = self.get(&self.drivers[0], "canceled");
        let abandoned = self.next_load()?;
        let second = self.get(&self.drivers[1], "canceled");
        self.drivers[1].run("remove unused")?;
        self.drivers[0].cancel(&first);
        let load = self.next_load()?;
        // It may have failed because its caller has left, which must not fail the others.
        abandoned.answer(|_| "failed");
        self.drivers[0].run("remove unused")?;
        load.answer(|_| "=value");
        ensure_all([&second], "=value")
    }

    /// A Get after a Remove neither waits for an older getter of its own process, nor sees that getter's value.
    fn outruns_a_hung_getter(&self) -> Result<()> {
        let driver = &self.drivers[0];
        let before = self.get(driver, "hung");
        let hung = self.next_load()?;
        self.drivers[1].run(&format!("remove {}", hung.keys[0]))?;
        let after = self.get(driver, "hung");
        self.next_load()?.answer(|_| "=new");
        ensure_all([&after], "=new")?;
        hung.answer(|_| "=old");
        before.wait()?;
        ensure_all([&self.get(driver, "hung")], "=new")
    }

    /// Each key has its own result, and only failed keys are loaded again.
    fn loads_many_keys(&self) -> Result<()> {
        let results = ["=value", "missing", "failed"].repeat(10);
        let keys =
            results.iter().enumerate().map(|(index, result)| format!("{:?}{index}:{result}", self.language));
        let command = format!("get-many {}", keys.collect::<Vec<_>>().join(" "));
        for (driver, expected) in self.drivers.iter().zip([30, 10]) {
            let call = driver.send(&command);
            let mut loaded = 0;
            while loaded < expected {
                let load = self.next_load()?;
                load.answer(|key| key.rsplit(':').next().unwrap_or_default().to_owned());
                loaded += load.keys.len();
            }
            ensure!(loaded == expected, "{loaded} keys were loaded instead of {expected}");
            ensure_all([&call], &results.join(" "))?;
        }
        self.ensure_no_load(Duration::ZERO)
    }

    /// Returns the time until another getter started.
    fn survives_a_kill(&mut self) -> Result<Duration> {
        let (mut calls, load) = self.herd("killed")?;
        let index =
            self.drivers.iter().position(|driver| load.runs_in(driver)).context("an unknown driver")?;
        calls.remove(index);
        let killed = Instant::now();
        drop(self.drivers.remove(index));
        let load = self.next_load()?;
        let takeover = load.started - killed;
        load.answer(|_| "=value");
        ensure_all(calls.iter().flatten(), "=value")?;
        self.ensure_no_load(Duration::ZERO)?;
        ensure!(takeover < TAKEOVER, "the next getter started after {takeover:?}");
        Ok(takeover)
    }
}

fn ensure_all<'a>(calls: impl IntoIterator<Item = &'a Call>, expected: &str) -> Result<()> {
    for call in calls {
        let answer = call.wait()?;
        ensure!(answer == expected, "got {answer:?} instead of {expected:?}");
    }
    Ok(())
}

/// Runs a check for all languages at the same time. Returns their summaries, or the errors of all that fail.
fn for_each_at_once(
    languages: &[Language],
    check: impl Fn(Language) -> Result<String> + Sync,
) -> Result<String> {
    let mut summaries = Vec::new();
    let mut errors = Vec::new();
    thread::scope(|scope| {
        let check = &check;
        let threads: Vec<_> =
            languages.iter().map(|&language| scope.spawn(move || check(language))).collect();
        for (language, thread) in languages.iter().zip(threads) {
            match thread.join().expect("a check panicked") {
                Ok(summary) => summaries.push(format!("{language:?}: {summary}")),
                Err(error) => errors.push(format!("{language:?}: {error:#}")),
            }
        }
    });
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(summaries.join("; "))
}

fn check(language: Language, nodes: &Nodes) -> Result<String> {
    let mut application = Application::start(language, nodes)?;
    application.shares_a_value().context("a cold key")?;
    application.outruns_a_hung_getter().context("a hung getter")?;
    if language.supports(Feature::Sessions) {
        application.shares_an_error().context("a failing getter")?;
        application.survives_a_cancellation().context("a canceled caller")?;
        application.loads_many_keys().context("many keys")?;
    }
    let takeover = application.survives_a_kill().context("a killed process")?;
    Ok(format!("{} in {language:?}", format_time(takeover)))
}

/// Catches: waiters that each repeat a failed load, wait for a dead caller, or fail with a canceled one.
#[test]
fn a_thousand_callers_in_ten_processes_run_one_getter() {
    run(&ONE_GETTER.selected()).unwrap();
}

fn run(languages: &[Language]) -> Result<()> {
    let scenario = Scenario::begin(NAME);
    let nodes = Nodes::start_with(NAME, 3, &configuration(2))?;
    nodes.wait_serving()?;
    let mut takeovers = Vec::new();
    for &language in languages {
        takeovers.push(check(language, &nodes).context(format!("{language:?}"))?);
    }
    scenario.end(&format!(
        "1 getter for 1,000 callers, also if it fails; after a kill the next starts within {}",
        takeovers.join(", ")
    ));
    Ok(())
}
