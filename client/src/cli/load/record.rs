//! Counts the results of Gets: one record per caller, added up at the end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;

use crate::cli::output::source_name;
use crate::client::Answer;
use crate::error::GetError;

/// Latencies are recorded with 1 % precision: a histogram then takes about 10 KiB, and each caller has one.
const DIGITS: u8 = 2;

/// The number of error messages that are kept as examples, one per kind.
const EXAMPLES: usize = 8;

/// The results of one caller, or of all callers together.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) found: u64,
    pub(crate) not_found: u64,
    pub(crate) sources: BTreeMap<&'static str, u64>,
    pub(crate) errors: BTreeMap<&'static str, u64>,
    pub(crate) examples: BTreeMap<&'static str, String>,
    /// Latencies of answered Gets, in microseconds.
    pub(crate) latencies: Histogram<u64>,
}

impl Record {
    pub(crate) fn new() -> anyhow::Result<Self> {
        Ok(Record {
            found: 0,
            not_found: 0,
            sources: BTreeMap::new(),
            errors: BTreeMap::new(),
            examples: BTreeMap::new(),
            latencies: Histogram::new(DIGITS)?,
        })
    }

    pub(crate) fn add_answer(&mut self, answer: &Result<Answer, GetError>, latency: Duration) {
        match answer {
            Ok(answer) => {
                *if answer.bytes.is_some() { &mut self.found } else { &mut self.not_found } += 1;
                *self.sources.entry(source_name(answer.source)).or_default() += 1;
                // The histogram grows as needed, so only a latency of centuries would be rejected.
                let _ = self.latencies.record(latency.as_micros() as u64);
            }
            Err(error) => {
                *self.errors.entry(error.kind()).or_default() += 1;
                if self.examples.len() < EXAMPLES {
                    self.examples.entry(error.kind()).or_insert_with(|| error.to_string());
                }
            }
        }
    }

    pub(crate) fn merge(&mut self, other: &Record) -> anyhow::Result<()> {
        self.found += other.found;
        self.not_found += other.not_found;
        for (name, count) in &other.sources {
            *self.sources.entry(name).or_default() += count;
        }
        for (name, count) in &other.errors {
            *self.errors.entry(name).or_default() += count;
        }
        for (name, example) in &other.examples {
            self.examples.entry(name).or_insert_with(|| example.clone());
        }
        self.latencies.add(&other.latencies)?;
        Ok(())
    }

    pub(crate) fn errors(&self) -> u64 {
        self.errors.values().sum()
    }

    pub(crate) fn gets(&self) -> u64 {
        self.found + self.not_found + self.errors()
    }
}

/// Counters for the progress line, updated while the callers run.
#[derive(Debug, Default)]
pub(crate) struct LiveCounters {
    gets: AtomicU64,
    errors: AtomicU64,
}

impl LiveCounters {
    pub(crate) fn count(&self, failed: bool) {
        self.gets.fetch_add(1, Ordering::Relaxed);
        if failed {
            self.errors.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The number of finished Gets, and how many of them failed.
    pub(crate) fn read(&self) -> (u64, u64) {
        (self.gets.load(Ordering::Relaxed), self.errors.load(Ordering::Relaxed))
    }
}
