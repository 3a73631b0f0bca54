//! Wraps the user's query in a statement that encodes each row on the server, which knows all types, including those of
//! extensions.

use std::fmt;

use bytes::{BufMut, BytesMut};
use tokio_postgres::types::{Format, IsNull, Kind, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, Column, Statement};

use crate::error::Error;

/// The column that says which key a row is for.
pub(crate) const KEY: &str = "key";

/// Prepares the statement for a query. Its parameters are the [`Keys`] and a limit on the total value size. It returns
/// the key, the value's length and the value, which is NULL once the limit is exceeded.
pub(crate) async fn prepare(client: &Client, query: &str) -> Result<Statement, Error> {
    let query = query.trim().trim_end_matches(';');
    let described = client.prepare(query).await?;
    let is_array = |parameter: &Type| matches!(parameter.kind(), Kind::Array(_));
    if !matches!(described.params(), [keys] if is_array(keys)) {
        let reason = "the query must compare its keys with = any($1), and have no other parameter";
        return Err(Error::Query(reason.to_owned()));
    }
    Ok(client.prepare(&statement(query, described.columns())?).await?)
}

fn statement(query: &str, columns: &[Column]) -> Result<String, Error> {
    let (keys, others): (Vec<_>, Vec<_>) = columns.iter().partition(|column| column.name() == KEY);
    if keys.len() != 1 {
        return Err(Error::Query("the query must have one column with the name key".to_owned()));
    }
    let name = |column: &Column| format!(r#"r."{}""#, column.name().replace('"', r#""""#));
    let value = match others.as_slice() {
        [] => return Err(Error::Query("the query must have a column besides key".to_owned())),
        [one] if *one.type_() == Type::BYTEA => name(one),
        [one] => format!("convert_to({}::text, 'UTF8')", name(one)),
        all => {
            let names: Vec<String> = all.iter().map(|column| name(column)).collect();
            let row = format!("select c from (select {}) c", names.join(", "));
            format!("convert_to(row_to_json(({row}))::text, 'UTF8')")
        }
    };
    // `offset 0` keeps the planner from computing the value once for each use. The line breaks end a comment.
    Ok(format!(
        "select r.key::text, octet_length(v.value), \
         case when sum(octet_length(v.value)) over (rows unbounded preceding) <= $2 then v.value end \
         from (\n{query}\n) r, lateral (select {value} as value offset 0) v"
    ))
}

/// Encodes keys as one array parameter in text format, which the server converts to the column's type.
pub(crate) struct Keys<'a>(pub(crate) &'a [&'a str]);

// Not derived: keys are user data, and the driver logs parameters.
impl fmt::Debug for Keys<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys", self.0.len())
    }
}

impl ToSql for Keys<'_> {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        out.put_u8(b'{');
        for (number, key) in self.0.iter().enumerate() {
            out.put_slice(if number == 0 { b"\"" } else { b",\"" });
            for byte in key.bytes() {
                if matches!(byte, b'"' | b'\\') {
                    out.put_u8(b'\\');
                }
                out.put_u8(byte);
            }
            out.put_u8(b'"');
        }
        out.put_u8(b'}');
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}
