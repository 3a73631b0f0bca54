//! Records how much of the primary's WAL the standbys had replayed when loads read from them.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::connection::{Connection, Limits};
use crate::error::Error;

const QUERY: &str = "select case when pg_is_in_recovery() then (pg_last_wal_replay_lsn() - '0/0')::int8 end";

/// How long a connection reuses its position. Replay only advances, so an older position errs on the safe side.
const MAX_AGE: Duration = Duration::from_millis(100);

/// The limit of a log: the positions of eight busy connections for almost a minute.
const MAX_POSITIONS: usize = 4096;

/// The standby that one connection has reached.
#[derive(Debug)]
pub(crate) struct Standby {
    system: i64,
    last: Mutex<Option<Reading>>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    /// `None` if the server has been promoted, or withholds it, as a managed service may.
    position: Option<u64>,
}

impl Standby {
    pub(crate) fn new(system: i64) -> Self {
        Standby { system, last: Mutex::default() }
    }

    /// Records a position that later queries of the connection see.
    pub(crate) async fn note_position(&self, connection: &Connection, log: &ReplayLog) -> Result<(), Error> {
        let recent = self.last.lock().filter(|reading| reading.at.elapsed() < MAX_AGE);
        let reading = match recent {
            Some(reading) => reading,
            None => Reading { at: Instant::now(), position: position(connection).await? },
        };
        *self.last.lock() = Some(reading);
        if let Some(position) = reading.position {
            log.note(self.system, position);
        }
        Ok(())
    }
}

async fn position(connection: &Connection) -> Result<Option<u64>, Error> {
    let rows = match connection.query(Limits::CATALOG, QUERY, &[]).await {
        Err(Error::Query(_)) => return Ok(None),
        rows => rows?,
    };
    Ok(rows.first().map_or(Ok(None), |row| row.try_get(0))?.map(i64::unsigned_abs))
}

/// The positions at which the connections of a pool have read. Its address may lead to several standbys.
#[derive(Debug, Default)]
pub struct ReplayLog(Mutex<Positions>);

#[derive(Debug, Default)]
struct Positions {
    system: i64,
    /// Ascending in both time and position: each is the lowest position since the time of its predecessor.
    lowest: VecDeque<(Instant, u64)>,
}

impl ReplayLog {
    fn note(&self, system: i64, position: u64) {
        let mut positions = self.0.lock();
        if positions.system != system {
            *positions = Positions { system, lowest: VecDeque::new() };
        }
        let lowest = &mut positions.lowest;
        lowest.truncate(lowest.partition_point(|(_, earlier)| *earlier < position));
        lowest.push_back((Instant::now(), position));
        if lowest.len() > MAX_POSITIONS {
            lowest[1].1 = lowest[0].1;
            lowest.pop_front();
        }
    }

    /// The lowest LSN at which a standby of this database system has been read since `start`, if any has.
    #[must_use]
    pub fn lowest_since(&self, system: i64, start: Instant) -> Option<u64> {
        let positions = self.0.lock();
        let (_, position) = positions.lowest.get(positions.lowest.partition_point(|(at, _)| *at < start))?;
        (positions.system == system).then_some(*position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_of_a_standby_that_is_ahead_do_not_hide_one_that_is_behind() {
        let log = ReplayLog::default();
        let start = Instant::now();
        assert_eq!(log.lowest_since(1, start), None);
        for position in [20, 10].into_iter().chain(21..10_000) {
            log.note(1, position);
        }
        assert_eq!((log.lowest_since(1, start), log.lowest_since(2, start)), (Some(10), None));
        assert_eq!(log.0.lock().lowest.len(), MAX_POSITIONS);
    }
}
