//! The steps of the demo, and their measurements.

use std::ops::Range;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;

use crate::demo::cache::{COLD_KEY, DemoCache, Traffic};
use crate::demo::results::{AfterPause, Removes, Results};

/// How many nodes the demo's cluster has.
pub(crate) const NODES: usize = 3;

/// Longer than a read lease.
const PAUSE: Duration = Duration::from_secs(6);

/// How long the nodes get to regain their leases afterwards.
const AFTER_PAUSE: Duration = Duration::from_secs(1);

/// The characters that are read before and after the pause.
const PAUSE_KEYS: Range<u32> = 0x100..0x164;

/// Runs all steps.
///
/// # Errors
/// When a step fails. A violated guarantee is not an error here; [`Results::check_guarantees`] reports it.
pub(crate) fn run(cache: &dyn DemoCache, progress: &Progress) -> Result<Results> {
    let before = cache.loads(None)?;
    let cold_before = cache.loads(Some(COLD_KEY))?;
    if cold_before > 0 {
        // An earlier demo has loaded the key: removing it makes it cold again.
        cache.remove(0, COLD_KEY)?;
    }
    let nothing = &mut || Ok(());
    let herd =
        progress.step("1,000 concurrent Gets of one cold key", || cache.send_gets(Traffic::Herd, nothing))?;
    let cold_loads = loads_since(cold_before, cache.loads(Some(COLD_KEY))?)?;
    let zipf = progress
        .step("Gets over 10,000 keys (Zipf) from 32 clients", || cache.send_gets(Traffic::Zipf, nothing))?;
    let loads = loads_since(before, cache.loads(None)?)?;
    let removes = progress
        .step("invalidating a key through one node, reading it from every node", || check_removes(cache))?;
    let mut after_pause = None;
    if cache.can_pause() {
        after_pause =
            Some(progress.step("pausing all nodes for longer than their leases", || check_pause(cache))?);
    }
    let node_killed = progress.step("the Zipf workload while a node is killed", || {
        cache.send_gets(Traffic::Zipf, &mut || cache.kill(NODES - 1))
    })?;
    Ok(Results { herd, zipf, cold_loads, loads, removes, after_pause, node_killed, missed_remove: None })
}

/// Repeatedly updates a value at the loader and invalidates it. Every node must return the new value each time.
fn check_removes(cache: &dyn DemoCache) -> Result<Removes> {
    let mut counts = Removes::default();
    for round in 0..cache.removes() {
        let name = format!("CRAB {round}");
        cache.rename(COLD_KEY, &name)?;
        cache.remove(round % NODES, COLD_KEY)?;
        counts.succeeded += 1;
        for node in 0..NODES {
            counts.checked += 1;
            counts.stale += u64::from(cache.get(node, COLD_KEY)? != name);
        }
    }
    cache.rename(COLD_KEY, "CRAB")?;
    cache.remove(0, COLD_KEY)?;
    Ok(counts)
}

/// Reads some keys before and after a pause of all nodes.
fn check_pause(cache: &dyn DemoCache) -> Result<AfterPause> {
    read_pause_keys(cache)?;
    let before = cache.loads(None)?;
    cache.pause(PAUSE)?;
    thread::sleep(AFTER_PAUSE);
    read_pause_keys(cache)?;
    Ok(AfterPause { keys: PAUSE_KEYS.len() as u64, loads: loads_since(before, cache.loads(None)?)? })
}

fn read_pause_keys(cache: &dyn DemoCache) -> Result<()> {
    for character in PAUSE_KEYS {
        cache.get(0, &format!("U+{character:04X}"))?;
    }
    Ok(())
}

/// How many loads the loader has counted since an earlier reading. A restarted loader counts from 0.
fn loads_since(before: u64, now: u64) -> Result<u64> {
    now.checked_sub(before).context("the loader restarted during the measurement: run the demo again")
}
