//! Concurrent Redis clients that record what they do to each key, for the linearizability check.

use std::io::ErrorKind;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_history::check::check;
use groupcache_history::guarantee::{Eviction, Guarantee};
use groupcache_history::operation::{Call, Operation, Outcome, Reply, Value};

use crate::caller::Address;
use crate::histories::keys::{Key, Keys};
use crate::key_value::{Copies, Fullness, Group};
use crate::redis::Connection;
use crate::scenario::format_count;
use crate::wait;

mod keys;

/// The timeouts of the callers at each node. Some give up while a fault lasts.
const TIMEOUTS: [Duration; 4] =
    [Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(20), Duration::from_secs(20)];

/// All callers wake at multiples of this many milliseconds and choose the same key, so that their calls overlap.
const TICK: u64 = 10;

/// A copy of an entry expires later by its time in transit, which faults extend.
const EXPIRY_GRACE: Duration = Duration::from_secs(20);

/// In this time the clients replace a small part of a full group, so older entries must make room.
const MIN_LIFETIME: Duration = Duration::from_millis(50);

/// Without faults, an eviction reaches all replicas in this time, even on a busy machine.
const REPLICATION_TIME: Duration = Duration::from_secs(2);

/// The number of writes to each group that count as progress, and the timeout for them.
const PROGRESS_WRITES: usize = 50;
const PROGRESS_LIMIT: Duration = Duration::from_secs(60);

/// The number of violations that an error shows.
const SHOWN: usize = 3;

const COMPARE_AND_SET: &str =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('SET', KEYS[1], ARGV[2]) return 1";

const COMPARE_AND_DELETE: &str =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('DEL', KEYS[1])";

/// Chooses the key and the call of a client for a tick.
type Choice = fn(&mut Keys, u64) -> Option<(usize, Call)>;

/// The histories of all keys.
#[derive(Debug)]
pub struct Histories {
    started: Instant,
    ports: Vec<Address>,
    groups: Vec<Group>,
    keys: Mutex<Keys>,
}

impl Histories {
    /// The `maxBytes` of a full group. The clients replace its entries every few seconds.
    pub const FULL_BYTES: usize = 1 << 20;

    /// No calls yet. The clients will call these Redis ports.
    #[must_use]
    pub fn new(ports: Vec<impl Into<Address>>) -> Self {
        Self::of_groups(ports, &Group::WITH_FREE_MEMORY)
    }

    /// Like [`Histories::new`], for these groups. The clients can fill those of up to [`Histories::FULL_BYTES`].
    #[must_use]
    pub fn of_groups(ports: Vec<impl Into<Address>>, groups: &[Group]) -> Self {
        let ports = ports.into_iter().map(Into::into).collect();
        Self { started: Instant::now(), ports, groups: groups.to_vec(), keys: Mutex::new(Keys::new(groups)) }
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
                scope.spawn(move || self.run_client(node, timeout, Keys::choose, is_over));
            }
            if self.groups.iter().any(|group| group.fullness != Fullness::Free) {
                for node in 0..self.ports.len() {
                    scope.spawn(move || self.run_client(node, TIMEOUTS[3], Keys::choose_page, is_over));
                }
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

    /// Checks every history; returns a summary. A group with one copy may lose entries during `node_losses`.
    ///
    /// # Errors
    /// When a history violates P9.
    pub fn check(&self, node_losses: &[Range<Duration>]) -> Result<String> {
        let keys = self.keys();
        let eviction = Eviction {
            min_lifetime: MIN_LIFETIME,
            replication_time: REPLICATION_TIME,
            faults: node_losses.to_vec(),
        };
        let violations = keys.all.iter().filter_map(|key| {
            let guarantee = Guarantee {
                is_replicated: key.group.copies == Copies::All,
                losses: if key.group.copies == Copies::One { node_losses.to_vec() } else { Vec::new() },
                expiry_grace: EXPIRY_GRACE,
                eviction: (key.group.fullness == Fullness::Evicting).then(|| eviction.clone()),
            };
            Some(format!("{}: {}", key.name, check(key.history.operations(), &guarantee).err()?))
        });
        let violations: Vec<String> = violations.take(SHOWN).collect();
        ensure!(violations.is_empty(), "P9 is violated; the first keys:\n{}", violations.join("\n"));
        let count = |counts: fn(&Operation) -> bool| {
            let operations = keys.all.iter().flat_map(|key| key.history.operations());
            format_count(operations.filter(|it| counts(it)).count() as u64)
        };
        Ok(format!(
            "{} keys with {} successful, {} refused and {} failed calls satisfy P9",
            keys.all.len(),
            count(|it| it.reply().is_some()),
            count(|it| it.outcome == Outcome::Refused),
            count(|it| matches!(it.outcome, Outcome::Failed | Outcome::Pending)),
        ))
    }

    /// True if the group has refused a write because it was full.
    #[must_use]
    pub fn has_refused(&self, group: Group) -> bool {
        self.keys().operations(group).any(|it| it.outcome == Outcome::Refused)
    }

    /// Waits for more successful writes to every group. A history of failed calls would pass any check.
    ///
    /// # Errors
    /// When they do not.
    pub fn wait_for_writes(&self) -> Result<()> {
        let since = self.now();
        wait::until("successful writes to every group", PROGRESS_LIMIT, || {
            let keys = self.keys();
            let is_progress =
                |it: &&Operation| it.called > since && it.call != Call::Get && it.reply().is_some();
            for group in &self.groups {
                let count = keys.operations(*group).filter(is_progress).count();
                ensure!(count >= PROGRESS_WRITES, "{count} in {}", group.name);
            }
            Ok(())
        })
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run_client(&self, node: usize, timeout: Duration, choose: Choice, is_over: &AtomicBool) {
        let mut connection = None;
        while !is_over.load(Ordering::Relaxed) {
            let tick = self.now().as_millis() as u64 / TICK + 1;
            thread::sleep(Duration::from_millis(tick * TICK).saturating_sub(self.now()));
            let outcome = self.call(&mut connection, node, timeout, |keys| choose(keys, tick));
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
        let words = command(&keys.all[key], call);
        let index = keys.all[key].history.begin(node, call, self.now());
        drop(keys);
        let outcome = match open.call(&words.iter().map(String::as_str).collect::<Vec<_>>()) {
            Ok(reply) if reply.starts_with("-OOM") => Outcome::Refused,
            Ok(reply) if reply.starts_with('-') => Outcome::Failed,
            Ok(reply) => Outcome::Replied(parse(call, &reply)),
            Err(error) => {
                *connection = None;
                // A paused node reads the command when it resumes, and cannot know that the caller has left.
                let timed_out = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
                if timed_out { Outcome::Pending } else { Outcome::Failed }
            }
        };
        self.keys().all[key].history.end(index, outcome, self.now());
        Some(outcome)
    }
}

fn command(key: &Key, call: Call) -> Vec<String> {
    let on_key = |command: &str, arguments: &[&str]| {
        [&[command, &key.name], arguments].concat().into_iter().map(Into::into).collect::<Vec<String>>()
    };
    let set = |value, condition: Option<&str>, ttl: Option<Duration>| {
        let mut words = on_key("SET", &[&key.encode(value)]);
        words.extend(condition.map(Into::into));
        words.extend(ttl.into_iter().flat_map(|ttl| ["PX".to_owned(), ttl.as_millis().to_string()]));
        words
    };
    let script = |script: &str, values: &[Value]| {
        let head = ["EVAL", script, "1", &key.name].map(str::to_owned);
        head.into_iter().chain(values.iter().map(|value| key.encode(*value))).collect()
    };
    match call {
        Call::Get => on_key("GET", &[]),
        Call::Set(value, ttl) => set(value, None, ttl),
        Call::SetIfAbsent(value, ttl) => set(value, Some("NX"), ttl),
        Call::SetIfPresent(value) => set(value, Some("XX"), None),
        Call::CompareAndSet(expected, value) => script(COMPARE_AND_SET, &[expected, value]),
        Call::CompareAndDelete(expected) => script(COMPARE_AND_DELETE, &[expected]),
        Call::Increment(amount) => on_key("INCRBY", &[&amount.to_string()]),
        Call::Expire(ttl) => on_key("PEXPIRE", &[&ttl.as_millis().to_string()]),
        Call::Delete | Call::DeleteAndCount => on_key("DEL", &[]),
        Call::GetAndDelete => on_key("GETDEL", &[]),
        Call::Flush => vec!["FLUSHDB".to_owned()],
    }
}

/// An unexpected reply becomes a value that no call stores, so the check rejects it.
fn parse(call: Call, reply: &str) -> Reply {
    match (call, reply) {
        (Call::Set(..) | Call::Flush, "+OK") | (Call::Delete, ":0" | ":1") => Reply::Done,
        (Call::SetIfAbsent(..) | Call::SetIfPresent(_), "+OK" | "$-1") => Reply::Flag(reply == "+OK"),
        (
            Call::CompareAndSet(..) | Call::CompareAndDelete(_) | Call::DeleteAndCount | Call::Expire(_),
            ":0" | ":1",
        ) => Reply::Flag(reply == ":1"),
        (_, "$-1") => Reply::Value(None),
        _ => Reply::Value(Some(number_in(reply).unwrap_or(-1))),
    }
}

/// The number in a reply, without the padding of a page.
fn number_in(reply: &str) -> Option<Value> {
    reply.trim_start_matches([':', '=']).split('.').next()?.parse().ok()
}
