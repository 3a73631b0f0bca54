//! Composes SQL that repairs a publication without breaking the application's writes.
//!
//! PostgreSQL accepts any combination of publication and replica identity, and then rejects every update and delete
//! unless each publication of the table includes all columns of the identity. The statements are ordered so that this
//! holds after each of them.

use std::collections::BTreeSet;

use crate::feed::relations::{Column, Origin, Relation, Relations};

/// The first version that requires generated columns of a replica identity to be published.
const CHECKS_GENERATED: i32 = 180_000;

/// The feed's publication, and the server that has it.
#[derive(Debug)]
pub(super) struct Publication {
    /// The name, for SQL.
    pub(super) quoted: String,
    pub(super) exists: bool,
    /// True if it publishes stored generated columns.
    pub(super) has_generated: bool,
    pub(super) server_version: i32,
}

/// The statements of one repair.
pub(super) struct Repair<'a> {
    publication: &'a Publication,
    relations: &'a Relations,
    publishes_generated: bool,
    dropped: BTreeSet<String>,
    identities: Vec<String>,
    added: BTreeSet<String>,
    /// Why no statement is safe.
    obstacle: Option<String>,
}

impl<'a> Repair<'a> {
    pub(super) fn new(publication: &'a Publication, relations: &'a Relations) -> Self {
        Repair {
            publication,
            relations,
            publishes_generated: false,
            dropped: BTreeSet::new(),
            identities: Vec::new(),
            added: BTreeSet::new(),
            obstacle: None,
        }
    }

    /// Adds a table to the publication. Its leaves must be passed to [`Repair::identify`].
    pub(super) fn publish(&mut self, table: &Relation) {
        self.added.insert(table.alone());
    }

    /// Removes the row filters and column lists that apply to a table.
    pub(super) fn publish_entirely(&mut self, table: &Relation) {
        for relation in self.relations.ancestors(table) {
            if relation.is_filtered || relation.column_list.is_some() {
                self.dropped.insert(relation.alone());
                self.publish(relation);
            }
        }
    }

    /// Gives a table a replica identity that its publications allow, and that includes the `wanted` columns.
    pub(super) fn identify(&mut self, table: &Relation, wanted: &[String]) {
        let columns = self.relations.columns(table);
        if table.has_identity() && wanted.iter().all(|column| table.identifies_by(column)) {
            let identity = columns.iter().filter(|column| table.identifies_by(&column.name));
            if let Err(obstacle) = self.allow(table, &identity.collect::<Vec<_>>(), table.is_full) {
                self.obstacle = Some(format!(
                    "the replica identity of {} must not be the entire row, because {obstacle}",
                    table.quoted
                ));
            }
            return;
        }
        let Err(obstacle) = self.allow(table, &columns.iter().collect::<Vec<_>>(), true) else {
            return self.identities.push(format!("alter table {} replica identity full", table.alone()));
        };
        // An index that extends a unique one rejects no row.
        let indexed = columns
            .iter()
            .filter(|column| table.identifies_by(&column.name) || wanted.contains(&column.name));
        let indexed: Vec<&Column> = indexed.collect();
        let is_fit = |column: &&Column| !column.is_nullable && column.origin == Origin::Written;
        let has_other_list = self.relations.ancestors(table).any(|relation| relation.has_other_list);
        if table.has_identity() && indexed.iter().all(is_fit) && !has_other_list {
            self.publish_entirely(table);
            let names: Vec<&str> = indexed.iter().map(|column| column.quoted.as_str()).collect();
            let index = format!("groupcache_identity_{}_{}", table.oid, names.len());
            self.identities.extend([
                format!(
                    "create unique index concurrently {index} on {} ({})",
                    table.quoted,
                    names.join(", ")
                ),
                format!("alter table {} replica identity using index {index}", table.alone()),
            ]);
        } else {
            self.obstacle = Some(format!(
                "give {} a primary key that is not deferrable and includes the columns of the key; replica identity full would make its updates fail, because {obstacle}",
                table.quoted
            ));
        }
    }

    /// Makes the publication include these columns of a replica identity, or returns why that would not be enough.
    fn allow(&mut self, table: &Relation, identity: &[&Column], is_full: bool) -> Result<(), &'static str> {
        let ancestors: Vec<&Relation> = self.relations.ancestors(table).collect();
        let checks_generated = self.publication.server_version >= CHECKS_GENERATED;
        let has_virtual = checks_generated && identity.iter().any(|column| column.origin == Origin::Virtual);
        let has_stored = checks_generated && identity.iter().any(|column| column.origin == Origin::Stored);
        if is_full && ancestors.iter().any(|relation| relation.has_other_list) {
            return Err("another publication has a column list for it");
        }
        if has_virtual {
            return Err("it has a virtual generated column");
        }
        if is_full && has_stored && ancestors.iter().any(|relation| relation.has_other_publication) {
            return Err("another publication leaves out its generated columns");
        }
        let mut lists = ancestors.iter().filter_map(|relation| relation.column_list.as_ref());
        let is_short =
            lists.any(|list| is_full || identity.iter().any(|column| !list.contains(&column.name)));
        self.publishes_generated |= has_stored && !self.publication.has_generated;
        if is_short || ancestors.iter().any(|relation| relation.is_filtered) {
            self.publish_entirely(table);
        }
        Ok(())
    }

    /// True if nothing needs to change.
    pub(super) fn is_empty(&self) -> bool {
        self.obstacle.is_none() && self.statements().is_empty()
    }

    /// The end of a finding: the statements, followed by `last`, or what to do instead.
    pub(super) fn advice(&self, last: Option<String>) -> String {
        let statements: Vec<String> = self.statements().into_iter().chain(last).collect();
        self.obstacle.clone().unwrap_or_else(|| format!("run: {}", statements.join("; ")))
    }

    fn statements(&self) -> Vec<String> {
        const GENERATED: &str = "(publish_generated_columns = stored)";
        let name = &self.publication.quoted;
        let mut statements = Vec::new();
        if self.publication.exists && self.publishes_generated {
            statements.push(format!("alter publication {name} set {GENERATED}"));
        }
        if !self.dropped.is_empty() {
            statements.push(format!("alter publication {name} drop table {}", list(&self.dropped)));
        }
        statements.extend(self.identities.iter().cloned());
        let added = list(&self.added);
        if !added.is_empty() {
            statements.push(match (self.publication.exists, self.publishes_generated) {
                (true, _) => format!("alter publication {name} add table {added}"),
                (false, false) => format!("create publication {name} for table {added}"),
                (false, true) => format!("create publication {name} for table {added} with {GENERATED}"),
            });
        }
        statements
    }
}

fn list(tables: &BTreeSet<String>) -> String {
    tables.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}
