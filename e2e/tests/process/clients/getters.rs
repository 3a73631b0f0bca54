//! Getters as applications have them: nested, slower than their callers, from a bad build, and without a cluster.

mod large;

use std::sync::mpsc::{self, Receiver};
use std::thread;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{GETTERS, Language};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Call, Driver, Load};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::wait;

use crate::clients::{LOAD, NEAR_BYTES, configuration, ensure_all};

const NAME: &str = "clients_getters";

/// More than a client and a node run at once.
const BURST: usize = 12_000;

/// Runs a check for each language, each with a new node.
fn run(
    languages: &[Language],
    name: &'static str,
    load_timeout_ms: u64,
    check: fn(Language, &mut Nodes) -> Result<String>,
) {
    let scenario = Scenario::begin(name);
    let mut configuration = configuration(2);
    configuration["groups"][0]["loadTimeoutMilliseconds"] = load_timeout_ms.into();
    let mut clusters = Vec::new();
    for &language in languages {
        let nodes = Nodes::start_with(&format!("{name}_{language:?}"), 1, &configuration);
        clusters.push((language, nodes.expect("the node did not start")));
    }
    let mut results = Vec::new();
    for (language, mut nodes) in clusters {
        nodes.wait_serving().expect("the node does not serve");
        let result = check(language, &mut nodes).context(format!("{language:?}"));
        results.push(format!("{language:?}: {}", result.expect("the scenario failed")));
    }
    scenario.end(&results.join("; "));
}

/// Starts a process whose getters wait for the scenario.
fn start(language: Language, nodes: &Nodes) -> Result<(Driver, Receiver<Load>)> {
    let (sender, loads) = mpsc::channel();
    Ok((Driver::start(NAME, language, &nodes.addresses(), NEAR_BYTES, sender)?, loads))
}

fn start_with(language: Language, nodes: &Nodes, source: fn(&str) -> String) -> Result<Driver> {
    Driver::start(NAME, language, &nodes.addresses(), NEAR_BYTES, driver::source(source))
}

fn next(loads: &Receiver<Load>) -> Result<Load> {
    loads.recv_timeout(ANSWER_LIMIT).context("no getter was called")
}

/// Reads pages, whose getters read one of this many users, whose getters read a team.
fn load_nested(language: Language, nodes: &Nodes, keys: usize, users: usize) -> Result<String> {
    let (driver, loads) = start(language, nodes)?;
    let read = |page| driver.send(&format!("get page{page}-{}", page % users));
    let calls: Vec<Call> = (0..keys).map(read).collect();
    // The outer calls take all slots before the first getter reads the cache.
    let mut running = vec![next(&loads)?];
    while let Ok(load) = loads.recv_timeout(LOAD) {
        running.push(load);
    }
    let at_once = running.len();
    thread::spawn(move || {
        for load in running.into_iter().chain(loads) {
            load.answer(|key| match key.split_once('-') {
                Some(("team", _)) | None => "=value".to_owned(),
                Some(("user", number)) => format!("@team-{number}"),
                Some((_page, number)) => format!("@user-{number}"),
            });
        }
    });
    ensure_all(&calls, "=value")?;
    Ok(format!("{keys} keys loaded two levels deep, {at_once} at once"))
}

/// Catches: calls of getters that queue behind the calls which wait for them.
#[test]
fn a_burst_of_getters_that_read_the_cache_does_not_deadlock() {
    // A node runs at most 4,096 misses of one stream.
    run(&GETTERS.selected(), "clients_getters_nested", 20_000, |language, nodes| {
        load_nested(language, nodes, 4_200, 10)
    });
}

/// Catches: waiters that take a slot each.
#[test]
fn the_waiters_of_one_key_do_not_block_another() {
    run(&GETTERS.selected(), "clients_getters_waiters", 20_000, |language, nodes| {
        let (driver, loads) = start(language, nodes)?;
        let waiters: Vec<Call> = (0..BURST).map(|_| driver.send("get slow")).collect();
        let slow = next(&loads)?;
        ensure!(loads.recv_timeout(LOAD).is_err(), "a second getter was called");
        let other = driver.send("get other");
        next(&loads)?.answer(|_| "=other");
        ensure_all([&other], "=other")?;
        slow.answer(|_| "=slow");
        ensure_all(&waiters, "=slow")?;
        Ok(format!("another key passed {BURST} waiters"))
    });
}

/// Catches: a key that is never cached, because its getter takes longer than its callers wait.
#[test]
fn keeps_the_result_of_an_impatient_caller() {
    run(&GETTERS.selected(), "clients_getters_impatient", 20_000, |language, nodes| {
        let (driver, loads) = start(language, nodes)?;
        let load = wait::until("a getter that outlasts its call", ANSWER_LIMIT, || {
            let call = driver.send("get-within key 200");
            if language == Language::Python {
                // Nothing shows its timeout while the getter runs.
                thread::sleep(LOAD);
            } else {
                ensure!(call.wait().is_err(), "the call has succeeded");
            }
            Ok(loads.try_recv()?)
        })?;
        // A round trip behind the cancellation.
        driver.run("read other")?;
        load.answer(|_| "=value");
        wait::until("the value", ANSWER_LIMIT, || ensure_all([&driver.send("read key")], "=value"))?;
        Ok("cached".to_owned())
    });
}

/// Catches: a process whose getters hang, and which is still given the loads of others.
#[test]
fn a_build_whose_getter_hangs_is_passed_over() {
    const KEYS: usize = 50;
    run(&GETTERS.selected(), "clients_getters_bad_build", 2_000, |language, nodes| {
        let (bad, unanswered) = start(language, nodes)?;
        let mut healthy = Vec::new();
        for _ in 0..4 {
            healthy.push(start_with(language, nodes, |_| "=value".to_owned())?);
        }
        let first = bad.send("get first");
        next(&unanswered)?;
        if language == Language::Python {
            // It shares the load, and so ends with the load's timeout.
            bad.run("read first").ok();
        } else {
            ensure!(first.wait().is_err(), "a hung getter has returned a value");
        }
        for key in 0..KEYS {
            let command = format!("get {key}");
            bad.send(&command);
            // A round trip, so that the bad build asks first.
            bad.run("read other")?;
            let calls: Vec<Call> = healthy.iter().map(|driver| driver.send(&command)).collect();
            ensure_all(&calls, "=value")?;
        }
        Ok(format!("0 of {} reads of healthy processes failed", KEYS * healthy.len()))
    });
}

/// Catches: reads that fail until the TTL ends; builds that evict each other's value with each read.
#[test]
fn a_build_loads_a_value_that_it_cannot_decode() {
    run(&GETTERS.selected(), "clients_getters_changed_type", 20_000, |language, nodes| {
        let old = start_with(language, nodes, |_| "=seven".to_owned())?;
        let new = start_with(language, nodes, |_| "=7".to_owned())?;
        ensure_all([&old.send("get key")], "=seven")?;
        for _ in 0..10 {
            ensure_all([&new.send("get-number key")], "=7")?;
            ensure_all([&old.send("read key")], "=seven")?;
        }
        Ok("both builds read their own type".to_owned())
    });
}

/// Catches: a fallback that sends every read to the source, or shares a load that began before the read.
#[test]
fn an_outage_runs_one_getter_per_key_at_a_time() {
    const KEYS: usize = 10;
    run(&GETTERS.selected(), "clients_getters_outage", 20_000, |language, nodes| {
        let (driver, loads) = start(language, nodes)?;
        nodes.nodes[0].process()?.signal("KILL")?;
        nodes.nodes[0].process()?.wait(ANSWER_LIMIT)?;
        let read = |number| driver.send(&format!("get-or-fallback {}", number % KEYS));
        let early: Vec<Call> = (0..KEYS).map(read).collect();
        let running: Vec<Load> = (0..KEYS).map(|_| next(&loads)).collect::<Result<_>>()?;
        let late: Vec<Call> = (0..60 * KEYS).map(read).collect();
        driver.hits()?;
        ensure!(loads.recv_timeout(LOAD).is_err(), "two getters run for one key");
        for load in running {
            load.answer(|_| "=old");
        }
        ensure_all(&early, "=old")?;
        let source = thread::spawn(move || {
            let mut calls = KEYS;
            for load in loads {
                load.answer(|_| "=new");
                calls += 1;
            }
            calls
        });
        ensure_all(&late, "=new")?;

        nodes.launch(0)?;
        nodes.wait_serving()?;
        wait::until("a read from the node", ANSWER_LIMIT, || {
            driver.run("set 0 cached")?;
            ensure_all([&read(0)], "=cached")
        })?;
        driver.stop()?;
        let calls = source.join().expect("the source panicked");
        ensure!(calls < late.len() / 2, "{calls} getter calls");
        Ok(format!("{calls} getter calls for {} reads", early.len() + late.len()))
    });
}
