//! A bounded connection pool that loads many keys per query.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout};

use crate::connection::Connection;
use crate::error::Error;
use crate::row_result::{RowResult, RowResults};
use crate::server::Server;

/// Connections idle for longer are discarded, because a firewall may have dropped them.
const MAX_IDLE: Duration = Duration::from_secs(60);

/// The maximum lifetime of a connection. After a failover, its server may have become a replica.
const MAX_AGE: Duration = Duration::from_secs(600);

/// The timeout for connecting and authenticating.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the server may take to end a query that was cancelled.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);

/// A database. Clones share its connections.
#[derive(Clone)]
pub struct Database(Arc<Shared>);

struct Shared {
    server: Box<dyn Server>,
    /// One permit per connection.
    permits: Semaphore,
    /// The idle connections, and when each became idle.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Database").field(&self.0.server).finish()
    }
}

impl Database {
    /// Creates a pool of at most `max_connections`, which are opened on demand.
    #[must_use]
    pub fn new(server: Box<dyn Server>, max_connections: usize) -> Self {
        Database(Arc::new(Shared {
            server,
            permits: Semaphore::new(max_connections),
            idle: Mutex::default(),
        }))
    }

    /// Loads several keys with one query, and returns one result per key in order. The values are limited to
    /// `max_bytes` in total. Dropping the future cancels the query on the server.
    ///
    /// # Errors
    /// Fails if the query as a whole fails.
    pub async fn load(
        &self,
        query: &Arc<str>,
        keys: &[&[u8]],
        max_bytes: usize,
    ) -> Result<Vec<RowResult>, Error> {
        let texts: Vec<Option<&str>> = keys.iter().map(|key| text(key)).collect();
        let asked: Vec<String> = texts.iter().flatten().map(|text| (*text).to_owned()).collect();
        let answers = if asked.is_empty() {
            RowResults::new()
        } else {
            let (sender, receiver) = oneshot::channel();
            tokio::spawn(Arc::clone(&self.0).answer(Arc::clone(query), asked, max_bytes, sender));
            let stopped = || Err(Error::Unavailable("the node is stopping".to_owned()));
            receiver.await.unwrap_or_else(|_| stopped())?
        };
        // Match keys byte for byte. The server also finds a row for another spelling of its key, such as 01 for 1, and
        // invalidating the key would miss that entry.
        let answer = |text: Option<&str>| match text {
            Some(text) => answers.get(text).cloned().unwrap_or(RowResult::NoRow),
            None => RowResult::Rejected("PostgreSQL text must be UTF-8 without NUL bytes".to_owned()),
        };
        Ok(texts.into_iter().map(answer).collect())
    }
}

impl Shared {
    /// Runs the query until it completes or the receiver is dropped. This is a separate task because the connection
    /// stays busy until the query has been canceled.
    async fn answer(
        self: Arc<Self>,
        query: Arc<str>,
        keys: Vec<String>,
        max_bytes: usize,
        mut receiver: oneshot::Sender<Result<RowResults, Error>>,
    ) {
        let permit = tokio::select! {
            permit = self.permits.acquire() => permit,
            () = receiver.closed() => return,
        };
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let answers = loop {
            let (mut connection, is_new) = match self.connection().await {
                Ok(connection) => connection,
                Err(error) => break Err(error),
            };
            let answers = tokio::select! {
                answers = connection.answers(&query, &keys, max_bytes) => answers,
                () = receiver.closed() => return self.cancel(connection).await,
            };
            let has_ended = matches!(answers, Err(Error::Disconnected(_))) || connection.is_closed();
            if has_ended {
                // The idle connections are probably broken too.
                self.idle.lock().clear();
            } else {
                self.idle.lock().push((connection, Instant::now()));
            }
            // The server may have closed an idle connection just before it was reused. Retry on another.
            if is_new || !matches!(answers, Err(Error::Disconnected(_))) {
                break answers;
            }
        };
        drop(permit);
        // It fails only if the receiver was dropped just now.
        drop(receiver.send(answers));
    }

    /// Returns the most recently used connection or a new one, and whether it is new.
    async fn connection(&self) -> Result<(Connection, bool), Error> {
        let idle = {
            let mut idle = self.idle.lock();
            idle.retain(|(connection, since)| {
                !connection.is_closed() && since.elapsed() < MAX_IDLE && connection.opened.elapsed() < MAX_AGE
            });
            idle.pop()
        };
        if let Some((connection, _)) = idle {
            return Ok((connection, false));
        }
        let opened = timeout(CONNECT_TIMEOUT, Connection::open(&*self.server)).await;
        let opened = opened.unwrap_or_else(|_| {
            let reason = format!("no login within {} s", CONNECT_TIMEOUT.as_secs());
            Err(Error::Unavailable(reason))
        });
        Ok((opened?, true))
    }

    /// Ends the query that runs on a connection, and closes it.
    async fn cancel(&self, connection: Connection) {
        let cancelled = timeout(CANCEL_TIMEOUT, connection.cancel(&*self.server)).await;
        if !matches!(cancelled, Ok(Ok(()))) {
            // The server is unresponsive, so discard the idle connections too.
            connection.abort();
            self.idle.lock().clear();
        }
    }
}

/// Returns the key as text, if PostgreSQL can represent it.
fn text(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key).ok().filter(|text| !text.contains('\0'))
}
