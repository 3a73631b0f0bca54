//! Nodes with a small memory limit serve ordinary workloads without a failed call.
//!
//! `ordinary_work/table.rs` lists the workloads. In each, no value is wrong, no node reaches its limit, the source sees
//! at most 64 concurrent loads per node, and a full cache keeps its entries. CI runs a few of them.
//!
//! Guarantees: P6, P10.

mod checks;
mod cluster;
mod job;
mod libraries;
mod long;
mod table;

use anyhow::{Result, ensure};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;

use cluster::{Budgets, Cluster, Content, Setup};
use table::Row;

/// Runs one row, and returns what went wrong.
type Check = fn(&mut Cluster, &Row) -> Result<Vec<String>>;

/// Runs each list of rows with its content of the cache, all on one cluster. The error names every row that failed.
fn run(name: &'static str, setup: Setup, check: Check, passes: &[(Content, &[Row])]) -> Result<()> {
    let scenario = Scenario::begin(name);
    let filter = settings::text("ROWS").unwrap_or_default();
    let mut cluster = Cluster::start(name, setup)?;
    let mut count = 0;
    let mut failures = Vec::new();
    for (content, rows) in passes {
        for row in rows.iter().filter(|row| row.to_string().contains(&filter)) {
            count += 1;
            if let Err(error) = cluster.prepare(*content) {
                // Each further row would wait as long.
                failures.push(format!("{content:?}, before {row}: {error:#}"));
                break;
            }
            let result = check(&mut cluster, row);
            let mut problems = result.unwrap_or_else(|error| vec![format!("{error:#}")]);
            if cluster.has_lost_a_node()? {
                problems.insert(0, "a node was killed".to_owned());
                // The new cgroups have the same names.
                drop(cluster);
                cluster = Cluster::start(name, setup)?;
            }
            if !problems.is_empty() {
                failures.push(format!("{content:?}, {row}: {}", problems.join("; ")));
            }
        }
    }
    ensure!(count > 0, "no row of {name} has {filter:?} in its name");
    ensure!(
        failures.is_empty(),
        "{} of {count} rows failed with {setup:?}:\n{}",
        failures.len(),
        failures.join("\n")
    );
    scenario.end(&format!("{count} rows with {setup:?}"));
    Ok(())
}

/// Catches: a limit on one kind of work that refuses calls while memory is free, and input that holds no charge.
#[test]
fn ordinary_workloads_are_served_without_a_failed_call() {
    // With fixed budgets, connections cannot borrow memory.
    let setup = Setup::new(128, Budgets::Fixed);
    let empty = [
        table::COLD_START,
        table::LARGE_SETS,
        table::CONNECTION_POOLS,
        table::GRPC_CHANNELS,
        table::WARM_BATCHES,
        table::SLOW_SOURCE_OF_ANOTHER_GROUP,
    ];
    let passes = [(Content::Empty, empty.as_slice()), (Content::Full, &[table::BULK_LOAD])];
    run("ordinary_work", setup, checks::ordinary, &passes).unwrap();
}
