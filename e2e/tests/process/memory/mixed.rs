//! A mix of values from 1 byte to 8 MiB, slow loads, slow readers and calls for many keys.
//!
//! The node stays within its memory limit for a minute at full load.
//!
//! Guarantee: P6.

use std::io::Read;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;
use groupcache_e2e::caller::Caller;
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::settings;
use groupcache_e2e::sized::SLOW_PREFIX;

use super::{GET_TIMEOUT, LIMIT, MAX_KIB, get_many, peak, request_without_reading, start_node};

/// The default duration. `GROUPCACHE_E2E_SECONDS=600` sets another.
const SECONDS: u64 = 60;
/// The number of callers of each kind.
const CALLERS: u64 = 8;
/// The bytes that a slow reader reads at a time, ten times a second.
const SLOW_READ_BYTES: usize = 8 << 10;

#[derive(Default)]
struct Counters {
    stopped: AtomicBool,
    answered: AtomicU64,
    bytes: AtomicU64,
    rejected: AtomicU64,
    /// How many of the rejected calls were GetManys.
    rejected_batches: AtomicU64,
}

impl Counters {
    fn is_running(&self) -> bool {
        !self.stopped.load(Ordering::Relaxed)
    }
}

/// Keys of all sizes in turn, each a few times as large as the one before. A seed always gives the same keys.
fn keys(seed: u64) -> impl Iterator<Item = String> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    std::iter::repeat_with(move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        format!("{}-{}", 1_u64 << (state % 24), (state >> 32) % 2_000)
    })
}

/// Sends Gets and reads each response immediately.
fn reader(node: SocketAddr, seed: u64, prefix: &str, counters: &Counters) -> Result<()> {
    let mut caller = Caller::of(node);
    for key in keys(seed).take_while(|_| counters.is_running()) {
        let (status, value) =
            caller.call("GET", &format!("/v1/groups/sized/keys/{prefix}{key}"), GET_TIMEOUT)?;
        if status == 200 {
            counters.answered.fetch_add(1, Ordering::Relaxed);
            counters.bytes.fetch_add(value.len() as u64, Ordering::Relaxed);
        } else {
            anyhow::ensure!([503, 504].contains(&status), "{key}: {status} {value}");
            counters.rejected.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}

/// Sends Gets and reads the responses slowly, until the node closes the connection.
fn slow_reader(node: SocketAddr, seed: u64, counters: &Counters) -> Result<()> {
    let mut buffer = vec![0; SLOW_READ_BYTES];
    for key in keys(seed).take_while(|_| counters.is_running()) {
        let mut stream = request_without_reading(node, &key)?;
        let until = Instant::now() + GET_TIMEOUT;
        while counters.is_running()
            && Instant::now() < until
            && stream.read(&mut buffer).is_ok_and(|read| read > 0)
        {
            // This sleep makes the reader slow.
            thread::sleep(Duration::from_millis(100));
        }
    }
    Ok(())
}

fn batch_reader(node: SocketAddr, seed: u64, counters: &Counters) -> Result<()> {
    let mut keys = keys(seed);
    while counters.is_running() {
        let batch: Vec<_> = keys.by_ref().take(100).collect();
        // A call counts as rejected if the node rejected all of its keys.
        if get_many(node, &batch)? == 0 {
            counters.rejected.fetch_add(1, Ordering::Relaxed);
            counters.rejected_batches.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}

/// Catches: bytes in flight that no memory budget covers.
#[test]
fn a_node_stays_within_its_memory_at_full_speed() {
    let scenario = Scenario::begin("memory_mixed");
    let mut nodes = start_node("memory_mixed").unwrap();
    let address = nodes.nodes[0].addresses()[0];
    let seconds = settings::number("SECONDS").unwrap_or(SECONDS);
    let counters = Arc::new(Counters::default());
    let callers: Vec<JoinHandle<Result<()>>> = (0..CALLERS)
        .flat_map(|n| (0..4).map(move |kind| (kind, n)))
        .map(|(kind, n)| {
            let counters = Arc::clone(&counters);
            thread::spawn(move || match kind {
                0 => reader(address, n, "", &counters),
                1 => reader(address, n + 100, SLOW_PREFIX, &counters),
                2 => slow_reader(address, n + 200, &counters),
                _ if n < 2 => batch_reader(address, n + 300, &counters),
                _ => Ok(()),
            })
        })
        .collect();
    thread::sleep(Duration::from_secs(seconds));
    counters.stopped.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.join().unwrap().unwrap();
    }
    let most = peak(&mut nodes).unwrap();
    let [answered, bytes, rejected] =
        [&counters.answered, &counters.bytes, &counters.rejected].map(|count| count.load(Ordering::Relaxed));
    let batches = counters.rejected_batches.load(Ordering::Relaxed);
    let counts = format!("{most} KiB; {answered} answered, {rejected} rejected, of which {batches} GetManys");
    assert!(most <= MAX_KIB, "{counts}");
    assert!(rejected * 4 < answered, "{counts}");
    scenario.end(&format!(
        "of {LIMIT}: at most {} MiB in {seconds} s; {} Gets answered with {} MiB/s, {} rejected",
        most / 1024,
        format_count(answered),
        (bytes / seconds) >> 20,
        format_count(rejected)
    ));
}
