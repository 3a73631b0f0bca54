//! Identifies the server that a connection has reached.

use crate::connection::{Connection, Limits};
use crate::error::Error;

/// The name of a WAL file starts with the timeline. The control file has it only after the next checkpoint.
const QUERY: &str = "select system_identifier, case when not pg_is_in_recovery() \
    then substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) end, \
    (extract(epoch from pg_postmaster_start_time()) * 1000000)::int8 from pg_control_system()";

/// A database system and its role in replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The system identifier, which a primary shares with its standbys and backups.
    pub system: i64,
    /// The timeline, which changes when a standby is promoted. `None` in recovery.
    pub timeline: Option<u32>,
    /// True for a standby.
    pub in_recovery: bool,
    /// When the server started, in microseconds. Only this tells a copy of a volume from its original.
    pub started: i64,
}

impl Identity {
    /// Asks the server.
    ///
    /// # Errors
    /// Fails if the server does not respond, or the role may not call `pg_control_system`.
    pub async fn of(connection: &Connection) -> Result<Self, Error> {
        let rows = connection.query(Limits::CATALOG, QUERY, &[]).await?;
        let row = rows.first().ok_or_else(|| Error::Query("pg_control_system() has no row".to_owned()))?;
        let timeline: Option<&str> = row.try_get(1)?;
        Ok(Identity {
            system: row.try_get(0)?,
            timeline: timeline.and_then(|digits| u32::from_str_radix(digits, 16).ok()),
            in_recovery: timeline.is_none(),
            started: row.try_get(2)?,
        })
    }
}
