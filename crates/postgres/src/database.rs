//! Shares a database's connections among loads, so that those of a locked table cannot occupy them all.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::error::Error;
use crate::identity::Identity;
use crate::inspection::{Expectations, Report, report};
use crate::pool::Pool;
use crate::query::{Query, trimmed};
use crate::replay::ReplayLog;
use crate::row_result::{RowResult, RowResults};
use crate::search::search;
use crate::server::Server;
use crate::socket::Permit;

/// The pause between two attempts to read a locked table.
const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// After this time a query tries again even if others are waiting, because its own table may be free.
const MAX_LOCK_PAUSE: Duration = Duration::from_secs(2);

/// The timeout of an inspection, in case the server hangs.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// A database. Clones share its connections.
#[derive(Clone, Debug)]
pub struct Database {
    pool: Arc<Pool>,
    /// Held for an attempt to read a locked table, so that all such loads together use one connection. It has the
    /// earliest time of the next attempt.
    lock_attempt: Arc<Mutex<Instant>>,
    /// Held for an inspection, so that they too use one connection.
    inspection: Arc<Mutex<()>>,
}

/// The right to use one of a database's connections.
#[derive(Debug)]
pub struct Turn {
    _permit: Permit,
}

/// The first place among the loads of a query, and among those of all queries.
type RightToTry<'a> = (MutexGuard<'a, ()>, Option<MutexGuard<'a, Instant>>);

impl Database {
    /// Creates a pool within the server's limit. Connections are opened on demand.
    #[must_use]
    pub fn new(server: Box<dyn Server>) -> Self {
        Database {
            pool: Arc::new(Pool::new(server)),
            lock_attempt: Arc::new(Instant::now().into()),
            inspection: Arc::default(),
        }
    }

    /// Sets how many pools the cluster has at this server, including this one.
    pub fn share_with(&self, pools: usize) {
        self.pool.share_with(pools);
    }

    /// Why the pool is smaller or slower than configured, if it is.
    #[must_use]
    pub fn restriction(&self) -> Option<String> {
        self.pool.restriction()
    }

    /// Waits until other loads leave a connection free.
    pub async fn reserve(&self) -> Turn {
        Turn { _permit: self.pool.turns.permit().await }
    }

    /// Loads several keys with one query, and returns one result per key in order. The values are limited to
    /// `max_bytes` in total. Dropping the future cancels the query on the server.
    ///
    /// # Errors
    /// Fails if the query as a whole fails.
    pub async fn load(
        &self,
        turn: Turn,
        query: &Query,
        keys: &[&[u8]],
        max_bytes: usize,
    ) -> Result<Vec<RowResult>, Error> {
        let texts: Vec<Option<&str>> = keys.iter().map(|key| text(key)).collect();
        let asked: Vec<&str> = texts.iter().flatten().copied().collect();
        let answers = if asked.is_empty() {
            RowResults::new()
        } else {
            self.outlast_locks(turn, query, &asked, max_bytes).await?
        };
        // Match keys byte for byte. The server also finds a row for another spelling of its key, such as 01 for 1, and
        // invalidating the key would miss that entry.
        let answer = |text: Option<&str>| match text {
            Some(text) => answers.get(text).cloned().unwrap_or(RowResult::NoRow),
            None => RowResult::Rejected("PostgreSQL text must be UTF-8 without NUL bytes".to_owned()),
        };
        Ok(texts.into_iter().map(answer).collect())
    }

    /// Waits for a locked table here instead of in the server, where each load would occupy a connection.
    async fn outlast_locks(
        &self,
        mut turn: Turn,
        query: &Query,
        keys: &[&str],
        max_bytes: usize,
    ) -> Result<RowResults, Error> {
        // Before the load times out, so that the caller learns the cause.
        let give_up = Instant::now() + query.limits().statement.mul_f64(0.8);
        loop {
            let mut right_to_try = None;
            while query.locked_at().is_some() && right_to_try.is_none() {
                drop(turn);
                right_to_try =
                    timeout_at(give_up, self.right_to_try(query)).await.map_err(|_| Error::Locked)?;
                turn = self.reserve().await;
            }
            let answers = self.attempt(query, keys, max_bytes).await;
            let is_locked = matches!(answers, Err(Error::Locked));
            query.set_locked(is_locked);
            if !is_locked {
                return answers;
            }
            if let Some((_, Some(next_attempt))) = &mut right_to_try {
                **next_attempt = Instant::now() + LOCK_PAUSE;
            }
        }
    }

    /// Waits until this load may try a locked table. Returns `None` if another load has found it free meanwhile.
    async fn right_to_try<'a>(&'a self, query: &'a Query) -> Option<RightToTry<'a>> {
        // One load per query competes, so that a query whose table is free again soon finds that out.
        let first = query.first_in_line().await;
        let attempt = async {
            let next_attempt = self.lock_attempt.lock().await;
            sleep_until(*next_attempt).await;
            next_attempt
        };
        Some((first, timeout_at(query.locked_at()? + MAX_LOCK_PAUSE, attempt).await.ok()))
    }

    async fn attempt(&self, query: &Query, keys: &[&str], max_bytes: usize) -> Result<RowResults, Error> {
        loop {
            let lease = self.pool.lease().await?;
            let answers = match lease.note_replay().await {
                Ok(()) => search(&lease, query, keys, max_bytes).await,
                Err(error) => Err(error),
            };
            if !matches!(answers, Err(Error::Disconnected(_))) {
                return answers;
            }
            // The idle connections are probably broken too.
            self.pool.retire_all();
            // The server may have closed an idle connection just before it was reused. Retry on another.
            if lease.is_new {
                return answers;
            }
        }
    }

    /// Returns what could leave the rows of a query stale, hide them or exhaust the server, each with its remedy.
    ///
    /// # Errors
    /// [`Error::Query`] if the query cannot load any key, and [`Error::Locked`] if one of its tables is locked.
    pub async fn inspect(&self, query: &str, expected: &Expectations) -> Result<Report, Error> {
        let _only_one = self.inspection.lock().await;
        let _turn = self.reserve().await;
        let inspection = async {
            let lease = self.pool.lease().await?;
            self.pool.review_limits(&lease).await;
            let of_query = report(lease.connection(), trimmed(query), expected).await?;
            let excess = self.pool.excess(expected.followed.is_some());
            Ok(Report { findings: excess.into_iter().chain(of_query.findings).collect(), ..of_query })
        };
        let late = |_| Error::Unavailable(format!("no answer within {} s", INSPECTION_TIMEOUT.as_secs()));
        timeout(INSPECTION_TIMEOUT, inspection).await.map_err(late)?
    }

    /// The server that loads reach.
    ///
    /// # Errors
    /// Fails if the server does not respond or does not tell.
    pub async fn identity(&self) -> Result<Identity, Error> {
        let _turn = self.reserve().await;
        let lease = self.pool.lease().await?;
        Identity::of(lease.connection()).await
    }

    /// How far standbys had replayed the WAL when they were read.
    #[must_use]
    pub fn replay_log(&self) -> &ReplayLog {
        &self.pool.replay
    }

    /// Adds to the [`Database::replay_log`] what a load would.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn note_replay(&self) -> Result<(), Error> {
        let _turn = self.reserve().await;
        self.pool.lease().await?.note_replay().await
    }

    /// The servers that new connections have reached since the last call.
    #[must_use]
    pub fn take_reached(&self) -> Vec<Identity> {
        self.pool.take_reached()
    }

    /// Makes later loads use new connections, because the address may lead to another server now.
    pub fn reconnect(&self) {
        self.pool.retire_all();
    }
}

/// Returns the key as text, if PostgreSQL can represent it.
fn text(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key).ok().filter(|text| !text.contains('\0'))
}
