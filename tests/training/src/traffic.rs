//! Makes the calls of a phase, and checks that it has done its work.

use std::time::Instant;

use anyhow::{Context, Error, Result, ensure};
use groupcache_launcher::metrics::Metrics;
use rand::seq::IndexedRandom;
use tokio::task::JoinSet;

use crate::call::Call;
use crate::cluster::{Cluster, PATIENCE};
use crate::connection::{Connection, Protocol};
use crate::phases::Phase;

const MAX_PIPELINE: usize = 32;

/// Runs a phase, and repeats it until its metrics have risen.
pub(crate) async fn run(phase: &'static Phase, cluster: &Cluster) -> Result<()> {
    run_since(&cluster.metrics()?, phase, cluster).await
}

/// Like [`run`], for work that has begun before the phase.
pub(crate) async fn run_since(before: &Metrics, phase: &'static Phase, cluster: &Cluster) -> Result<()> {
    let title = format!("cluster of {}: {}", cluster.ports.len(), phase.name);
    let mut unchanged = phase.rising.to_vec();
    if cluster.ports.len() > 1 {
        unchanged.extend(phase.rising_with_peers);
    }
    let started = Instant::now();
    loop {
        for &protocol in phase.protocols {
            for &callers in phase.callers {
                let made = make_calls(phase, protocol, callers, cluster).await;
                made.with_context(|| format!("{title}: {protocol:?} with {callers} callers"))?;
            }
        }
        let after = cluster.metrics()?;
        unchanged.retain(|metric| sum(&after, metric) <= sum(before, metric));
        if unchanged.is_empty() {
            eprintln!("{title} ({:.1} s)", started.elapsed().as_secs_f64());
            return Ok(());
        }
        ensure!(started.elapsed() < PATIENCE, "{title}: these have not risen: {}", unchanged.join(", "));
        eprintln!("{title}: repeating for {}", unchanged.join(", "));
    }
}

/// The sum of the series that match a name and, after spaces, some label values.
fn sum(metrics: &Metrics, selector: &str) -> f64 {
    let mut words = selector.split(' ');
    let name = words.next().unwrap_or_default();
    let labels: Vec<String> = words.map(|value| format!("=\"{value}\"")).collect();
    metrics.sum(name, &labels.iter().map(String::as_str).collect::<Vec<_>>()).unwrap_or_default()
}

async fn make_calls(
    phase: &'static Phase,
    protocol: Protocol,
    callers: usize,
    cluster: &Cluster,
) -> Result<()> {
    let mut tasks = JoinSet::new();
    for mut connection in Connection::open(protocol, callers, cluster).await? {
        tasks.spawn(async move {
            let failures = call_repeatedly(&mut connection, phase, protocol, phase.calls / callers).await;
            (connection, failures)
        });
    }
    let finished = tokio::time::timeout(PATIENCE, tasks.join_all()).await.context("a call hangs")?;
    let mut failed = 0;
    let mut last_error = None;
    for (connection, failures) in finished {
        connection.close().await;
        failed += failures.calls;
        last_error = failures.last_error.or(last_error);
    }
    match last_error {
        Some(error) if failed as f64 > phase.calls as f64 * phase.max_failures => {
            Err(error.context(format!("{failed} of {} calls have failed", phase.calls)))
        }
        _ => Ok(()),
    }
}

#[derive(Default)]
struct Failures {
    calls: usize,
    last_error: Option<Error>,
}

async fn call_repeatedly(
    connection: &mut Connection,
    phase: &Phase,
    protocol: Protocol,
    mut calls: usize,
) -> Failures {
    let mut failures = Failures::default();
    while calls > 0 {
        let count = if protocol == Protocol::Pipeline { rand::random_range(2..=MAX_PIPELINE) } else { 1 };
        let count = count.min(calls);
        calls -= count;
        if let Err(error) = call_together(connection, phase, count).await {
            failures = Failures { calls: failures.calls + count, last_error: Some(error) };
        }
    }
    failures
}

async fn call_together(connection: &mut Connection, phase: &Phase, count: usize) -> Result<()> {
    let group = phase.groups.choose(&mut rand::rng()).context("the phase has no group")?;
    for _ in 0..count {
        let &(operation, _) = phase.mix.choose_weighted(&mut rand::rng(), |(_, weight)| *weight)?;
        connection.send(&Call::new(operation, group, phase.timeout)).await?;
    }
    connection.flush().await
}
