//! Asks PostgreSQL what a query reads, and reports what would leave cached rows stale or hide existing ones.
//!
//! The query is planned, but not executed. The locks that planning takes name its tables, through views and
//! `search_path`. `plan` finds out whether the feed builds the query's keys; `expression` parses the text in a plan.

use std::time::Duration;

use groupcache_settings::change_feed::Table;
use groupcache_settings::intended::{Acceptance, Intended};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

use crate::connection::{Connection, Limits, Parameters};
use crate::error::Error;
use crate::feed::SHORT_TTL;
use crate::inspection::plan::{Plan, Scan};
use crate::query::{self, KEY, Keys};

mod expression;
mod plan;

/// A locked table is not waited for. The next inspection finds it free.
const LIMITS: Limits = Limits { lock: Duration::from_millis(10), ..Limits::CATALOG };

/// With no keys, the planner prunes the partitions whose scans would show the key. Beyond this number, planning all of
/// them would take too many locks.
const MAX_PARTITIONS: i64 = 100;

const NO_KEYS: Parameters<'static> = &[(&Keys(&[]), Type::UNKNOWN)];

/// The tables that this transaction has locked: the name of each, those of its ancestors, its kind, whether it has
/// row-level security, and the number of its descendants.
const LOCKED: &str = "with recursive locked as (select c.oid, c.relkind, c.relrowsecurity from pg_class c \
    where c.oid in (select relation from pg_locks where pid = pg_backend_pid()) and c.relkind in ('r', 'p', 'f', 'm') \
    and c.relnamespace not in ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)), \
    up(oid, ancestor, depth) as (select oid, oid, 0 from locked \
    union select up.oid, inhparent, depth + 1 from up join pg_inherits on inhrelid = ancestor), \
    down(oid, descendant) as (select oid, oid from locked \
    union select down.oid, inhrelid from down join pg_inherits on inhparent = descendant) \
    select array(select n.nspname || '.' || c.relname from up join pg_class c on c.oid = ancestor \
    join pg_namespace n on n.oid = c.relnamespace where up.oid = locked.oid order by depth), \
    relkind in ('r', 'p'), relrowsecurity, (select count(*) - 1 from down where down.oid = locked.oid) \
    from locked order by 1";

/// Which of these names belong to a user's functions that may read tables.
const FUNCTIONS: &str = "select distinct proname::text from pg_proc p where proname = any($1) and provolatile <> 'i' \
    and pronamespace not in ('pg_catalog'::regnamespace, 'information_schema'::regnamespace) \
    and not exists (select from pg_depend where classid = 'pg_proc'::regclass and objid = p.oid and deptype = 'e') \
    order by 1";

/// The finding for a query with `limit` or `offset`.
const LIMITED: &str = "existing rows may be reported as not found, because limit and offset apply to all keys of a \
    batch together: remove them, use distinct on or a lateral subquery, or set sql.intended.keys to Accepted";

/// What a query is compared with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expectations {
    /// The entries of change feeds that list the query's group. `None` if the group relies on no feed.
    pub followed: Option<Vec<Table>>,
    /// What is not reported.
    pub intended: Intended,
    /// The column with the tags of each row.
    pub tag_column: Option<String>,
}

/// The result of an inspection.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The risks, each with its remedy.
    pub findings: Vec<String>,
    /// True if the group has a change feed, which misses a table that the query reads.
    pub needs_short_ttl: bool,
}

/// A table that a query reads.
struct ReadTable {
    /// Its name and those of its ancestors, as `schema.table`.
    lineage: Vec<String>,
    /// False for a materialized view or a foreign table.
    is_publishable: bool,
    has_policies: bool,
    descendants: i64,
}

impl ReadTable {
    fn of(row: &Row) -> Result<Self, Error> {
        Ok(ReadTable {
            lineage: row.try_get(0)?,
            is_publishable: row.try_get(1)?,
            has_policies: row.try_get(2)?,
            descendants: row.try_get(3)?,
        })
    }

    fn name(&self) -> &str {
        self.lineage.first().map_or("", String::as_str)
    }

    /// True if a name in the settings refers to this table or an ancestor.
    fn is_named(&self, name: &str) -> bool {
        let qualified = if name.contains('.') { name.to_owned() } else { format!("public.{name}") };
        self.lineage.contains(&qualified)
    }
}

/// Returns the findings about a query. An [`Error::Query`] means that it cannot load any key.
pub(crate) async fn report(
    connection: &Connection,
    query: &str,
    expected: &Expectations,
) -> Result<Report, Error> {
    let columns = query::columns(connection, LIMITS, query).await?;
    let explain = format!("explain {}", query::statement(query, &columns, expected.tag_column.as_deref())?);
    connection.query(LIMITS, &explain, &[(&Keys(&[]), Type::UNKNOWN), (&0_i64, Type::INT8)]).await?;
    let key_column = columns.iter().position(|column| column == KEY).unwrap_or_default();
    let mut report = Report::default();
    match (Inspection { connection, query, key_column, expected }).add_findings(&mut report).await {
        Err(Error::Query(reason)) => report.findings.push(format!("the query cannot be checked: {reason}")),
        result => result?,
    }
    Ok(report)
}

struct Inspection<'a> {
    connection: &'a Connection,
    query: &'a str,
    key_column: usize,
    expected: &'a Expectations,
}

impl Inspection<'_> {
    async fn add_findings(&self, report: &mut Report) -> Result<(), Error> {
        let Expectations { followed, intended, .. } = self.expected;
        let (mut plan, mut tables) = self.plan(&[]).await?;
        let findings = &mut report.findings;
        // These come first, because they shorten the TTL, and only the first few findings are shown.
        if let Some(followed) = followed {
            findings.extend(self.unfollowed(&tables, followed));
            report.needs_short_ttl = !followed.is_empty() && !findings.is_empty();
        }
        if intended.row_level_security != Some(Acceptance::Accepted)
            && tables.iter().any(|table| table.has_policies)
        {
            findings.extend(self.row_level_security().await?);
        }
        let checks_keys = intended.keys != Some(Acceptance::Accepted);
        if checks_keys {
            findings.extend(self.key_type().await?);
            if plan.has_limit {
                findings.push(LIMITED.to_owned());
            }
        }
        let Some(followed) = followed else { return Ok(()) };
        if (1..=MAX_PARTITIONS).contains(&tables.iter().map(|table| table.descendants).sum()) {
            (plan, tables) = self.plan(&["enable_partition_pruning", "constraint_exclusion"]).await?;
        }
        findings.extend(self.functions(&plan).await?);
        if checks_keys {
            for finding in plan.scans().iter().filter_map(|scan| other_keys(&plan, scan, &tables, followed)) {
                // The partitions of a table have the same finding.
                if !findings.contains(&finding) {
                    findings.push(finding);
                }
            }
        }
        Ok(())
    }

    /// Plans the query with these settings turned off.
    async fn plan(&self, off: &[&str]) -> Result<(Plan, Vec<ReadTable>), Error> {
        let set = "select set_config(name, 'off', true) from unnest($1) name";
        let explain = format!("explain (verbose, format json) {}", self.query);
        let statements: [(&str, Parameters<'_>); 3] =
            [(set, &[(&off, Type::TEXT_ARRAY)]), (&explain, NO_KEYS), (LOCKED, &[])];
        let results = self.connection.transaction(LIMITS, &statements).await?;
        let results = results.into_iter().collect::<Result<Vec<_>, _>>()?;
        let no_plan = || Error::Query("the server has sent no plan".to_owned());
        let [_, plan, locked] = results.as_slice() else { return Err(no_plan()) };
        let Json(plan) = plan.first().ok_or_else(no_plan)?.try_get(0)?;
        Ok((Plan::of(&plan, self.key_column), locked.iter().map(ReadTable::of).collect::<Result<_, _>>()?))
    }

    /// With `row_security` off, the server fails a query that policies would affect. This also accounts for the owners
    /// of views.
    async fn row_level_security(&self) -> Result<Option<String>, Error> {
        match self.plan(&["row_security"]).await {
            Ok(_) => Ok(None),
            Err(Error::Query(reason)) => Ok(Some(format!(
                "existing rows may be reported as not found: {reason}; give the role BYPASSRLS, or set \
                 sql.intended.rowLevelSecurity to Accepted"
            ))),
            Err(error) => Err(error),
        }
    }

    /// Finds a key whose text depends on session settings or on a cast that the feed does not apply, or has several
    /// spellings for equal values.
    async fn key_type(&self) -> Result<Option<String>, Error> {
        let statement = format!(
            "select t.typname::text from {}, pg_type t where t.oid = {} \
             and (t.typname in ('float4', 'float8', 'timestamptz', 'interval', 'money', 'citext') \
             or t.typnamespace <> 'pg_catalog'::regnamespace and exists (select from pg_cast \
             where castsource = t.oid and casttarget = 'text'::regtype and castmethod = 'f') \
             or not (select collisdeterministic from pg_collation \
             where oid = to_regcollation(pg_collation_for(r.key::text))))",
            query::null_row(self.query),
            query::base_type("r.key"),
        );
        let rows = self.connection.query(LIMITS, &statement, NO_KEYS).await?;
        let name: Option<&str> = rows.first().map(|row| row.try_get(0)).transpose()?;
        Ok(name.map(|name| {
            format!(
                "equal keys of this {name} column can be spelled in several ways, and only one spelling finds and \
                 invalidates a row: use another column as key, or set sql.intended.keys to Accepted"
            )
        }))
    }

    fn unfollowed(&self, tables: &[ReadTable], followed: &[Table]) -> Vec<String> {
        let intended = &self.expected.intended.unfollowed_tables;
        // A group that no feed lists relies on its own TTL.
        let effect = if followed.is_empty() {
            String::new()
        } else {
            format!(", so values are cached for at most {} s", SHORT_TTL.as_secs())
        };
        let mut findings = Vec::new();
        for table in tables {
            let is_child = table
                .lineage
                .iter()
                .skip(1)
                .any(|ancestor| tables.iter().any(|other| other.name() == ancestor));
            let is_covered =
                followed.iter().map(|entry| &entry.name).chain(intended).any(|name| table.is_named(name));
            if is_child || is_covered {
                continue;
            }
            let (problem, remedy) = if table.is_publishable {
                ("which no change feed follows for this group", "list it with the group in changeFeeds")
            } else {
                ("whose changes PostgreSQL cannot publish", "read the underlying tables")
            };
            findings.push(format!(
                "the query reads {}, {problem}{effect}: {remedy}, or add it to sql.intended.unfollowedTables",
                table.name()
            ));
        }
        findings
    }

    async fn functions(&self, plan: &Plan) -> Result<Vec<String>, Error> {
        let intended = &self.expected.intended.functions;
        let names: Vec<&String> = plan.calls().iter().filter(|name| !intended.contains(name)).collect();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.connection.query(LIMITS, FUNCTIONS, &[(&names, Type::TEXT_ARRAY)]).await?;
        let mut findings = Vec::new();
        for row in &rows {
            let function: &str = row.try_get(0)?;
            findings.push(format!(
                "the query calls {function}, and PostgreSQL cannot tell which tables that reads: list them in \
                 changeFeeds, and add the function to sql.intended.functions"
            ));
        }
        Ok(findings)
    }
}

/// Finds a followed table whose rows contribute to other keys than those that the feed builds from them.
fn other_keys(plan: &Plan, scan: &Scan, tables: &[ReadTable], followed: &[Table]) -> Option<String> {
    let table = tables.iter().find(|table| table.name() == scan.table)?;
    let entries: Vec<&Table> = followed.iter().filter(|entry| table.is_named(&entry.name)).collect();
    let is_in_hierarchy = table.lineage.len() > 1 || table.descendants > 0;
    // An entry without a key flushes the group, or removes tags, which the query may build in any way.
    if entries
        .iter()
        .any(|entry| entry.key_parts().is_none_or(|parts| plan.has_key(scan, is_in_hierarchy, &parts)))
    {
        return None;
    }
    let templates: Vec<&str> = entries.iter().filter_map(|entry| entry.key.as_deref()).collect();
    Some(format!(
        "changed rows of {} may stay cached, because the query's key is {:.100} and the feed removes {}: correct or omit \
         the table's key in changeFeeds, or set sql.intended.keys to Accepted",
        entries.first()?.name,
        plan.key(),
        templates.join(" and ")
    ))
}

/// A column of type `json`.
struct Json(serde_json::Value);

impl FromSql<'_> for Json {
    fn from_sql(_: &Type, text: &[u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        // A plan that is nested too deeply for the parser has no scans to check.
        Ok(Json(serde_json::from_slice(text).unwrap_or_default()))
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::JSON
    }
}
