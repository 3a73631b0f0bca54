//! The unanswered commands of one connection. They run concurrently, and their results are returned in order.
//!
//! Two commands with the same key never run at the same time, unless both only read it. Writes run one after the other,
//! so that they become visible in their order.

use std::collections::{HashMap, VecDeque};
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use ahash::RandomState;
use futures::StreamExt;
use futures::future::BoxFuture;
use groupcache_cluster::concurrent::Concurrent;
use groupcache_memory::working_memory::{Charge, MULTIPLEXED_CALL_BYTES, Purpose, WorkingMemory};
use groupcache_ports::outgoing::SMALL_BYTES;
use tokio::time::Instant;

use crate::redis::abandoned;
use crate::redis::call::{Call, CallResult, Failure, RunWithKeys};
use crate::redis::keys::{EVERYTHING, Keys};

/// Maximum number of commands in progress per client, and so the number of callers that can share a connection.
const MAX_COMMANDS: usize = 1024;

/// No further command of a client starts while its running ones have this size. Their reservation does not bound them,
/// because it may overdraw its budget.
const MAX_RUNNING_BYTES: usize = 2 << 20;

/// The memory of a command in the queue, and of its key in the table.
const ENTRY_BYTES: usize = size_of::<InProgress>() + size_of::<(u64, Uses)>();

/// Maximum number of bytes of small values that wait for the results of earlier commands. Large ones have memory of
/// their own.
const MAX_WAITING_BYTES: usize = 128 * SMALL_BYTES;

/// The commands of a connection that are not answered yet.
pub(super) struct Queue {
    commands: VecDeque<InProgress>,
    /// The number of the first command.
    first: u64,
    running: Concurrent<Numbered>,
    /// How the keys of these commands are used, by their hashes.
    keys: HashMap<u64, Uses, RandomState>,
    /// The number of running writes.
    pub(super) writes: usize,
    /// The size of the running commands.
    pub(super) running_bytes: usize,
    waiting_bytes: usize,
    /// The memory of the commands and their small results.
    charge: Charge,
    /// True once the client has given up.
    is_abandoned: bool,
    /// True while an earlier command waits for memory.
    drops_large_values: bool,
}

#[derive(Clone, Copy, Default)]
struct Uses {
    reads: u32,
    writes: u32,
}

struct InProgress {
    result: Option<CallResult>,
    run: Option<Started>,
    /// When it began to run; `None` if it had a result immediately.
    began: Option<Instant>,
}

/// A command that could not be answered immediately.
pub(super) struct Started {
    /// The handler with which to retry a read; `None` for a write, which is never retried.
    pub(super) read: Option<RunWithKeys>,
    pub(super) call: Call,
    /// Hashes of its keys.
    pub(super) keys: Vec<u64>,
    /// Set instead of `keys` for a read that is alone in the queue. Most clients wait for its reply, so no later
    /// command needs the hashes.
    pub(super) unhashed: Option<Keys>,
    /// The memory of its words.
    pub(super) bytes: usize,
}

impl Started {
    fn add_uses(&self, keys: &mut HashMap<u64, Uses, RandomState>) {
        for key in &self.keys {
            let uses = keys.entry(*key).or_default();
            *(if self.read.is_none() { &mut uses.writes } else { &mut uses.reads }) += 1;
        }
    }
}

/// A running command with its number.
struct Numbered {
    number: u64,
    result: BoxFuture<'static, CallResult>,
}

impl Future for Numbered {
    type Output = (u64, CallResult);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.result.as_mut().poll(cx).map(|result| (self.number, result))
    }
}

impl Queue {
    pub(super) fn new(budget: &WorkingMemory) -> Self {
        Queue {
            commands: VecDeque::new(),
            first: 0,
            running: Concurrent::default(),
            keys: HashMap::default(),
            writes: 0,
            running_bytes: 0,
            waiting_bytes: 0,
            charge: budget.charge(Purpose::Call),
            is_abandoned: false,
            drops_large_values: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// True if a read is running, which may take as long as a load.
    pub(super) fn has_running_reads(&self) -> bool {
        self.running.len() > self.writes
    }

    /// True if no more commands may be started now.
    pub(super) fn is_full(&self) -> bool {
        self.commands.len() >= MAX_COMMANDS
            || self.running_bytes >= MAX_RUNNING_BYTES
            || self.waiting_bytes >= MAX_WAITING_BYTES
            || !(self.is_empty() || self.charge.budget().allows_backlog())
    }

    /// Reserves memory for one more running command. False if there is none.
    pub(super) fn try_reserve(&mut self) -> bool {
        self.charge.try_resize(self.memory() + MULTIPLEXED_CALL_BYTES)
    }

    fn memory(&self) -> usize {
        let finished = self.commands.len() - self.running.len();
        self.running.len() * MULTIPLEXED_CALL_BYTES + finished * ENTRY_BYTES + self.waiting_bytes
    }

    /// The memory that [`Self::free_buffers`] would free.
    pub(super) fn spare_bytes(&self) -> usize {
        if self.is_empty() { self.commands.capacity() * ENTRY_BYTES } else { 0 }
    }

    /// Frees the memory of an empty queue.
    pub(super) fn free_buffers(&mut self) {
        if self.is_empty() {
            self.commands.shrink_to_fit();
            self.keys.shrink_to_fit();
        }
    }

    /// Hashes the keys of a read that has been alone so far. Call it before a further command starts.
    pub(super) fn hash_remaining_keys(&mut self) {
        if let Some(InProgress { run: Some(first), .. }) = self.commands.front_mut()
            && let Some(keys) = first.unhashed.take()
        {
            first.keys = first.call.key_hashes(keys);
            first.add_uses(&mut self.keys);
        }
    }

    /// True if an earlier command must end first.
    pub(super) fn blocks(&self, keys: &[u64], is_write: bool) -> bool {
        if self.keys.contains_key(&EVERYTHING) || (keys == [EVERYTHING] && !self.is_empty()) {
            return true;
        }
        let blocks = |uses: &Uses| uses.writes > 0 || (is_write && uses.reads > 0);
        keys.iter().any(|key| self.keys.get(key).is_some_and(blocks))
    }

    /// True if a command may have to wait for an earlier one because of its keys.
    pub(super) fn uses_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// How long the first command that had to run has gone without a reply.
    pub(super) fn longest_wait(&self) -> Duration {
        self.commands.iter().find_map(|command| command.began).map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// The number that the next command gets.
    pub(super) fn next_number(&self) -> u64 {
        self.first + self.commands.len() as u64
    }

    /// True if the result of the command with this number was not taken yet.
    pub(super) fn contains(&self, number: u64) -> bool {
        self.first <= number && number < self.next_number()
    }

    /// Adds a command that has a result.
    pub(super) fn push_result(&mut self, result: CallResult) {
        self.waiting_bytes += small_bytes(&result);
        self.commands.push_back(InProgress { result: Some(result), run: None, began: None });
        self.charge.resize(self.memory());
    }

    /// Adds a command that is running.
    pub(super) fn push_running(&mut self, command: Started, mut result: BoxFuture<'static, CallResult>) {
        if self.is_abandoned {
            result = abandoned::remainder(&command.call, result);
        }
        command.add_uses(&mut self.keys);
        self.writes += usize::from(command.read.is_none());
        self.running_bytes += command.bytes;
        self.running.push(Numbered { number: self.next_number(), result });
        self.commands.push_back(InProgress { result: None, run: Some(command), began: Some(Instant::now()) });
        self.charge.resize(self.memory());
    }

    /// Cancels the running commands and all later ones, except for what they remove. The client has given up.
    pub(super) fn abandon(&mut self) {
        if mem::replace(&mut self.is_abandoned, true) {
            return;
        }
        for mut running in self.running.take_all() {
            let command = &self.commands[(running.number - self.first) as usize];
            if let Some(started) = &command.run {
                running.result = abandoned::remainder(&started.call, running.result);
            }
            self.running.push(running);
        }
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.is_abandoned
    }

    /// Waits until a running command has a result; forever if none is running.
    pub(super) async fn next_result(&mut self) {
        let Some((number, result)) = self.running.next().await else { return std::future::pending().await };
        self.waiting_bytes += small_bytes(&result);
        let Some(command) = self.commands.get_mut((number - self.first) as usize) else { return };
        command.result = Some(result);
        let Some(started) = &command.run else { return };
        self.running_bytes -= started.bytes;
        self.writes -= usize::from(started.read.is_none());
        // A read may be repeated, so its keys must not change until its result is taken.
        if started.read.is_none()
            && let Some(started) = command.run.take()
        {
            self.release_keys(&started);
        }
        if self.drops_large_values {
            self.drop_large_values();
        }
    }

    /// The first command's result, if there is one. With it comes the command if it may have to run again.
    pub(super) fn pop(&mut self) -> Option<(CallResult, Option<Started>)> {
        let command = self.commands.pop_front_if(|command| command.result.is_some())?;
        self.first += 1;
        if let Some(started) = &command.run {
            self.release_keys(started);
        }
        let result = command.result?;
        self.waiting_bytes -= small_bytes(&result);
        self.charge.resize(self.memory());
        Some((result, command.run))
    }

    /// Begins or ends dropping the large values of reads, to free memory for an earlier command. They are repeated
    /// later.
    pub(super) fn set_drops_large_values(&mut self, drops: bool) {
        self.drops_large_values = drops;
        if drops {
            self.drop_large_values();
        }
    }

    fn drop_large_values(&mut self) {
        let reads = self.commands.iter_mut().filter(|command| command.run.is_some());
        for result in reads.filter_map(|command| command.result.as_mut()) {
            if let Ok(values) = result
                && !values.buffers.is_empty()
            {
                *result = Err(Failure::NoMemory(values.bytes));
            }
        }
    }

    fn release_keys(&mut self, command: &Started) {
        for key in &command.keys {
            if let Some(uses) = self.keys.get_mut(key) {
                *(if command.read.is_none() { &mut uses.writes } else { &mut uses.reads }) -= 1;
                if uses.reads + uses.writes == 0 {
                    self.keys.remove(key);
                }
            }
        }
    }
}

/// The size of a value in the result that has no memory of its own.
fn small_bytes(result: &CallResult) -> usize {
    result.as_ref().map_or(0, |result| if result.buffers.is_empty() { result.bytes } else { 0 })
}
