//! Readers of cached keys that record throughput over time, failed Gets and the maximum latency.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::caller::Caller;

/// The length of the time slices in which Gets are counted.
pub const SLICE: Duration = Duration::from_millis(100);
/// The maximum number of slices in a run.
const MAX_SLICES: usize = 6_000;
/// The deadline of a Get.
const GET_TIMEOUT: Duration = Duration::from_secs(2);

/// Threads that read until [`Readers::end`].
#[derive(Debug)]
pub struct Readers {
    shared: Arc<ReadersState>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct ReadersState {
    started: Instant,
    stopped: AtomicBool,
    slices: Vec<AtomicU64>,
    longest_us: AtomicU64,
    /// The first errors of failed Gets.
    failures: Mutex<Vec<String>>,
}

impl Readers {
    /// Starts this many readers, spread over these nodes, of the keys `0..keys` of a group.
    #[must_use]
    pub fn begin(nodes: &[SocketAddr], readers: usize, group: &str, keys: usize) -> Self {
        let shared = Arc::new(ReadersState {
            started: Instant::now(),
            stopped: AtomicBool::new(false),
            slices: (0..MAX_SLICES).map(|_| AtomicU64::new(0)).collect(),
            longest_us: AtomicU64::new(0),
            failures: Mutex::default(),
        });
        let threads = (0..readers)
            .map(|reader| {
                let shared = Arc::clone(&shared);
                let group = group.to_owned();
                let node = nodes[reader % nodes.len()];
                thread::spawn(move || shared.read(node, &group, keys, reader))
            })
            .collect();
        Self { shared, threads }
    }

    /// The current slice.
    #[must_use]
    pub fn slice(&self) -> usize {
        slice_at(self.shared.started)
    }

    /// The average number of answered Gets per slice, in this range of slices.
    #[must_use]
    pub fn average_in(&self, from: usize, to: usize) -> f64 {
        let sum: u64 = self.shared.slices[from..to].iter().map(|slice| slice.load(Ordering::Relaxed)).sum();
        sum as f64 / (to - from).max(1) as f64
    }

    /// The longest Get since the last call of this function.
    #[must_use]
    pub fn longest(&self) -> Duration {
        Duration::from_micros(self.shared.longest_us.swap(0, Ordering::Relaxed))
    }

    /// Gets so far.
    #[must_use]
    pub fn gets(&self) -> u64 {
        self.shared.slices.iter().map(|slice| slice.load(Ordering::Relaxed)).sum()
    }

    /// Stops the readers; returns the errors.
    #[must_use]
    pub fn end(self) -> Vec<String> {
        self.shared.stopped.store(true, Ordering::Relaxed);
        for thread in self.threads {
            thread.join().ok();
        }
        self.shared.failures.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl ReadersState {
    fn read(&self, node: SocketAddr, group: &str, keys: usize, seed: usize) {
        let mut caller = Caller::of(node);
        let mut at = seed;
        while !self.stopped.load(Ordering::Relaxed) {
            at = (at * 31 + 17) % 1_000_003;
            let key = at % keys;
            let started = Instant::now();
            let response = caller.call("GET", &format!("/v1/groups/{group}/keys/key-{key}"), GET_TIMEOUT);
            let took = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
            match response {
                Ok((200, _)) => {
                    self.slices[slice_at(self.started)].fetch_add(1, Ordering::Relaxed);
                    self.longest_us.fetch_max(took, Ordering::Relaxed);
                }
                other => {
                    let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
                    failures.push(format!("key-{key} at {node}: {other:?}"));
                }
            }
        }
    }
}

fn slice_at(started: Instant) -> usize {
    let slice = started.elapsed().as_millis() / SLICE.as_millis();
    usize::try_from(slice).unwrap_or(MAX_SLICES).min(MAX_SLICES - 1)
}

/// Reads each of the keys `0..keys` twice at every node. Afterwards they are in the main cache of their owner and in
/// the hot caches of the other nodes.
///
/// # Errors
/// When a node does not respond.
pub fn warm(nodes: &[SocketAddr], group: &str, keys: usize) -> anyhow::Result<()> {
    get_all(nodes, group, |_| (0..keys).chain(0..keys).collect())
}

/// Reads each of the keys `0..keys` once, at the nodes in turn. Afterwards the owner of each key has it.
///
/// # Errors
/// When a node does not respond.
pub fn fill(nodes: &[SocketAddr], group: &str, keys: usize) -> anyhow::Result<()> {
    get_all(nodes, group, |node| (node..keys).step_by(nodes.len()).collect())
}

/// Sends Gets to all nodes in parallel. `keys_of` returns the keys for the node with this index.
fn get_all(nodes: &[SocketAddr], group: &str, keys_of: impl Fn(usize) -> Vec<usize>) -> anyhow::Result<()> {
    let threads: Vec<_> = nodes
        .iter()
        .enumerate()
        .map(|(index, node)| {
            let node = *node;
            let group = group.to_owned();
            let keys = keys_of(index);
            thread::spawn(move || -> anyhow::Result<()> {
                let mut caller = Caller::of(node);
                for key in keys {
                    let (status, body) =
                        caller.call("GET", &format!("/v1/groups/{group}/keys/key-{key}"), GET_TIMEOUT)?;
                    anyhow::ensure!(status == 200, "key-{key} at {node}: {status} {body}");
                }
                Ok(())
            })
        })
        .collect();
    for thread in threads {
        thread.join().map_err(|_| anyhow::anyhow!("a reader panicked"))??;
    }
    Ok(())
}
