//! Lua scripts on at most one key: EVAL, EVALSHA, their read-only forms, and SCRIPT.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use groupcache_key_value::program::Program;
use groupcache_lua::{Abort, Limits, Value};

use crate::redis::atomic;
use crate::redis::call::{Call, CallResult, CommandResult, Failure, Running, later};
use crate::redis::commands::expiry::parse_integer;
use crate::redis::commands::{Action, Command, MANY, shebang};
use crate::redis::keys::Keys;
use crate::redis::program::{self, Task};
use crate::redis::reply::{Reply, excerpt};
use crate::redis::request::Words;
use crate::redis::watch::GroupKey;

pub(super) const COMMANDS: &[Command] = &[
    Command::write("evalsha", 3..=MANY, Keys::Script, |call| evaluate(call, cached(call), Mode::ReadWrite)),
    Command::write("eval", 3..=MANY, Keys::Script, |call| evaluate(call, sent(call), Mode::ReadWrite)),
    Command::read("evalsha_ro", 3..=MANY, Keys::Script, |call| evaluate(call, cached(call), Mode::ReadOnly)),
    Command::read("eval_ro", 3..=MANY, Keys::Script, |call| evaluate(call, sent(call), Mode::ReadOnly)),
    // Runs alone, so that a later EVALSHA or EVALSHA_RO waits for it.
    Command::write("script", 2..=MANY, Keys::Everything, |call| later(manage(call.clone()))),
];

/// Whether a script may write its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    ReadWrite,
    ReadOnly,
}

/// Compiling cannot be interrupted, and takes quadratic time at worst.
const MAX_SCRIPT_BYTES: usize = 32 << 10;
const MAX_QUICK_SCRIPT_BYTES: usize = 8 << 10;

/// The limits on a worker thread of the runtime. A script that exceeds them starts over with those below.
const QUICK: Limits = Limits { instructions: 10_000, cpu_time: Duration::from_millis(5), memory: 1 << 20 };
const MAX_INSTRUCTIONS: u64 = 1_000_000;
const MAX_CPU_TIME: Duration = Duration::from_millis(50);

/// Checks the number of keys of an EVAL or EVALSHA.
pub(super) fn check_key_count(words: &[Bytes]) -> Result<(), Reply> {
    Err(Reply::error(match parse_integer(&words[2])? {
        ..0 => "ERR Number of keys can't be negative",
        keys if keys > words.len() as i64 - 3 => "ERR Number of keys can't be greater than number of args",
        0 | 1 => return Ok(()),
        _ => "ERR a script may have only one key here, because keys have different owners",
    }))
}

fn check_length(script: &Bytes) -> Result<Bytes, Reply> {
    if script.len() > MAX_SCRIPT_BYTES {
        return Err(Reply::error(format!("ERR a script may be at most {} KiB long", MAX_SCRIPT_BYTES >> 10)));
    }
    Ok(script.clone())
}

/// The script that the command names by its hash.
fn cached(call: &Call) -> Result<Bytes, Reply> {
    let script = call.connection.server.scripts.get(&call.words[1]);
    script.ok_or_else(|| Reply::error("NOSCRIPT No matching script. Please use EVAL."))
}

/// The script in the command. It is cached for later ones.
fn sent(call: &Call) -> Result<Bytes, Reply> {
    check_length(&call.words[1]).inspect(|script| drop(call.connection.server.scripts.insert(script)))
}

/// SCRIPT.
async fn manage(call: Call) -> CallResult {
    let server = &call.connection.server;
    let is = |word: &Bytes, name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let reply = match &call.words[1..] {
        [load, script] if is(load, "load") => {
            let script = check_length(script)?;
            let scripts = Arc::clone(&server.scripts);
            let is_quick = script.len() <= MAX_QUICK_SCRIPT_BYTES;
            let load = move || {
                groupcache_lua::check_syntax(shebang::parse(&script)?.code)
                    .map_err(|abort| Reply::error(format!("ERR {abort}")))?;
                Ok(Reply::Bulk(scripts.insert(&script)).into())
            };
            return if is_quick { load() } else { server.slow_runs.run(load, call.deadline).await };
        }
        [exists, hashes @ ..] if is(exists, "exists") && !hashes.is_empty() => Reply::Array(
            hashes.iter().map(|hash| Reply::Integer(server.scripts.get(hash).is_some().into())).collect(),
        ),
        [flush, mode @ ..]
            if is(flush, "flush") && mode.iter().all(|mode| is(mode, "sync") || is(mode, "async")) =>
        {
            server.scripts.clear();
            Reply::OK
        }
        [kill] if is(kill, "kill") => Reply::error("NOTBUSY No scripts in execution right now."),
        _ => Reply::error(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Use LOAD, EXISTS or FLUSH.",
            excerpt(&call.words[1])
        )),
    };
    Ok(reply.into())
}

fn evaluate(call: &Call, script: Result<Bytes, Reply>, mode: Mode) -> Running {
    let key = Keys::Script.of(&call.words).next().map(|name| call.group_key(name)).transpose();
    match (script, key, &call.draft) {
        (Err(refused), ..) => Either::Left(Err(refused.into())),
        (_, Err(error), _) => Either::Left(Err(error.into())),
        // The rest of the transaction goes on if the script is stopped.
        (Ok(script), Ok(key), Some(draft)) => {
            Either::Left(draft.undo_on_error(|| run(call, &script, key, mode)))
        }
        (Ok(script), Ok(key), None) => {
            let program = key.as_ref().and_then(|(group, _)| {
                let words = with_text(&call.words, &script, mode)?;
                let program = call.program(group, Task::Command(program::slices(&words)))?;
                Some(Program { is_read_only: mode == Mode::ReadOnly, ..program })
            });
            later(atomic::run(call.clone(), key.clone(), program, move |call| {
                run(call, &script, key.clone(), mode)
            }))
        }
    }
}

/// A command of a transaction in a form that another node can run; `None` for a script that is unknown or long.
pub(super) fn self_contained(call: &Call, command: &Command, words: &Words) -> Option<Words> {
    if command.keys != Keys::Script {
        return Some(Arc::clone(words));
    }
    let call = Call { words: Arc::clone(words), ..call.clone() };
    let script = if matches!(command.name, "eval" | "eval_ro") { sent(&call) } else { cached(&call) };
    let mode = if matches!(command.action, Action::Read(_)) { Mode::ReadOnly } else { Mode::ReadWrite };
    with_text(words, &script.ok()?, mode)
}

/// The command as EVAL or EVAL_RO; `None` if the script is too long to be quick.
fn with_text(words: &[Bytes], script: &Bytes, mode: Mode) -> Option<Words> {
    if script.len() > MAX_QUICK_SCRIPT_BYTES {
        return None;
    }
    let name = Bytes::from(if mode == Mode::ReadOnly { "eval_ro" } else { "eval" });
    Some([name, script.clone()].into_iter().chain(words[2..].iter().cloned()).collect())
}

/// Runs a script on the draft of its key.
fn run(call: &Call, script: &[u8], key: Option<GroupKey>, mode: Mode) -> CallResult {
    let shebang::Body { code: script, writes } = shebang::parse(script)?;
    let mode = match (mode, writes) {
        (Mode::ReadOnly, Some(true)) => {
            return Err(
                Reply::error("ERR Can not execute a script with write flag using *_ro command.").into()
            );
        }
        (_, Some(false)) => Mode::ReadOnly,
        _ => mode,
    };
    let memory = call.connection.server.slow_runs.script_memory;
    let limits = match call.may_block {
        true => Limits { instructions: MAX_INSTRUCTIONS, cpu_time: MAX_CPU_TIME, memory },
        false if script.len() <= MAX_QUICK_SCRIPT_BYTES => QUICK,
        false => return Err(Failure::TooSlow),
    };
    let (keys, arguments) = call.words[3..].split_at(key.is_some().into());
    let group = key.as_ref().map_or("", |(group, _)| group);
    let mut reservation = call.connection.unsent.buffer_reservation(group, usize::MAX);
    let script_call = call.clone();
    let command = move |words| run_command(&script_call, key.as_ref(), mode, words);
    let value =
        groupcache_lua::run(script, keys, arguments, limits, command).map_err(|abort| match abort {
            abort if abort.is_over_limits() && !call.may_block => Failure::TooSlow,
            Abort::Syntax(_) => Reply::error(format!("ERR {abort}")).into(),
            abort => Reply::error(format!("ERR {abort}; the script has changed nothing")).into(),
        })?;
    let mut bytes = 0;
    let reply = to_reply(value, &mut bytes);
    if !reservation.grow(bytes) {
        return Err(Failure::NoMemory(bytes));
    }
    // A client may cache the reply of a script that only reads.
    let read = call.draft.as_ref().filter(|_| mode == Mode::ReadOnly).map(|draft| draft.answer());
    let copies = call.copies(keys.iter().zip(&read));
    Ok(CommandResult { bytes, buffers: vec![reservation], copies, ..reply.into() })
}

/// Serves `redis.call`. An `Err` stops the script: it was written for more than this port can do.
fn run_command(call: &Call, key: Option<&GroupKey>, mode: Mode, words: Vec<Bytes>) -> Result<Value, String> {
    let name = || excerpt(&words[0]).to_ascii_lowercase();
    let command = match Command::find(&words) {
        Ok(command) => command,
        Err(refused) if Command::named(&words[0]).is_some() => return Ok(to_value(refused)),
        // After "ERR unknown command", Redisson takes the EVAL itself for unknown, and retries forever.
        Err(_) => return Err(format!("the script calls '{}', which this server does not support", name())),
    };
    match (command.action, command.keys) {
        (Action::Plain(_), _) => {}
        (Action::Transaction(_), _) | (_, Keys::None | Keys::Everything | Keys::Script) => {
            return Err(format!("the script calls '{}', which is not allowed in scripts here", name()));
        }
        _ if !command.stays_within(call, key, &words) => {
            return Err(format!(
                "the script calls '{}' on another key, but may use only its declared key",
                name()
            ));
        }
        (Action::Write(_), _) if mode == Mode::ReadOnly => {
            return Ok(Value::Error("ERR Write commands are not allowed from read-only scripts.".to_owned()));
        }
        _ => {}
    }
    Ok(to_value(command.run_on_draft(call, words.into()).map_or_else(Reply::from, |result| result.reply)))
}

fn to_value(reply: Reply) -> Value {
    match reply {
        Reply::Simple(text) => Value::Status(text.to_owned()),
        Reply::Status(text) => Value::Status(text),
        Reply::Error(text) => Value::Error(text),
        Reply::Integer(number) => Value::Integer(number),
        Reply::Bulk(bytes) => Value::Bytes(bytes),
        Reply::Array(items) => Value::Array(items.into_iter().map(to_value).collect()),
        // The last four come only from commands that scripts cannot use, or not with a draft.
        Reply::Nil
        | Reply::NilArray
        | Reply::ArrayOf(_)
        | Reply::Encoded(_)
        | Reply::Map(_)
        | Reply::Push(_) => Value::Nil,
    }
}

/// Adds the memory of the reply to `bytes`.
fn to_reply(value: Value, bytes: &mut usize) -> Reply {
    let (reply, length) = match value {
        Value::Nil => (Reply::Nil, 0),
        Value::Integer(number) => (Reply::Integer(number), 0),
        Value::Bytes(value) => (Reply::Bulk(value.clone()), value.len()),
        Value::Status(text) => (Reply::Status(text.clone()), text.len()),
        Value::Error(text) => (Reply::Error(text.clone()), text.len()),
        Value::Array(items) => {
            (Reply::Array(items.into_iter().map(|item| to_reply(item, bytes)).collect()), 0)
        }
    };
    *bytes += size_of::<Reply>() + length;
    reply
}
