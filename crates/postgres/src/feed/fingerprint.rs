//! A digest, for each group, of everything in the catalog that its values depend on.
//!
//! The WAL stream has only changed rows. A migration can change what a query returns without changing a row: it swaps
//! or rewrites a table, detaches a partition, renames an enum label, or redefines a view. All of that changes the
//! digest, and so does a gap in the publication.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use groupcache_settings::change_feed::ChangeFeed;

use crate::error::Error;
use crate::feed::observer::Observer;
use crate::feed::relations::Relations;

/// Lower OIDs belong to built-in objects.
const FIRST_USER_OID: u32 = 16_384;

/// Stamps types by their enum labels and attributes, including those of the types that they are made of.
const TYPES: &str = "with recursive used(root, oid) as (select oid, oid from unnest($1::oid[]) oid
    union select root, part from used join pg_type t on t.oid = used.oid, unnest(array[t.typelem, t.typbasetype]
        || array(select atttypid from pg_attribute where attrelid = t.typrelid)
        || array(select rngsubtype from pg_range where t.oid in (rngtypid, rngmultitypid))) part where part >= 16384)
    select root, string_agg(concat(t.oid,
        array(select oid || ':' || xmin from pg_enum where enumtypid = t.oid order by oid),
        array(select xmin::text from pg_attribute where attrelid = t.typrelid order by attnum)), ' ' order by t.oid)
    from used join pg_type t on t.oid = used.oid group by root";

/// Stamps the relations and functions with these names by their definitions, including those of the views and
/// functions that they use.
const OBJECTS: &str = "with recursive found(class, oid, name, schema, is_visible) as (
    select tableoid, oid, relname, relnamespace, pg_table_is_visible(oid) from pg_class
        where relname = any($1::name[]) and relkind in ('r', 'p', 'v', 'm', 'f') and relpersistence <> 't'
    union all select tableoid, oid, proname, pronamespace, pg_function_is_visible(oid) from pg_proc
        where proname = any($1::name[]) and oid >= 16384),
    used(root, class, oid) as (select oid, class, oid from found
    union select root, refclassid, refobjid from used u, lateral (select u.class, u.oid union all
        select tableoid, oid from pg_rewrite where ev_class = u.oid and u.class = 'pg_class'::regclass) o,
        lateral (select refclassid, refobjid from pg_depend where classid = o.class and objid = o.oid offset 0) d
        where refclassid in ('pg_class'::regclass, 'pg_proc'::regclass))
    select name::text, (select nspname::text from pg_namespace where oid = schema), coalesce(is_visible, false),
        (select string_agg(concat(u.oid, array(select xmin::text from pg_proc where oid = u.oid),
        array(select xmin::text from pg_rewrite where ev_class = u.oid order by oid)), ' ' order by u.oid)
        from used u where root = found.oid)
    from found order by oid";

/// Whether the tables with these OIDs have no pages. This locks them for a moment.
const ARE_EMPTY: &str =
    "select bool_and(coalesce(pg_relation_size(oid) = 0, false)) from unnest($1::oid[]) oid";

/// The name of a group and the query that loads its values.
pub type GroupQuery = (Arc<str>, Arc<str>);

/// The digests by group. They can be compared only within one build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint(BTreeMap<Arc<str>, Digest>);

/// What one group depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Digest {
    /// The hashes of the partitions and children of its tables, by the OIDs of the table and the descendant.
    descendants: BTreeMap<(u32, u32), u64>,
    /// The hash of everything else.
    definitions: u64,
}

impl Digest {
    fn add_definition(&mut self, definition: impl Hash) {
        self.definitions = hash((self.definitions, definition));
    }

    /// True if nothing has changed, except that empty partitions or children were added.
    async fn has_same_rows(&self, earlier: &Digest, observer: &Observer) -> Result<bool, Error> {
        let is_kept = |(oids, stamp)| self.descendants.get(oids) == Some(stamp);
        if self.definitions != earlier.definitions || !earlier.descendants.iter().all(is_kept) {
            return Ok(false);
        }
        let added = self.descendants.keys().filter(|oids| !earlier.descendants.contains_key(oids));
        let added: Vec<String> = added.map(|(_, descendant)| descendant.to_string()).collect();
        if added.is_empty() {
            return Ok(true);
        }
        let added: Vec<&str> = added.iter().map(String::as_str).collect();
        match observer.row(ARE_EMPTY, &added).await {
            Err(Error::Locked | Error::Query(_)) => Ok(false),
            row => Ok(row?.try_get(0)?),
        }
    }
}

/// A hash that is the same in all processes of one build.
pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl Fingerprint {
    /// `publication` is the stamp of the publication.
    pub(super) async fn read(
        observer: &Observer,
        feed: &ChangeFeed,
        publication: &str,
        relations: &Relations,
        queries: &[GroupQuery],
    ) -> Result<Self, Error> {
        let types = type_stamps(observer, relations).await?;
        let mut digests = BTreeMap::<Arc<str>, Digest>::new();
        for table in &feed.tables {
            for group in &table.groups {
                let digest = digests.entry(group.as_str().into()).or_default();
                digest.add_definition(publication);
                let Some(found) = relations.find(table) else { continue };
                for relation in relations.ancestors(found) {
                    digest.add_definition((&relation.stamp, &relation.identity));
                }
                found.types.iter().for_each(|oid| digest.add_definition(types.get(oid)));
                for relation in relations.descendants(found) {
                    digest
                        .descendants
                        .insert((found.oid, relation.oid), hash((&relation.stamp, &relation.identity)));
                }
            }
        }

        let names: Vec<BTreeSet<String>> = queries.iter().map(|(_, query)| names_in(query)).collect();
        let all: BTreeSet<&str> = names.iter().flatten().map(String::as_str).collect();
        let all: Vec<&str> = all.into_iter().collect();
        for row in if all.is_empty() { Vec::new() } else { observer.query(OBJECTS, &all).await? } {
            let name: &str = row.try_get(0)?;
            let schema: &str = row.try_get(1)?;
            let is_visible: bool = row.try_get(2)?;
            let stamp: &str = row.try_get(3)?;
            for ((group, _), names) in queries.iter().zip(&names) {
                if names.contains(name) && (is_visible || names.contains(schema)) {
                    digests.entry(Arc::clone(group)).or_default().add_definition(stamp);
                }
            }
        }
        Ok(Fingerprint(digests))
    }

    pub(super) fn of(&self, group: &str) -> Option<&Digest> {
        self.0.get(group)
    }

    /// The groups whose values may have changed since an earlier fingerprint. The reader must already know the new
    /// partitions, so that it does not miss a row that arrives after they were found empty.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn changed_since(
        &self,
        earlier: &Fingerprint,
        observer: &Observer,
    ) -> Result<Vec<Arc<str>>, Error> {
        let mut changed = Vec::new();
        for (group, digest) in &self.0 {
            let is_same = match earlier.of(group) {
                Some(earlier) => digest.has_same_rows(earlier, observer).await?,
                None => false,
            };
            if !is_same {
                changed.push(Arc::clone(group));
            }
        }
        Ok(changed)
    }
}

async fn type_stamps(observer: &Observer, relations: &Relations) -> Result<HashMap<u32, String>, Error> {
    let types = relations.all().flat_map(|relation| &relation.types).filter(|oid| **oid >= FIRST_USER_OID);
    let types: BTreeSet<String> = types.map(u32::to_string).collect();
    if types.is_empty() {
        return Ok(HashMap::new());
    }
    let rows = observer.query(TYPES, &types.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect()
}

/// Everything in a query that could be an identifier. Asking the server would lock the tables, and a word too many
/// costs at most a needless Flush.
fn names_in(query: &str) -> BTreeSet<String> {
    let words = query.split(|letter| !is_letter(letter)).map(str::to_ascii_lowercase);
    // A quote in a comment or a string can shift the pairs, so the text between any two quotes counts.
    let unescaped = query.replace("\"\"", "\0");
    let parts: Vec<&str> = unescaped.split('"').collect();
    let quoted =
        parts.get(1..parts.len() - 1).unwrap_or_default().iter().map(|name| name.replace('\0', "\""));
    words.chain(quoted).filter(|name| !name.is_empty()).collect()
}

/// Whether an identifier without quotes can have this character.
fn is_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "_$".contains(letter) || !letter.is_ascii()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_in_a_query_include_every_spelling_of_an_identifier() {
        let names = names_in("select '\"' from Sales.Größe_1, \"My \"\"best\"\" view\" join f$(x)");
        for name in ["sales", "größe_1", "My \"best\" view", "f$"] {
            assert!(names.contains(name), "{name} is not in {names:?}");
        }
        assert_eq!(names_in(""), BTreeSet::new());
    }
}
