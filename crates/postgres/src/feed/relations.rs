//! Reads from the catalog the tables of a feed, with their partitions, children and partitioned parents.
//!
//! The query takes no locks on these tables, so it is not held up by a migration. That rules out
//! `pg_publication_tables`, `pg_partition_tree` and `pg_get_expr`.

use std::collections::{BTreeMap, BTreeSet};

use groupcache_settings::change_feed::{ChangeFeed, Table};
use tokio_postgres::Row;

use crate::error::Error;
use crate::feed::observer::Observer;

/// The first version whose publications have schemas, row filters and column lists.
pub(super) const WITH_SCHEMAS: i32 = 150_000;

/// The catalogs of publications, and their substitutes for older versions.
const CATALOGS: &str = "named as (select oid, prpubid, prrelid, prqual, prattrs from pg_publication_rel), \
    schemas as (select oid, pnpubid, pnnspid from pg_publication_namespace)";
const OLD_CATALOGS: &str = "named as (select oid, prpubid, prrelid, null prqual, null::int2vector prattrs \
    from pg_publication_rel), schemas as (select 0::oid as oid, 0::oid pnpubid, 0::oid pnnspid where false)";

/// Its parameter has the publication, and then the qualified names of the tables.
///
/// The stamp consists of OIDs and of `xmin`, the transaction that wrote a catalog row. Unlike the row's content, that
/// also reveals a change that has been reverted. Vacuum and analyze update rows in place, and leave it alone.
///
/// The row in `pg_class` is also rewritten by grants, storage parameters and foreign keys, so its `xmin` counts only
/// where a reverted change of row-level security or of the replica identity could do harm. The stream reveals the
/// latter, unless rows arrive under the name of their root. A new name or schema shows in the table's row type.
const RELATIONS: &str = "
    own as (select oid, puballtables, pubviaroot from pg_publication where pubname = ($1)[1]::name),
    others as (select oid, puballtables, to_jsonb(p)->>'pubgencols' = 's' as has_generated from pg_publication p
        where pubname <> ($1)[1]::name and (pubupdate or pubdelete)),
    listed as (select c.oid from unnest(($1)[2:]) name
        join pg_namespace n on n.nspname = split_part(name, '.', 1)::name
        join pg_class c on c.relnamespace = n.oid and c.relname = split_part(name, '.', 2)::name),
    down as (select oid from listed union select inhrelid from down join pg_inherits on inhparent = down.oid),
    up as (select oid from listed union select inhparent from up join pg_inherits on inhrelid = up.oid)
    select c.oid, n.nspname::text as schema, c.relname::text as name, format('%I.%I', n.nspname, c.relname) as quoted,
        c.relkind::text as kind, c.relpersistence = 'p' as is_logged, c.relispartition as is_partition,
        array(select inhparent from pg_inherits where inhrelid = c.oid) as parents, c.relreplident = 'f' as is_full,
        array(select a.attname::text from pg_index i, unnest(i.indkey[:i.indnkeyatts - 1]) number, pg_attribute a
            where i.indrelid = c.oid and a.attrelid = c.oid and a.attnum = number and i.indisvalid and i.indimmediate
            and case c.relreplident when 'd' then i.indisprimary when 'i' then i.indisreplident end) as identity,
        r.oid is not null as is_named, r.prqual is not null as is_filtered,
        case when r.prattrs is not null then array(select attname::text from pg_attribute
            where attrelid = c.oid and attnum = any(r.prattrs)) end as column_list,
        s.oid is not null or exists(select from own where puballtables) as is_included,
        exists(select from named join others on others.oid = prpubid
            where prrelid = c.oid and prattrs is not null) as has_other_list,
        exists(select from others o where has_generated is not true and (puballtables
            or (o.oid, c.oid) in (select prpubid, prrelid from named)
            or (o.oid, n.oid) in (select pnpubid, pnnspid from schemas))) as has_other_publication,
        a.names, a.quoted_names, a.generated, a.nullable, a.unfit,
        concat_ws(' ', c.oid, c.relfilenode, c.relreplident, n.nspname, r.oid, s.oid, a.stamp,
            (select xmin from pg_type where oid = c.reltype),
            has_table_privilege(c.oid, 'select'), has_schema_privilege(n.oid, 'usage'),
            case when c.relrowsecurity or exists(select from pg_policy where polrelid = c.oid)
                or c.relispartition and exists(select from own where pubviaroot) and (c.relreplident <> 'd'
                or exists(select from pg_index where indrelid = c.oid and indisunique and not indisprimary))
                then c.xmin end,
            array(select xmin::text from pg_inherits where inhrelid = c.oid order by inhseqno),
            array(select oid || ':' || xmin from pg_policy where polrelid = c.oid order by oid)) as stamp,
        coalesce(a.types, '{}') as types
    from pg_class c join pg_namespace n on n.oid = c.relnamespace
    left join named r on r.prrelid = c.oid and r.prpubid = (select oid from own)
    left join schemas s on s.pnnspid = n.oid and s.pnpubid = (select oid from own)
    left join lateral (select array_agg(attname::text order by attnum) as names,
        array_agg(quote_ident(attname) order by attnum) as quoted_names,
        array_agg(attgenerated::text order by attnum) as generated,
        array_agg(not attnotnull order by attnum) as nullable,
        array_agg(coalesce((select typtype = 'd' and typoutput = any('{boolout,inet_out,bpcharout}'::regproc[])
            from pg_type where oid = atttypid), false) order by attnum) as unfit,
        string_agg(attnum || ':' || xmin, ' ' order by attnum) as stamp, array_agg(atttypid order by attnum) as types
        from pg_attribute where attrelid = c.oid and attnum > 0
        and (not c.relispartition or c.oid = any(array(select oid from listed)))) a on true
    where c.oid = any(array(select oid from down union select oid from up)) and c.relpersistence <> 't'";

/// The relations that a feed depends on, by OID.
#[derive(Debug)]
pub(super) struct Relations(BTreeMap<u32, Relation>);

/// A table, or whatever else has a table's name.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts of the catalog")]
pub(super) struct Relation {
    pub(super) oid: u32,
    schema: String,
    name: String,
    /// The qualified name, for SQL.
    pub(super) quoted: String,
    pub(super) kind: Kind,
    is_partition: bool,
    parents: Vec<u32>,
    /// The relations that name it among their `parents`.
    children: Vec<u32>,
    /// True if its replica identity is the entire row. Otherwise `identity` has the columns.
    pub(super) is_full: bool,
    pub(super) identity: Vec<String>,
    /// True if the feed's publication names it, which it may do with a row filter or a column list.
    pub(super) is_named: bool,
    pub(super) is_filtered: bool,
    pub(super) column_list: Option<Vec<String>>,
    /// True if the feed's publication includes its schema, or all tables.
    pub(super) is_included: bool,
    /// True if another publication of updates or deletes has a column list for it.
    pub(super) has_other_list: bool,
    /// True if such a publication includes it without its generated columns.
    pub(super) has_other_publication: bool,
    /// Empty for a partition that the feed does not list, which has the columns of its parent.
    pub(super) columns: Vec<Column>,
    /// The OIDs of the types of `columns`.
    pub(super) types: Vec<u32>,
    /// Changes with its definition, its storage, its membership in the publication, and the right to read it.
    pub(super) stamp: String,
}

/// The kinds of relations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Table,
    /// It has no rows of its own.
    Partitioned,
    /// Its changes are not in the WAL.
    Unlogged,
    /// A view or a foreign table, for example.
    Other,
}

/// A column of a table.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) quoted: String,
    pub(super) origin: Origin,
    pub(super) is_nullable: bool,
    /// True for a domain over `bool`, `inet` or `bpchar`, whose text form in the feed differs from that in queries.
    /// A domain has the output function of its base type, at any depth.
    pub(super) is_unfit: bool,
}

/// Where the values of a column come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Written,
    Stored,
    Virtual,
}

impl Relations {
    /// Queries a server of this version.
    pub(super) async fn read(observer: &Observer, feed: &ChangeFeed, version: i32) -> Result<Self, Error> {
        let qualified = |(schema, name)| format!("{schema}.{name}");
        let names: BTreeSet<String> = feed.tables.iter().map(Table::schema_and_name).map(qualified).collect();
        let texts: Vec<&str> = [&feed.publication].into_iter().chain(&names).map(String::as_str).collect();
        let catalogs = if version >= WITH_SCHEMAS { CATALOGS } else { OLD_CATALOGS };
        let mut relations = BTreeMap::new();
        let mut links = Vec::new();
        for row in observer.query(&format!("with recursive {catalogs}, {RELATIONS}"), &texts).await? {
            let relation = Relation::read(&row)?;
            links.extend(relation.parents.iter().map(|parent| (*parent, relation.oid)));
            relations.insert(relation.oid, relation);
        }
        links.sort_unstable();
        for (parent, child) in links {
            relations.entry(parent).and_modify(|parent: &mut Relation| parent.children.push(child));
        }
        Ok(Relations(relations))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Relation> {
        self.0.values()
    }

    /// The relation that an entry of the feed's settings names.
    pub(super) fn find(&self, table: &Table) -> Option<&Relation> {
        self.all().find(|relation| (&*relation.schema, &*relation.name) == table.schema_and_name())
    }

    /// A table and its partitions or children, at all levels. A query of the table reads them all.
    pub(super) fn descendants<'a>(&'a self, table: &'a Relation) -> Vec<&'a Relation> {
        let mut found = BTreeMap::new();
        let mut left = vec![table];
        while let Some(next) = left.pop() {
            if found.insert(next.oid, next).is_none() {
                left.extend(next.children.iter().filter_map(|child| self.0.get(child)));
            }
        }
        found.into_values().collect()
    }

    /// The descendants that hold rows.
    pub(super) fn leaves<'a>(&'a self, table: &'a Relation) -> Vec<&'a Relation> {
        self.descendants(table).into_iter().filter(|relation| relation.kind != Kind::Partitioned).collect()
    }

    /// A table and those of which it is a partition. Publishing any of them publishes it.
    pub(super) fn ancestors<'a>(&'a self, table: &'a Relation) -> impl Iterator<Item = &'a Relation> {
        std::iter::successors(Some(table), |relation| {
            self.0.get(relation.parents.first().filter(|_| relation.is_partition)?)
        })
    }

    /// The columns of a table, or of the table of which it is a partition.
    pub(super) fn columns<'a>(&'a self, table: &'a Relation) -> &'a [Column] {
        let mut all = self.ancestors(table).map(|relation| relation.columns.as_slice());
        all.find(|columns| !columns.is_empty()).unwrap_or_default()
    }

    /// True if the feed's publication includes a table.
    pub(super) fn is_published(&self, table: &Relation) -> bool {
        self.ancestors(table).any(|relation| relation.is_named || relation.is_included)
    }
}

impl Relation {
    fn read(row: &Row) -> Result<Self, Error> {
        let kind = match (row.try_get("kind")?, row.try_get("is_logged")?) {
            ("p", _) => Kind::Partitioned,
            ("r", true) => Kind::Table,
            ("r", false) => Kind::Unlogged,
            _ => Kind::Other,
        };
        Ok(Relation {
            oid: row.try_get("oid")?,
            schema: row.try_get("schema")?,
            name: row.try_get("name")?,
            quoted: row.try_get("quoted")?,
            kind,
            is_partition: row.try_get("is_partition")?,
            parents: row.try_get("parents")?,
            children: Vec::new(),
            is_full: row.try_get("is_full")?,
            identity: row.try_get("identity")?,
            is_named: row.try_get("is_named")?,
            is_filtered: row.try_get("is_filtered")?,
            column_list: row.try_get("column_list")?,
            is_included: row.try_get("is_included")?,
            has_other_list: row.try_get("has_other_list")?,
            has_other_publication: row.try_get("has_other_publication")?,
            columns: Column::read_all(row)?,
            types: row.try_get("types")?,
            stamp: row.try_get("stamp")?,
        })
    }

    /// The OID of a column's type.
    pub(super) fn type_of(&self, column: &str) -> Option<u32> {
        self.types.get(self.columns.iter().position(|other| other.name == column)?).copied()
    }

    /// True if the server accepts updates and deletes of it while it is published.
    pub(super) fn has_identity(&self) -> bool {
        self.is_full || !self.identity.is_empty()
    }

    /// True if its old rows have this column.
    pub(super) fn identifies_by(&self, column: &str) -> bool {
        self.is_full || self.identity.iter().any(|name| name == column)
    }

    /// The quoted name, in a form that leaves out its children.
    pub(super) fn alone(&self) -> String {
        let has_children = self.kind != Kind::Partitioned && !self.children.is_empty();
        format!("{}{}", if has_children { "only " } else { "" }, self.quoted)
    }
}

impl Column {
    fn read_all(row: &Row) -> Result<Vec<Self>, Error> {
        let texts = |name| row.try_get::<_, Option<Vec<&str>>>(name).map(Option::unwrap_or_default);
        let flags = |name| row.try_get::<_, Option<Vec<bool>>>(name).map(Option::unwrap_or_default);
        let names = texts("names")?.into_iter().zip(texts("quoted_names")?);
        let facts = texts("generated")?.into_iter().zip(flags("nullable")?).zip(flags("unfit")?);
        let column = |((name, quoted), ((generated, is_nullable), is_unfit)): ((&str, &str), _)| {
            let origin = match generated {
                "s" => Origin::Stored,
                "v" => Origin::Virtual,
                _ => Origin::Written,
            };
            Column { name: name.to_owned(), quoted: quoted.to_owned(), origin, is_nullable, is_unfit }
        };
        Ok(names.zip(facts).map(column).collect())
    }
}
