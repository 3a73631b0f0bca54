//! Wraps the user's query in a statement that encodes each row on the server, which knows all types, including those of
//! extensions.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use parking_lot::Mutex;
use tokio::sync::MutexGuard;
use tokio::time::Instant;
use tokio_postgres::types::{Format, IsNull, ToSql, Type, to_sql_checked};

use crate::connection::{Connection, Limits, Parameters};
use crate::error::{Error, Failure};

/// The column that says which key a row is for.
pub(crate) const KEY: &str = "key";

/// How long a load waits for a lock in the server. It is far below `deadlock_timeout`, so that a load gives way before
/// the server would abort a migration.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// The message for a query with other parameters.
const ONE_ARRAY: &str = "the query must compare its keys with = any($1), and have no other parameter";

/// A user's query, and what its loads have learned about it.
#[derive(Debug)]
pub struct Query {
    text: String,
    tag_column: Option<String>,
    timeout: Duration,
    /// See [`statement`]. It is kept until it fails.
    statement: Mutex<Option<Arc<str>>>,
    /// When the last attempt ended, if it found a table locked.
    locked_at: Mutex<Option<Instant>>,
    /// The loads that wait for that table.
    line: tokio::sync::Mutex<()>,
}

impl Query {
    /// A query that the server ends after `timeout`.
    #[must_use]
    pub fn new(text: &str, timeout: Duration) -> Self {
        let text = trimmed(text).to_owned();
        Query {
            text,
            tag_column: None,
            timeout,
            statement: Mutex::default(),
            locked_at: Mutex::default(),
            line: Default::default(),
        }
    }

    /// The same query, whose rows have their tags in this column.
    #[must_use]
    pub fn with_tag_column(self, tag_column: Option<String>) -> Self {
        Query { tag_column, ..self }
    }

    /// True if the query has a tag column.
    #[must_use]
    pub fn has_tags(&self) -> bool {
        self.tag_column.is_some()
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits { statement: self.timeout, lock: LOCK_TIMEOUT.min(self.timeout / 2) }
    }

    pub(crate) fn locked_at(&self) -> Option<Instant> {
        *self.locked_at.lock()
    }

    pub(crate) fn set_locked(&self, is_locked: bool) {
        *self.locked_at.lock() = is_locked.then(Instant::now);
    }

    pub(crate) async fn first_in_line(&self) -> MutexGuard<'_, ()> {
        self.line.lock().await
    }

    /// The statement of earlier loads.
    pub(crate) fn known_statement(&self) -> Option<Arc<str>> {
        self.statement.lock().clone()
    }

    /// Builds the statement for the query's current columns.
    pub(crate) async fn new_statement(&self, connection: &Connection) -> Result<Arc<str>, Error> {
        let columns = columns(connection, self.limits(), &self.text).await?;
        let statement = Arc::<str>::from(statement(&self.text, &columns, self.tag_column.as_deref())?);
        *self.statement.lock() = Some(Arc::clone(&statement));
        Ok(statement)
    }
}

/// A query without the semicolon that would end the statement around it.
pub(crate) fn trimmed(query: &str) -> &str {
    // With a quote in it, the rest may be the end of a literal instead.
    let is_comment =
        |line: &str| line.is_empty() || (line.starts_with("--") && !line.contains(['\'', '"', '$']));
    let statement = query.rsplit_once(';').filter(|(_, rest)| rest.lines().map(str::trim).all(is_comment));
    statement.map_or(query, |(statement, _)| statement).trim().trim_end_matches(';')
}

/// A `from` list in which `r` is one row with the query's columns, all NULL. The query is not executed.
pub(crate) fn null_row(query: &str) -> String {
    // The line breaks end a comment.
    format!("(select) one left join (select * from (\n{query}\n) q limit 0) r on true")
}

/// The names of a query's columns. The driver can describe only prepared statements, so this uses SQL.
pub(crate) async fn columns(
    connection: &Connection,
    limits: Limits,
    query: &str,
) -> Result<Vec<String>, Error> {
    let describe = format!(
        "select array(select json_object_keys(row_to_json(c))), \
         (select typcategory = 'A' from pg_type where oid = pg_typeof($1)) from (select r.* from {}) c",
        null_row(query)
    );
    let parameters: Parameters<'_> = &[(&None::<Keys<'_>>, Type::UNKNOWN)];
    match connection.last_result(limits, &[(&describe, parameters)]).await.as_deref() {
        Ok([row]) if row.try_get(1)? => Ok(row.try_get(0)?),
        Ok(_) | Err(Failure::Parameters(_)) => Err(Error::Query(ONE_ARRAY.to_owned())),
        Err(failure) => Err(failure.clone().into()),
    }
}

/// The statement for a query with these columns. Its parameters are the [`Keys`] and a limit on the total value size.
/// It returns the key, the value's length, the value, whether it is JSON, and the tags. Value and tags are NULL once
/// the limit is exceeded. It fails if the query has other columns by then.
pub(crate) fn statement(query: &str, columns: &[String], tag_column: Option<&str>) -> Result<String, Error> {
    if columns.iter().filter(|column| *column == KEY).count() != 1 {
        return Err(Error::Query("the query must have one column with the name key".to_owned()));
    }
    let name = |column: &String| format!(r#"r."{}""#, column.replace('"', r#""""#));
    let is_tags = |column: &&String| Some(column.as_str()) == tag_column;
    let (tags, tag_bytes) = match (tag_column, columns.iter().find(is_tags).map(name)) {
        (None, _) => ("null::text[]".to_owned(), String::new()),
        (_, Some(column)) => (tag_list(&column), format!(" + coalesce(octet_length({column}::text), 0)")),
        (Some(column), None) => {
            return Err(Error::Query(format!("the query has no column {column}, its tagColumn")));
        }
    };
    let others: Vec<String> =
        columns.iter().filter(|column| *column != KEY && !is_tags(column)).map(name).collect();
    let (value, is_json) = match others.as_slice() {
        [] => {
            let tags = if tag_column.is_some() { " and its tagColumn" } else { "" };
            return Err(Error::Query(format!("the query must have a column besides key{tags}")));
        }
        [one] => {
            let kind = base_type(one);
            let bytes = format!("then {one}::text::bytea else convert_to({one}::text, 'UTF8')");
            (
                format!("case when {kind} = 'bytea'::regtype {bytes} end"),
                format!("{kind} = any('{{json,jsonb}}'::regtype[])"),
            )
        }
        all => {
            let row = format!("select c from (select {}) c", all.join(", "));
            (format!("convert_to(row_to_json(({row}))::text, 'UTF8')"), "true".to_owned())
        }
    };
    let all = columns.iter().map(name).collect::<Vec<_>>().join(", ");
    let fits = format!("sum(octet_length(v.value){tag_bytes}) over (rows unbounded preceding) <= $2");
    // `offset 0` keeps the planner from computing the value once for each use. The planner drops the `where` clause,
    // after the parser has compared the numbers of columns.
    Ok(format!(
        "select r.key::text, octet_length(v.value), \
         case when {fits} then v.value end, {is_json}, case when {fits} then {tags} end \
         from (\n{query}\n) r, lateral (select {value} as value offset 0) v \
         where true or exists (select r.* union all select {all})"
    ))
}

/// An expression for the tags in a column of any type: the elements of an array, or else the column as text.
fn tag_list(column: &str) -> String {
    format!(
        "case when jsonb_typeof(to_jsonb({column})) = 'array' \
         then array(select jsonb_array_elements_text(to_jsonb({column}))) else array[{column}::text] end"
    )
}

/// An expression for the type of a column, or the base type of its domain. It does not compute the column.
pub(crate) fn base_type(column: &str) -> String {
    format!("pg_typeof(case when false then {column} end)")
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
