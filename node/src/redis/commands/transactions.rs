//! Transaction commands: MULTI, EXEC, DISCARD, WATCH and UNWATCH.
//!
//! After WATCH, a transaction may use only the watched key, and runs as one atomic update of that key. Anything else is
//! rejected by EXEC rather than by WATCH: a client that pipelines both would otherwise write without the check.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::Either;
use groupcache_group::group::Update;
use groupcache_group::value::Entry;
use groupcache_member::ports::deadlines;

use crate::calls::CallError;
use crate::calls::incoming::BudgetExhausted;
use crate::redis::call::{Call, CallResult, CommandResult, RunWithKeys, Running, later};
use crate::redis::client::Client;
use crate::redis::commands::{Action, Command, MANY};
use crate::redis::keys::Keys;
use crate::redis::reply::Reply;
use crate::redis::request::Words;
use crate::redis::transaction::Execution;
use crate::redis::watch::{Draft, Watch, Watched};

/// Maximum number of commands of a transaction after WATCH. Other callers of the key wait while they run.
const MAX_COMMANDS: usize = 64;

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
        let failed = |error| Reply::error(format!("EXECABORT Transaction discarded: WATCH failed: {error}"));
        watch.add(read(&call, name).await.map_err(failed));
    }
    Ok(Reply::OK.into())
}

async fn read(call: &Call, name: &Bytes) -> Result<Watched, CallError> {
    let (group, key) = call.group_key(name)?;
    // Copied, because a slice would keep all of the received input in memory.
    let kept = (Arc::clone(&group), Bytes::copy_from_slice(&key));
    let read = |present: Option<&Entry>| (Update::Keep, Watched::new(kept.clone(), present));
    call.calls().update(&group, key, read, deadlines::deadline(None)).await
}

fn execute(client: &mut Client, call: &Call) -> Running {
    let (watched, commands) = match client.transactions.execute() {
        Execution::Reply(reply) => return Either::Left(Ok(reply.into())),
        Execution::Watched(watched, commands) => (watched, commands),
    };
    let steps = match steps(call, &watched, commands) {
        Ok(steps) => steps,
        Err(refused) => return Either::Left(Err(refused.into())),
    };
    if let Some(tracking) = &client.tracking {
        steps.iter().for_each(|step| tracking.note_reads(step.keys.of(&step.words)));
    }
    later(execute_watched(call.clone(), watched, steps))
}

/// A command of a transaction after WATCH.
struct QueuedCommand {
    run: RunWithKeys,
    keys: Keys,
    words: Words,
}

/// Checks that all commands use the watched key, and no other.
fn steps(call: &Call, watched: &Watched, commands: VecDeque<Words>) -> Result<Vec<QueuedCommand>, Reply> {
    let refused = |rule: &str| Reply::error(format!("EXECABORT Transaction discarded: after WATCH {rule}"));
    if commands.len() > MAX_COMMANDS {
        return Err(refused(&format!("it may have at most {MAX_COMMANDS} commands")));
    }
    let is_watched = |name: &Bytes| call.group_key(name).is_ok_and(|key| key == watched.key);
    let mut steps = Vec::new();
    for words in commands {
        let Command { action, keys, name, .. } = *Command::find(&words)?;
        match action {
            Action::Read(run) | Action::Write(run)
                if keys != Keys::Everything && keys.of(&words).all(is_watched) =>
            {
                steps.push(QueuedCommand { run, keys, words });
            }
            _ => {
                return Err(refused(&format!(
                    "each command must use the watched key and no other, unlike '{name}'"
                )));
            }
        }
    }
    Ok(steps)
}

async fn execute_watched(call: Call, watched: Watched, steps: Vec<QueuedCommand>) -> CallResult {
    let (calls, (group, key)) = (&call.connection.server.calls, &watched.key);
    let unknown = || CallError::UnknownGroup(group.to_string());
    let settings = calls.groups().get(&**group).ok_or_else(unknown)?.settings();
    let decide = |present: Option<&Entry>| {
        if !watched.is_unchanged(present) {
            return (Update::Keep, Ok(Reply::NilArray.into()));
        }
        let draft = Arc::new(Draft::new(present, Arc::clone(&settings), calls.now()));
        let result = run_on_draft(&call, group, &steps, &draft);
        (if result.is_ok() { draft.total() } else { Update::Keep }, result)
    };
    call.calls().update(group, key.clone(), decide, deadlines::deadline(None)).await?
}

/// Runs the commands, and gathers their replies. None of them waits, because a draft needs no other node.
fn run_on_draft(call: &Call, group: &str, steps: &[QueuedCommand], draft: &Arc<Draft>) -> CallResult {
    let (mut replies, mut copies, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut reservation = call.connection.unsent.buffer_reservation(group, usize::MAX);
    for QueuedCommand { run, words, .. } in steps {
        let result =
            match run(&Call { words: Arc::clone(words), draft: Some(Arc::clone(draft)), ..call.clone() }) {
                Either::Left(result) => Some(result),
                Either::Right(result) => result.now_or_never(),
            };
        let result =
            result.ok_or_else(|| Reply::error("EXECABORT Transaction discarded: a command has waited"))?;
        let result = result.unwrap_or_else(|failure| Reply::from(failure).into());
        bytes += result.bytes;
        if !reservation.grow(bytes) {
            return Err(BudgetExhausted.into());
        }
        replies.push(result.reply);
        copies.extend(result.copies);
    }
    Ok(CommandResult {
        reply: Reply::Array(replies),
        bytes,
        buffers: vec![reservation],
        permit: None,
        copies,
    })
}
