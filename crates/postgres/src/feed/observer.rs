//! An ordinary connection beside the feed: how far the slot is, and which transactions queries see.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, Statement};

use crate::connection::connect;
use crate::error::Error;
use crate::feed::{UNFINISHED, in_time};
use crate::server::Server;

/// How long [`Observer::running_ended`] waits before it asks again.
const PAUSE: Duration = Duration::from_millis(20);

/// The advice if the address leads to a server that only copies another one.
const REPLICA: &str =
    "it is a replica: the address of a database with a change feed must lead to the primary server";

/// The connection.
pub struct Observer {
    client: Client,
    /// The task that reads and writes. It ends with this set.
    _driver: JoinSet<()>,
}

/// How far a slot is. Positions are those in the server's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlotState {
    /// True if a reader can continue at its position.
    pub exists: bool,
    /// True if a process reads it, or is making it.
    pub is_in_use: bool,
    /// Everything before this was removed from the groups.
    pub confirmed: u64,
    /// The present end of the log.
    pub written: u64,
    /// True if it is a failover slot: standbys copy it, and a reader can continue there.
    pub fails_over: bool,
    /// Whether it should be one; `None` before PostgreSQL 17, which has none. It should only if commits wait for a
    /// standby. Otherwise a failover can lose commits whose rows are cached, and no change would remove them: then the
    /// slot must be lost, too, so that the groups are emptied.
    pub may_fail_over: Option<bool>,
}

/// The transactions that queries saw at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// All earlier ones have ended.
    first_running: u64,
    /// This one and all later ones had not ended.
    next: u64,
    running: Vec<u64>,
}

impl Observer {
    /// Connects and logs in.
    ///
    /// # Errors
    /// If the server cannot be reached, or refuses the login.
    pub async fn open(server: &dyn Server) -> Result<Self, Error> {
        let (client, driver) = in_time(connect(server)).await?;
        let mut tasks = JoinSet::new();
        // An error ends the connection, and then the query that waits for it, too.
        tasks.spawn(async move { drop(driver.await) });
        Ok(Observer { client, _driver: tasks })
    }

    /// The state of a slot.
    ///
    /// # Errors
    /// If the server does not answer, or is a replica.
    pub async fn slot(&self, name: &str) -> Result<SlotState, Error> {
        let query = "select slot_name::text, active, coalesce(wal_status = 'lost', false), \
            coalesce(confirmed_flush_lsn - '0/0', 0)::int8, \
            case when not pg_is_in_recovery() then (pg_current_wal_flush_lsn() - '0/0')::int8 end, \
            coalesce((to_jsonb(slot)->>'failover')::bool, false), \
            case when current_setting('server_version_num')::int >= 170000 \
            then current_setting('synchronous_standby_names') <> '' \
            and current_setting('synchronous_commit') not in ('off', 'local') end \
            from (select) here left join pg_replication_slots slot on slot_name::text = any($1)";
        let unfinished = format!("{name}{UNFINISHED}");
        let rows = self.query(query, &[name, &unfinished]).await?;
        let mut state = SlotState::default();
        for row in rows {
            let position = |column| row.try_get::<_, Option<i64>>(column);
            let Some(written) = position(4)? else { return Err(Error::Query(REPLICA.to_owned())) };
            (state.written, state.may_fail_over) = (written.unsigned_abs(), row.try_get(6)?);
            let Some(found) = row.try_get::<_, Option<&str>>(0)? else { continue };
            state.is_in_use |= row.try_get::<_, bool>(1)?;
            if found == name && !row.try_get::<_, bool>(2)? {
                (state.exists, state.confirmed) = (true, position(3)?.unwrap_or_default().unsigned_abs());
                state.fails_over = row.try_get(5)?;
            }
        }
        Ok(state)
    }

    /// The transactions that queries see from now on. A transaction that waits for a synchronous standby is sent to
    /// readers of a feed, but queries do not see it yet.
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn seen(&self) -> Result<Seen, Error> {
        let rows = self.query("select pg_current_snapshot()::text", &[]).await?;
        let text: &str = rows.first().map_or(Ok(""), |row| row.try_get(0))?;
        Seen::parse(text).ok_or_else(|| Error::Query(format!("pg_current_snapshot() is {text:?}")))
    }

    /// True if a transaction has committed, and queries see it. `number`: without the epoch.
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn has_committed(&self, number: u32) -> Result<bool, Error> {
        let seen = self.seen().await?;
        if !seen.has(number) {
            return Ok(false);
        }
        let number = seen.with_epoch(number).to_string();
        let rows = self.query("select pg_xact_status(($1)[1]::xid8)", &[&number]).await?;
        Ok(rows.first().map_or(Ok(None), |row| row.try_get(0))? == Some("committed"))
    }

    /// Waits until queries see the end of all transactions that run now.
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn running_ended(&self) -> Result<(), Error> {
        // The number of a transaction that begins and ends with this query.
        let rows = self.query("select pg_current_xact_id()::text::int8", &[]).await?;
        let number = rows.first().map_or(Ok(0), |row| row.try_get::<_, i64>(0))?.unsigned_abs();
        while self.seen().await?.first_running <= number {
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Drops the slots whose names begin like this, except one, and except those that a process reads.
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn drop_slots(&self, prefix: &str, except: &str) -> Result<(), Error> {
        let query = "select pg_drop_replication_slot(slot_name) from pg_replication_slots \
            where starts_with(slot_name, $1[1]) and slot_name <> $1[2] and not active";
        match self.query(query, &[prefix, except]).await {
            // Another node has just dropped a slot, or has begun to read it.
            Err(Error::Query(_) | Error::Unavailable(_)) => Ok(()),
            result => result.map(drop),
        }
    }

    /// The columns of a user's query; `None` if it is invalid, or one of its tables is locked. The feed must not wait
    /// for the end of a long `alter table`.
    pub(crate) async fn describe(&self, query: &str) -> Result<Option<Statement>, Error> {
        in_time(async {
            self.client.batch_execute("set lock_timeout = '10ms'").await?;
            let statement = self.client.prepare(query).await.ok();
            self.client.batch_execute("reset lock_timeout").await?;
            Ok(statement)
        })
        .await
    }

    /// The rows of a query with one parameter, an array of texts.
    pub(crate) async fn query(&self, query: &str, texts: &[&str]) -> Result<Vec<Row>, Error> {
        let parameter: &(dyn ToSql + Sync) = &texts;
        let parameters = [(parameter, Type::TEXT_ARRAY)];
        let parameters = if query.contains("$1") { &parameters[..] } else { &[] };
        in_time(async { Ok(self.client.query_typed(query, parameters).await?) }).await
    }
}

impl Seen {
    /// Reads the text of a snapshot: the first running transaction, the next one, and all that run in between.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(':');
        let mut number = || parts.next()?.parse().ok();
        let (first_running, next) = (number()?, number()?);
        let running = parts.next()?.split(',').filter(|number| !number.is_empty());
        Some(Seen { first_running, next, running: running.map(str::parse).collect::<Result<_, _>>().ok()? })
    }

    /// True if queries see the end of this transaction. `number`: without the epoch.
    #[must_use]
    pub fn has(&self, number: u32) -> bool {
        let number = self.with_epoch(number);
        number < self.first_running || (number < self.next && !self.running.contains(&number))
    }

    /// The nearest full number. Others differ by billions, which the server does not allow.
    fn with_epoch(&self, number: u32) -> u64 {
        let distance = number.wrapping_sub(self.next as u32).cast_signed();
        self.next.saturating_add_signed(distance.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_seen_once_it_is_not_in_the_snapshot_any_more() {
        let seen = |text: &str, number: u32| Seen::parse(text).unwrap().has(number);
        let numbers = [6, 7, 8, 9, 10, 11];
        assert_eq!(numbers.map(|number| seen("7:10:7,9", number)), [true, false, true, false, false, false]);
        assert_eq!(numbers.map(|number| seen("10:10:", number)), [true, true, true, true, false, false]);
        let epoch = 1u64 << 32;
        let text = format!("{}:{}:{}", epoch - 2, epoch + 2, epoch - 2);
        assert!(!seen(&text, u32::MAX - 1) && seen(&text, u32::MAX) && seen(&text, 1) && !seen(&text, 2));
        assert_eq!(Seen::parse("7:x:"), None);
    }
}
