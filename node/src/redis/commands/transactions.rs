//! Transaction commands: MULTI, EXEC, DISCARD, WATCH and UNWATCH.
//!
//! A transaction on one key of a key-value group runs as one atomic update. Clients also use transactions as
//! pipelines, so one that only reads, or only overwrites, runs one command after the other. Any other is refused.
//!
//! After WATCH, a transaction may use only the watched key. Anything else is rejected by EXEC rather than by WATCH: a
//! client that pipelines both would otherwise write without the check.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::Either;
use groupcache_cluster::operation::Update;
use groupcache_key_value::program::{Decided, Program};
use groupcache_store::value::Entry;

use crate::calls::CallError;
use crate::calls::writes::{self, Writer};
use crate::redis::atomic;
use crate::redis::call::{Call, CallResult, CommandResult, Failure, Running, later};
use crate::redis::client::Client;
use crate::redis::commands::{Action, Command, MANY, scripts};
use crate::redis::keys::Keys;
use crate::redis::program::{self, Task};
use crate::redis::reply::{Reply, message_of};
use crate::redis::request::Words;
use crate::redis::transaction::Execution;
use crate::redis::watch::{GroupKey, KeyState, Watch, Watched};

/// How long the commands of an atomic transaction may run on a worker thread, and on a thread for blocking work.
const QUICK_TIME: Duration = Duration::from_millis(5);
const SLOW_TIME: Duration = Duration::from_secs(5);

/// A longer transaction is unlikely to be quick, so it is not sent to its key's primary.
const MAX_PROGRAM_STEPS: usize = 256;

pub(super) const COMMANDS: &[Command] = &[
    Command::connection("multi", 1..=1, |client, _, _| client.transactions.begin()),
    Command::connection("discard", 1..=1, |client, _, _| client.transactions.discard()),
    Command::transaction("exec", 1..=1, Keys::None, execute),
    Command::transaction("watch", 2..=MANY, Keys::All, |client, call| match client.transactions.watch() {
        Ok(watch) => later(begin_to_watch(watch, call.clone())),
        Err(refused) => Either::Left(Err(refused.into())),
    }),
    Command::connection("unwatch", 1..=1, |client, _, _| {
        client.transactions.watch = None;
        Reply::OK
    }),
];

async fn begin_to_watch(watch: Watch, call: Call) -> CallResult {
    // A second key is enough to reject the transaction.
    let first = &call.words[1];
    let second = call.words[2..].iter().find(|name| call.group_key(name).ok() != call.group_key(first).ok());
    for name in [first].into_iter().chain(second) {
        let failed = |error| {
            Reply::error(format!("EXECABORT Transaction discarded: WATCH failed: {}", message_of(&error)))
        };
        watch.add(read(&call, name).await.map_err(failed));
    }
    Ok(Reply::OK.into())
}

async fn read(call: &Call, name: &Bytes) -> Result<Watched, CallError> {
    let (group, key) = call.group_key(name)?;
    // Copied, because a slice would keep all of the received input in memory.
    let kept = (Arc::clone(&group), Bytes::copy_from_slice(&key));
    let program = call.program(&group, Task::Watch);
    let (group, key) = Writer::new(call.calls(), &group).updatable(key)?;
    let read = |present: Option<&Entry>| (Update::Keep, KeyState::of(present));
    let invalid = || CallError::Invalid("the key's primary has sent an invalid result".to_owned());
    let state = match writes::update(&group, key, program, read, call.deadline).await? {
        Decided::Here(state) => state,
        Decided::AtPrimary(output) => program::decode(&output).ok_or_else(invalid)?,
    };
    Ok(Watched { key: kept, state })
}

fn execute(client: &mut Client, call: &Call) -> Running {
    let Execution { watched, commands } = match client.transactions.end() {
        Ok(execution) => execution,
        Err(refused) => return Either::Left(Err(refused.into())),
    };
    let key = watched.as_ref().map(|watched| watched.key.clone()).or_else(|| first_key(call, &commands));
    let steps = key.as_ref().map(|key| steps(call, key, &commands));
    let (key, steps) = match (key, steps) {
        (Some(key), Some(Ok(steps))) => (key, steps),
        (_, Some(Err(refused))) if watched.is_some() => return Either::Left(Err(refused.into())),
        _ if is_pipeline(&commands) => {
            return Either::Left(Ok(client.transactions.run_one_by_one(commands).into()));
        }
        _ => return Either::Left(Err(not_atomic(call, &commands).into())),
    };
    if let Some(tracking) = client.tracking.as_ref().filter(|_| call.tracks) {
        steps
            .iter()
            .for_each(|(command, words)| tracking.note_reads(&call.tracked_names(command.keys.of(words))));
    }
    let group = Arc::clone(&key.0);
    let watched = watched.map(|watched| watched.state);
    let program = to_program(call, &group, watched, &steps);
    later(atomic::run(call.clone(), Some(key), program, move |call| run_steps(call, &group, watched, &steps)))
}

/// What a command does with its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyUse {
    Read,
    /// It sets a value or a TTL, or removes keys, whatever they hold.
    Overwrite,
    /// What it writes or returns depends on what the key holds.
    Update,
}

impl KeyUse {
    /// `None` for a command without keys.
    fn of(words: &[Bytes]) -> Option<Self> {
        let command = Command::find(words).ok()?;
        let is_condition =
            |word: &Bytes| ["nx", "xx", "get"].iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()));
        match command.name {
            "script" => None,
            _ if command.keys != Keys::Everything && command.keys.of(words).next().is_none() => None,
            _ if matches!(command.action, Action::Read(_)) => Some(KeyUse::Read),
            "set" if !words[3..].iter().any(is_condition) => Some(KeyUse::Overwrite),
            "expire" | "pexpire" | "expireat" | "pexpireat" if words.len() == 3 => Some(KeyUse::Overwrite),
            "setex" | "psetex" | "mset" | "persist" | "del" | "unlink" | "flushdb" | "flushall" => {
                Some(KeyUse::Overwrite)
            }
            _ => Some(KeyUse::Update),
        }
    }
}

/// True if the commands may run one by one, like the keys of an MGET or an MSET.
fn is_pipeline(commands: &VecDeque<Words>) -> bool {
    let mut uses = commands.iter().filter_map(|words| KeyUse::of(words));
    match uses.next() {
        None => true,
        Some(KeyUse::Update) => uses.next().is_none(),
        Some(first) => uses.all(|other| other == first),
    }
}

/// The error for a transaction that is neither atomic nor a pipeline. An invalid name may be the cause.
fn not_atomic(call: &Call, commands: &VecDeque<Words>) -> Reply {
    let names = commands.iter().filter_map(|words| Some(Command::find(words).ok()?.keys.of(words)));
    let reason = match names.flatten().find_map(|name| call.split_name(name).err()) {
        Some(error) => message_of(&error),
        None => "it cannot be atomic here; use one key of a key-value group, only reads, only unconditional writes, \
                 or a pipeline without MULTI"
            .to_owned(),
    };
    Reply::error(format!("EXECABORT Transaction discarded: {reason}"))
}

/// The transaction for the key's primary; `None` if it must run on this node.
fn to_program(call: &Call, group: &str, watched: Option<KeyState>, steps: &[Step]) -> Option<Program> {
    if steps.len() > MAX_PROGRAM_STEPS {
        return None;
    }
    let commands = steps.iter().map(|(command, words)| scripts::self_contained(call, command, words));
    let commands: Vec<Words> = commands.collect::<Option<_>>()?;
    let commands = commands.iter().map(|words| program::slices(words)).collect();
    let is_read_only = !steps.iter().any(|(command, _)| matches!(command.action, Action::Write(_)));
    Some(Program { is_read_only, ..call.program(group, Task::Transaction { watched, commands })? })
}

/// The first key of a transaction, if it is in a key-value group. `None` for a single command, which is atomic anyway.
fn first_key(call: &Call, commands: &VecDeque<Words>) -> Option<GroupKey> {
    let mut names = commands.iter().filter_map(|words| Command::find(words).ok()?.keys.of(words).next());
    let first = names.next()?;
    let _second = names.next()?;
    let (group, key) = call.group_key(first).ok()?;
    call.connection.server.calls.groups().get(&*group)?.is_key_value().then_some((group, key))
}

/// A command of an atomic transaction.
type Step = (&'static Command, Words);

/// Checks that the commands use no other key than this one.
pub(super) fn steps(call: &Call, key: &GroupKey, commands: &VecDeque<Words>) -> Result<Vec<Step>, Reply> {
    let mut steps = Vec::with_capacity(commands.len());
    for words in commands {
        let command = Command::find(words)?;
        if !command.stays_within(call, Some(key), words) {
            return Err(Reply::error(format!(
                "EXECABORT Transaction discarded: after WATCH each command must use the watched key and no other, unlike '{}'",
                command.name
            )));
        }
        steps.push((command, Arc::clone(words)));
    }
    Ok(steps)
}

/// Runs the commands on the draft, and gathers their replies, unless the key has changed since it was `watched`.
pub(super) fn run_steps(call: &Call, group: &str, watched: Option<KeyState>, steps: &[Step]) -> CallResult {
    let original = call.draft.as_ref().and_then(|draft| draft.original.as_ref());
    if watched.is_some_and(|watched| !watched.is_unchanged(original)) {
        return Ok(Reply::NilArray.into());
    }
    let mut replies = Vec::new();
    let mut copies = Vec::new();
    let mut bytes = 0;
    let max_bytes = call.connection.server.max_transaction_bytes;
    let mut reservation = call.connection.unsent.buffer_reservation(group, max_bytes);
    let end = Instant::now() + if call.may_block { SLOW_TIME } else { QUICK_TIME };
    for (command, words) in steps {
        if !replies.is_empty() && Instant::now() > end {
            return Err(Failure::TooSlow);
        }
        let result = match command.run_on_draft(call, Arc::clone(words)) {
            Err(Failure::TooSlow) => return Err(Failure::TooSlow),
            result => result.unwrap_or_else(|failure| Reply::from(failure).into()),
        };
        drop(result.buffers);
        bytes += result.bytes;
        if bytes > max_bytes {
            return Err(call.reply_too_large());
        }
        if !reservation.grow(bytes) {
            return Err(Failure::NoMemory(bytes));
        }
        replies.push(result.reply);
        copies.extend(result.copies);
    }
    Ok(CommandResult { bytes, buffers: vec![reservation], copies, ..Reply::Array(replies).into() })
}
