//! Runs a single client call and checks its result.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{GetError, Source};
use groupcache_cluster::selector::Selector;
use groupcache_store::value::{Key, Outcome};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::cancellation::Cancellation;
use crate::checker::{Floor, RECOVERY_TIME, RecordedAnswer, WriteRecord};
use crate::registers::WriteCall;
use crate::shared::Shared;
use crate::values;
use crate::workload::{CallSpec, Operation};

/// With at least this timeout, in milliseconds, a Remove can succeed although a node cannot be reached.
const ENOUGH_TIME: u64 = 20_000;

/// The connection of an application to a node.
pub trait Client: Send + Sync {
    /// Gets keys; returns one result for each.
    fn get(&self, keys: Vec<Key>, deadline: Instant) -> impl Future<Output = Vec<GetResult>> + Send;

    /// Removes keys.
    fn remove(&self, keys: Vec<Key>, deadline: Instant) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Removes the entries with certain tags or key prefixes.
    fn remove_matching(
        &self,
        selector: Selector,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Sets a key.
    fn set(
        &self,
        key: Key,
        value: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Gets a key, and fills it if it is missing and no other caller holds the fill lock. `value` returns the value and
    /// a guard, which is dropped once the value has been computed.
    fn fill(
        &self,
        key: Key,
        _value: impl FnOnce() -> (Bytes, FillGuard) + Send,
        deadline: Instant,
    ) -> impl Future<Output = GetResult> + Send {
        async move { self.get(vec![key], deadline).await.remove(0) }
    }

    /// Removes all keys.
    fn flush(&self, deadline: Instant) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// The result of a Get of one key.
pub type GetResult = Result<GetAnswer, Failure>;

/// The answer to a Get.
#[derive(Clone, Debug)]
pub struct GetAnswer {
    /// A value, or "no such key".
    pub outcome: Outcome,
    /// Where the node found it.
    pub source: Source,
    /// True if the answer may be stale, because the node had no lease and is configured to serve stale copies.
    pub may_be_stale: bool,
}

/// The error of a failed call.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The error message.
    pub message: String,
    /// True if the deadline has passed by the clock of the side that reports the error.
    pub timed_out: bool,
    /// True if the node may still be processing the call.
    pub may_still_run: bool,
}

/// A call in progress. Dropping it tells the checker that it has ended, even if it was cancelled.
#[derive(Debug)]
pub struct Call {
    /// What to call.
    pub spec: CallSpec,
    shared: Arc<Shared>,
    called_at: u64,
    /// True if the node was a member when it was called.
    at_member: bool,
    gets: Vec<PendingGet>,
    write: Option<PendingWrite>,
    /// Notified when the caller cancels.
    cancellation: Arc<Notify>,
}

impl Call {
    /// Starts a call. Its result is checked against the Removes that have succeeded so far. `member` and
    /// `serves_copies` describe the target node.
    #[must_use]
    pub fn begin(shared: &Arc<Shared>, spec: CallSpec, member: bool, serves_copies: bool) -> Self {
        let mut gets = Vec::new();
        let mut write = None;
        if matches!(spec.operation, Operation::Get | Operation::Fill) {
            gets.extend(spec.keys.iter().map(|key| PendingGet::begin(shared, *key)));
        } else {
            let enough_time = spec.timeout >= ENOUGH_TIME && member;
            write = Some(PendingWrite::begin(shared, &spec, enough_time, serves_copies));
        }
        shared.running_calls.fetch_add(1, Ordering::Relaxed);
        let called_at = shared.now();
        let shared = Arc::clone(shared);
        Call { spec, shared, called_at, at_member: member, gets, write, cancellation: Arc::default() }
    }

    /// The call's scheduled cancellation, if any.
    #[must_use]
    pub fn cancellation(&self) -> Option<Cancellation> {
        let writes = self.write.as_ref().map_or(&[][..], |write| &write.record.keys);
        let at = self.called_at + self.spec.cancels_after?;
        Some(Cancellation::new(at, self.spec.clone(), writes.to_vec(), self.cancellation.clone()))
    }

    /// Runs the call until it completes or is cancelled. The deadline is computed outside the future, because a frozen
    /// node polls the future late and must then see that the deadline has passed or the caller has cancelled.
    pub fn run(self, client: impl Client) -> impl Future<Output = ()> + Send {
        let deadline = Instant::now() + Duration::from_millis(self.spec.timeout);
        async move {
            let cancellation = self.cancellation.clone();
            let run = async {
                match self.spec.operation {
                    Operation::Get => self.get(&client, deadline).await,
                    Operation::Fill => self.fill(&client, deadline).await,
                    _ => self.write(&client, deadline).await,
                }
            };
            tokio::select! {
                biased;
                () = cancellation.notified() => {}
                () = run => {}
            }
        }
    }

    async fn get(self, client: &impl Client, deadline: Instant) {
        let keys = self.gets.iter().map(|get| self.shared.keys[get.key].clone()).collect();
        let results = client.get(keys, deadline).await;
        self.check_deadline("Get", deadline);
        for (get, result) in self.gets.iter().zip(results) {
            match result {
                Ok(answer) => self.check_answer(get, &answer),
                Err(failure) => self.check_failure(get, &failure, Instant::now() < deadline),
            }
        }
    }

    /// A Get that fills the key if it is missing.
    async fn fill(self, client: &impl Client, deadline: Instant) {
        let get = &self.gets[0];
        let key = get.key;
        let shared = self.shared.clone();
        let node = self.spec.node;
        let asked_at = shared.now();
        let value = move || {
            let now = shared.now();
            let counter = shared.database.lock().bump(key);
            let mut checker = shared.checker.lock();
            let steady = checker.steady_since.is_some_and(|since| since + RECOVERY_TIME < now);
            if !checker.registers.begin_fill(key, counter, asked_at, now) && steady {
                checker.report_violation(
                    now,
                    "P4",
                    format!("a caller at n{node} fills key-{key} while another caller does"),
                );
            }
            drop(checker);
            (Bytes::copy_from_slice(&counter.to_le_bytes()), FillGuard { shared, key, counter })
        };
        let result = client.fill(self.shared.keys[key].clone(), value, deadline).await;
        self.check_deadline("Get", deadline);
        match result {
            // This is the value that the caller itself has computed.
            Ok(answer) if answer.source == Source::Loader => {}
            Ok(answer) => self.check_answer(get, &answer),
            Err(failure) => self.check_failure(get, &failure, Instant::now() < deadline),
        }
    }

    /// Checks an answer from a key-value group: no later write may have replaced it.
    fn check_register(&self, get: &PendingGet, answer: &GetAnswer) {
        let value = match &answer.outcome {
            Outcome::Value(bytes) => Some(bytes.as_ref().try_into().map_or(u64::MAX, u64::from_le_bytes)),
            Outcome::NotFound => None,
        };
        let now = self.shared.now();
        let node = self.spec.node;
        let key = get.key;
        self.shared.note("got", node, key as u64, value.unwrap_or(0));
        let mut checker = self.shared.checker.lock();
        checker.stats.answered += 1;
        checker.stats.hits += u64::from(matches!(answer.source, Source::Main | Source::Hot));
        checker.stats.hot_hits += u64::from(answer.source == Source::Hot);
        let may_be_lost =
            value.is_none() && self.shared.plan.copies == Some(1) && !checker.stats.faults.is_empty();
        if let Some(violation) =
            checker.registers.violation(key, value, self.called_at).filter(|_| !may_be_lost)
        {
            let guarantee = if value.is_some() { "P1" } else { "lost" };
            checker.report_violation(
                now,
                guarantee,
                format!("n{node} answered {value:?} for key-{key}: {violation}"),
            );
        }
    }

    fn check_answer(&self, get: &PendingGet, answer: &GetAnswer) {
        if self.shared.plan.is_key_value {
            return self.check_register(get, answer);
        }
        let now = self.shared.now();
        let node = self.spec.node;
        let value = match &answer.outcome {
            Outcome::Value(bytes) => self.shared.counter_of(get.key, Some(bytes)),
            Outcome::NotFound => self.shared.counter_of(get.key, None),
        };
        self.shared.note("got", node, get.key as u64, value);
        let mut checker = self.shared.checker.lock();
        if let Some(answers) = &mut checker.answers {
            let is_found = answer.outcome != Outcome::NotFound;
            answers.push(RecordedAnswer { node, key: get.key, source: answer.source, is_found });
        }
        if answer.may_be_stale {
            checker.count_exempt_get(value, get.floor);
        } else {
            checker.check_get(now, node, get.key, value, get.floor, answer.source);
        }
        checker.stats.hits += u64::from(matches!(answer.source, Source::Main | Source::Hot));
        checker.stats.hot_hits += u64::from(answer.source == Source::Hot);
    }

    fn check_failure(&self, get: &PendingGet, failure: &Failure, before_deadline: bool) {
        let now = self.shared.now();
        let node = self.spec.node;
        let key = get.key;
        self.shared.note("got nothing", node, key as u64, failure.timed_out.into());
        let mut checker = self.shared.checker.lock();
        let message = &failure.message;
        if message.contains(GetError::LOST) {
            checker.report_violation(now, "flight", format!("a Get of key-{key} at n{node}: {message}"));
        }
        let steady = checker.steady_since.is_some_and(|since| since + RECOVERY_TIME < self.called_at);
        if before_deadline && !failure.timed_out && steady && self.at_member {
            checker.report_violation(
                now,
                "availability",
                format!("a Get of key-{key} at n{node} failed without a fault: {message}"),
            );
        }
    }

    async fn write(mut self, client: &impl Client, deadline: Instant) {
        let Some(mut write) = self.write.take() else { return };
        let (key, counter) = write.record.keys[0];
        let keys = || write.record.keys.iter().map(|(key, _)| self.shared.keys[*key].clone());
        let result = match self.spec.operation {
            Operation::Flush => client.flush(deadline).await,
            Operation::RemoveMatching(selection) => {
                client.remove_matching(selection.selector(), deadline).await
            }
            Operation::Set => {
                // Recorded here and not in `begin`: a frozen node receives the Set only now.
                self.shared.checker.lock().record_set(key, counter);
                let value = values::value(&self.shared.plan, key, counter);
                client.set(self.shared.keys[key].clone(), value, deadline).await
            }
            Operation::Remove | Operation::Get | Operation::Fill => {
                client.remove(keys().collect(), deadline).await
            }
        };
        let event = if result.is_ok() { "removed" } else { "failed to remove" };
        self.shared.note(event, self.spec.node, key as u64, counter);
        self.check_deadline("Remove", deadline);
        if !matches!(&result, Err(failure) if failure.may_still_run) {
            write.end(result.is_ok());
        }
    }

    /// P5: checks that a call has ended by its deadline. Calls at a node that was frozen or crashed meanwhile are
    /// exempt.
    fn check_deadline(&self, operation: &'static str, deadline: Instant) {
        let late = Instant::now().saturating_duration_since(deadline).as_millis();
        if self.shared.interrupted(self.spec.node) < self.called_at {
            let late = u64::try_from(late).unwrap_or(u64::MAX);
            self.shared.checker.lock().check_deadline(self.shared.now(), operation, self.spec.node, late);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.shared.running_calls.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A running Get of one key. The checker counts it until it is dropped.
#[derive(Debug)]
struct PendingGet {
    shared: Arc<Shared>,
    key: usize,
    floor: Floor,
}

impl PendingGet {
    fn begin(shared: &Arc<Shared>, key: usize) -> Self {
        let floor = shared.checker.lock().begin_get(key);
        PendingGet { shared: Arc::clone(shared), key, floor }
    }
}

impl Drop for PendingGet {
    fn drop(&mut self) {
        self.shared.checker.lock().end_get(self.key);
    }
}

/// Held while a caller computes the value for a fill.
#[derive(Debug)]
pub struct FillGuard {
    shared: Arc<Shared>,
    key: usize,
    counter: u64,
}

impl Drop for FillGuard {
    fn drop(&mut self) {
        self.shared.checker.lock().registers.end_fill(self.key, self.counter);
    }
}

/// A Remove, Set or Flush without a known result. If it is dropped before [`PendingWrite::end`], its result stays
/// unknown.
#[derive(Debug)]
struct PendingWrite {
    shared: Arc<Shared>,
    record: WriteRecord,
    timeout: u64,
    ended: bool,
}

impl PendingWrite {
    fn begin(shared: &Arc<Shared>, spec: &CallSpec, enough_time: bool, majority: bool) -> Self {
        let mut database = shared.database.lock();
        let keys: Vec<(usize, u64)> = spec.keys.iter().map(|key| (*key, database.bump(*key))).collect();
        drop(database);
        shared.note("removes", spec.node, keys[0].0 as u64, keys[0].1);
        let now = shared.now();
        let removes = spec.operation != Operation::Set;
        let ends_by = now + spec.timeout + shared.plan.window * 2;
        let call = WriteCall { node: spec.node, called_at: now, ends_by };
        for (key, counter) in &keys {
            shared.checker.lock().registers.begin_write(*key, *counter, removes, call);
        }
        let record = shared.checker.lock().begin_write(keys, enough_time, majority);
        PendingWrite { shared: Arc::clone(shared), record, timeout: spec.timeout, ended: false }
    }

    fn end(&mut self, succeeded: bool) {
        self.ended = true;
        let now = self.shared.now();
        let mut checker = self.shared.checker.lock();
        for (key, counter) in &self.record.keys {
            checker.registers.end_write(*key, *counter, succeeded, now);
        }
        checker.end_write(&self.record, Some(succeeded), now + self.shared.plan.window);
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        if !self.ended {
            // The node may continue until the deadline after its caller has cancelled. Without faults, its purges
            // finish within one window.
            let window = self.shared.plan.window;
            let mut checker = self.shared.checker.lock();
            let timeout = if checker.steady_since.is_some() { window } else { self.timeout };
            checker.end_write(&self.record, None, self.shared.now() + timeout + window);
        }
    }
}
