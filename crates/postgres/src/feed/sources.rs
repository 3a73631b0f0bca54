//! Maps the relations whose rows the server sends to the tables in a feed's settings.
//!
//! Depending on the publication, a row arrives under the name of its partition or of a table above it. The rows of a
//! child table always arrive under the child's name.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use groupcache_settings::change_feed::{ChangeFeed, KeyPart, Table};

use crate::feed::changes::Changes;
use crate::feed::relations::{Kind, Relations};

/// The tables that each relation is a source of, by its OID.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Sources(HashMap<u32, Vec<Source>>);

/// A relation as the source of one table's rows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Source {
    pub(super) table: Arc<Table>,
    /// For a partitioned relation, whether old rows have the columns of the key. The server describes the relation's
    /// own replica identity, but sends what that of each partition includes.
    pub(super) has_old_keys: Option<bool>,
}

impl Sources {
    pub(super) fn new(feed: &ChangeFeed, relations: &Relations) -> Self {
        let mut sources = HashMap::<u32, Vec<Source>>::new();
        for table in &feed.tables {
            let Some(found) = relations.find(table) else { continue };
            let columns = key_columns(table);
            let table = Arc::new(table.clone());
            let mut leaves = relations.leaves(found).into_iter();
            let has_old_keys = leaves.all(|leaf| columns.iter().all(|column| leaf.identifies_by(column)));
            for relation in relations.ancestors(found).skip(1).chain(relations.descendants(found)) {
                let has_old_keys = (relation.kind == Kind::Partitioned).then_some(has_old_keys);
                sources
                    .entry(relation.oid)
                    .or_default()
                    .push(Source { table: Arc::clone(&table), has_old_keys });
            }
        }
        Sources(sources)
    }

    pub(super) fn of(&self, relation: u32) -> &[Source] {
        self.0.get(&relation).map_or(&[], Vec::as_slice)
    }

    /// Adds all entries of the groups whose rows in these relations a reader with `earlier` sources may have missed.
    pub(super) fn add_missed(&self, earlier: &Sources, relations: &BTreeSet<u32>, changes: &mut Changes) {
        for relation in relations {
            for source in self.of(*relation).iter().filter(|source| !earlier.of(*relation).contains(source)) {
                source.table.groups.iter().for_each(|group| changes.add_all(&group.as_str().into()));
            }
        }
    }
}

/// The columns in the key or tag of a table.
pub(super) fn key_columns(table: &Table) -> Vec<String> {
    let column = |part| if let KeyPart::Column(name) = part { Some(name) } else { None };
    table.template_parts().unwrap_or_default().into_iter().filter_map(column).collect()
}
