//! The result of a query for each key.

use std::collections::HashMap;

use bytes::Bytes;

/// The result for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowResult {
    /// The key's row, encoded as bytes.
    Value(Bytes),
    /// The same, if it is JSON: the row has several columns, or one of a JSON type.
    Json(Bytes),
    /// One of those, with the texts in the query's tag column.
    Tagged(Box<RowResult>, Vec<String>),
    /// The key has no row.
    NoRow,
    /// The key was rejected, for the given reason.
    Rejected(String),
}

/// Results by key.
pub(crate) type RowResults = HashMap<String, RowResult>;
