//! A regular connection alongside the feed, used to query the slot's position and transaction visibility.

use std::time::{Duration, SystemTime};

use tokio::time::sleep;
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

use crate::connection::{Connection, Limits};
use crate::error::Error;
use crate::feed::session::may_be_standby;
use crate::feed::{UNFINISHED, with_timeout};
use crate::identity::Identity;
use crate::server::Server;

/// The polling interval of [`Observer::running_ended`].
const PAUSE: Duration = Duration::from_millis(20);

/// The error message if the address points to a replica.
const REPLICA: &str =
    "it is a replica: the address of a database with a change feed must lead to the primary server";

/// The connection.
pub struct Observer {
    connection: Connection,
}

/// The state of a replication slot. Positions are LSNs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts of the server")]
pub struct SlotState {
    /// True if a reader can continue at its position.
    pub exists: bool,
    /// True if a process is reading or creating it.
    pub is_in_use: bool,
    /// The oldest WAL that it needs. Unlike `confirmed`, this is always saved, and never goes back in a restart.
    pub restart: u64,
    /// All changes before this position have been invalidated.
    pub confirmed: u64,
    /// The end of the WAL on disk, which is as far as a reader can get.
    pub written: u64,
    /// The end of the WAL in memory, which includes asynchronous commits.
    pub inserted: u64,
    /// True for a failover slot, which is synchronized to standbys so that a reader can resume there.
    pub fails_over: bool,
    /// Whether it should be a failover slot, or `None` before PostgreSQL 17, which has none. This requires synchronous
    /// replication. Otherwise a failover can lose commits whose rows are cached, and no change would invalidate them,
    /// so the slot must be lost too in order to trigger a flush.
    pub may_fail_over: Option<bool>,
    /// True if the server would accept the reader as a synchronous standby.
    pub may_be_standby: bool,
}

/// A server between its start and its stop. Positions are LSNs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// Which server it is.
    pub identity: Identity,
    /// The end of the WAL that it replayed, if it started after a crash or was promoted.
    pub recovered_to: Option<u64>,
    /// The position of the last shutdown. The next checkpoint overwrites it.
    pub shut_down_at: Option<u64>,
    /// When its statistics were last reset. A crash resets them, which still shows after a further restart.
    pub statistics_since: Option<SystemTime>,
}

/// A transaction snapshot, which determines the transactions visible to queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The snapshot's `xmin`: all earlier transactions have finished.
    first_running: u64,
    /// The snapshot's `xmax`: this and all later transactions had not finished.
    next: u64,
    running: Vec<u64>,
}

impl Observer {
    /// Connects and authenticates.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login.
    pub async fn open(server: &dyn Server) -> Result<Self, Error> {
        let observer = Observer { connection: with_timeout(Connection::open(server)).await? };
        // The planner overestimates recursive queries of the catalog, and would spend a second compiling them.
        observer.query("select set_config('jit', 'off', false)", &[]).await?;
        Ok(observer)
    }

    /// Identifies the server.
    ///
    /// # Errors
    /// Fails if the server does not respond or does not tell.
    pub async fn identity(&self) -> Result<Identity, Error> {
        with_timeout(Identity::of(&self.connection)).await
    }

    /// Tells how the server has started.
    ///
    /// # Errors
    /// Fails if the server does not respond or does not tell.
    pub async fn run(&self) -> Result<Run, Error> {
        // Only the checkpoint of a shutdown is its own redo point.
        let query = "select (pg_last_wal_replay_lsn() - '0/0')::int8, \
            case when checkpoint_lsn = redo_lsn then (redo_lsn - '0/0')::int8 end from pg_control_checkpoint()";
        let identity = self.identity().await?;
        let statistics_since = match self.row("select stats_reset from pg_stat_archiver", &[]).await {
            Err(Error::Query(_)) => None,
            row => row?.try_get(0)?,
        };
        let row = match self.row(query, &[]).await {
            // A managed service may withhold these functions. Every restart then flushes the groups.
            Err(Error::Query(_)) => {
                return Ok(Run { identity, recovered_to: None, shut_down_at: None, statistics_since });
            }
            row => row?,
        };
        Ok(Run {
            recovered_to: position(&row, 0)?,
            shut_down_at: position(&row, 1)?,
            identity,
            statistics_since,
        })
    }

    /// Makes the server write out the end of its WAL, by committing an empty transaction.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn flush_wal(&self) -> Result<(), Error> {
        self.query("select pg_current_xact_id()::text", &[]).await.map(drop)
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
            and current_setting('synchronous_commit') not in ('off', 'local') end, \
            coalesce(restart_lsn - '0/0', 0)::int8, current_setting('synchronous_standby_names'), \
            case when not pg_is_in_recovery() then (pg_current_wal_insert_lsn() - '0/0')::int8 end \
            from (select) here left join pg_replication_slots slot on slot_name::text = any($1)";
        let unfinished = format!("{name}{UNFINISHED}");
        let rows = self.query(query, &[name, &unfinished]).await?;
        let mut state = SlotState::default();
        for row in rows {
            let Some(written) = position(&row, 4)? else { return Err(Error::Query(REPLICA.to_owned())) };
            state.written = written;
            state.may_fail_over = row.try_get(6)?;
            state.inserted = position(&row, 9)?.unwrap_or_default();
            state.may_be_standby = may_be_standby(row.try_get(8)?);
            let Some(found) = row.try_get::<_, Option<&str>>(0)? else { continue };
            state.is_in_use |= row.try_get::<_, bool>(1)?;
            if found == name && !row.try_get::<_, bool>(2)? {
                state.exists = true;
                state.confirmed = position(&row, 3)?.unwrap_or_default();
                state.restart = position(&row, 7)?.unwrap_or_default();
                state.fails_over = row.try_get(5)?;
            }
        }
        Ok(state)
    }

    /// Takes a snapshot. A transaction that is waiting for a synchronous standby is already sent to the feed, but is
    /// not yet visible to queries.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn seen(&self) -> Result<Snapshot, Error> {
        let rows = self.query("select pg_current_snapshot()::text", &[]).await?;
        let text: &str = rows.first().map_or(Ok(""), |row| row.try_get(0))?;
        Snapshot::parse(text).ok_or_else(|| Error::Query(format!("pg_current_snapshot() is {text:?}")))
    }

    /// True if a transaction has committed and is visible. `number` is its ID without the epoch.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn has_committed(&self, number: u32) -> Result<bool, Error> {
        let seen = self.seen().await?;
        if !seen.has(number) {
            return Ok(false);
        }
        let number = seen.with_epoch(number).to_string();
        let rows = self.query("select pg_xact_status(($1)[1]::xid8)", &[&number]).await?;
        Ok(rows.first().map_or(Ok(None), |row| row.try_get(0))? == Some("committed"))
    }

    /// Waits until all transactions currently in progress have finished and are visible.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn running_ended(&self) -> Result<(), Error> {
        // Allocate a transaction ID that is higher than those in progress.
        let rows = self.query("select pg_current_xact_id()::text::int8", &[]).await?;
        let number = rows.first().map_or(Ok(0), |row| row.try_get::<_, i64>(0))?.unsigned_abs();
        while self.seen().await?.first_running <= number {
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Drops all inactive slots whose names start with `prefix`, other than `except`.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn drop_slots(&self, prefix: &str, except: &str) -> Result<(), Error> {
        let query = "select pg_drop_replication_slot(slot_name) from pg_replication_slots \
            where starts_with(slot_name, $1[1]) and slot_name <> $1[2] and not active";
        match self.query(query, &[prefix, except]).await {
            // Another node has just dropped a slot, or has begun to read it.
            Err(Error::Query(_) | Error::Unavailable(_)) => Ok(()),
            result => result.map(drop),
        }
    }

    /// See [`Connection::has_own_session`].
    pub(super) async fn has_own_session(&self) -> Result<bool, Error> {
        with_timeout(self.connection.has_own_session()).await
    }

    /// Like [`Observer::query`], for a query with one row.
    pub(crate) async fn row(&self, query: &str, texts: &[&str]) -> Result<Row, Error> {
        let row = self.query(query, texts).await?.pop();
        row.ok_or_else(|| Error::Query("the catalog changed while it was read".to_owned()))
    }

    /// Runs a query whose only parameter is a text array.
    pub(crate) async fn query(&self, query: &str, texts: &[&str]) -> Result<Vec<Row>, Error> {
        let parameter: &(dyn ToSql + Sync) = &texts;
        let parameters = [(parameter, Type::TEXT_ARRAY)];
        let parameters = if query.contains("$1") { &parameters[..] } else { &[] };
        with_timeout(self.connection.query(Limits::CATALOG, query, parameters)).await
    }
}

/// Reads a position in the write-ahead log.
fn position(row: &Row, column: usize) -> Result<Option<u64>, Error> {
    Ok(row.try_get::<_, Option<i64>>(column)?.map(i64::unsigned_abs))
}

impl Snapshot {
    /// Parses a snapshot in the format `xmin:xmax:xip_list`.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(':');
        let mut number = || parts.next()?.parse().ok();
        let first_running = number()?;
        let next = number()?;
        let running = parts.next()?.split(',').filter(|number| !number.is_empty());
        Some(Snapshot {
            first_running,
            next,
            running: running.map(str::parse).collect::<Result<_, _>>().ok()?,
        })
    }

    /// True if this transaction had finished when the snapshot was taken. `number` is its ID without the epoch.
    #[must_use]
    pub fn has(&self, number: u32) -> bool {
        let number = self.with_epoch(number);
        number < self.first_running || (number < self.next && !self.running.contains(&number))
    }

    /// Extends a 32-bit ID to the nearest 64-bit ID. Other candidates are billions away, which the server prevents.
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
        let seen = |text: &str, number: u32| Snapshot::parse(text).unwrap().has(number);
        let numbers = [6, 7, 8, 9, 10, 11];
        assert_eq!(numbers.map(|number| seen("7:10:7,9", number)), [true, false, true, false, false, false]);
        assert_eq!(numbers.map(|number| seen("10:10:", number)), [true, true, true, true, false, false]);
        let epoch = 1u64 << 32;
        let text = format!("{}:{}:{}", epoch - 2, epoch + 2, epoch - 2);
        assert!(!seen(&text, u32::MAX - 1) && seen(&text, u32::MAX) && seen(&text, 1) && !seen(&text, 2));
        assert_eq!(Snapshot::parse("7:x:"), None);
    }
}
