//! Applications in several languages that write to every kind of group, and record what their clients return.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use groupcache_history::guarantee::Guarantee;
use groupcache_history::history::History;
use groupcache_history::operation::{Call, Outcome, Reply};
use groupcache_history::recorder::{Recorder, Started};
use serde_json::{Value, json};

use crate::contract::{Feature, Language};
use crate::driver::{self, ANSWER_LIMIT, Driver};
use crate::scenario::format_count;
use crate::wait;

/// The keys of each group that are in use at a time. Enough that every node owns some.
const SLOTS: usize = 6;

const CALL_PAUSE: Duration = Duration::from_millis(40);
const NEAR_BYTES: u64 = 1 << 20;
const TTL: Duration = Duration::from_millis(300);

/// A copy of an entry expires later by its time in transit, which faults extend.
const EXPIRY_GRACE: Duration = Duration::from_secs(20);

/// The number of successful writes to each group that count as progress.
const PROGRESS_WRITES: usize = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    ReadThrough,
    Owned,
    Replicated,
}

/// The applications of all groups.
pub struct ClientHistories {
    started: Instant,
    groups: Vec<RecordedGroup>,
    /// The calls that have failed, with their errors.
    failed_calls: Mutex<Vec<String>>,
}

struct RecordedGroup {
    name: &'static str,
    kind: Kind,
    /// One for each language that supports the kind.
    drivers: Vec<Driver>,
    recorder: Mutex<Recorder>,
}

impl ClientHistories {
    /// The configuration of nodes with the groups.
    #[must_use]
    pub fn configuration(bound_seconds: u64) -> Value {
        json!({
            "resources": {"limits": {"memory": "512Mi"}},
            "groups": [
                {"name": "loaded", "loader": "Caller", "nearCache": "Leased", "maxBytes": "16Mi"},
                {"name": "two", "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "16Mi"},
                {"name": "all", "mode": "Replicated", "eviction": "Allowed", "maxBytes": "16Mi"},
            ],
            "invalidation": {"stalenessBoundSeconds": bound_seconds},
        })
    }

    /// Starts the applications.
    ///
    /// # Errors
    /// When one does not connect.
    pub fn start(scenario: &str, addresses: &str, languages: &[Language]) -> Result<Self> {
        let mut groups = Vec::new();
        for (name, kind) in [("loaded", Kind::ReadThrough), ("two", Kind::Owned), ("all", Kind::Replicated)] {
            let mut drivers = Vec::new();
            for &language in languages {
                if kind != Kind::ReadThrough && !language.supports(Feature::KeyValue) {
                    continue;
                }
                // So every value comes from a Set.
                let source = driver::source(|_| "missing".to_owned());
                let log = format!("{scenario}-{name}");
                drivers.push(Driver::start_for(name, &log, language, addresses, NEAR_BYTES, source)?);
            }
            if !drivers.is_empty() {
                groups.push(RecordedGroup {
                    name,
                    kind,
                    drivers,
                    recorder: Mutex::new(Recorder::new(SLOTS)),
                });
            }
        }
        Ok(ClientHistories { started: Instant::now(), groups, failed_calls: Mutex::default() })
    }

    /// Makes calls while `faults` runs, and then reads every key once more.
    ///
    /// # Errors
    /// When `faults` fails, or a key cannot be read afterwards.
    pub fn record(&self, faults: impl FnOnce() -> Result<()>) -> Result<()> {
        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            for group in &self.groups {
                for client in 0..group.drivers.len() {
                    for slot in 0..SLOTS {
                        scope.spawn(move || self.run_caller(group, client, slot, is_over));
                    }
                }
            }
            let result = self.wait_for_writes().and_then(|()| faults());
            is_over.store(true, Ordering::Relaxed);
            result
        })?;
        for group in &self.groups {
            let keys = lock(&group.recorder).keys();
            for key in 0..keys {
                wait::until(&format!("a read of key-{key} in {}", group.name), ANSWER_LIMIT, || {
                    let started = lock(&group.recorder).begin_read(key, 0, self.started.elapsed());
                    self.call(group, 0, started)
                })?;
            }
        }
        Ok(())
    }

    /// Waits for more successful writes of every client. A history of failed calls would pass any check.
    ///
    /// # Errors
    /// When there are none.
    pub fn wait_for_writes(&self) -> Result<()> {
        let since = self.started.elapsed();
        wait::until("successful writes of every client", 2 * ANSWER_LIMIT, || {
            for group in &self.groups {
                let mut counts = vec![0; group.drivers.len()];
                for operation in lock(&group.recorder).operations() {
                    if operation.called > since && operation.call != Call::Get && operation.reply().is_some()
                    {
                        counts[operation.node] += 1;
                    }
                }
                ensure!(counts.iter().all(|count| *count >= PROGRESS_WRITES), "{counts:?} in {}", group.name);
            }
            Ok(())
        })
    }

    /// The calls that have failed, with their errors.
    #[must_use]
    pub fn failed_calls(&self) -> Vec<String> {
        lock(&self.failed_calls).clone()
    }

    /// Checks every history; returns a summary.
    ///
    /// # Errors
    /// When a history violates P3 or P9.
    pub fn check(&self) -> Result<String> {
        let mut calls = 0;
        for group in &self.groups {
            // A read-through group may drop any value, and its reads are ordered only after writes that have ended.
            let losses =
                if group.kind == Kind::ReadThrough { Some(Duration::ZERO..Duration::MAX) } else { None };
            let guarantee = Guarantee {
                is_replicated: group.kind != Kind::Owned,
                losses: losses.into_iter().collect(),
                expiry_grace: EXPIRY_GRACE,
                ..Guarantee::default()
            };
            let recorder = lock(&group.recorder);
            if let Some((key, violation)) = recorder.first_violation(&guarantee) {
                let languages: Vec<Language> = group.drivers.iter().map(|driver| driver.language).collect();
                bail!("key-{key} of the group {}, with clients {languages:?}: {violation}", group.name);
            }
            calls += recorder.operations().count() as u64;
        }
        let failed = lock(&self.failed_calls).len();
        Ok(format!("{} calls satisfy P3 and P9; {failed} failed", format_count(calls)))
    }

    fn run_caller(&self, group: &RecordedGroup, client: usize, slot: usize, is_over: &AtomicBool) {
        // Callers start at different places in the cycle of calls.
        let mut turn = slot + 3 * client;
        while !is_over.load(Ordering::Relaxed) {
            let mut recorder = lock(&group.recorder);
            let started =
                recorder.begin(slot, client, self.started.elapsed(), |history| group.choose(history, turn));
            drop(recorder);
            if let Some(started) = started
                && let Err(error) = self.call(group, client, started)
            {
                let language = group.drivers[client].language;
                let failure = format!("{} of {language:?} in {}: {error:#}", started.call, group.name);
                lock(&self.failed_calls).push(failure);
            }
            turn += 1;
            thread::sleep(CALL_PAUSE);
        }
    }

    fn call(&self, group: &RecordedGroup, client: usize, started: Started) -> Result<()> {
        let answer = group.drivers[client].run(&group.command(started));
        let outcome = match &answer {
            Ok(words) => Outcome::Replied(parse(started.call, words)),
            Err(_) => Outcome::Failed,
        };
        let mut recorder = lock(&group.recorder);
        recorder.end(started, outcome, self.started.elapsed());
        answer.map(drop)
    }
}

impl RecordedGroup {
    fn choose(&self, history: &History, turn: usize) -> Call {
        let value = history.new_value();
        match turn % 9 {
            0 | 2 => Call::Set(value, None),
            4 => Call::Set(value, Some(TTL)),
            6 if self.kind != Kind::ReadThrough => Call::Increment(value / 1000),
            7 => Call::Delete,
            _ => Call::Get,
        }
    }

    fn command(&self, Started { key, call, .. }: Started) -> String {
        match call {
            Call::Get if self.kind == Kind::ReadThrough => format!("get key-{key}"),
            Call::Get => format!("read key-{key}"),
            Call::Set(value, ttl) => format!("put key-{key} {value} {}", ttl.unwrap_or_default().as_millis()),
            Call::Increment(amount) => format!("add key-{key} {amount}"),
            Call::Delete => format!("remove key-{key}"),
            other => unreachable!("no caller chooses {other}"),
        }
    }
}

/// An unexpected answer becomes a value that no call stores, so the check rejects it.
fn parse(call: Call, words: &str) -> Reply {
    match (call, words) {
        (Call::Set(..) | Call::Delete, "") => Reply::Done,
        // Node.js has no "not found", so its getter gives the callers that wait for it an empty value.
        (_, "missing" | "=") => Reply::Value(None),
        _ => Reply::Value(Some(words.trim_start_matches('=').parse().unwrap_or(-1))),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
