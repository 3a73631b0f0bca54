//! The leader hangs while it writes the ledger. Its write arrives when another operator leads, and is rejected.
//!
//! Guarantee: P1.

use std::net::IpAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::audit::{self, Write};
use groupcache_e2e::cachecluster::NAME;
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::delayed_write::DelayedWrite;
use groupcache_e2e::fixture::Fixture;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::program;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::stopped;
use groupcache_e2e::versions::{self, Version};
use groupcache_e2e::wait;
use groupcache_e2e::watch::Watch;

/// Unused groups. With them the ledger is by far the largest object that the operator writes.
const FILLERS: [&str; 8] = [
    "filler-0-that-makes-the-ledger-larger-than-other-requests-are",
    "filler-1-that-makes-the-ledger-larger-than-other-requests-are",
    "filler-2-that-makes-the-ledger-larger-than-other-requests-are",
    "filler-3-that-makes-the-ledger-larger-than-other-requests-are",
    "filler-4-that-makes-the-ledger-larger-than-other-requests-are",
    "filler-5-that-makes-the-ledger-larger-than-other-requests-are",
    "filler-6-that-makes-the-ledger-larger-than-other-requests-are",
    "filler-7-that-makes-the-ledger-larger-than-other-requests-are",
];
/// A leader that has not written for this long has nothing to write: pauses within a reconcile are shorter.
const IDLE_TIME: &str = "8 seconds ago";
/// In this time a kernel retransmits lost packets: with exponential backoff. The operator's liveness probe kills it
/// after about 55 s.
const LIMIT: Duration = Duration::from_secs(60);

/// Catches: an operator that writes the ledger without having read its state, continues from a version that it
/// remembers, or continues without the Lease; a node that adopts an older membership.
#[test]
fn a_late_write_of_a_former_leader_is_rejected() {
    scenario("two_leaders", |kubectl| -> Result<String> {
        let mut fixture = Fixture::begin(kubectl, |spec| {
            spec.max_bytes = "4Mi";
            spec.groups.extend(FILLERS.map(|name| (name, 3600)));
        })?;
        let ledger =
            Watch::begin(kubectl, "ledger", &["configmap", &format!("{NAME}-ledger")], "{.data.version}")?;
        let former = Operator::leader()?;
        let (host, address) = Operator::location(&former)?;
        let restarts = Operator::restarts(&former)?;
        let process = format!("POD_NAME={former}");
        let log = Operator::follow_log(&former)?;
        wait_idle(kubectl, address)?;
        let delayed_write = DelayedWrite::large_requests(&fixture.network, &host, address)?;
        change(&mut fixture)?;
        let bytes = delayed_write.wait(&process)?;
        let stopped = stopped::container(&process)?;
        let started = Instant::now();
        let before = versions::ledger_version(kubectl)?;
        let successor = Operator::wait_successor(&former)?;
        let taken_over = started.elapsed();
        versions::wait_ledger_above(kubectl, before)?;
        // The successor is still writing, and the liveness probe has not killed the stopped operator yet.
        let old = fixture.cluster.pods()?.swap_remove(1);
        kubectl.run(&["delete", "pod", &old.name, "--wait=false"])?;
        let timestamp = timestamp("now")?;
        drop(delayed_write);
        wait_late_write(address, &timestamp)?;
        let arrived = started.elapsed();
        change(&mut fixture)?;
        drop(stopped);
        let noticed = wait_ended((&former, restarts), &log, &successor)?;
        fixture.cluster.wait_replaced(&old)?;
        fixture.spec.groups.push(("second", 3600));
        fixture.apply()?;
        fixture.cluster.wait_converged(3)?;

        Ok(format!(
            "the leader stopped with {bytes} bytes of the ledger in flight: a new leader after {}, the bytes arrived after {}; it resumed and exited \
             {} later, {}; the ledger's version only increased, {}; {}",
            format_time(taken_over),
            format_time(arrived),
            format_time(noticed),
            late_writes(address, &timestamp)?,
            check_versions(&ledger)?,
            fixture.end("while two operators acted as the leader")?
        ))
    });
}

/// Waits until the leader has nothing to write, for this cluster or for those of earlier scenarios.
fn wait_idle(kubectl: &Kubectl, address: IpAddr) -> Result<()> {
    wait::until("a leader that has nothing to write", LIMIT, || {
        let clusters = kubectl.run(&["get", "cc", "--all-namespaces", "--output", "name"])?.lines().count();
        let writes = audit::writes_since(&address.to_string(), &timestamp(IDLE_TIME)?)?;
        let quiet = clusters == 1 && writes.is_empty();
        ensure!(quiet, "{clusters} clusters, {writes:?}");
        Ok(())
    })
}

/// Changes a group's TTL, which changes only the ledger.
fn change(fixture: &mut Fixture<'_>) -> Result<()> {
    fixture.spec.groups[0].1 += 1;
    fixture.apply()
}

/// Waits until the former leader has exited because it lost the Lease; returns how long that took.
fn wait_ended((former, restarts): (&str, u64), log: &ChildProcess, successor: &str) -> Result<Duration> {
    let started = Instant::now();
    Operator::wait_restarted(former, restarts)?;
    let noticed = started.elapsed();
    let log = log.log_text();
    ensure!(log.contains("no longer the leader"), "{former} did not exit because it lost the Lease: {log}");
    ensure!(Operator::leader()? == successor, "{successor} led and does not any more");
    Ok(noticed)
}

/// A time for `date`, in the format of the audit log.
fn timestamp(when: &str) -> Result<String> {
    let format = "+%Y-%m-%dT%H:%M:%S.%6NZ";
    let output = program::output(Command::new("date").args(["--utc", "--date", when, format]), None)?;
    Ok(output.trim().to_owned())
}

/// The writes of the ledger from this address after a timestamp.
fn ledger_writes(address: IpAddr, timestamp: &str) -> Result<(Vec<Write>, usize)> {
    let writes = audit::writes_since(&address.to_string(), timestamp)?;
    let all = writes.len();
    Ok((writes.into_iter().filter(|write| write.name == format!("{NAME}-ledger")).collect(), all))
}

/// Waits until the API server has answered the stopped operator's write of the ledger.
fn wait_late_write(address: IpAddr, timestamp: &str) -> Result<()> {
    wait::until("the late write of the ledger", LIMIT, || {
        let (ledger_writes, all) = ledger_writes(address, timestamp)?;
        ensure!(!ledger_writes.is_empty(), "{all} other writes");
        Ok(())
    })
}

/// A summary of the former leader's late writes. At least one must be of the ledger, and none of the ledger may have
/// succeeded.
fn late_writes(address: IpAddr, timestamp: &str) -> Result<String> {
    let (ledger_writes, all) = ledger_writes(address, timestamp)?;
    let taken = ledger_writes.iter().find(|write| write.code < 300);
    ensure!(taken.is_none(), "a write of the ledger by the former leader succeeded: {ledger_writes:?}");
    let rejected = ledger_writes.iter().filter(|write| write.code == 409).count();
    ensure!(rejected > 0, "no late write of the ledger was rejected with a conflict: {ledger_writes:?}");
    Ok(format!(
        "{all} of its writes came late, {} of them of the ledger (answered {:?})",
        ledger_writes.len(),
        ledger_writes.iter().map(|write| write.code).collect::<Vec<_>>()
    ))
}

/// Checks that the ledger's version only rose; returns the first and the last.
fn check_versions(ledger: &Watch) -> Result<String> {
    let output = ledger.log_text();
    let versions: Vec<Version> = output.lines().filter_map(Version::parse).collect();
    let fell = versions.windows(2).find(|pair| pair[1] < pair[0]);
    ensure!(fell.is_none(), "the ledger's version decreased: {fell:?}");
    let first = versions.first().context("the watch printed no version")?;
    let last = versions.last();
    Ok(format!("from {first} to {}", last.unwrap_or(first)))
}
