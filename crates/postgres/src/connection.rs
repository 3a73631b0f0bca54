//! A single database connection, with its prepared statements and batch queries.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use tokio::task::AbortHandle;
use tokio::time::{Duration, Instant};
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::NoTlsStream;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, NoTls, Statement};

use crate::error::{Error, Failure};
use crate::query::{self, Keys};
use crate::row_result::{RowResult, RowResults};
use crate::server::{Server, Stream, dial};

/// How long a prepared statement is reused. Preparing it again picks up new columns.
const MAX_STATEMENT_AGE: Duration = Duration::from_secs(5);

/// The future that performs a connection's I/O.
type Driver = tokio_postgres::Connection<Box<dyn Stream>, NoTlsStream>;

/// An authenticated connection.
pub(crate) struct Connection {
    client: Client,
    /// The task that reads and writes.
    driver: AbortHandle,
    pub(crate) opened: Instant,
    statements: HashMap<Arc<str>, (Statement, Instant)>,
}

impl Connection {
    /// Opens a connection and logs in.
    pub(crate) async fn open(server: &dyn Server) -> Result<Self, Error> {
        let (client, driver) = connect(server).await?;
        let driver = tokio::spawn(async move {
            // An error closes the connection, which also fails any pending query.
            drop(driver.await);
        });
        let (driver, opened) = (driver.abort_handle(), Instant::now());
        Ok(Connection { client, driver, opened, statements: HashMap::new() })
    }

    /// True once the server or the network has ended the connection.
    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Runs a query for these keys. Keys without a row are omitted.
    pub(crate) async fn answers(
        &mut self,
        query: &Arc<str>,
        keys: &[&str],
        max_bytes: usize,
    ) -> Result<RowResults, Error> {
        if let Some((statement, prepared)) = self.statements.get(query)
            && prepared.elapsed() < MAX_STATEMENT_AGE
        {
            match self.search(statement, keys, max_bytes).await {
                // A table may have changed since the statement was prepared.
                Err(Error::Query(_)) => {}
                result => return result,
            }
        }
        let statement = query::prepare(&self.client, query).await?;
        self.statements.retain(|_, (_, prepared)| prepared.elapsed() < MAX_STATEMENT_AGE);
        self.statements.insert(Arc::clone(query), (statement.clone(), Instant::now()));
        self.search(&statement, keys, max_bytes).await
    }

    /// Queries all keys at once. If the server rejects a value it does not say which, so the keys are bisected until
    /// the rejected ones are isolated.
    async fn search(
        &self,
        statement: &Statement,
        keys: &[&str],
        max_bytes: usize,
    ) -> Result<RowResults, Error> {
        let mut found = RowResults::new();
        let mut parts = vec![keys];
        while !parts.is_empty() {
            let results = join_all(parts.iter().map(|part| self.execute(statement, part, max_bytes))).await;
            let mut halves = Vec::new();
            for (part, result) in parts.into_iter().zip(results) {
                match (result, part) {
                    (Ok(rows), part) => {
                        // Other batches may return the same rows through different spellings of their keys.
                        let asked: HashSet<&str> = part.iter().copied().collect();
                        for (key, value) in rows.into_iter().filter(|(key, _)| asked.contains(key.as_str())) {
                            add(&mut found, key, value);
                        }
                    }
                    (Err(Failure::Value(reason)), [key]) => {
                        found.insert((*key).to_owned(), RowResult::Rejected(reason));
                    }
                    (Err(Failure::Value(_)), part) => {
                        let (first, second) = part.split_at(part.len() / 2);
                        halves.extend([first, second]);
                    }
                    (Err(Failure::Other(error)), _) => return Err(error),
                }
            }
            parts = halves;
        }
        Ok(found)
    }

    async fn execute(
        &self,
        statement: &Statement,
        keys: &[&str],
        max_bytes: usize,
    ) -> Result<Vec<(String, Bytes)>, Failure> {
        let limit = i64::try_from(max_bytes).unwrap_or(i64::MAX);
        let parameters: [&(dyn ToSql + Sync); 2] = [&Keys(keys), &limit];
        let mut rows = Vec::new();
        for row in self.client.query(statement, &parameters).await? {
            let key: Option<String> = row.try_get(0)?;
            let length: Option<i32> = row.try_get(1)?;
            let value: Option<&[u8]> = row.try_get(2)?;
            match (key, value) {
                // Copy the value, because the row shares its memory with the read buffer.
                (Some(key), Some(value)) => rows.push((key, Bytes::copy_from_slice(value))),
                (Some(_), None) if length.is_some() => return Err(Error::TooLarge(max_bytes).into()),
                // NULL is treated as not found.
                _ => {}
            }
        }
        Ok(rows)
    }

    /// Cancels the running query, and waits until the server has ended it.
    pub(crate) async fn cancel(&self, server: &dyn Server) -> Result<(), Error> {
        self.client.cancel_token().cancel_query_raw(dial(server).await?, NoTls).await?;
        Ok(self.client.check_connection().await?)
    }

    /// Drops the connection without notifying the server, which is unresponsive.
    pub(crate) fn abort(self) {
        self.driver.abort();
    }
}

/// Connects to a server and logs in. The connection must be polled for the client to work.
pub(crate) async fn connect(server: &dyn Server) -> Result<(Client, Driver), Error> {
    let login = server.login().map_err(Error::Unavailable)?;
    let stream = dial(server).await?;
    let mut config = Config::new();
    config
        .user(login.user)
        .password(login.password)
        .dbname(server.database())
        .application_name("groupcache-node")
        // Disable the driver's TLS, because `dial` has already set it up.
        .ssl_mode(SslMode::Disable);
    Ok(config.connect_raw(stream, NoTls).await?)
}

/// Records the row of a key. A query may return the same row once per spelling of its key. Distinct rows are rejected,
/// because the value would be nondeterministic.
fn add(found: &mut RowResults, key: String, value: Bytes) {
    match found.entry(key) {
        Entry::Vacant(vacant) => drop(vacant.insert(RowResult::Value(value))),
        Entry::Occupied(first) if *first.get() == RowResult::Value(value.clone()) => {}
        Entry::Occupied(mut first) => {
            first.insert(RowResult::Rejected("the query has several rows for it".to_owned()));
        }
    }
}
