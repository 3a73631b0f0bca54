//! Commands between MULTI and EXEC. EXEC runs them in their order. Without WATCH, other clients may change keys in
//! between.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::redis::reply::Reply;
use crate::redis::request::Words;
use crate::redis::watch::{Watch, Watched};

/// The transactions of a client.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// Set between MULTI and EXEC.
    open: Option<Transaction>,
    /// The commands that run next.
    executing: VecDeque<Words>,
    /// The memory of all these commands.
    pub(super) bytes: usize,
    /// Set from WATCH until the next transaction ends.
    pub(super) watch: Option<Watch>,
}

/// What EXEC has to do.
pub(super) enum Execution {
    /// Send this reply. If it announces an array, the commands follow one by one.
    Reply(Reply),
    /// Run these commands as one, if the key was not changed.
    Watched(Watched, VecDeque<Words>),
}

/// The commands that a client has sent since MULTI.
#[derive(Debug, Default)]
struct Transaction {
    commands: VecDeque<Words>,
    /// True if one of them was rejected. Then EXEC runs none.
    is_invalid: bool,
}

/// The commands that are not queued, but run immediately.
const UNQUEUED_COMMANDS: [&str; 7] = ["exec", "discard", "multi", "watch", "quit", "reset", "hello"];

impl Transactions {
    /// True while the commands of a transaction run.
    pub(super) fn are_executing(&self) -> bool {
        !self.executing.is_empty()
    }

    /// Queues a command if the client has begun a transaction. `rejected`: why the command is invalid. Returns the
    /// reply, or `None` if the command runs immediately. All commands together may take `max_bytes`.
    pub(super) fn queue(
        &mut self,
        words: &Words,
        refused: Option<&Reply>,
        max_bytes: usize,
    ) -> Option<Reply> {
        let transaction = self.open.as_mut()?;
        if UNQUEUED_COMMANDS.iter().any(|name| words[0].eq_ignore_ascii_case(name.as_bytes())) {
            return None;
        }
        let too_large = (self.bytes + bytes_of(words) > max_bytes).then(|| {
            let most = max_bytes >> 20;
            Reply::Error(format!("ERR a transaction may take {most} MiB at this node: split it, or use a pipeline without MULTI"))
        });
        if let Some(refused) = refused.cloned().or(too_large) {
            (*transaction, self.bytes) = (Transaction { commands: VecDeque::new(), is_invalid: true }, 0);
            return Some(refused);
        }
        if !transaction.is_invalid {
            transaction.commands.push_back(Arc::clone(words));
            self.bytes += bytes_of(words);
        }
        Some(Reply::Simple("QUEUED"))
    }

    /// The next command of a transaction that runs.
    pub(super) fn next(&mut self) -> Option<Words> {
        let words = self.executing.pop_front()?;
        self.bytes -= bytes_of(&words);
        Some(words)
    }

    pub(super) fn begin(&mut self) -> Reply {
        if self.open.is_some() {
            return Reply::error("ERR MULTI calls can not be nested");
        }
        self.open = Some(Transaction::default());
        Reply::OK
    }

    /// Starts or continues a watch.
    pub(super) fn watch(&mut self) -> Result<Watch, Reply> {
        if self.open.is_some() {
            return Err(Reply::error("ERR WATCH inside MULTI is not allowed"));
        }
        Ok(self.watch.get_or_insert_default().clone())
    }

    pub(super) fn discard(&mut self) -> Reply {
        if self.open.is_none() {
            return Reply::error("ERR DISCARD without MULTI");
        }
        *self = Transactions::default();
        Reply::OK
    }

    /// Ends a transaction, and the watch before it.
    pub(super) fn execute(&mut self) -> Execution {
        let Some(Transaction { commands, is_invalid }) = self.open.take() else {
            return Execution::Reply(Reply::error("ERR EXEC without MULTI"));
        };
        let Transactions { watch, bytes, .. } = std::mem::take(self);
        Execution::Reply(match watch.and_then(|watch| watch.take()) {
            _ if is_invalid => Reply::error("EXECABORT Transaction discarded because of previous errors."),
            Some(Ok(watched)) => return Execution::Watched(watched, commands),
            Some(Err(refused)) => refused,
            None => {
                (self.executing, self.bytes) = (commands, bytes);
                Reply::ArrayOf(self.executing.len())
            }
        })
    }
}

/// The memory of a command. For short words that is mostly the list of them, and their framing in the input.
fn bytes_of(words: &Words) -> usize {
    const WORD_OVERHEAD: usize = 64;
    words.iter().map(|word| word.len() + WORD_OVERHEAD).sum()
}
