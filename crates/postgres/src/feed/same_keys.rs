//! Checks that a feed invalidates the same keys that a group's query returns. A mismatch would silently leave stale
//! rows cached.

use groupcache_settings::change_feed::{ChangeFeed, KeyPart};

use crate::error::Error;
use crate::feed::observer::Observer;
use crate::query::KEY;

/// Looks up a column's schema, table and name by table OID and column number.
const COLUMN: &str = "select n.nspname::text, c.relname::text, a.attname::text from pg_attribute a \
    join pg_class c on c.oid = a.attrelid join pg_namespace n on n.oid = c.relnamespace \
    where a.attrelid = ($1)[1]::oid and a.attnum = ($1)[2]::int2";

/// Returns a warning if the query's key is a table column but changes to that table invalidate different keys. Computed
/// keys are not checked, because the server does not report their source columns.
///
/// # Errors
/// Fails if the server does not respond.
pub async fn compare(
    observer: &Observer,
    feed: &ChangeFeed,
    group: &str,
    query: &str,
) -> Result<Option<String>, Error> {
    let Some(statement) = observer.describe(query).await? else { return Ok(None) };
    let key = statement.columns().iter().find(|column| column.name() == KEY);
    let Some((table, column)) = key.and_then(|key| key.table_oid().zip(key.column_id())) else {
        return Ok(None);
    };
    let rows = observer.query(COLUMN, &[&table.to_string(), &column.to_string()]).await?;
    let Some(row) = rows.first() else { return Ok(None) };
    let (table, column): ((&str, &str), &str) = ((row.try_get(0)?, row.try_get(1)?), row.try_get(2)?);
    let mut advice = None;
    for entry in &feed.tables {
        if entry.schema_and_name() != table || !entry.groups.iter().any(|name| name == group) {
            continue;
        }
        let is_other = entry.key_parts() != Some(vec![KeyPart::Column(column.to_owned())]);
        let Some(other) = entry.key.as_ref().filter(|_| is_other) else { return Ok(None) };
        advice = Some(format!(
            "changed rows of {} stay in the group {group}, because its query has the column {column} as key, and the feed removes {other}: in changeFeeds, set key: \"{{{column}}}\"",
            entry.name
        ));
    }
    Ok(advice)
}
