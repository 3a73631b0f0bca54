//! The check of direct writes and zone copies for ten minutes, with near caches and all that ends direct writes.
//!
//! A zone is paused, a Redis client tracks all keys, a node is rolled back, `zoneCopies` changes and a node is killed.
//! No read is stale, and direct writes resume each time.
//!
//! Guarantees: P1, P13.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::checker::Check;
use groupcache_e2e::contract::DIRECT_WRITES;
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::driver::{self, Driver};
use groupcache_e2e::key_value::wait_until_healed;
use groupcache_e2e::near_checker::{KEYS, NearChecker};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{background, redis, settings};

use crate::clients::NEAR_BYTES;
use crate::direct_writes::{
    GROUP, LAST_NODE, LIMIT, LOAD, ZONES, begin_check, configuration, kill_and_restart, pause,
    wait_for_both_paths, wait_for_increase, wait_until_direct,
};

const NAME: &str = "clients_direct_writes";
const READ_PAUSE: Duration = Duration::from_millis(20);

/// Long enough for leases to expire, and for gossip to remove the nodes.
const ZONE_PAUSE: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug)]
enum Disruption {
    PauseZone,
    Track,
    Kill,
    /// A rolling restart sets `zoneCopies`.
    ZoneCopies(bool),
    /// One node runs the previous release, until writes are direct with it too.
    RollBack,
}

const DISRUPTIONS: [Disruption; 6] = [
    Disruption::PauseZone,
    Disruption::Track,
    Disruption::RollBack,
    Disruption::ZoneCopies(false),
    Disruption::ZoneCopies(true),
    Disruption::Kill,
];

fn inject(disruption: Disruption, nodes: &mut Nodes, source: &CountingSource, check: &Check) -> Result<()> {
    match disruption {
        Disruption::PauseZone => pause(nodes, 2..4, ZONE_PAUSE),
        Disruption::Track => track_all_keys(nodes),
        Disruption::Kill => kill_and_restart(nodes, check),
        Disruption::ZoneCopies(is_enabled) => {
            nodes.write_configuration(&configuration(source, is_enabled))?;
            (0..ZONES.len()).try_for_each(|node| replace(nodes, node, "GROUPCACHE_NODE", check))
        }
        Disruption::RollBack => {
            replace(nodes, LAST_NODE, "PREVIOUS_RELEASE_NODE", check)?;
            for _ in 0..10 {
                check.wait_for_removes()?;
            }
            wait_until_direct(nodes)?;
            wait_for_both_paths(nodes)?;
            replace(nodes, LAST_NODE, "GROUPCACHE_NODE", check)
        }
    }
}

/// Restarts a node with the binary that this setting names.
fn replace(nodes: &mut Nodes, node: usize, binary: &str, check: &Check) -> Result<()> {
    nodes.stop(node)?;
    nodes.launch_binary(&settings::path(binary)?, node)?;
    wait_until_healed(&nodes.nodes)?;
    check.wait_for_removes().map(drop)
}

/// A Redis client must be told of every key's Removes, although its node is a replica of only some.
fn track_all_keys(nodes: &Nodes) -> Result<()> {
    let mut client = redis::Connection::open(nodes.nodes[1].redis(), LIMIT)?;
    client.send(&["HELLO", "3"])?;
    client.send(&["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", &format!("{GROUP}:")])?;
    let mut missing: HashSet<_> = (0..LOAD.keys).map(|key| format!("={GROUP}:key-{key}")).collect();
    let started = Instant::now();
    while !missing.is_empty() {
        ensure!(started.elapsed() < LIMIT, "no invalidation of {missing:?}");
        missing.remove(&client.reply()?);
    }
    Ok(())
}

fn use_near_caches(checker: &Arc<NearChecker>, drivers: &[Driver], is_over: &AtomicBool) -> Result<String> {
    thread::scope(|scope| {
        for (key, driver) in (0..KEYS).zip(drivers.iter().cycle()) {
            scope.spawn(move || checker.write_until(is_over, driver, key));
        }
        for key in (0..KEYS).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
            for driver in drivers {
                checker.read(driver, format!("the {:?} client", driver.language), key);
            }
            thread::sleep(READ_PAUSE);
        }
    });
    for driver in drivers {
        ensure!(driver.hits()? > 0, "the {:?} client had no hits in its near cache", driver.language);
    }
    checker.verdict()
}

/// Injects each disruption while writes are direct, and repeats them until `duration` has passed.
fn run(duration: Duration) -> Result<String> {
    let source = CountingSource::start(Duration::ZERO)?;
    let mut nodes = Nodes::join_in_zones(&ZONES, NAME, &configuration(&source, true))?;
    wait_until_healed(&nodes.nodes)?;
    let checker = Arc::new(NearChecker::default());
    let mut drivers = Vec::new();
    for (language, zone) in DIRECT_WRITES.supported().into_iter().zip(ZONES.into_iter().step_by(2).cycle()) {
        drivers.push(Driver::start_in(
            zone,
            NAME,
            language,
            &nodes.addresses(),
            NEAR_BYTES,
            checker.source(),
        )?);
    }
    let check = begin_check(&source, &nodes)?;
    let direct_client_writes = format!("groupcache_direct_write_calls_total{{group=\"{}\"}}", driver::GROUP);
    let started = Instant::now();
    let mut round = 0;
    let workload = |is_over: &AtomicBool| use_near_caches(&checker, &drivers, is_over);
    let near_verdict = background::during(workload, || {
        while round < DISRUPTIONS.len() || started.elapsed() < duration {
            wait_until_direct(&nodes)?;
            wait_for_both_paths(&nodes)?;
            wait_for_increase(&nodes, &direct_client_writes, 20.0)?;
            let disruption = DISRUPTIONS[round % DISRUPTIONS.len()];
            println!("{:7.2} {disruption:?}", started.elapsed().as_secs_f64());
            inject(disruption, &mut nodes, &source, &check)?;
            check.wait_for_removes()?;
            round += 1;
        }
        Ok(())
    });
    let verdict = check.end();
    verdict.ensure_none_stale()?;
    let near_verdict = near_verdict?;
    verdict.ensure_most_answered()?;
    Ok(format!("{round} disruptions: {}; near caches: {near_verdict}", verdict.summary()))
}

/// Catches: a copy in a node or a client that a write misses while direct writes begin or end.
#[test]
fn no_removed_value_is_read_while_direct_writes_begin_and_end() {
    let scenario = Scenario::begin(NAME);
    let duration = settings::number("SECONDS").map_or(Duration::from_secs(600), Duration::from_secs);
    scenario.end(&run(duration).unwrap());
}
