//! Checks that the server publishes all changes to the tables, and suggests SQL statements if it does not.

use groupcache_settings::change_feed::{ChangeFeed, KeyPart, Table};
use tokio_postgres::Row;

use crate::error::Error;
use crate::feed::observer::Observer;

/// The prefix of all slot names.
pub const SLOT_PREFIX: &str = "groupcache_";

/// The problems found in a server's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Errors: some changes are not published.
    pub faults: Vec<String>,
    /// Warnings: all changes are published, but something else needs attention.
    pub advice: Vec<String>,
}

/// Queries the server and publication settings, and the inactive slots that retain at least 64 MiB of WAL.
const SERVER: &str = "select current_setting('wal_level'), current_setting('synchronous_standby_names'), \
    current_setting('max_slot_wal_keep_size'), p.pubinsert and p.pubupdate and p.pubdelete and p.pubtruncate, \
    array(select slot_name::text from pg_replication_slots where not active and starts_with(slot_name, ($1)[2]) \
    and not starts_with(slot_name, ($1)[3]) and pg_current_wal_lsn() - restart_lsn > 67108864) \
    from (select) here left join pg_publication p on p.pubname = ($1)[1]";

/// Queries a table's kind, whether it is published, its columns, its published columns (empty means all), its replica
/// identity, whether it has a row filter, and the columns unusable in keys because their text form is ambiguous:
/// domains over `bool`, `inet` and `bpchar`.
const TABLE: &str = "select c.relkind::text, p.pubname is not null, c.columns, \
    array(select jsonb_array_elements_text(to_jsonb(p)->'attnames')), \
    case when c.relreplident = 'f' then c.columns else array(select a.attname::text \
    from pg_index i join pg_attribute a on a.attrelid = c.oid and a.attnum = any(i.indkey) where i.indrelid = c.oid \
    and (c.relreplident = 'd' and i.indisprimary or c.relreplident = 'i' and i.indisreplident)) end, \
    to_jsonb(p)->>'rowfilter' is not null, \
    array(select a.attname::text from pg_attribute a join pg_type t on t.oid = a.atttypid \
    where a.attrelid = c.oid and t.typbasetype = any('{bool,inet,bpchar}'::regtype[])) \
    from (select c.*, n.nspname, array(select attname::text from pg_attribute \
    where attrelid = c.oid and attnum > 0 and not attisdropped) as columns \
    from pg_class c join pg_namespace n on n.oid = c.relnamespace \
    where n.nspname = ($1)[2] and c.relname = ($1)[3]) c \
    left join pg_publication_tables p on p.pubname = ($1)[1] and p.schemaname = c.nspname and p.tablename = c.relname";

/// Checks a server against a feed's requirements. `own_slots` is the prefix of this cluster's slot names.
///
/// # Errors
/// Fails if the server does not respond.
pub async fn check(observer: &Observer, feed: &ChangeFeed, own_slots: &str) -> Result<Findings, Error> {
    let publication = feed.publication.as_str();
    let mut findings = Findings::default();
    let rows = observer.query(SERVER, &[publication, SLOT_PREFIX, own_slots]).await?;
    let is_published = match rows.first() {
        Some(row) => check_server(row, publication, &mut findings)?,
        None => false,
    };
    let mut tables: Vec<&Table> = feed.tables.iter().collect();
    tables.sort_by_key(|table| table.schema_and_name());
    let mut missing = Vec::new();
    for entries in tables.chunk_by(|a, b| a.schema_and_name() == b.schema_and_name()) {
        let (schema, name) = entries[0].schema_and_name();
        let rows = observer.query(TABLE, &[publication, schema, name]).await?;
        let name = entries[0].name.as_str();
        match rows.first() {
            None => findings.faults.push(format!("there is no table {name}")),
            Some(row) => {
                let columns = Columns::read(row)?;
                if !columns.is_published {
                    missing.push((name, columns.identity.is_empty(), columns.is_partitioned));
                }
                entries.iter().for_each(|table| columns.check(table, publication, &mut findings));
            }
        }
    }
    findings.faults.extend(unpublished(&missing, publication, is_published));
    findings.faults.dedup();
    findings.advice.dedup();
    Ok(findings)
}

/// Checks the server's settings. Returns whether there is such a publication.
fn check_server(row: &Row, publication: &str, findings: &mut Findings) -> Result<bool, Error> {
    let (level, standbys, limit): (&str, &str, &str) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
    let Findings { faults, advice } = findings;
    if level != "logical" {
        faults.push(format!(
            "wal_level is {level}: run: alter system set wal_level = logical, and restart the server"
        ));
    }
    if standbys.contains('*') {
        // Commits would wait for the reader, and the reader for the commits.
        faults.push(format!(
            "synchronous_standby_names is {standbys:?}, which makes the reader of the feed a standby: put the names of the standbys in place of *"
        ));
    }
    if limit == "-1" {
        advice.push(
            "WAL that no node reads can fill the disk: run: alter system set max_slot_wal_keep_size = '10GB'; select pg_reload_conf()"
                .to_owned(),
        );
    }
    let abandoned: Vec<&str> = row.try_get(4)?;
    advice.extend(abandoned.iter().map(|slot| {
        format!("the slot {slot} has no reader and keeps the log: if its cluster was deleted, run: select pg_drop_replication_slot('{slot}')")
    }));
    let publishes_all: Option<bool> = row.try_get(3)?;
    if publishes_all == Some(false) {
        faults.push(format!(
            "the publication leaves out some kinds of changes: run: alter publication {publication} set (publish = 'insert, update, delete, truncate')"
        ));
    }
    Ok(publishes_all.is_some())
}

/// Builds the error for tables missing from the publication. Each tuple holds a table's name, whether it lacks a
/// replica identity, and whether it is partitioned. Publishing a table without an identity would make the database
/// reject updates and deletes.
fn unpublished(tables: &[(&str, bool, bool)], publication: &str, is_published: bool) -> Option<String> {
    if tables.is_empty() {
        return None;
    }
    let names: Vec<&str> = tables.iter().map(|(name, ..)| *name).collect();
    let names = names.join(", ");
    let first =
        tables.iter().filter(|(_, lacks_identity, is_partitioned)| *lacks_identity && !is_partitioned);
    let first: String =
        first.map(|(name, ..)| format!("alter table {name} replica identity full; ")).collect();
    let publish = match (is_published, tables.iter().any(|(.., is_partitioned)| *is_partitioned)) {
        (true, false) => format!("alter publication {publication} add table {names}"),
        (true, true) => format!("alter publication {publication} set (publish_via_partition_root = true)"),
        (false, false) => format!("create publication {publication} for table {names}"),
        (false, true) => {
            format!(
                "create publication {publication} for table {names} with (publish_via_partition_root = true)"
            )
        }
    };
    Some(format!("changes of {names} are not published: run: {first}{publish}"))
}

/// The columns of a table.
struct Columns<'a> {
    is_partitioned: bool,
    is_published: bool,
    all: Vec<&'a str>,
    /// Empty: all.
    published: Vec<&'a str>,
    /// The columns of the replica identity.
    identity: Vec<&'a str>,
    /// True if only some rows are published.
    is_filtered: bool,
    /// The columns that cannot be used in a key.
    unfit: Vec<&'a str>,
}

impl<'a> Columns<'a> {
    fn read(row: &'a Row) -> Result<Self, Error> {
        Ok(Columns {
            is_partitioned: row.try_get::<_, &str>(0)? == "p",
            is_published: row.try_get(1)?,
            all: row.try_get(2)?,
            published: row.try_get(3)?,
            identity: row.try_get(4)?,
            is_filtered: row.try_get(5)?,
            unfit: row.try_get(6)?,
        })
    }

    /// Checks one table of the feed's settings.
    fn check(&self, table: &Table, publication: &str, Findings { faults, advice }: &mut Findings) {
        let name = &table.name;
        if self.is_published && self.identity.is_empty() {
            advice.push(format!(
                "the database rejects updates and deletes of {name}, because it is published and has no replica identity: run: alter table {name} replica identity full"
            ));
        }
        if self.is_filtered {
            faults.push(format!(
                "the publication leaves out some rows of {name}: run: alter publication {publication} drop table {name}; alter publication {publication} add table {name}"
            ));
        }
        for part in table.key_parts().unwrap_or_default() {
            let KeyPart::Column(column) = part else { continue };
            let is_in = |columns: &[&str]| columns.contains(&column.as_str());
            if !is_in(&self.all) {
                faults.push(format!("{name} has no column {column}, which is in the key"));
            } else if !self.published.is_empty() && !is_in(&self.published) {
                faults.push(format!(
                    "the publication leaves out the column {column} of {name}, which is in the key"
                ));
            } else if is_in(&self.unfit) {
                faults.push(format!(
                    "the column {column} of {name} has a domain as its type, which a key cannot have: leave the key out, so that each change empties the groups"
                ));
            } else if !self.identity.is_empty() && !is_in(&self.identity) {
                advice.push(format!(
                    "each update and delete of {name} empties its groups, because the old {column} is not sent: run: alter table {name} replica identity full"
                ));
            }
        }
    }
}
