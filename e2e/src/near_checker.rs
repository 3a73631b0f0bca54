//! Checks P1 and P13: drivers read keys, mostly from their near caches, while others change and invalidate them.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::contract::Feature;
use crate::driver::{self, Driver, Load};
use crate::scenario::format_count;

/// The number of keys.
pub const KEYS: usize = 12;

/// The pause between the writes to the first key. Later keys have multiples, so that some copies get old.
const WRITE_PAUSE: Duration = Duration::from_millis(100);

/// A Set that takes longer may have been retried, and its first attempt can still arrive after the next write.
const SET_LIMIT: Duration = Duration::from_secs(1);

/// The source, and what reads must return. A value is the key's version, with `s` in front if it was Set.
#[derive(Debug, Default)]
pub struct NearChecker {
    versions: [AtomicU64; KEYS],
    /// The version at the last successful write.
    floors: [AtomicU64; KEYS],
    results: Mutex<Results>,
}

#[derive(Debug, Default)]
struct Results {
    reads: u64,
    failed_reads: u64,
    writes: u64,
    /// The keys and values of Sets that have no order with later writes.
    unordered_sets: HashSet<(usize, String)>,
    stale: Vec<String>,
}

impl NearChecker {
    /// The source for the drivers' getters.
    #[must_use]
    pub fn source(self: &Arc<Self>) -> Sender<Load> {
        let checker = self.clone();
        driver::source(move |key| match key.parse::<usize>() {
            Ok(key) => format!("={}", checker.versions[key].load(SeqCst)),
            Err(_) => "missing".to_owned(),
        })
    }

    /// Starts a checked read. It does not wait, so a client is also read while it is frozen or its misses hang.
    pub fn read(self: &Arc<Self>, reader: &Driver, name: String, key: usize) {
        let checker = self.clone();
        let floor = self.floors[key].load(SeqCst);
        reader.send_with(&format!("get {key:02}"), move |answer| {
            let mut results = checker.results();
            let Ok(value) = answer else {
                results.failed_reads += 1;
                return;
            };
            results.reads += 1;
            let is_fresh =
                value.trim_start_matches(['=', 's']).parse().is_ok_and(|version: u64| version >= floor);
            if !is_fresh && !results.unordered_sets.contains(&(key, value.clone())) {
                results.stale.push(format!("{name} read {key}{value} after the write of version {floor}"));
            }
        });
    }

    /// Changes one key again and again, and invalidates it in every way that the writer has.
    pub fn write_until(&self, is_over: &AtomicBool, writer: &Driver, key: usize) {
        let has_tags = writer.language.supports(Feature::Tags);
        let flushes = key == KEYS - 1 && writer.language.supports(Feature::Flush);
        while !is_over.load(SeqCst) {
            let version = self.versions[key].fetch_add(1, SeqCst) + 1;
            let command = match version % 4 {
                0 if flushes => "flush".to_owned(),
                0 if has_tags => format!("remove-prefix {key:02}"),
                2 => format!("set {key:02} s{version}"),
                3 if has_tags => format!("remove-tag tag-{key:02}"),
                _ => format!("remove {key:02}"),
            };
            let started = Instant::now();
            let result = writer.run(&command);
            if result.is_err() || started.elapsed() > SET_LIMIT {
                self.results().unordered_sets.insert((key, format!("=s{version}")));
            }
            if result.is_ok() {
                self.floors[key].store(version, SeqCst);
                self.results().writes += 1;
            }
            thread::sleep(WRITE_PAUSE * (key as u32 + 1));
        }
    }

    /// The number of successful writes.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.results().writes
    }

    /// A summary of the run.
    ///
    /// # Errors
    /// When a read was stale, or too many failed for the run to prove anything.
    pub fn verdict(&self) -> Result<String> {
        let Results { reads, failed_reads, writes, stale, .. } = &*self.results();
        ensure!(stale.is_empty(), "{} stale reads: {:#?}", stale.len(), &stale[..stale.len().min(10)]);
        ensure!(*reads > failed_reads * 4, "{failed_reads} reads failed, and {reads} were answered");
        let [reads, failed, writes] = [*reads, *failed_reads, *writes].map(format_count);
        Ok(format!("{writes} writes, {reads} checked reads, 0 stale, {failed} failed"))
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
