//! A change feed: uses logical replication to map committed transactions to the cache entries that they invalidate.
//!
//! The server stores the reader's position in a replication slot, which only one reader can use at a time.
//!
//! * `session`: the replication connection. `pgoutput` parses its messages.
//! * `rows`: maps changed rows to keys, which [`changes`] collects.
//! * [`observer`]: a regular connection that checks transaction visibility and the slot's position.
//! * [`setup`]: validates the server's settings and suggests fixes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_settings::change_feed::{ChangeFeed, Table};
use tokio::time::timeout;

use crate::error::Error;
use crate::feed::changes::Changes;
use crate::feed::pgoutput::Output;
use crate::feed::rows::Dependents;
use crate::feed::session::{Message, Session, truncated};
use crate::server::Server;

pub mod changes;
pub mod observer;
mod pgoutput;
mod rows;
mod session;
pub mod setup;

/// The name suffix of a slot that is still being created.
pub(crate) const UNFINISHED: &str = "_new";

/// The timeout for a server response. TCP cannot detect a hung server, because its kernel may still acknowledge
/// packets.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The memory limit for the keys of in-progress transactions. Beyond it, their groups are flushed entirely.
const MAX_RUNNING_BYTES: usize = 16 << 20;

/// The reader of a database's changes.
pub struct Reader {
    session: Session,
    tables: Vec<Table>,
    relations: Relations,
    /// The transaction that is being received.
    committed: Option<(u32, Changes)>,
    /// Streamed in-progress transactions, and the one that the next messages belong to.
    running: HashMap<u32, Running>,
    stream: Option<u32>,
    /// The end of the last transaction that [`Reader::next`] has returned.
    returned: u64,
}

type Relations = HashMap<u32, Dependents>;

/// An in-progress transaction.
#[derive(Default)]
struct Running {
    changes: Changes,
    /// The tables as this transaction sees them.
    relations: Relations,
}

/// A committed transaction. It can arrive before it is visible to queries: see [`observer::Observer::seen`].
#[derive(Debug)]
pub struct Transaction {
    /// The transaction ID, without the epoch.
    pub number: u32,
    /// The end LSN, for [`Reader::confirm`].
    pub end: u64,
    /// The entries that it invalidates.
    pub changes: Changes,
}

/// A temporary slot, which the server drops when the connection closes.
pub struct NewSlot {
    session: Session,
    name: String,
}

impl NewSlot {
    /// Starts recording changes. Waits for all in-progress write transactions to finish.
    ///
    /// # Errors
    /// Fails if the server rejects the command, or another process is creating the slot.
    pub async fn create(server: &dyn Server, name: &str) -> Result<Self, Error> {
        let mut session = Session::open(server).await?;
        let create = format!("pg_create_logical_replication_slot('{name}{UNFINISHED}', 'pgoutput', true)");
        session.execute(&format!("select {create}")).await?;
        Ok(NewSlot { session, name: name.to_owned() })
    }

    /// Gives the slot its final name, so that other readers can resume from it, and starts reading. The caller must
    /// have flushed the groups, because changes that predate the slot are never sent.
    ///
    /// If `stays` is false, the slot is dropped with this reader. For `failover`, see [`Reader::resume`].
    ///
    /// # Errors
    /// Fails if the server rejects a command.
    pub async fn start(
        self,
        settings: &ChangeFeed,
        stays: bool,
        failover: Option<bool>,
    ) -> Result<Reader, Error> {
        with_timeout(self.finish(settings, stays, failover)).await
    }

    async fn finish(
        mut self,
        settings: &ChangeFeed,
        stays: bool,
        failover: Option<bool>,
    ) -> Result<Reader, Error> {
        let name = &self.name;
        let drop_slots =
            "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name =";
        // An invalidated slot with this name may still exist.
        self.session.execute(&format!("{drop_slots} '{name}' and wal_status = 'lost'")).await?;
        let copy = format!("pg_copy_logical_replication_slot('{name}{UNFINISHED}', '{name}', {})", !stays);
        self.session.execute(&format!("select {copy}")).await?;
        self.session.execute(&format!("{drop_slots} '{name}{UNFINISHED}'")).await?;
        Reader::start(self.session, name, settings, failover).await
    }
}

impl Reader {
    /// Resumes from a slot's position. `failover` sets whether the slot is synchronized to standbys; `None` leaves it
    /// unchanged.
    ///
    /// # Errors
    /// Fails if the server rejects a command, or another process is reading the slot.
    pub async fn resume(
        server: &dyn Server,
        slot: &str,
        settings: &ChangeFeed,
        failover: Option<bool>,
    ) -> Result<Self, Error> {
        with_timeout(async { Reader::start(Session::open(server).await?, slot, settings, failover).await })
            .await
    }

    async fn start(
        mut session: Session,
        slot: &str,
        settings: &ChangeFeed,
        failover: Option<bool>,
    ) -> Result<Self, Error> {
        if let Some(failover) = failover {
            session.execute(&format!("ALTER_REPLICATION_SLOT \"{slot}\" (FAILOVER {failover})")).await?;
        }
        session.start(slot, &settings.publication).await?;
        Ok(Reader {
            session,
            tables: settings.tables.clone(),
            relations: Relations::new(),
            committed: None,
            running: HashMap::new(),
            stream: None,
            returned: 0,
        })
    }

    /// Returns the next transaction that invalidates entries, in commit order. Cancel safe. If `reads` is false, only
    /// keeps the connection alive.
    ///
    /// # Errors
    /// Fails if the connection is closed.
    pub async fn next(&mut self, reads: bool) -> Result<Transaction, Error> {
        loop {
            match self.session.next(reads).await? {
                Message::Data { body, is_cut } => {
                    if let Some(transaction) = self.take(body, is_cut)? {
                        self.returned = transaction.end;
                        return Ok(transaction);
                    }
                }
                // Everything sent so far has been processed. Confirm it so that the server can recycle its WAL even
                // while these tables are idle.
                Message::Progress(position)
                    if self.committed.is_none() && self.session.confirmed() >= self.returned =>
                {
                    self.session.confirm(position);
                }
                Message::Progress(_) => {}
            }
        }
    }

    /// Returns the in-progress transactions that will flush groups when they commit, with those groups.
    #[must_use]
    pub fn pending_flushes(&self) -> Vec<(u32, Vec<Arc<str>>)> {
        let mut flushes = Vec::<(u32, Vec<_>)>::new();
        for (number, running) in &self.running {
            flushes.push((*number, running.changes.flushed_groups().cloned().collect()));
        }
        flushes.retain(|(_, groups)| !groups.is_empty());
        flushes
    }

    /// Confirms all transactions up to the LSN `end`, so that the server does not send them again.
    pub fn confirm(&mut self, end: u64) {
        self.session.confirm(end);
    }

    /// Processes one message, and returns the transaction that it completes, if any.
    fn take(&mut self, body: Bytes, is_cut: bool) -> Result<Option<Transaction>, Error> {
        let in_stream = self.stream.is_some();
        if is_cut {
            // A row that is too large to be read.
            let relation = pgoutput::relation_of_row(body, in_stream).map_err(truncated)?;
            self.with_table(relation, Dependents::add_all);
            return Ok(None);
        }
        match pgoutput::read(body, in_stream).map_err(truncated)? {
            Output::Begin { transaction } => self.committed = Some((transaction, Changes::default())),
            Output::Commit { end } => {
                let committed = self.committed.take();
                return Ok(committed.and_then(|(number, changes)| Transaction::new(number, end, changes)));
            }
            Output::StreamStart { transaction } => {
                self.stream = Some(transaction);
                self.running.entry(transaction).or_default();
            }
            Output::StreamStop => {
                self.stream = None;
                if self.running.values().map(|running| running.changes.size()).sum::<usize>()
                    > MAX_RUNNING_BYTES
                {
                    self.running.values_mut().for_each(|running| running.changes.shrink());
                }
            }
            Output::StreamCommit { transaction, end } => {
                let Running { changes, relations } = self.running.remove(&transaction).unwrap_or_default();
                self.relations.extend(relations);
                return Ok(Transaction::new(transaction, end, changes));
            }
            // Keys from an aborted subtransaction are kept, since invalidating them is harmless.
            Output::StreamAbort { transaction, part } if part == transaction => {
                self.running.remove(&transaction);
            }
            Output::Relation(relation) => {
                let dependents = Dependents::of(&relation, &self.tables);
                let running = self.stream.and_then(|transaction| self.running.get_mut(&transaction));
                let relations = running.map_or(&mut self.relations, |running| &mut running.relations);
                relations.insert(relation.id, dependents);
            }
            Output::Row { relation, row } => {
                self.with_table(relation, |dependents, changes| dependents.add_row(&row, changes));
            }
            Output::Truncate { relations } => {
                relations.into_iter().for_each(|relation| self.with_table(relation, Dependents::add_all));
            }
            Output::StreamAbort { .. } | Output::Other => {}
        }
        Ok(None)
    }

    /// Records changes to a table in the current transaction.
    fn with_table(&mut self, relation: u32, add: impl FnOnce(&Dependents, &mut Changes)) {
        let running = self.stream.and_then(|transaction| self.running.get_mut(&transaction));
        let (relations, changes) = match (running, &mut self.committed) {
            (Some(running), _) => (&running.relations, &mut running.changes),
            (None, Some((_, changes))) => (&self.relations, changes),
            (None, None) => return,
        };
        if let Some(dependents) = relations.get(&relation) {
            add(dependents, changes);
        }
    }
}

impl Transaction {
    /// Returns `None` if the transaction invalidates nothing.
    fn new(number: u32, end: u64, changes: Changes) -> Option<Self> {
        (!changes.is_empty()).then_some(Transaction { number, end, changes })
    }
}

/// Applies the response timeout.
pub(crate) async fn with_timeout<T>(answer: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let no_answer = || Error::Disconnected(format!("no answer within {} s", RESPONSE_TIMEOUT.as_secs()));
    timeout(RESPONSE_TIMEOUT, answer).await.unwrap_or_else(|_| Err(no_answer()))
}
