//! The workloads and their systems under test.

use std::path::Path;
use std::process::Command;

use anyhow::Context;
use clap::ValueEnum;

use crate::compare::process::{self, GoLibrary, GoRole, Process};
use crate::compare::rounds::{self, Reading, Rounds, SystemUnderTest, Workload};
use crate::compare::{Bench, Row};
use crate::driver::Round;
use crate::driver::hits::Store;
use crate::keys;

pub(super) mod capacity;
pub(super) mod costs;
mod languages;
mod large;
mod owner;
mod shared;
mod traces;
mod wire;
mod writes;

/// The Go libraries of the groupcache family, with their names in the table.
const GO_GROUPCACHES: [(GoLibrary, &str); 3] = [
    (GoLibrary::Golang, GOLANG),
    (GoLibrary::Mailgun, "mailgun/groupcache v2"),
    (GoLibrary::GroupcacheGo, "groupcache-go v3"),
];

/// The baseline of most workloads.
const GOLANG: &str = "golang/groupcache";

/// The binary of `--baseline-node`.
const BASELINE_NODE: &str = "the baseline node";

/// The lookup with which a node serves hits. It uses the same store as `Group::get`.
const CACHED: &str = "this cache, Group::cached";

/// The row `memory` has this many times the keys of other rows, so that the other memory of a process does not matter.
const MEMORY_KEYS_FACTOR: usize = 2;

/// The `memory` row runs one round for this many rounds of other rows. It starts new processes in each round, which is
/// slow, and its results vary less.
const MEMORY_ROUNDS_DIVISOR: usize = 3;

/// The size of a key.
const KEY_BYTES: usize = 17;

/// Measures a row.
pub(super) fn measure(bench: &Bench, row: Row, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    match row {
        Row::Hit => hit(bench, done),
        Row::Memory => memory(bench).map(done),
        Row::Entries => capacity::entries(bench, done),
        Row::Loads => capacity::loads(bench, done),
        Row::ValueEntries => capacity::compression::entries(bench, done),
        // It was measured together with that row.
        Row::ValueHits if bench.settings.only.contains(&Row::ValueLoads) => Ok(()),
        Row::ValueLoads | Row::ValueHits => capacity::compression::reads(bench, done),
        Row::Full => capacity::sets::measure(bench, done),
        Row::Wire => wire::gets(bench, done),
        Row::Languages => languages::measure(bench, done),
        Row::Many => wire::many(bench).map(done),
        Row::Large => large::measure(bench, done),
        Row::Shared => shared::measure(bench).map(done),
        Row::Traces => traces::measure(bench).map(done),
        Row::Owner => owner::gets(bench, done),
        Row::Cluster => owner::clusters(bench).map(done),
        Row::Changes => writes::measure(bench, done),
        Row::Costs => costs::measure(bench, done),
        Row::Forwarded => costs::forwarded::small_values(bench, done),
        Row::ForwardedLarge => costs::forwarded::large_values(bench, done),
        Row::ForwardedMany => costs::batches::measure(bench, done),
        Row::Scripts => costs::scripts::measure(bench).map(done),
    }
}

/// The caches that an application can embed: their names, and the commands that start them with `count` keys.
fn embedded(bench: &Bench, count: usize) -> anyhow::Result<Vec<(&'static str, Command)>> {
    let order = bench.order_file();
    let rust = |name, store: Store| {
        let mut command = process::rust_driver()?;
        let store = store.to_possible_value().context("a store without a name")?;
        command.args(["hits", store.get_name(), &count.to_string()]).arg(&order);
        anyhow::Ok((name, command))
    };
    let go = |go: &Path, name, library| {
        let mut command = process::go_driver(go, GoRole::Hits, library, count);
        command.arg(&order);
        (name, command)
    };
    let mut all = vec![rust("this cache, Group::get", Store::Get)?, rust(CACHED, Store::Cached)?];
    if let Some(program) = &bench.settings.go {
        all.extend(GO_GROUPCACHES.map(|(library, name)| go(program, name, library)));
    }
    all.push(rust("groupcache for Rust", Store::Groupcache)?);
    all.push(rust("quick_cache, store only", Store::QuickCache)?);
    all.push(rust("moka, store only", Store::Moka)?);
    if let Some(program) = &bench.settings.go {
        all.push(go(program, "otter for Go, store only", GoLibrary::Otter));
    }
    Ok(all)
}

fn hit(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    let processes = embedded(bench, bench.settings.keys)?
        .into_iter()
        .map(|(name, mut command)| Ok((name, Process::start(&mut command)?)));
    let mut processes = processes.collect::<anyhow::Result<Vec<_>>>()?;
    let mut measure = |name, unit, callers, value: fn(Round) -> f64| {
        let systems = processes.iter_mut().map(|(name, process)| SystemUnderTest {
            name: (*name).to_owned(),
            round: Box::new(move |length| {
                Ok(Reading { value: value(process.round(callers, length)?), ..Reading::default() })
            }),
        });
        let mut systems: Vec<_> = systems.collect();
        done(rounds::measure(name, unit, &mut systems, &[GOLANG], bench.rounds())?);
        anyhow::Ok(())
    };
    // CPU time, because it does not depend on other load on the host.
    measure("In-process Get, CPU time, 1 thread (lower is better)", "ns", 1, |round| {
        round.cpu_seconds * 1e9 / round.operations as f64
    })?;
    // Throughput, because threads that wait for a lock use no CPU time.
    measure("In-process Get, throughput, 2 threads", "requests/s", 2, per_second)
}

fn per_second(round: Round) -> f64 {
    round.operations as f64 / round.seconds
}

fn memory(bench: &Bench) -> anyhow::Result<Workload> {
    let entries = bench.settings.keys * MEMORY_KEYS_FACTOR;
    let systems = embedded(bench, entries)?.into_iter().filter(|(name, _)| *name != CACHED);
    let systems = systems.map(|(name, mut command)| SystemUnderTest {
        name: name.split(", Group").next().unwrap_or(name).to_owned(),
        round: Box::new(move |_| {
            let entry_bytes = Process::start(&mut command)?.ready.bytes as f64 / entries as f64;
            Ok(Reading { value: entry_bytes - (KEY_BYTES + keys::VALUE_BYTES) as f64, ..Reading::default() })
        }),
    });
    let rounds = Rounds {
        count: bench.settings.rounds.div_ceil(MEMORY_ROUNDS_DIVISOR),
        discarded: 0,
        ..bench.rounds()
    };
    let name = "Memory overhead per entry (lower is better)";
    rounds::measure(name, "bytes", &mut systems.collect::<Vec<_>>(), &[GOLANG], rounds)
}

impl Bench {
    /// The rounds of systems under test that keep running. The first round is a warm-up.
    fn rounds(&self) -> Rounds {
        Rounds { count: self.settings.rounds, discarded: 1, length: self.settings.length }
    }
}
