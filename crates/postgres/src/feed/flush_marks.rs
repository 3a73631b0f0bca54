//! Tells other nodes for which state of the catalog a group has been flushed, so that they need not flush it again.
//!
//! The cache may not write to the database, so a mark is a shared advisory lock, which all sessions see in `pg_locks`.
//! Its two keys are a hash of what was flushed and a time. A mark that is lost costs only another Flush.

use std::sync::Arc;

use tokio_postgres::Row;

use crate::error::Error;
use crate::feed::fingerprint::{Fingerprint, hash};
use crate::feed::observer::Observer;

const CLOCK: &str = "select (extract(epoch from clock_timestamp()) * 1000)::int8::bit(32)::int";
const SET: &str = "select pg_try_advisory_lock_shared(key, ($1)[1]::int) from unnest(($1)[2:]::int[]) key";
const LIST: &str = "select classid::int, objid::int from pg_locks \
    where locktype = 'advisory' and objsubid = 2 and classid::int = any($1::int[])";

/// A state of the catalog, and when a node saw it.
#[derive(Debug)]
pub struct Observation {
    /// The state.
    pub fingerprint: Fingerprint,
    /// The server's clock just afterwards, in milliseconds. It wraps around.
    time: i32,
}

impl Observation {
    /// Dates a fingerprint that has just been read.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn new(fingerprint: Fingerprint, observer: &Observer) -> Result<Self, Error> {
        Ok(Observation { fingerprint, time: observer.row(CLOCK, &[]).await?.try_get(0)? })
    }

    fn is_before(&self, time: i32) -> bool {
        time.wrapping_sub(self.time) > 0
    }
}

/// The marks of one feed, through one connection.
pub struct FlushMarks<'a> {
    observer: &'a Observer,
    slot: &'a str,
}

impl<'a> FlushMarks<'a> {
    /// `slot` identifies the cluster and the feed.
    #[must_use]
    pub fn new(observer: &'a Observer, slot: &'a str) -> Self {
        FlushMarks { observer, slot }
    }

    /// Records that these groups have been flushed on all nodes after an observation.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn set(&self, groups: &[Arc<str>], seen: &Observation) -> Result<(), Error> {
        let mut numbers = vec![seen.time];
        numbers.extend(groups.iter().flat_map(|group| self.keys(group, seen)));
        self.query(SET, &numbers).await.map(drop)
    }

    /// Removes the marks of this connection.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn clear(&self) -> Result<(), Error> {
        self.query("select pg_advisory_unlock_all()::text", &[]).await.map(drop)
    }

    /// Leaves the groups for whose change between two observations no node has flushed.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn retain_unmarked(
        &self,
        groups: &mut Vec<Arc<str>>,
        earlier: &Observation,
        seen: &Observation,
    ) -> Result<(), Error> {
        let keys: Vec<i32> = groups.iter().flat_map(|group| self.keys(group, seen)).collect();
        for row in self.query(LIST, &keys).await? {
            let key: i32 = row.try_get(0)?;
            let time: i32 = row.try_get(1)?;
            groups.retain(|group| {
                let [any_state, same_state] = self.keys(group, seen);
                let is_later = key == any_state && seen.is_before(time);
                // The catalog may have been in the same state once before.
                let is_same_change = key == same_state && earlier.is_before(time);
                !is_later && !is_same_change
            });
        }
        Ok(())
    }

    /// The keys for a Flush of the group in any state, and in the one that was seen.
    fn keys(&self, group: &str, seen: &Observation) -> [i32; 2] {
        [None, seen.fingerprint.of(group)].map(|state| hash((self.slot, group, state)) as i32)
    }

    /// Does nothing behind a pooler, whose sessions belong to others too, or if the role may not use these functions.
    async fn query(&self, query: &str, numbers: &[i32]) -> Result<Vec<Row>, Error> {
        if !self.observer.has_own_session().await? {
            return Ok(Vec::new());
        }
        let texts: Vec<String> = numbers.iter().map(i32::to_string).collect();
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        match self.observer.query(query, &texts).await {
            Err(Error::Query(_)) => Ok(Vec::new()),
            rows => rows,
        }
    }
}
