//! Concurrent Redis clients that record what they do to each key, for the linearizability check.

use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_history::check::check;
use groupcache_history::guarantee::Guarantee;
use groupcache_history::history::History;
use groupcache_history::operation::{Call, Operation, Outcome, Reply};
use groupcache_history::workload::Usage;

use crate::caller::Address;
use crate::key_value::GROUPS;
use crate::redis::Connection;
use crate::scenario::format_count;
use crate::wait;

/// The timeouts of the callers at each node. Some give up while a fault lasts.
const TIMEOUTS: [Duration; 4] =
    [Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(20), Duration::from_secs(20)];

/// All callers wake at multiples of this many milliseconds and choose the same key, so that their calls overlap.
const TICK: u64 = 10;

/// A copy of an entry expires later by its time in transit, which faults extend.
const EXPIRY_GRACE: Duration = Duration::from_secs(20);

/// The number of writes to each group that count as progress, and the timeout for them.
const PROGRESS_WRITES: usize = 50;
const PROGRESS_LIMIT: Duration = Duration::from_secs(60);

/// The number of violations that an error shows.
const SHOWN: usize = 3;

const COMPARE_AND_SET: &str =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('SET', KEYS[1], ARGV[2]) return 1";

/// The histories of all keys.
#[derive(Debug)]
pub struct Histories {
    started: Instant,
    ports: Vec<Address>,
    keys: Mutex<Keys>,
}

#[derive(Debug)]
struct Keys {
    /// Each key's group and history.
    all: Vec<(&'static str, History)>,
    /// The hot key of each group and usage.
    hot: Vec<(usize, Usage)>,
}

impl Histories {
    /// No calls yet. The clients will call these Redis ports.
    #[must_use]
    pub fn new(ports: Vec<impl Into<Address>>) -> Self {
        let ports = ports.into_iter().map(Into::into).collect();
        let kinds = GROUPS.iter().flat_map(|group| Usage::ALL.map(|usage| (*group, usage)));
        let (all, hot) = kinds
            .enumerate()
            .map(|(key, (group, usage))| ((group, History::default()), (key, usage)))
            .unzip();
        Self { started: Instant::now(), ports, keys: Mutex::new(Keys { all, hot }) }
    }

    /// The time by the clock of the histories.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Runs the clients while `faults` runs, and then reads every key at every node.
    ///
    /// # Errors
    /// When `faults` fails, or a key cannot be read afterwards.
    pub fn record<T>(&self, faults: impl FnOnce() -> Result<T>) -> Result<T> {
        let is_over = &AtomicBool::new(false);
        let result = thread::scope(|scope| {
            for (node, timeout) in
                (0..self.ports.len()).flat_map(|node| TIMEOUTS.map(|timeout| (node, timeout)))
            {
                scope.spawn(move || self.run_client(node, timeout, is_over));
            }
            let result = faults();
            is_over.store(true, Ordering::Relaxed);
            result
        })?;
        let limit = TIMEOUTS[3];
        let count = self.keys().all.len();
        let mut connections: Vec<Option<Connection>> = self.ports.iter().map(|_| None).collect();
        for (key, node) in (0..count).flat_map(|key| (0..self.ports.len()).map(move |node| (key, node))) {
            wait::until(&format!("a read of key-{key} at node {node}"), limit, || {
                let outcome = self.call(&mut connections[node], node, limit, |_| Some((key, Call::Get)));
                ensure!(matches!(outcome, Some(Outcome::Replied(_))), "{outcome:?}");
                Ok(())
            })?;
        }
        Ok(result)
    }

    /// Checks every history; returns a summary. The group with one copy may lose entries during `node_losses`.
    ///
    /// # Errors
    /// When a history violates P9.
    pub fn check(&self, node_losses: &[Range<Duration>]) -> Result<String> {
        let keys = self.keys();
        let violations = keys.all.iter().enumerate().filter_map(|(key, (group, history))| {
            let losses = if *group == GROUPS[0] { node_losses.to_vec() } else { Vec::new() };
            let guarantee =
                Guarantee { is_replicated: *group == GROUPS[2], losses, expiry_grace: EXPIRY_GRACE };
            Some(format!("{group}:key-{key}: {}", check(history.operations(), &guarantee).err()?))
        });
        let violations: Vec<String> = violations.take(SHOWN).collect();
        ensure!(violations.is_empty(), "P9 is violated; the first keys:\n{}", violations.join("\n"));
        let operations = keys.all.iter().flat_map(|(_, history)| history.operations());
        let (succeeded, failed): (Vec<&Operation>, Vec<&Operation>) =
            operations.partition(|it| it.reply().is_some());
        let [succeeded, failed] = [succeeded, failed].map(|calls| format_count(calls.len() as u64));
        Ok(format!(
            "{} keys with {succeeded} successful and {failed} failed calls satisfy P9",
            keys.all.len()
        ))
    }

    /// Waits for more successful writes to every group. A history of failed calls would pass any check.
    ///
    /// # Errors
    /// When they do not.
    pub fn wait_for_writes(&self) -> Result<()> {
        let since = self.now();
        wait::until("successful writes to every group", PROGRESS_LIMIT, || {
            let keys = self.keys();
            let counts = GROUPS.map(|group| {
                let operations =
                    keys.all.iter().filter(|key| key.0 == group).flat_map(|key| key.1.operations());
                operations
                    .filter(|it| it.called > since && it.call != Call::Get && it.reply().is_some())
                    .count()
            });
            ensure!(counts.iter().all(|count| *count >= PROGRESS_WRITES), "{counts:?} in {GROUPS:?}");
            Ok(())
        })
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run_client(&self, node: usize, timeout: Duration, is_over: &AtomicBool) {
        let mut connection = None;
        while !is_over.load(Ordering::Relaxed) {
            let tick = self.now().as_millis() as u64 / TICK + 1;
            thread::sleep(Duration::from_millis(tick * TICK).saturating_sub(self.now()));
            let outcome = self.call(&mut connection, node, timeout, |keys| keys.choose(tick));
            if outcome == Some(Outcome::Failed) {
                // Rejections are immediate, and each failed write weakens the check of its key.
                thread::sleep(TIMEOUTS[0]);
            }
        }
    }

    /// Makes and records a call; `None` if there is no connection, or nothing to call.
    fn call(
        &self,
        connection: &mut Option<Connection>,
        node: usize,
        timeout: Duration,
        choose: impl FnOnce(&mut Keys) -> Option<(usize, Call)>,
    ) -> Option<Outcome> {
        if connection.is_none() {
            *connection = Connection::open(self.ports[node].now(), timeout).ok();
        }
        let open = connection.as_mut()?;
        let mut keys = self.keys();
        let (key, call) = choose(&mut keys)?;
        let (group, history) = &mut keys.all[key];
        let words = command(&format!("{group}:key-{key}"), call);
        let index = history.begin(node, call, self.now());
        drop(keys);
        let outcome = match open.call(&words.iter().map(String::as_str).collect::<Vec<_>>()) {
            Ok(reply) if reply.starts_with('-') => Outcome::Failed,
            Ok(reply) => Outcome::Replied(parse(call, &reply)),
            Err(error) => {
                *connection = None;
                // A paused node reads the command when it resumes, and cannot know that the caller has left.
                let timed_out = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
                if timed_out { Outcome::Pending } else { Outcome::Failed }
            }
        };
        self.keys().all[key].1.end(index, outcome, self.now());
        Some(outcome)
    }
}

impl Keys {
    /// A call to the hot key of this tick. If that is busy, a read of any key, which may have been lost or come back.
    fn choose(&mut self, tick: u64) -> Option<(usize, Call)> {
        let random = |below: u64| RandomState::new().hash_one(tick) % below;
        let slot = tick as usize % self.hot.len();
        let (group, history) = &self.all[self.hot[slot].0];
        if history.is_full() {
            self.hot[slot].0 = self.all.len();
            self.all.push((*group, History::default()));
        }
        let (key, usage) = self.hot[slot];
        if !self.all[key].1.is_busy() {
            return Some((key, usage.next_call(&self.all[key].1, random)));
        }
        let key = random(self.all.len() as u64) as usize;
        (!self.all[key].1.is_busy() && random(4) == 0).then_some((key, Call::Get))
    }
}

fn command(key: &str, call: Call) -> Vec<String> {
    let ttl = |ttl: Option<Duration>| ttl.map(|ttl| format!("PX {}", ttl.as_millis())).unwrap_or_default();
    let text = match call {
        Call::Get => format!("GET {key}"),
        Call::Set(value, time) => format!("SET {key} {value} {}", ttl(time)),
        Call::SetIfAbsent(value, time) => format!("SET {key} {value} NX {}", ttl(time)),
        Call::CompareAndSet(expected, value) => {
            return ["EVAL", COMPARE_AND_SET, "1", key, &expected.to_string(), &value.to_string()]
                .map(Into::into)
                .into();
        }
        Call::Increment(amount) => format!("INCRBY {key} {amount}"),
        Call::Delete | Call::DeleteAndCount => format!("DEL {key}"),
        Call::GetAndDelete => format!("GETDEL {key}"),
        Call::Flush => "FLUSHDB".to_owned(),
    };
    text.split_whitespace().map(Into::into).collect()
}

/// An unexpected reply becomes a value that no call stores, so the check rejects it.
fn parse(call: Call, reply: &str) -> Reply {
    match (call, reply) {
        (Call::Set(..) | Call::Flush, "+OK") | (Call::Delete, ":0" | ":1") => Reply::Done,
        (Call::SetIfAbsent(..), "+OK" | "$-1") => Reply::Flag(reply == "+OK"),
        (Call::CompareAndSet(..) | Call::DeleteAndCount, ":0" | ":1") => Reply::Flag(reply == ":1"),
        (_, "$-1") => Reply::Value(None),
        _ => Reply::Value(Some(reply.trim_start_matches([':', '=']).parse().unwrap_or(-1))),
    }
}
