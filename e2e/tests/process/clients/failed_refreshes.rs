//! A caller whose getter fails gets the value that the group may still serve, unless that was removed.
//!
//! The getter fails in an early refresh, within `staleWhileRevalidateSeconds`, and within `staleIfErrorSeconds`.
//!
//! Guarantee: P1.

use std::collections::HashSet;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use groupcache_e2e::contract::{FAILED_REFRESHES, Language};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Driver};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::wait;

use crate::clients::{NEAR_BYTES, configuration, ensure_all, for_each_at_once};

const NAME: &str = "clients_failed_refreshes";
const TTL: Duration = Duration::from_secs(3);
/// The TTL minus the largest jitter.
const LEAST_TTL: Duration = Duration::from_millis(2700);
const WHILE_REVALIDATING: Duration = Duration::from_secs(2);
const READ_PAUSE: Duration = Duration::from_millis(50);

/// A busy machine can make all reads of a key miss one of the periods.
const MAX_KEYS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Period {
    EarlyRefresh,
    WhileRevalidating,
    IfError,
}

/// The period of a value whose age is between these two, unless that is in doubt.
fn period_of(least_age: Duration, most_age: Duration) -> Option<Period> {
    if most_age < LEAST_TTL {
        Some(Period::EarlyRefresh)
    } else if least_age > TTL + WHILE_REVALIDATING {
        Some(Period::IfError)
    } else if least_age > TTL && most_age < LEAST_TTL + WHILE_REVALIDATING {
        Some(Period::WhileRevalidating)
    } else {
        None
    }
}

/// Caches a value, and reads it through all periods. Returns those in which the getter has run, and so failed.
fn read_until_old(driver: &Driver, key: &str, failures: &Receiver<Instant>) -> Result<HashSet<Period>> {
    let before_set = Instant::now();
    driver.run(&format!("set {key} cached"))?;
    let after_set = Instant::now();
    let mut periods = HashSet::new();
    while !periods.contains(&Period::IfError) {
        let age = after_set.elapsed();
        ensure!(age < ANSWER_LIMIT, "the getter has run only in {periods:?}");
        ensure_all([&driver.send(&format!("get {key}"))], "=cached")
            .context(format!("at the age of {age:?}"))?;
        for failed in failures.try_iter() {
            periods.extend(period_of(failed - after_set, failed - before_set));
        }
        thread::sleep(READ_PAUSE);
    }
    Ok(periods)
}

fn check(language: Language, nodes: &Nodes) -> Result<String> {
    let (sender, failures) = mpsc::channel();
    let source = driver::source(move |_| {
        sender.send(Instant::now()).ok();
        "failed".to_owned()
    });
    let driver = Driver::start(NAME, language, &nodes.addresses(), NEAR_BYTES, source)?;
    // The first Remove in a new cluster waits for the leases that earlier processes might have granted.
    wait::until("a removal", ANSWER_LIMIT, || driver.run("remove unused"))?;
    let mut periods = HashSet::new();
    for number in 0..MAX_KEYS {
        let key = format!("{language:?}-{number}");
        periods.extend(read_until_old(&driver, &key, &failures)?);
        driver.run(&format!("remove {key}"))?;
        let removed = driver.run(&format!("get {key}"));
        ensure!(removed.is_err(), "got {removed:?} after a removal");
        failures.try_iter().for_each(drop);
        if periods.len() == 3 {
            return Ok("no call failed".to_owned());
        }
    }
    bail!("the getter has run only in {periods:?}")
}

/// Catches: a client that returns its own getter's error, or evicts the value because of it.
#[test]
fn a_caller_whose_getter_fails_gets_what_the_group_may_serve() {
    let scenario = Scenario::begin(NAME);
    // With a shorter staleness bound, a node on a busy machine could lose its lease, and serve nothing.
    let mut configuration = configuration(8);
    let group = &mut configuration["groups"][0];
    group["ttlSeconds"] = TTL.as_secs().into();
    group["negativeTtlSeconds"] = 1.into();
    group["earlyRefreshPercent"] = 50.into();
    group["staleWhileRevalidateSeconds"] = WHILE_REVALIDATING.as_secs().into();
    group["staleIfErrorSeconds"] = 600.into();
    let nodes = Nodes::start_with(NAME, 3, &configuration).unwrap();
    nodes.wait_serving().unwrap();
    scenario
        .end(&for_each_at_once(&FAILED_REFRESHES.selected(), |language| check(language, &nodes)).unwrap());
}
