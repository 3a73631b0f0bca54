//! An application that reads all its keys in rounds, and changes some of them with or without a Remove.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::metrics::Metrics;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::format_time;

pub(crate) const KEYS: Range<usize> = 0..1_000;

/// The keys that change once, without a Remove.
pub(crate) const FORGOTTEN: Range<usize> = 0..100;

/// The keys that change in turn. Their Removes come one round late, so that the audit sees differences.
const REMOVED: Range<usize> = 100..400;
const REMOVED_PER_ROUND: usize = 20;

const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// An audit needs a hit in the last quarter of the TTL at the latest.
const ROUND: Duration = Duration::from_secs(2);

/// The calls of an application to its source and to a group that has `auditPercent: 100`.
pub(crate) trait Application {
    /// The group's TTL. All keys are loaded twice in this time, so a slow application needs a long one.
    const TTL: Duration;

    /// Reads all [`KEYS`] through each node, or in each of its processes.
    fn read_all(&mut self) -> Result<()>;

    /// Changes these keys at the source.
    fn change(&mut self, keys: Range<usize>) -> Result<()>;

    /// Invalidates these keys.
    fn remove(&mut self, keys: Range<usize>) -> Result<()>;
}

/// The sum over all nodes of the series whose labels contain this text.
pub(crate) fn total(nodes: &Nodes, metric: &str, labels: &str) -> Result<usize> {
    let mut sum = 0.0;
    for node in &nodes.nodes {
        let [_, _, admin] = node.addresses();
        sum += Metrics::at(admin)?.sum(metric, labels)?;
    }
    Ok(sum as usize)
}

/// How many comparisons in a group had this outcome.
pub(crate) fn outcomes(nodes: &Nodes, group: &str, outcome: &str) -> Result<usize> {
    total(nodes, "audit_outcomes_total", &format!("group=\"{group}\",outcome=\"{outcome}\""))
}

pub(crate) fn describe_outcomes(nodes: &Nodes, group: &str) -> Result<String> {
    let mut counts = Vec::new();
    for outcome in ["same", "removed", "missed", "unstable", "inconclusive"] {
        counts.push(format!("{} {outcome}", outcomes(nodes, group, outcome)?));
    }
    Ok(counts.join(", "))
}

/// Reads, changes and removes keys for two TTLs and the grace period, or until `is_done` after a round.
pub(crate) fn run_rounds<A: Application>(
    application: &mut A,
    mut is_done: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let started = Instant::now();
    for first in REMOVED.step_by(REMOVED_PER_ROUND).cycle() {
        let round_end = Instant::now() + ROUND;
        let changed = first..first + REMOVED_PER_ROUND;
        application.change(changed.clone())?;
        application.read_all()?;
        // Limits the rate of reads.
        thread::sleep(round_end.saturating_duration_since(Instant::now()));
        application.remove(changed)?;
        if started.elapsed() > 2 * A::TTL + GRACE_PERIOD || is_done()? {
            break;
        }
    }
    Ok(())
}

/// Changes the keys [`FORGOTTEN`], and checks that nine in ten are counted in time. Returns a summary.
pub(crate) fn find_forgotten(
    application: &mut impl Application,
    nodes: &Nodes,
    group: &str,
) -> Result<String> {
    application.read_all()?;
    application.change(FORGOTTEN)?;
    let changed = Instant::now();
    let mut found = 0;
    let mut rounds = 0;
    let mut time = Duration::ZERO;
    run_rounds(application, || {
        found = outcomes(nodes, group, "missed")?;
        rounds += 1;
        time = changed.elapsed();
        Ok(found >= FORGOTTEN.len())
    })?;
    let summary = format!(
        "{found} of {} changes without a Remove are found after {} and {rounds} rounds ({})",
        FORGOTTEN.len(),
        format_time(time),
        describe_outcomes(nodes, group)?
    );
    ensure!((FORGOTTEN.len() * 9 / 10..=FORGOTTEN.len()).contains(&found), "{summary}");
    ensure!(outcomes(nodes, group, "removed")? > 0, "no audit came before a Remove: {summary}");
    Ok(summary)
}
