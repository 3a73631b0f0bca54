//! A change feed: uses logical replication to map committed transactions to the cache entries that they invalidate.
//!
//! The server stores the reader's position in a replication slot, which only one reader can use at a time.
//!
//! * `session`: the replication connection. `pgoutput` parses its messages, and [`transactions`] assembles them.
//! * `rows`: maps changed rows to keys, which [`changes`] collects. [`sources`] tells which table a row belongs to.
//! * [`observer`]: a regular connection that checks transaction visibility and the slot's position.
//! * [`setup`]: inspects the server. `relations` reads the catalog, `table_setup` checks the tables, and `repair`
//!   suggests fixes. [`templates`] tells which keys the tables can produce.
//! * [`fingerprint`] and [`history`]: detect the changes of the catalog and of the server that the stream lacks.
//!   [`flush_marks`] lets one Flush for such a change serve all nodes.

use std::sync::Arc;
use std::time::Duration;

use groupcache_settings::change_feed::ChangeFeed;
use tokio::time::timeout;

use crate::error::Error;
use crate::feed::session::{Message, Session, truncated};
use crate::feed::sources::Sources;
use crate::feed::transactions::{Transaction, Transactions};
use crate::server::Server;

pub mod changes;
pub mod fingerprint;
pub mod flush_marks;
pub mod history;
pub mod observer;
// Public only for the fuzzer.
#[doc(hidden)]
pub mod pgoutput;
mod relations;
mod repair;
mod rows;
mod session;
pub mod setup;
pub mod sources;
mod table_setup;
pub mod templates;
pub mod transactions;

/// The maximum TTL of values whose changes a feed may miss.
pub const SHORT_TTL: Duration = Duration::from_secs(5);

/// The name suffix of a slot that is still being created.
pub(crate) const UNFINISHED: &str = "_new";

/// The timeout for a server response. TCP cannot detect a hung server, because its kernel may still acknowledge
/// packets.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The reader of a database's changes.
pub struct Reader {
    session: Session,
    transactions: Transactions,
    /// The end of the last transaction that [`Reader::next`] has returned.
    returned: u64,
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
        Ok(Reader { session, transactions: Transactions::default(), returned: 0 })
    }

    /// Sets the sources for the transactions that begin from now on.
    pub fn set_sources(&mut self, sources: Arc<Sources>) {
        self.transactions.sources = sources;
    }

    /// Returns the next transaction that changes published rows, in commit order. Cancel safe. If `reads` is false,
    /// only keeps the connection alive.
    ///
    /// # Errors
    /// Fails if the connection is closed.
    pub async fn next(&mut self, reads: bool) -> Result<Transaction, Error> {
        loop {
            match self.session.next(reads).await? {
                Message::Data { body, is_cut } => {
                    if let Some(transaction) = self.transactions.take(body, is_cut).map_err(truncated)? {
                        self.returned = transaction.end;
                        return Ok(transaction);
                    }
                }
                // Everything sent so far has been processed. Confirm it so that the server can recycle its WAL even
                // while these tables are idle.
                Message::Progress(position)
                    if !self.transactions.is_receiving() && self.session.confirmed() >= self.returned =>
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
        self.transactions.pending_flushes()
    }

    /// The memory of the transactions that have not been received completely.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.transactions.bytes()
    }

    /// Frees the keys of the in-progress transactions, which then flush their groups when they commit.
    pub fn shrink(&mut self) {
        self.transactions.shrink();
    }

    /// Confirms all transactions up to the LSN `end`, so that the server does not send them again.
    pub fn confirm(&mut self, end: u64) {
        self.session.confirm(end);
    }

    /// Moves the slot to the confirmed position, but no further than `limit`. That must be an end of the WAL at which
    /// [`SlotState::may_be_standby`](observer::SlotState::may_be_standby) was false, so that no commit is ever
    /// acknowledged because of this reader.
    pub fn advance_slot(&mut self, limit: u64) {
        self.session.advance_slot(limit);
    }
}

/// Applies the response timeout.
pub(crate) async fn with_timeout<T>(answer: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let no_answer = || Error::Disconnected(format!("no answer within {} s", RESPONSE_TIMEOUT.as_secs()));
    timeout(RESPONSE_TIMEOUT, answer).await.unwrap_or_else(|_| Err(no_answer()))
}
