//! Runs a query for a batch of keys on one connection, and isolates the keys that the server rejects.

use std::collections::HashSet;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

use crate::connection::{Connection, Limits, Parameters};
use crate::error::{Error, Failure};
use crate::pool::Lease;
use crate::prepared::PreparedStatements;
use crate::query::{Keys, Query};
use crate::row_result::{RowResult, RowResults};

/// Runs a query for these keys. Keys without a row are omitted.
pub(crate) async fn search(
    lease: &Lease,
    query: &Query,
    keys: &[&str],
    max_bytes: usize,
) -> Result<RowResults, Error> {
    let connection = lease.connection();
    let search = Search { connection, prepared: lease.prepared(), limits: query.limits(), max_bytes };
    if let Some(statement) = query.known_statement() {
        match search.run(&statement, keys).await {
            // A table may have changed since the statement was built.
            Err(Error::Query(_)) => {}
            result => return result,
        }
    }
    search.run(&query.new_statement(connection).await?, keys).await
}

struct Search<'a> {
    connection: &'a Connection,
    prepared: Option<&'a PreparedStatements>,
    limits: Limits,
    max_bytes: usize,
}

impl Search<'_> {
    async fn run(&self, statement: &Arc<str>, keys: &[&str]) -> Result<RowResults, Error> {
        let Some(prepared) = self.prepared else { return self.bisect(statement, vec![keys]).await };
        let parameters: Parameters<'_> = &[(&Keys(keys), Type::UNKNOWN), (&self.byte_limit(), Type::INT8)];
        match prepared.query(self.connection, self.limits, statement, parameters).await {
            Ok(rows) => {
                let mut found = RowResults::new();
                self.add_rows(&mut found, keys, &rows)?;
                Ok(found)
            }
            // Even a single key is tried again: its column may have been widened since the statement was prepared.
            Err(Failure::Value(_)) => {
                self.bisect(statement, keys.chunks(keys.len().div_ceil(2)).collect()).await
            }
            Err(failure) => Err(failure.into()),
        }
    }

    fn byte_limit(&self) -> i64 {
        i64::try_from(self.max_bytes).unwrap_or(i64::MAX)
    }

    /// Queries each part at once. If the server rejects a value it does not say which, so the keys are bisected until
    /// the rejected ones are isolated.
    async fn bisect(&self, statement: &str, mut parts: Vec<&[&str]>) -> Result<RowResults, Error> {
        let mut found = RowResults::new();
        while !parts.is_empty() {
            let results = self.execute(statement, &parts).await?;
            let mut halves = Vec::new();
            for (part, result) in parts.into_iter().zip(results) {
                match (result, part) {
                    (Ok(rows), part) => self.add_rows(&mut found, part, &rows)?,
                    (Err(Failure::Value(reason)), [key]) => {
                        found.insert((*key).to_owned(), RowResult::Rejected(reason));
                    }
                    (Err(Failure::Value(_)), part) => {
                        let (first, second) = part.split_at(part.len() / 2);
                        halves.extend([first, second]);
                    }
                    (Err(failure), _) => return Err(failure.into()),
                }
            }
            parts = halves;
        }
        Ok(found)
    }

    /// Executes the statement once for each part, all in one round trip.
    async fn execute(
        &self,
        statement: &str,
        parts: &[&[&str]],
    ) -> Result<Vec<Result<Vec<Row>, Failure>>, Failure> {
        let limit = self.byte_limit();
        let keys: Vec<Keys<'_>> = parts.iter().map(|part| Keys(part)).collect();
        let parameters: Vec<[(&(dyn ToSql + Sync), Type); 2]> =
            keys.iter().map(|keys| [(keys as _, Type::UNKNOWN), (&limit as _, Type::INT8)]).collect();
        if let [only] = parameters.as_slice() {
            return self.connection.transaction(self.limits, &[(statement, only)]).await;
        }
        // A part that fails must not abort the transaction for the following ones.
        let mut statements: Vec<(&str, Parameters<'_>)> = vec![("savepoint part", &[])];
        for parameters in &parameters {
            statements.push((statement, parameters));
            statements.push(("rollback to part", &[]));
        }
        let results = self.connection.transaction(self.limits, &statements).await?;
        Ok(results.into_iter().skip(1).step_by(2).collect())
    }

    fn add_rows(&self, found: &mut RowResults, keys: &[&str], rows: &[Row]) -> Result<(), Error> {
        // Other batches may return the same rows through different spellings of their keys.
        let asked: HashSet<&str> = keys.iter().copied().collect();
        for row in rows {
            let key: Option<&str> = row.try_get(0)?;
            let length: Option<i32> = row.try_get(1)?;
            let value: Option<&[u8]> = row.try_get(2)?;
            match (key, value) {
                // Copy the value, because the row shares its memory with the read buffer.
                (Some(key), Some(value)) if asked.contains(key) => {
                    let kind = if row.try_get(3)? { RowResult::Json } else { RowResult::Value };
                    let mut result = kind(Bytes::copy_from_slice(value));
                    if let Some(tags) = row.try_get::<_, Option<Vec<Option<String>>>>(4)? {
                        result = RowResult::Tagged(Box::new(result), tags.into_iter().flatten().collect());
                    }
                    add(found, key.to_owned(), result);
                }
                (Some(_), None) if length.is_some() => return Err(Error::TooLarge(self.max_bytes)),
                // NULL is treated as not found.
                _ => {}
            }
        }
        Ok(())
    }
}

/// Records the row of a key. A query may return the same row once per spelling of its key. Distinct rows are rejected,
/// because the value would be nondeterministic.
fn add(found: &mut RowResults, key: String, value: RowResult) {
    match found.entry(key) {
        Entry::Vacant(vacant) => drop(vacant.insert(value)),
        Entry::Occupied(first) if *first.get() == value => {}
        Entry::Occupied(mut first) => {
            first.insert(RowResult::Rejected("the query has several rows for it".to_owned()));
        }
    }
}
