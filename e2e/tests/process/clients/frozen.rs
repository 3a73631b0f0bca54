//! A frozen client delays the invalidation of what it may hold by one lease, once, and gets no node fenced.
//!
//! Guarantee: P13.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{FROZEN, Feature, Language};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Call, Driver, GROUP};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;

use crate::clients::{NEAR_BYTES, configuration, ensure_all};

const NAME: &str = "clients_frozen";

/// The default staleness bound, and the longest lease of a client.
const BOUND_SECONDS: u64 = 5;
const LEASE: Duration = Duration::from_secs(4);

/// A write that takes less has waited for no lease.
const PROMPT: Duration = Duration::from_secs(1);

const HELD: [&str; 4] = ["a", "b", "c", "d"];
const REMOVALS: [&str; 4] = ["remove a", "remove-tag tag-b", "remove-prefix c", "flush"];

/// Reads the keys until all of them come from the near cache.
fn borrow(holder: &Driver, expected: &str) -> Result<()> {
    wait::until("hits in the near cache", ANSWER_LIMIT, || {
        let before = holder.hits()?;
        ensure_all(&read(holder), expected)?;
        let hits = holder.hits()? - before;
        ensure!(hits == HELD.len() as u64, "{hits} hits");
        Ok(())
    })
}

fn read(driver: &Driver) -> [Call; 4] {
    HELD.map(|key| driver.send(&format!("get {key}")))
}

/// Runs writes concurrently, and returns the time that they took.
fn write_within(limit: Duration, writer: &Driver, commands: &[&str]) -> Result<Duration> {
    let started = Instant::now();
    let calls: Vec<Call> = commands.iter().map(|command| writer.send(command)).collect();
    ensure_all(&calls, "")?;
    let time = started.elapsed();
    ensure!(time < limit, "{commands:?} took {time:?}");
    Ok(time)
}

fn check(language: Language, nodes: &Nodes) -> Result<String> {
    let version = Arc::new(AtomicU64::new(0));
    let current = version.clone();
    let source = driver::source(move |_| format!("={}", current.load(Ordering::SeqCst)));
    let holder = Driver::start(NAME, language, &nodes.addresses(), NEAR_BYTES, source.clone())?;
    let flushing = if language.supports(Feature::Flush) { language } else { Language::Rust };
    let writer = Driver::start(NAME, flushing, &nodes.addresses(), 0, source)?;
    writer.run("flush")?;
    borrow(&holder, "=0")?;
    write_within(PROMPT, &writer, &REMOVALS).context("with a running client")?;
    borrow(&holder, "=0")?;

    holder.signal("STOP")?;
    version.store(1, Ordering::SeqCst);
    let unheld = write_within(PROMPT, &writer, &["remove other", "set another 1"])?;
    let held = write_within(LEASE + PROMPT, &writer, &REMOVALS)?;
    let again = write_within(PROMPT, &writer, &REMOVALS).context("the second time")?;
    // When the client resumes, these race with the invalidations in its sockets.
    let reads = read(&holder);
    holder.signal("CONT")?;
    ensure_all(&reads, "=1")?;

    borrow(&holder, "=1")?;
    holder.stop()?;
    write_within(PROMPT, &writer, &REMOVALS).context("after the client was closed")?;
    let [unheld, held, again] = [unheld, held, again].map(format_time);
    Ok(format!("{language:?}: other keys {unheld}, its copies {held}, again {again}"))
}

/// Catches: writes that wait for uninvolved or expired clients; a client that serves its copies after a pause, or keeps
/// its lease when it is closed.
#[test]
fn a_frozen_client_delays_only_its_own_keys_and_only_once() {
    run(&FROZEN.selected()).unwrap();
}

fn run(languages: &[Language]) -> Result<()> {
    let scenario = Scenario::begin(NAME);
    let nodes = Nodes::start_with(NAME, 3, &configuration(BOUND_SECONDS))?;
    nodes.wait_serving()?;
    let mut times = Vec::new();
    for &language in languages {
        times.push(check(language, &nodes).context(format!("{language:?}"))?);
    }
    for node in &nodes.nodes {
        let fenced = node.metric(&format!("groupcache_removes_barred_total{{group=\"{GROUP}\"}}"))?;
        ensure!(fenced == Some(0.0), "{} has fenced a node", node.name);
    }
    scenario.end(&format!("{}; no node fenced", times.join("; ")));
    Ok(())
}
