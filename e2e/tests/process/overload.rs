//! Pooled HTTP and Redis callers, which reconnect at a timeout, offer nodes three times what their CPU quota can serve.
//!
//! No lease expires, no probe fails and no cached key is loaded. A quiet group is served, and the nodes recover.
//!
//! The benchmark in `tests/bench/overload` runs the nodes and the callers. It measures the capacity first, so the load
//! follows the speed of the host and of the build.
//!
//! Guarantee: P10.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use serde_json::Value;

mod latency;

const LOAD: [&str; 5] = ["-protocol=http+redis", "-millicores=200", "-keys=1500", "-callers=24", "-factor=3"];
/// The normal load is low enough for a host that slows down to half its speed during the run.
const PHASES: [&str; 6] =
    ["-base=0.4", "-measure=2", "-before=1", "-overload=12", "-after=30", "-until-recovered"];
const LIMIT: Duration = Duration::from_secs(300);
/// How long to repeat runs that the host was too slow for.
const SLOW_HOST_LIMIT: Duration = Duration::from_secs(600);

/// Returns the row of results, and the output with a line for each second.
fn run_benchmark(name: &str, flags: &[&str]) -> Result<(Value, String)> {
    let rows = tempfile::NamedTempFile::new()?;
    let mut command = Command::new(settings::path("OVERLOAD_BENCH")?);
    command.args(LOAD).args(PHASES).args(flags).arg("-v");
    command.arg("-node").arg(settings::path("GROUPCACHE_NODE")?);
    command.arg("-logs").arg(settings::path("LOGS")?.join(name));
    command.arg("-json").arg(rows.path());
    let mut benchmark = ChildProcess::start(name, &mut command)?;
    ensure!(benchmark.wait(LIMIT)?.success(), "the benchmark failed: {}", benchmark.log_text());
    let mut rows: Vec<Value> = serde_json::from_slice(&fs::read(rows.path())?)?;
    Ok((rows.pop().context("the benchmark wrote no row")?, benchmark.log_text()))
}

/// Returns a summary if the nodes have kept serving.
fn check(row: &Value) -> Result<String> {
    let figure = |name: &str| row[name].as_f64().with_context(|| format!("the row has no {name}"));
    ensure!(figure("failedDuring")? > 0.0, "the nodes were not overloaded");
    for count in ["expiredLeases", "failedProbes", "loads"] {
        ensure!(row[count] == 0, "{count} is {}", row[count]);
    }
    // These bounds only tell service from collapse. The benchmark measures the figures, with release builds.
    let goodput = figure("goodputPercent")?;
    let quiet = figure("quietPercent")?;
    ensure!(goodput >= 20.0, "the goodput collapsed");
    ensure!(quiet >= 80.0, "the quiet group was starved");
    ensure!(row["recovered"] == true, "the nodes did not recover");
    Ok(format!(
        "goodput was {goodput:.0}% of the capacity, {quiet:.0}% of a quiet group's Gets succeeded, recovery took {} s",
        row["recoverySeconds"]
    ))
}

fn run(name: &'static str, flags: &[&str]) {
    let scenario = Scenario::begin(name);
    let started = Instant::now();
    loop {
        let (row, output) = run_benchmark(name, flags).expect("the benchmark failed");
        assert_eq!(row["wrongValues"], 0, "Gets returned wrong values:\n{output}");
        let failure = match check(&row) {
            Ok(summary) => return scenario.end(&summary),
            Err(failure) => failure,
        };
        // Calls and probes also time out in a driver that gets no CPU time. The nodes cannot cause that: they have a
        // quota, and the driver does not wait for them.
        assert_eq!(row["driverWasLate"], true, "{failure}:\n{output}");
        assert!(
            started.elapsed() < SLOW_HOST_LIMIT,
            "{failure}, but the host is too slow to tell:\n{output}"
        );
        println!("repeating a run in which the driver fell behind its schedule: {failure}");
    }
}

/// Catches: heartbeats or probes that wait behind requests; a busy owner that is taken for dead; a flood that starves
/// other groups; a collapse that outlasts its cause.
#[test]
fn overloaded_nodes_keep_serving_and_recover() {
    run("overload", &[]);
}
