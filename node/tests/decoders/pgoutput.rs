//! Checks the parser of PostgreSQL's logical replication messages.

use bytes::Bytes;
use groupcache_postgres::feed::pgoutput::{Output, Value, read, relation_of_row};

/// One message, both inside and outside of a streamed transaction.
pub(crate) fn decode(bytes: &[u8]) -> bool {
    let message = Bytes::copy_from_slice(bytes);
    [false, true].map(|in_stream| check(&message, in_stream)).contains(&true)
}

/// No count or length in a message yields more than the message contains, and a row that is cut short is an error.
fn check(message: &Bytes, in_stream: bool) -> bool {
    let table = relation_of_row(message.clone(), in_stream);
    let content_bytes = match read(message.clone(), in_stream) {
        Err(_) | Ok(Output::Other) => return false,
        Ok(Output::Row { relation, row }) => {
            assert_eq!(table, Ok(relation), "both parsers must find the same table");
            assert!(
                read(message.slice(..message.len() - 1), in_stream).is_err(),
                "a truncated row was accepted"
            );
            let size = |value: &Value| if let Value::Text(text) = value { 1 + text.len() } else { 1 };
            row.old.iter().chain(&row.new).flatten().map(size).sum()
        }
        Ok(Output::Relation(table)) => table.columns.iter().map(|column| 1 + column.name.len()).sum(),
        Ok(Output::Truncate { relations }) => size_of_val(relations.as_slice()),
        Ok(_) => 0,
    };
    assert!(content_bytes < message.len());
    true
}
