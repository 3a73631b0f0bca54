//! Runs one workload at its ordinary size or at ten times that, and checks what callers, nodes and source have seen.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::resident_memory::ResidentMemory;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::{program, wait};

use super::cluster::{Budgets, Cluster, Content, TIMEOUT};
use super::job::{Callers, Client, Job, KEY_VALUE_GROUP, Keys, Operation, Refusals, Report, Until};
use super::libraries;
use super::table::Row;

/// The default of `maxInFlightPerNode`.
const LOADS_PER_NODE: usize = 64;
/// What an open connection may borrow from pooled groups.
const CONNECTION_MIB: f64 = 40.0 / 1024.0;
/// The share of its bytes that a full cache keeps. Loans come in steps, and large values leave gaps.
const KEPT_SHARE: f64 = 0.9;
/// How soon after an overload the ordinary size is served, and the operator is told.
const RECOVERY: Duration = Duration::from_secs(10);

/// The size of a run.
#[derive(Clone, Copy, Debug)]
struct Size {
    /// The number of copies of the job, each in its own process.
    copies: usize,
    deadline: Duration,
}

const ORDINARY: Size = Size { copies: 1, deadline: TIMEOUT };
const TENFOLD: Size = Size { copies: 10, deadline: Duration::from_secs(10) };

struct Measurement {
    /// The row's job, and then its bystanders.
    reports: Vec<(Job, Report)>,
    peak_mib: u64,
    peak_loads: usize,
}

/// No call fails, the source is protected, and a full cache keeps its entries.
pub(super) fn ordinary(cluster: &mut Cluster, row: &Row) -> Result<Vec<String>> {
    prepare(cluster, row)?;
    let setup = cluster.setup;
    let before = cluster.cached_mib()?;
    let measurement = measure(cluster, row, ORDINARY)?;
    let mut problems = measurement.call_failures(&[]);
    problems.extend(measurement.damage(cluster));
    // The source cannot tell the nodes apart, but the keys are spread over all of them.
    if measurement.peak_loads > LOADS_PER_NODE * setup.nodes {
        problems.push(format!("the source had {} concurrent loads", measurement.peak_loads));
    }
    if cluster.content == Content::Full {
        let loan = match setup.budgets {
            Budgets::Pooled => row.job.connections_per_node(setup.nodes) as f64 * CONNECTION_MIB,
            Budgets::Fixed => 0.0,
        };
        for (before, after) in before.into_iter().zip(cluster.cached_mib()?) {
            if after < KEPT_SHARE * before - loan {
                problems.push(format!("a node's entries fell from {before:.0} to {after:.0} MiB"));
            }
        }
    }
    Ok(problems)
}

/// Calls may be refused, but the nodes keep their leases, report the refusals, and recover.
pub(super) fn tenfold(cluster: &mut Cluster, row: &Row) -> Result<Vec<String>> {
    prepare(cluster, row)?;
    let refusals = sum(cluster, "refusals_total")?;
    let lost_leases = sum(cluster, "suspensions_total")?;
    let measurement = measure(cluster, row, TENFOLD)?;
    let mut problems = measurement.call_failures(&[Refusals::UnderOverload]);
    problems.extend(measurement.damage(cluster));
    let ended = Instant::now();
    if measurement.reports.iter().any(|(_, report)| report.refused > 0) {
        let told =
            wait::until("the refusals to be reported", RECOVERY, || ensure_reported(cluster, refusals));
        problems.extend(told.err().map(|error| format!("{error:#}")));
    }
    loop {
        let is_last_attempt = ended.elapsed() > RECOVERY;
        prepare(cluster, row)?;
        let again = measure(cluster, row, ORDINARY)?;
        problems.extend(again.damage(cluster));
        let failures = again.call_failures(&[]);
        if failures.is_empty() || is_last_attempt {
            problems.extend(failures.iter().map(|failure| format!("after the overload, {failure}")));
            break;
        }
    }
    // A lost lease is counted once it is regained.
    for node in cluster.nodes() {
        node.wait_serving(true)?;
    }
    if sum(cluster, "suspensions_total")? > lost_leases {
        problems.push("a node lost its read lease".to_owned());
    }
    Ok(problems)
}

fn ensure_reported(cluster: &Cluster, earlier_refusals: f64) -> Result<()> {
    ensure!(sum(cluster, "refusals_total")? > earlier_refusals, "groupcache_refusals_total has not risen");
    let check = program::run(cluster.ctl()?.arg("check"), None)?;
    ensure!(check.stdout.contains("refused"), "`check` prints: {}{}", check.stdout, check.stderr);
    Ok(())
}

/// The sum of a counter with labels over all nodes. It may have no series before its first event.
fn sum(cluster: &Cluster, name: &str) -> Result<f64> {
    Ok(cluster.metrics()?.iter().map(|metrics| metrics.total(name).unwrap_or_default()).sum())
}

/// Starts the driver that the row needs, and loads the keys that it expects to be cached.
fn prepare(cluster: &mut Cluster, row: &Row) -> Result<()> {
    if let Client::Driver(language) = row.job.client {
        cluster.start_driver(language)?;
    }
    for job in row.bystanders.iter().chain([&row.job]) {
        if let Keys::Cached(count) = job.keys {
            let Job { group, keys, key_bytes, value_bytes, .. } = *job;
            // A full cache may not keep a key that is read only once.
            cluster.run(&Job {
                operation: if group == KEY_VALUE_GROUP { Operation::Set } else { Operation::Get },
                group,
                keys,
                key_bytes,
                value_bytes,
                calls: 3 * count,
                ..Job::of(Client::Go)
            })?;
        }
    }
    Ok(())
}

/// Runs the row, and prints its figures.
fn measure(cluster: &Cluster, row: &Row, size: Size) -> Result<Measurement> {
    cluster.take_peak_loads()?;
    let started = Instant::now();
    let mut peak_mib = 0;
    let reports = thread::scope(|scope| {
        let calls = scope.spawn(|| make_calls(cluster, row, size));
        while !calls.is_finished() {
            peak_mib = cluster.pids.iter().filter_map(|pid| anonymous_mib(*pid)).fold(peak_mib, u64::max);
            // The interval of the readings.
            thread::sleep(Duration::from_millis(10));
        }
        calls.join().expect("the callers have panicked")
    })?;
    let peak_loads = cluster.take_peak_loads()?;
    let total = |count: fn(&Report) -> u64| reports.iter().map(|(_, report)| count(report)).sum::<u64>();
    println!(
        "{} MiB, {:?}, {:?}, {}x {row}: {} served, {} refused, {} timed out, {} wrong; peak {peak_mib} MiB, \
         {peak_loads} loads; {}",
        cluster.setup.limit_mib,
        cluster.setup.budgets,
        cluster.content,
        size.copies,
        total(|report| report.served),
        total(|report| report.refused),
        total(|report| report.timed_out),
        total(|report| report.wrong),
        format_time(started.elapsed()),
    );
    Ok(Measurement { reports, peak_mib, peak_loads })
}

fn make_calls(cluster: &Cluster, row: &Row, size: Size) -> Result<Vec<(Job, Report)>> {
    if let Client::Driver(language) = row.job.client {
        return Ok(vec![(row.job, libraries::run(cluster.driver(language)?, &row.job, size.copies))]);
    }
    let mut bystanders = Vec::new();
    for job in row.bystanders {
        bystanders.push(cluster.spawn(job, Until::Stopped, size.deadline)?);
    }
    let mut copies = Vec::new();
    for _ in 0..size.copies {
        copies.push(cluster.spawn(&row.job, Until::CallsAreMade, size.deadline)?);
    }
    bystanders.iter_mut().chain(&mut copies).try_for_each(Callers::begin)?;
    let mut total = Report::default();
    for callers in copies {
        total.add(callers.finish()?);
    }
    let mut reports = vec![(row.job, total)];
    for (job, callers) in row.bystanders.iter().zip(bystanders) {
        reports.push((*job, callers.finish()?));
    }
    Ok(reports)
}

/// The memory of a process without its code; `None` if it has ended.
fn anonymous_mib(pid: u32) -> Option<u64> {
    Some(ResidentMemory::of(pid).ok()?.anonymous_kib / 1024)
}

impl Measurement {
    /// The jobs with failed calls, apart from those whose refusals are allowed.
    fn call_failures(&self, allowed: &[Refusals]) -> Vec<String> {
        let mut failures = Vec::new();
        for (job, report) in &self.reports {
            if report.failed() > 0 && !allowed.contains(&job.refusals) {
                let calls = format!("{:?} {:?}", job.client, job.operation);
                let all = report.failed() + report.served;
                failures.push(format!(
                    "{calls}: {} of {all} failed: {}",
                    report.failed(),
                    report.first_error
                ));
            }
        }
        failures
    }

    /// What no size of a workload may cause.
    fn damage(&self, cluster: &Cluster) -> Vec<String> {
        let mut problems = Vec::new();
        if self.peak_mib >= cluster.setup.limit_mib {
            problems.push(format!("a node had {} MiB", self.peak_mib));
        }
        for (job, report) in &self.reports {
            if report.wrong > 0 {
                problems.push(format!("{:?} got {} wrong values", job.client, report.wrong));
            }
        }
        problems
    }
}
