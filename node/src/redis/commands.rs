//! The command table. Each file in `commands/` holds part of it along with the handlers, so a new command is one row
//! and one function there.

mod connection;
mod decimal;
mod expiry;
pub(super) mod interpreter;
pub(super) mod keys;
mod keyspace;
mod scripts;
mod server;
mod shebang;
mod transactions;
mod updates;
mod values;

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::redis::RedisServer;
use crate::redis::call::{Call, CallResult, RunWithKeys, Running};
use crate::redis::client::Client;
use crate::redis::keys::Keys;
use crate::redis::reply::{Reply, SHOWN_BYTES, excerpt};
use crate::redis::request::Words;
use crate::redis::transaction::Transactions;
use crate::redis::watch::GroupKey;

/// All commands, the most frequent ones first.
const TABLE: [&[Command]; 9] = [
    values::COMMANDS,
    keys::COMMANDS,
    updates::COMMANDS,
    expiry::COMMANDS,
    keyspace::COMMANDS,
    transactions::COMMANDS,
    connection::COMMANDS,
    scripts::COMMANDS,
    server::COMMANDS,
];

/// No limit for the number of words, beyond that of `request`.
const MANY: usize = usize::MAX;

/// A longer PING or ECHO waits for earlier commands, because its reply is in no memory budget.
const MAX_QUEUED_ECHO_BYTES: usize = 64;

/// A supported command.
pub(super) struct Command {
    /// In lower case.
    name: &'static str,
    /// The allowed number of words, including the name.
    words: RangeInclusive<usize>,
    pub(super) keys: Keys,
    pub(super) action: Action,
}

/// What a command does.
#[derive(Clone, Copy)]
pub(super) enum Action {
    /// Reads keys, at the same time as other reads of the client.
    Read(RunWithKeys),
    /// Writes keys. Waits for the client's earlier writes, and for its reads of the same keys.
    Write(RunWithKeys),
    /// Uses the client's transaction and its key. Counts as a write of all keys.
    Transaction(RunTransaction),
    /// Uses only its arguments, so it may be part of a script or an atomic transaction.
    Plain(fn(&[Bytes]) -> Reply),
    /// Uses no keys.
    Connection(RunForClient),
    /// Uses no keys, and is allowed before authentication.
    WithoutToken(RunForClient),
}

pub(super) type RunTransaction = fn(&mut Client, &Call) -> Running;
type RunForClient = fn(&mut Client, &RedisServer, &[Bytes]) -> Reply;

impl Command {
    const fn read(name: &'static str, words: RangeInclusive<usize>, keys: Keys, run: RunWithKeys) -> Command {
        Command { name, words, keys, action: Action::Read(run) }
    }

    const fn write(
        name: &'static str,
        words: RangeInclusive<usize>,
        keys: Keys,
        run: RunWithKeys,
    ) -> Command {
        Command { name, words, keys, action: Action::Write(run) }
    }

    const fn transaction(
        name: &'static str,
        words: RangeInclusive<usize>,
        keys: Keys,
        run: RunTransaction,
    ) -> Command {
        Command { name, words, keys, action: Action::Transaction(run) }
    }

    const fn plain(name: &'static str, words: RangeInclusive<usize>, run: fn(&[Bytes]) -> Reply) -> Command {
        Command { name, words, keys: Keys::None, action: Action::Plain(run) }
    }

    const fn connection(name: &'static str, words: RangeInclusive<usize>, run: RunForClient) -> Command {
        Command { name, words, keys: Keys::None, action: Action::Connection(run) }
    }

    const fn without_token(name: &'static str, words: RangeInclusive<usize>, run: RunForClient) -> Command {
        Command { name, words, keys: Keys::None, action: Action::WithoutToken(run) }
    }

    /// Looks up the command that `words` starts with.
    ///
    /// # Errors
    /// If the command is unknown, has the wrong number of arguments, or is a script with several keys.
    pub(super) fn find(words: &[Bytes]) -> Result<&'static Command, Reply> {
        let command = Command::named(&words[0]).ok_or_else(|| unknown(words))?;
        if !command.words.contains(&words.len()) {
            return Err(Reply::error(format!(
                "ERR wrong number of arguments for '{}' command",
                command.name
            )));
        }
        // Rejected as early as an unknown command, so that no part of its transaction runs.
        if command.keys == Keys::Script {
            scripts::check_key_count(words)?;
        }
        Ok(command)
    }

    /// True if the command reads the keys in its words and does nothing else.
    pub(super) fn only_reads_keys(&self) -> bool {
        matches!((self.action, self.keys), (Action::Read(_), Keys::First | Keys::All))
    }

    /// True for a command without keys that need not wait for the client's earlier reads. Client-side caches wrap each
    /// read in these: CLIENT CACHING or ECHO, MULTI, and EXEC.
    pub(super) fn runs_beside_reads(&self, words: &[Bytes], transactions: &Transactions) -> bool {
        let only_reads = |words: &Words| Command::named(&words[0]).is_some_and(Command::only_reads_keys);
        match self.name {
            "ping" | "echo" => words.iter().all(|word| word.len() <= MAX_QUEUED_ECHO_BYTES),
            "client" => words[1].eq_ignore_ascii_case(b"caching"),
            "multi" => true,
            "exec" => transactions.watch.is_none() && transactions.queued().all(only_reads),
            _ => false,
        }
    }

    /// True if the command needs nothing but its words and this key.
    fn stays_within(&self, call: &Call, key: Option<&GroupKey>, words: &[Bytes]) -> bool {
        match (self.action, self.keys) {
            (Action::Plain(_), _) => true,
            (_, Keys::None | Keys::Everything) => false,
            (Action::Read(_) | Action::Write(_), keys) => {
                keys.of(words).all(|name| call.group_key(name).is_ok_and(|used| Some(&used) == key))
            }
            _ => false,
        }
    }

    /// Runs a command that stays within the key of the call's draft.
    fn run_on_draft(&self, call: &Call, words: Words) -> CallResult {
        match self.action {
            Action::Plain(run) => Ok(run(&words).into()),
            Action::Read(run) | Action::Write(run) => call.run_on_draft(run, words),
            _ => Err(unknown(&words).into()),
        }
    }

    fn named(name: &[u8]) -> Option<&'static Command> {
        Command::all().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
    }

    fn all() -> impl Iterator<Item = &'static Command> {
        TABLE.into_iter().flatten()
    }
}

/// The error for an unknown command, which echoes its beginning as Redis does.
fn unknown(words: &[Bytes]) -> Reply {
    let mut args = String::new();
    let mut left = SHOWN_BYTES;
    for word in &words[1..] {
        let word = excerpt(&word[..word.len().min(left)]);
        left = left.saturating_sub(word.len());
        if left == 0 {
            break;
        }
        args.push_str(&format!("'{word}' "));
    }
    let name = excerpt(&words[0]);
    Reply::error(format!("ERR unknown command '{name}', with args beginning with: {args}"))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// Catches: a command that is shadowed by another of the same name, or never found because of its spelling.
    #[test]
    fn every_command_is_found_by_its_name() {
        let mut names = HashSet::new();
        for command in Command::all() {
            assert!(names.insert(command.name), "{} is listed twice", command.name);
            assert_eq!(command.name, command.name.to_ascii_lowercase());
            let least = if matches!(command.keys, Keys::None | Keys::Everything) { 1 } else { 2 };
            assert!(*command.words.start() >= least, "{} may come without its key", command.name);
        }
    }
}
