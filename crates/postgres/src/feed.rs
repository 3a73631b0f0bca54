//! A change feed: the transactions that commit in a database, as the entries that they make outdated.
//!
//! The server keeps the position of the reader in a replication slot, and only one reader can use it at a time.
//!
//! * `session`: the connection on which the server sends changes; `pgoutput` reads its messages.
//! * `rows`: from changed rows to keys, which [`changes`] collects.
//! * [`observer`]: an ordinary connection, which tells when queries see a change, and how far the slot is.
//! * [`setup`]: what is wrong with the settings of the server, and what to type.
//! * [`same_keys`]: whether the feed removes the keys that a query has.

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
use crate::feed::session::{Message, Session, cut_short};
use crate::server::Server;

pub mod changes;
pub mod observer;
mod pgoutput;
mod rows;
pub mod same_keys;
mod session;
pub mod setup;

/// The name of a slot that is being made is that of the final one with this.
pub(crate) const UNFINISHED: &str = "_new";

/// How long the server may take for an answer. A server that does not answer is not left otherwise, because its system
/// may still acknowledge what it receives.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Most memory for the keys of transactions that still run. With more, their groups count as a whole.
const MAX_RUNNING_BYTES: usize = 16 << 20;

/// The reader of a database's changes.
pub struct Reader {
    session: Session,
    tables: Vec<Table>,
    relations: Relations,
    /// The transaction that is being received.
    committed: Option<(u32, Changes)>,
    /// Transactions that are sent while they run, and the one that the next messages are about.
    running: HashMap<u32, Running>,
    stream: Option<u32>,
    /// The end of the last transaction that [`Reader::next`] has returned.
    returned: u64,
}

type Relations = HashMap<u32, Dependents>;

/// A transaction that still runs.
#[derive(Default)]
struct Running {
    changes: Changes,
    /// The tables as this transaction sees them.
    relations: Relations,
}

/// A transaction that has committed. It is sent before queries see it: see [`observer::Observer::seen`].
#[derive(Debug)]
pub struct Transaction {
    /// Its number at the server, without the epoch.
    pub number: u32,
    /// Its end in the server's log, for [`Reader::confirm`].
    pub end: u64,
    /// The entries that it makes outdated.
    pub changes: Changes,
}

/// A slot that is being made. The server forgets it together with the connection.
pub struct NewSlot {
    session: Session,
    name: String,
}

impl NewSlot {
    /// Begins to record changes. This waits for all transactions that have written something and still run.
    ///
    /// # Errors
    /// If the server does not allow it, or another process is making the slot.
    pub async fn create(server: &dyn Server, name: &str) -> Result<Self, Error> {
        let mut session = Session::open(server).await?;
        let create = format!("pg_create_logical_replication_slot('{name}{UNFINISHED}', 'pgoutput', true)");
        session.execute(&format!("select {create}")).await?;
        Ok(NewSlot { session, name: name.to_owned() })
    }

    /// Gives the slot its name, from when on other readers can continue at its position, and begins to read. The caller
    /// has emptied the groups meanwhile, because changes from before the slot are never sent. Not `stays`: the slot
    /// ends with this reader. `failover`: see [`Reader::resume`].
    ///
    /// # Errors
    /// If the server does not allow it.
    pub async fn start(
        self,
        settings: &ChangeFeed,
        stays: bool,
        failover: Option<bool>,
    ) -> Result<Reader, Error> {
        in_time(self.finish(settings, stays, failover)).await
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
        // The former slot of this name can be one that the server has given up.
        self.session.execute(&format!("{drop_slots} '{name}' and wal_status = 'lost'")).await?;
        let copy = format!("pg_copy_logical_replication_slot('{name}{UNFINISHED}', '{name}', {})", !stays);
        self.session.execute(&format!("select {copy}")).await?;
        self.session.execute(&format!("{drop_slots} '{name}{UNFINISHED}'")).await?;
        Reader::start(self.session, name, settings, failover).await
    }
}

impl Reader {
    /// Continues at the position of a slot. `failover`: whether standbys copy the slot from now on; `None`: as before.
    ///
    /// # Errors
    /// If the server does not allow it, or another process reads the slot.
    pub async fn resume(
        server: &dyn Server,
        slot: &str,
        settings: &ChangeFeed,
        failover: Option<bool>,
    ) -> Result<Self, Error> {
        in_time(async { Reader::start(Session::open(server).await?, slot, settings, failover).await }).await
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

    /// The next transaction that has outdated entries, in the order of their commits. May be dropped at any time. If
    /// not `reads`, this only keeps the connection alive.
    ///
    /// # Errors
    /// If the connection has ended.
    pub async fn next(&mut self, reads: bool) -> Result<Transaction, Error> {
        loop {
            match self.session.next(reads).await? {
                Message::Data { body, is_cut } => {
                    if let Some(transaction) = self.take(body, is_cut)? {
                        self.returned = transaction.end;
                        return Ok(transaction);
                    }
                }
                // Nothing is left to do for what was sent so far. So the server needs no log of it, although nothing
                // was changed in these tables.
                Message::Progress(position)
                    if self.committed.is_none() && self.session.confirmed() >= self.returned =>
                {
                    self.session.confirm(position);
                }
                Message::Progress(_) => {}
            }
        }
    }

    /// The numbers of the transactions that will empty groups once their end has arrived, each with these groups.
    #[must_use]
    pub fn pending_flushes(&self) -> Vec<(u32, Vec<Arc<str>>)> {
        let mut flushes = Vec::<(u32, Vec<_>)>::new();
        for (number, running) in &self.running {
            flushes.push((*number, running.changes.whole_groups().cloned().collect()));
        }
        flushes.retain(|(_, groups)| !groups.is_empty());
        flushes
    }

    /// Confirms all transactions up to this end: the server does not send them again.
    pub fn confirm(&mut self, end: u64) {
        self.session.confirm(end);
    }

    /// Deals with one message. Returns a transaction if it is complete.
    fn take(&mut self, body: Bytes, is_cut: bool) -> Result<Option<Transaction>, Error> {
        let in_stream = self.stream.is_some();
        if is_cut {
            // A row that is too large to be read.
            let relation = pgoutput::relation_of_row(body, in_stream).map_err(cut_short)?;
            self.with_table(relation, Dependents::add_all);
            return Ok(None);
        }
        match pgoutput::read(body, in_stream).map_err(cut_short)? {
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
            // The keys of a part that was rolled back stay. Removing them does no harm.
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

    /// Adds changes of a table to the transaction that the messages are about.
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
    /// `None` if it changes nothing here.
    fn new(number: u32, end: u64, changes: Changes) -> Option<Self> {
        (!changes.is_empty()).then_some(Transaction { number, end, changes })
    }
}

/// Fails if the server does not answer in time.
pub(crate) async fn in_time<T>(answer: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let no_answer = || Error::Disconnected(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs()));
    timeout(ANSWER_TIMEOUT, answer).await.unwrap_or_else(|_| Err(no_answer()))
}
