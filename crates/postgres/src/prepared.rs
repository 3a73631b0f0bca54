//! Prepared statements, for connections that have a session of their own.
//!
//! The time limits stay in the session too, so a load is a single statement.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row, Statement};

use crate::connection::{Connection, Limits, Parameters};
use crate::error::Failure;

/// How long a statement is used. Its parameters keep their types after a migration, which can keep it from using an
/// index. This also frees the statements of queries that are gone.
const MAX_AGE: Duration = Duration::from_secs(60);

/// What one session holds. It has one user at a time.
#[derive(Debug, Default)]
pub(crate) struct PreparedStatements {
    limits: Mutex<Option<Limits>>,
    /// Each statement, and when it was prepared.
    by_text: Mutex<HashMap<Arc<str>, (Statement, Instant)>>,
}

impl PreparedStatements {
    /// Executes a statement, and prepares it if necessary.
    pub(crate) async fn query(
        &self,
        connection: &Connection,
        limits: Limits,
        text: &Arc<str>,
        parameters: Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let result = connection.with_client(|client| self.execute(client, limits, text, parameters)).await;
        let result = result.map_err(Failure::from);
        // A bad key says nothing against the statement.
        if matches!(result, Err(Failure::Parameters(_) | Failure::Other(_))) {
            self.by_text.lock().remove(text);
        }
        result
    }

    async fn execute(
        &self,
        client: &Client,
        limits: Limits,
        text: &Arc<str>,
        parameters: Parameters<'_>,
    ) -> Result<Vec<Row>, tokio_postgres::Error> {
        if *self.limits.lock() != Some(limits) {
            client.batch_execute(&limits.set("session")).await?;
            *self.limits.lock() = Some(limits);
        }
        let (values, types): (Vec<_>, Vec<Type>) = parameters.iter().cloned().unzip();
        client.query(&self.prepare(client, text, &types).await?, &values).await
    }

    async fn prepare(
        &self,
        client: &Client,
        text: &Arc<str>,
        types: &[Type],
    ) -> Result<Statement, tokio_postgres::Error> {
        if let Some((statement, since)) = self.by_text.lock().get(text)
            && since.elapsed() < MAX_AGE
        {
            return Ok(statement.clone());
        }
        let statement = client.prepare_typed(text, types).await?;
        let mut by_text = self.by_text.lock();
        by_text.retain(|_, (_, since)| since.elapsed() < MAX_AGE);
        by_text.insert(Arc::clone(text), (statement.clone(), Instant::now()));
        Ok(statement)
    }
}
