//! The staleness checker: verifies that no Get returns a value that a successful Remove has invalidated.
//!
//! Writers change a key at the source, call Remove, and raise the key's floor when it succeeds. Readers at every node
//! compare with the floor.
//!
//! The floor is the source's counter at the moment when the last successful Remove was called. A reader notes the
//! floor, calls Get, and the value must not be lower. Counters only increase, so one comparison per read is enough.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::caller::{Address, Caller};
use crate::counting::CountingSource;
use crate::scenario::format_count;
use crate::wait;

/// The deadline of a Get.
const GET_TIMEOUT: Duration = Duration::from_secs(2);
/// The deadline of a Remove. It leaves time to wait for a node that cannot be reached.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long Removes may fail or wait, while nodes are lost and come back.
const REMOVES_LIMIT: Duration = Duration::from_secs(60);
/// The pause after a failed call.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The maximum number of violations and failed Removes that the verdict quotes.
const MAX_EXAMPLES: usize = 10;

/// The keys and callers of a check.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// The number of keys; few, so that they are contended.
    pub keys: usize,
    /// Removers per key.
    pub removers: usize,
    /// Readers per node.
    pub readers: usize,
    /// Every fourth time, a reader gets its key this many times without a pause.
    pub burst: usize,
    /// The pause between a response and the next call; with zero, callers run at full speed.
    pub pause: Duration,
}

/// A running check.
#[derive(Debug)]
pub struct Check {
    shared: Arc<CheckState>,
    threads: Vec<JoinHandle<()>>,
    /// Threads that Remove.
    removers: u64,
    /// Threads that Get.
    readers: usize,
    started: Instant,
}

#[derive(Debug, Default)]
struct CheckState {
    stopped: AtomicBool,
    floors: Vec<AtomicU64>,
    reads: AtomicU64,
    failed_reads: AtomicU64,
    /// The time from the end of a reader's last round to the end of one that failed, summed over the readers.
    unanswered_ms: AtomicU64,
    removes: AtomicU64,
    failed_removes: AtomicU64,
    stale: AtomicU64,
    longest_remove_ms: AtomicU64,
    /// Descriptions of the first violations.
    violations: Mutex<Vec<String>>,
    /// Descriptions of the first failed Removes.
    failed_remove_examples: Mutex<Vec<String>>,
    failed_read_examples: Mutex<Vec<String>>,
}

/// The result of a check.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// Reads that returned a value.
    pub reads: u64,
    /// Reads that failed, usually because the node could not be reached.
    pub failed_reads: u64,
    /// The share of the readers' time in which their Gets failed, from 0 to 1.
    pub unanswered_share: f64,
    /// Removes that succeeded.
    pub removes: u64,
    /// Removes that failed, or could not reach their node.
    pub failed_removes: u64,
    /// Reads below their floor.
    pub stale: u64,
    /// The longest Remove.
    pub longest_remove: Duration,
    /// Descriptions of the first violations.
    pub violations: Vec<String>,
    /// Descriptions of the first failed Removes.
    pub failed_remove_examples: Vec<String>,
    /// Descriptions of the first failed reads.
    pub failed_read_examples: Vec<String>,
    /// The duration of the check.
    pub took: Duration,
}

impl Check {
    /// Starts readers and removers at every node of `nodes`, for keys of the group `group`. If the source has tags,
    /// half of the keys are removed by tag, and the others by prefix.
    #[must_use]
    pub fn begin<A>(source: &CountingSource, nodes: &[A], group: &str, load: Workload) -> Self
    where
        A: Into<Address> + Clone,
    {
        Self::begin_where(source, nodes, group, load, |_, _| true)
    }

    /// Like [`Check::begin`], but reads a key only where `is_read_at(node, key)`. Each node needs at least one key.
    #[must_use]
    pub fn begin_where<A>(
        source: &CountingSource,
        nodes: &[A],
        group: &str,
        load: Workload,
        is_read_at: impl Fn(usize, usize) -> bool,
    ) -> Self
    where
        A: Into<Address> + Clone,
    {
        let nodes: Vec<Address> = nodes.iter().cloned().map(Into::into).collect();
        let floors = (0..load.keys).map(|_| AtomicU64::new(0)).collect();
        let shared = Arc::new(CheckState { floors, ..CheckState::default() });
        let mut threads = Vec::new();
        for key in 0..load.keys {
            for remover in 0..load.removers {
                let shared = Arc::clone(&shared);
                let source = source.clone();
                let group = group.to_owned();
                let nodes = nodes.clone();
                threads.push(thread::spawn(move || {
                    shared.remove(&source, &nodes, &group, (key, key + remover), load);
                }));
            }
        }
        for (node, address) in nodes.iter().enumerate() {
            for reader in 0..load.readers {
                let shared = Arc::clone(&shared);
                let group = group.to_owned();
                let address = address.clone();
                let keys: Vec<usize> = (0..load.keys).filter(|key| is_read_at(node, *key)).collect();
                threads.push(thread::spawn(move || {
                    shared.read(&address, &group, &keys, node + reader * 7, load);
                }));
            }
        }
        let removers = (load.keys * load.removers) as u64;
        let readers = nodes.len() * load.readers;
        Self { shared, threads, removers, readers, started: Instant::now() }
    }

    /// Successful Removes so far.
    #[must_use]
    pub fn removes(&self) -> u64 {
        self.shared.removes.load(Ordering::Relaxed)
    }

    /// Waits for enough successful Removes that some of them must have started after this call. Returns how long that
    /// took.
    ///
    /// # Errors
    /// When Removes do not succeed.
    pub fn wait_for_removes(&self) -> Result<Duration> {
        let started = Instant::now();
        let before = self.removes();
        wait::until("Removes to succeed", REMOVES_LIMIT, || {
            let now = self.removes() - before;
            ensure!(now > self.removers, "{now} did");
            Ok(started.elapsed())
        })
    }

    /// Stops the check.
    #[must_use]
    pub fn end(self) -> Verdict {
        self.shared.stopped.store(true, Ordering::Relaxed);
        for thread in self.threads {
            thread.join().ok();
        }
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let took = self.started.elapsed();
        let unanswered = Duration::from_millis(read(&self.shared.unanswered_ms));
        Verdict {
            reads: read(&self.shared.reads),
            failed_reads: read(&self.shared.failed_reads),
            unanswered_share: unanswered.div_duration_f64(took) / self.readers as f64,
            removes: read(&self.shared.removes),
            failed_removes: read(&self.shared.failed_removes),
            stale: read(&self.shared.stale),
            longest_remove: Duration::from_millis(read(&self.shared.longest_remove_ms)),
            violations: examples(&self.shared.violations),
            failed_remove_examples: examples(&self.shared.failed_remove_examples),
            failed_read_examples: examples(&self.shared.failed_read_examples),
            took,
        }
    }
}

impl CheckState {
    fn remove(
        &self,
        source: &CountingSource,
        nodes: &[Address],
        group: &str,
        (key, seed): (usize, usize),
        load: Workload,
    ) {
        let mut callers: Vec<Caller> = nodes.iter().cloned().map(Caller::of).collect();
        // A remover moves to the next node only after a failure, so one of a key's removers is always at a running
        // node.
        let name = format!("key-{key}");
        let mut at = seed % nodes.len();
        let collection = if source.has_tags() { ["prefixes", "tags"][key % 2] } else { "keys" };
        while !self.stopped.load(Ordering::Relaxed) {
            thread::sleep(load.pause);
            let counter = source.bump(&name);
            let started = Instant::now();
            let response = callers[at].call(
                "DELETE",
                &format!("/v1/groups/{group}/{collection}/{name}"),
                REMOVE_TIMEOUT,
            );
            if matches!(response, Ok((204, _))) {
                self.floors[key].fetch_max(counter, Ordering::SeqCst);
                self.removes.fetch_add(1, Ordering::Relaxed);
                self.longest_remove_ms.fetch_max(milliseconds_since(started), Ordering::Relaxed);
            } else {
                self.failed_removes.fetch_add(1, Ordering::Relaxed);
                let node = nodes[at].now();
                let took = started.elapsed();
                add_example(&self.failed_remove_examples, || {
                    format!("{name} at {node} after {took:.1?}: {}", describe(&response))
                });
                at = (at + 1) % callers.len();
                thread::sleep(RETRY_PAUSE);
            }
        }
    }

    fn read(&self, node: &Address, group: &str, keys: &[usize], seed: usize, load: Workload) {
        let mut caller = Caller::of(node.clone());
        let mut at = seed;
        let mut round = seed;
        while !self.stopped.load(Ordering::Relaxed) {
            let started = Instant::now();
            thread::sleep(load.pause);
            at = (at * 31 + 17) % 10_007;
            let key = keys[at % keys.len()];
            round += 1;
            let gets = if round.is_multiple_of(4) { load.burst } else { 1 };
            for _ in 0..gets {
                if !self.read_key(&mut caller, node, group, key) {
                    thread::sleep(RETRY_PAUSE);
                    self.unanswered_ms.fetch_add(milliseconds_since(started), Ordering::Relaxed);
                    break;
                }
            }
        }
    }

    /// Returns false if the Get has failed.
    fn read_key(&self, caller: &mut Caller, node: &Address, group: &str, key: usize) -> bool {
        let floor = self.floors[key].load(Ordering::SeqCst);
        match caller.call("GET", &format!("/v1/groups/{group}/keys/key-{key}"), GET_TIMEOUT) {
            Ok((200, body)) => {
                self.check_value(node, key, floor, &body);
                true
            }
            other => {
                self.failed_reads.fetch_add(1, Ordering::Relaxed);
                add_example(&self.failed_read_examples, || {
                    format!("at {}: {}", node.now(), describe(&other))
                });
                false
            }
        }
    }

    fn check_value(&self, node: &Address, key: usize, floor: u64, body: &str) {
        self.reads.fetch_add(1, Ordering::Relaxed);
        if body.parse::<u64>().is_ok_and(|value| value >= floor) {
            return;
        }
        self.stale.fetch_add(1, Ordering::Relaxed);
        let node = node.now();
        add_example(&self.violations, || {
            format!("{node} answered {body:?} for key-{key} whose floor was {floor}")
        });
    }
}

fn describe(response: &Result<(u16, String)>) -> String {
    match response {
        Ok((status, body)) => format!("{status} {}", body.trim_end()),
        Err(error) => format!("{error:#}"),
    }
}

fn milliseconds_since(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Adds an example, unless there are enough already.
fn add_example(examples: &Mutex<Vec<String>>, describe: impl FnOnce() -> String) {
    let mut examples = examples.lock().unwrap_or_else(PoisonError::into_inner);
    if examples.len() < MAX_EXAMPLES {
        examples.push(describe());
    }
}

fn examples(examples: &Mutex<Vec<String>>) -> Vec<String> {
    examples.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

impl Verdict {
    /// Fails the scenario if a read was stale, or if nothing was checked.
    ///
    /// # Errors
    /// With the first violations.
    pub fn ensure_none_stale(&self) -> Result<()> {
        ensure!(self.stale == 0, "{}: {:#?}", self.summary(), self.violations);
        ensure!(self.removes > 0 && self.reads > 0, "nothing was checked: {}", self.summary());
        Ok(())
    }

    /// Fails the scenario if Gets failed for more than a quarter of the readers' time.
    ///
    /// The share of the calls would depend on the host: on a slow one fewer Gets are answered per second, while a
    /// stopped node still refuses one after each pause.
    ///
    /// # Errors
    /// With the first failed Gets.
    pub fn ensure_most_answered(&self) -> Result<()> {
        ensure!(
            self.unanswered_share <= 0.25,
            "too few Gets were answered: {}: {:#?}",
            self.summary(),
            self.failed_read_examples
        );
        Ok(())
    }

    /// A one-line summary.
    #[must_use]
    pub fn summary(&self) -> String {
        let rate = self.removes as f64 / self.took.as_secs_f64();
        let why = if self.failed_remove_examples.is_empty() {
            String::new()
        } else {
            format!(" ({})", self.failed_remove_examples.join("; "))
        };
        format!(
            "{} Removes succeeded ({rate:.0}/s, longest {} ms), {} did not{why}; {} reads checked, {} unanswered ({:.0}% of the time); {} stale",
            format_count(self.removes),
            self.longest_remove.as_millis(),
            format_count(self.failed_removes),
            format_count(self.reads),
            format_count(self.failed_reads),
            self.unanswered_share * 100.0,
            self.stale
        )
    }
}
