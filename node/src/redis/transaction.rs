//! Collects the commands between MULTI and EXEC.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::redis::reply::Reply;
use crate::redis::request::{Words, bytes_of};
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

/// What EXEC has to run.
pub(super) struct Execution {
    /// The key that must not have changed.
    pub(super) watched: Option<Watched>,
    pub(super) commands: VecDeque<Words>,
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
    /// True between MULTI and EXEC.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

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

    /// The commands since MULTI.
    pub(super) fn queued(&self) -> impl Iterator<Item = &Words> {
        self.open.iter().flat_map(|transaction| &transaction.commands)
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
    pub(super) fn end(&mut self) -> Result<Execution, Reply> {
        let Transaction { commands, is_invalid } =
            self.open.take().ok_or_else(|| Reply::error("ERR EXEC without MULTI"))?;
        let watch = std::mem::take(self).watch;
        if is_invalid {
            return Err(Reply::error("EXECABORT Transaction discarded because of previous errors."));
        }
        Ok(Execution { watched: watch.and_then(|watch| watch.take()).transpose()?, commands })
    }

    /// Makes these the client's next commands. Returns the beginning of the array of their replies.
    pub(super) fn run_one_by_one(&mut self, commands: VecDeque<Words>) -> Reply {
        self.bytes = commands.iter().map(|words| bytes_of(words)).sum();
        self.executing = commands;
        Reply::ArrayOf(self.executing.len())
    }
}
