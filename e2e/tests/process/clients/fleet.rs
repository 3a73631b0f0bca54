//! Near caches in a fleet: many processes keep the same keys, and die without closing their clients.
//!
//! Sixteen near caches share a small node, and a dead process delays only the Removes of its own copies.

mod hundred;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{FLEET, Language};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Call, Driver};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;

use crate::clients::{NEAR_BYTES, configuration, ensure_all};

/// The default, which allows the longest leases.
const BOUND_SECONDS: u64 = 5;

/// Few, so that the Removes take much less CPU time than a lease lasts, even in a debug build.
const HELD_KEYS: usize = 8;
const REMOVE_LIMIT: Duration = Duration::from_millis(1500);

const SHARED_KEYS: usize = 10_000;
const KEYS_PER_READ: usize = 100;
const MIN_HIT_PERCENT: u64 = 95;

fn get_many(keys: impl Iterator<Item = usize>) -> String {
    let keys: Vec<String> = keys.map(|key| key.to_string()).collect();
    format!("get-many {}", keys.join(" "))
}

fn start(name: &str, language: Language, nodes: &Nodes, near_bytes: u64) -> Result<Driver> {
    Driver::start(name, language, &nodes.addresses(), near_bytes, driver::source(|_| "=value".to_owned()))
}

/// Kills a process, and then removes its copies and other things.
fn remove_after_death(holder: Driver, writer: &Driver) -> Result<String> {
    wait::until("hits in the near cache", ANSWER_LIMIT, || {
        let before = holder.hits()?;
        holder.run(&get_many(0..HELD_KEYS))?;
        ensure!(holder.hits()? - before == HELD_KEYS as u64, "some keys were not lent");
        Ok(())
    })?;
    drop(holder);
    let started = Instant::now();
    let removes: Vec<Call> = (0..HELD_KEYS).map(|key| writer.send(&format!("remove {key}"))).collect();
    writer.run("remove other")?;
    writer.run("remove-tag tag-other")?;
    let others = started.elapsed();
    ensure_all(&removes, "")?;
    let held = started.elapsed();
    let times = format!("its copies {}, another key and tag {}", format_time(held), format_time(others));
    ensure!(held < REMOVE_LIMIT && others < held / 2, "{times}");
    Ok(times)
}

/// Catches: long leases; writes that queue behind those which wait for a dead client.
#[test]
fn a_dead_process_delays_only_the_removes_of_its_copies_and_briefly() {
    kill_holders(&FLEET.selected()).unwrap();
}

fn kill_holders(languages: &[Language]) -> Result<()> {
    const NAME: &str = "clients_fleet_deaths";
    let scenario = Scenario::begin(NAME);
    let nodes = Nodes::start_with(NAME, 3, &configuration(BOUND_SECONDS))?;
    nodes.wait_serving()?;
    let mut times = Vec::new();
    for &language in languages {
        let writer = start(NAME, language, &nodes, 0)?;
        writer.run("flush")?;
        // A busy host can delay some rounds, but a lease would delay all.
        let measured = wait::until(&format!("prompt Removes in {language:?}"), ANSWER_LIMIT, || {
            remove_after_death(start(NAME, language, &nodes, NEAR_BYTES)?, &writer)
        })?;
        times.push(format!("{language:?}: {measured}"));
    }
    scenario.end(&times.join("; "));
    Ok(())
}

/// Has each process read all keys. Returns the percentage of near hits.
fn read_all(drivers: &[Driver]) -> Result<u64> {
    let mut hits = 0;
    for driver in drivers {
        let before = driver.hits()?;
        for first in (0..SHARED_KEYS).step_by(KEYS_PER_READ) {
            let values = driver.run(&get_many(first..first + KEYS_PER_READ))?;
            ensure!(values.split(' ').all(|value| value == "=value"), "got {values}");
        }
        hits += driver.hits()? - before;
    }
    Ok(100 * hits / (drivers.len() * SHARED_KEYS) as u64)
}

fn share_keys(name: &'static str, processes: usize, languages: &[Language]) -> Result<()> {
    let scenario = Scenario::begin(name);
    let mut configuration = configuration(BOUND_SECONDS);
    configuration["resources"]["limits"]["memory"] = "128Mi".into();
    let nodes = Nodes::start_with(name, 1, &configuration)?;
    nodes.wait_serving()?;
    let mut drivers = Vec::new();
    for &language in languages.iter().cycle().take(processes) {
        drivers.push(start(name, language, &nodes, 16 * NEAR_BYTES)?);
    }
    drivers[0].run("flush")?;
    read_all(&drivers).context("filling the near caches")?;
    let percent = wait::until("near hits", ANSWER_LIMIT, || {
        let percent = read_all(&drivers)?;
        ensure!(percent >= MIN_HIT_PERCENT, "{percent}% of the reads");
        Ok(percent)
    })?;
    scenario.end(&format!("{percent}% near hits in {processes} processes"));
    Ok(())
}

/// Catches: a directory that needs a record for each copy; copies that are lost while their process is idle.
#[test]
fn sixteen_processes_keep_the_same_keys_from_a_small_node() {
    share_keys("clients_fleet_hits", 16, &FLEET.selected()).unwrap();
}
