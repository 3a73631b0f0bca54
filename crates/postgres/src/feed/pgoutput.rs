//! Parses protocol version 2 of `pgoutput`, the logical replication output plugin.

use bytes::{Buf, Bytes, TryGetError};

/// A message.
#[derive(Debug)]
pub enum Output {
    /// Starts a committed transaction.
    Begin { transaction: u32 },
    /// Ends the transaction. Its end LSN is confirmed once its changes have been processed.
    Commit { end: u64 },
    /// Starts a chunk of a transaction that may still be in progress.
    StreamStart { transaction: u32 },
    /// Ends the chunk.
    StreamStop,
    /// A streamed transaction has committed.
    StreamCommit { transaction: u32, end: u64 },
    /// A streamed transaction was rolled back, or only a subtransaction if `part` differs.
    StreamAbort { transaction: u32, part: u32 },
    /// A table's schema, sent before its first row and after schema changes.
    Relation(Relation),
    /// A row of this table was changed.
    Row { relation: u32, row: RowChange },
    /// All rows of these tables were deleted.
    Truncate { relations: Vec<u32> },
    /// Any other message, which is ignored.
    Other,
}

/// A table's schema.
#[derive(Debug)]
pub struct Relation {
    pub id: u32,
    pub columns: Vec<Column>,
}

/// A column of a table.
#[derive(Debug)]
pub struct Column {
    pub name: Bytes,
    /// The OID of its type.
    pub kind: u32,
    /// True if it is part of the replica identity, and thus included in old rows.
    pub is_identity: bool,
}

/// The change of a row.
#[derive(Debug)]
pub struct RowChange {
    /// True for an insert.
    pub is_new: bool,
    /// The columns that identify the row, if it was deleted or one of them has changed.
    pub old: Option<Row>,
    /// The new row, unless it was deleted.
    pub new: Option<Row>,
}

/// The columns of a row.
pub type Row = Vec<Value>;

/// The value of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    /// An unchanged TOAST value, which is not sent.
    Unchanged,
    Text(Bytes),
}

/// Parses one message. `in_stream` is true between `StreamStart` and `StreamStop`, where most messages also carry a
/// transaction ID.
pub fn read(mut message: Bytes, in_stream: bool) -> Result<Output, TryGetError> {
    let body = &mut message;
    let tag = body.try_get_u8()?;
    if in_stream && matches!(tag, b'R' | b'I' | b'U' | b'D' | b'T') {
        body.try_get_u32()?;
    }
    Ok(match tag {
        b'B' => {
            skip(body, 16)?;
            Output::Begin { transaction: body.try_get_u32()? }
        }
        b'C' => {
            skip(body, 9)?;
            Output::Commit { end: body.try_get_u64()? }
        }
        b'S' => Output::StreamStart { transaction: body.try_get_u32()? },
        b'E' => Output::StreamStop,
        b'c' => {
            let transaction = body.try_get_u32()?;
            skip(body, 9)?;
            Output::StreamCommit { transaction, end: body.try_get_u64()? }
        }
        b'A' => Output::StreamAbort { transaction: body.try_get_u32()?, part: body.try_get_u32()? },
        b'R' => Output::Relation(relation(body)?),
        b'I' | b'U' | b'D' => {
            let relation = body.try_get_u32()?;
            let mut old = None;
            let mut new = None;
            while body.has_remaining() {
                match body.try_get_u8()? {
                    b'N' => new = Some(row(body)?),
                    _ => old = Some(row(body)?),
                }
            }
            Output::Row { relation, row: RowChange { is_new: tag == b'I', old, new } }
        }
        b'T' => {
            let count = body.try_get_u32()?;
            skip(body, 1)?;
            Output::Truncate { relations: (0..count).map(|_| body.try_get_u32()).collect::<Result<_, _>>()? }
        }
        _ => Output::Other,
    })
}

/// Extracts the table's OID from the start of a row message.
pub fn relation_of_row(mut message: Bytes, in_stream: bool) -> Result<u32, TryGetError> {
    skip(&mut message, if in_stream { 5 } else { 1 })?;
    message.try_get_u32()
}

fn relation(body: &mut Bytes) -> Result<Relation, TryGetError> {
    let id = body.try_get_u32()?;
    let _schema = text(body)?;
    let _name = text(body)?;
    skip(body, 1)?;
    let count = body.try_get_u16()?;
    let columns = (0..count).map(|_| column(body)).collect::<Result<_, _>>()?;
    Ok(Relation { id, columns })
}

fn column(body: &mut Bytes) -> Result<Column, TryGetError> {
    let is_identity = body.try_get_u8()? & 1 == 1;
    let name = text(body)?;
    let kind = body.try_get_u32()?;
    skip(body, 4)?;
    Ok(Column { name, kind, is_identity })
}

fn row(body: &mut Bytes) -> Result<Row, TryGetError> {
    let count = body.try_get_u16()?;
    (0..count).map(|_| value(body)).collect()
}

fn value(body: &mut Bytes) -> Result<Value, TryGetError> {
    Ok(match body.try_get_u8()? {
        b'n' => Value::Null,
        b'u' => Value::Unchanged,
        _ => {
            let length = body.try_get_u32()? as usize;
            Value::Text(split(body, length)?)
        }
    })
}

/// Reads a NUL-terminated string.
fn text(body: &mut Bytes) -> Result<Bytes, TryGetError> {
    let end = body.iter().position(|byte| *byte == 0).unwrap_or(body.len());
    let text = body.split_to(end);
    skip(body, 1)?;
    Ok(text)
}

fn skip(body: &mut Bytes, bytes: usize) -> Result<(), TryGetError> {
    split(body, bytes).map(drop)
}

fn split(body: &mut Bytes, bytes: usize) -> Result<Bytes, TryGetError> {
    if body.len() < bytes {
        return Err(TryGetError { requested: bytes, available: body.len() });
    }
    Ok(body.split_to(bytes))
}
