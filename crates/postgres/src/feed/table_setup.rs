//! Checks that a publication has all changes of a feed's tables, with the columns of their keys.

use std::collections::BTreeMap;

use groupcache_settings::change_feed::{ChangeFeed, Table};

use crate::feed::relations::{Kind, Origin, Relation, Relations};
use crate::feed::repair::{Publication, Repair};
use crate::feed::sources::key_columns;

/// The maximum number of partitions in one finding. The next finding has the next ones.
const MAX_LEAVES: usize = 32;

/// The problems found in a server's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Errors: some changes are not published.
    pub faults: Vec<String>,
    /// Warnings: all changes are published, but something else needs attention.
    pub advice: Vec<String>,
}

/// The tables of a feed, as the catalog describes them.
pub(super) struct TableSetup<'a> {
    pub(super) feed: &'a ChangeFeed,
    pub(super) publication: &'a Publication,
    pub(super) relations: &'a Relations,
}

impl<'a> TableSetup<'a> {
    pub(super) fn check(&self, findings: &mut Findings) {
        let mut unpublished = BTreeMap::new();
        for table in &self.feed.tables {
            let name = table.name.as_str();
            let Some(found) = self.relations.find(table) else {
                findings.faults.push(format!("there is no table {name}"));
                continue;
            };
            let leaves = self.relations.leaves(found);
            if let Some(leaf) = leaves.iter().find(|leaf| leaf.kind != Kind::Table) {
                findings.faults.push(unpublishable(leaf));
                continue;
            }
            let is_published = leaves.iter().all(|leaf| self.relations.is_published(leaf));
            if !is_published || !self.publication.exists {
                unpublished.insert(found.oid, (name, found));
            } else {
                self.check_rows(name, &leaves, findings);
            }
            self.check_key(table, found, &leaves, findings);
        }
        if !unpublished.is_empty() {
            findings.faults.push(self.unpublished(unpublished.into_values().collect()));
        }
    }

    /// The repair that lets the server accept updates and deletes of all published tables.
    pub(super) fn identify_all(&self) -> Repair<'a> {
        let mut repair = self.repair();
        for table in self.relations.all().filter(|relation| relation.kind == Kind::Table) {
            if self.relations.is_published(table) {
                repair.identify(table, &[]);
            }
        }
        repair
    }

    fn repair(&self) -> Repair<'a> {
        Repair::new(self.publication, self.relations)
    }

    fn unpublished(&self, mut tables: Vec<(&str, &Relation)>) -> String {
        tables.sort_by_key(|(name, _)| *name);
        let mut repair = self.repair();
        let mut leaves = BTreeMap::new();
        for (_, table) in &tables {
            let mut missing = self.relations.leaves(table);
            missing.retain(|leaf| !self.relations.is_published(leaf));
            // New partitions inherit a primary key, but no other replica identity. Without one, they would reject
            // updates as soon as they are created, so they must not be published automatically.
            if table.kind == Kind::Partitioned && (!table.identity.is_empty() || missing.is_empty()) {
                repair.publish(table);
            } else {
                missing.truncate(MAX_LEAVES);
                missing.iter().for_each(|leaf| repair.publish(leaf));
            }
            leaves.extend(missing.into_iter().map(|leaf| (leaf.oid, leaf)));
        }
        leaves.values().for_each(|leaf| repair.identify(leaf, &[]));
        let names: Vec<&str> = tables.iter().map(|(name, _)| *name).collect();
        format!("changes of {} are not published: {}", names.join(", "), repair.advice(None))
    }

    /// Checks a table that is published.
    fn check_rows(&self, name: &str, leaves: &[&Relation], findings: &mut Findings) {
        let mut repair = self.repair();
        let mut is_filtered = false;
        for leaf in leaves.iter().filter(|leaf| self.needs_repair(leaf)).take(MAX_LEAVES) {
            is_filtered |= self.relations.ancestors(leaf).any(|relation| relation.is_filtered);
            repair.identify(leaf, &[]);
        }
        let advice = repair.advice(None);
        if is_filtered {
            findings.faults.push(format!("the publication leaves out some rows of {name}: {advice}"));
        } else if !repair.is_empty() {
            findings.advice.push(format!(
                "the database rejects updates and deletes of {name}, because it is published without a usable replica identity: {advice}"
            ));
        }
    }

    fn needs_repair(&self, leaf: &Relation) -> bool {
        let mut repair = self.repair();
        repair.identify(leaf, &[]);
        !repair.is_empty()
    }

    fn check_key(&self, table: &Table, found: &Relation, leaves: &[&Relation], findings: &mut Findings) {
        let name = &table.name;
        let key = key_columns(table);
        let Findings { faults, advice } = findings;
        let what = if table.tag.is_some() { "tag" } else { "key" };
        let mut is_sound = true;
        for column in &key {
            let mut republish = self.repair();
            for leaf in leaves {
                let mut lists = self.relations.ancestors(leaf).filter_map(|above| above.column_list.as_ref());
                if lists.any(|list| !list.contains(column)) {
                    republish.publish_entirely(leaf);
                }
            }
            match found.columns.iter().find(|other| other.name == *column) {
                None => faults.push(format!("{name} has no column {column}, which is in the {what}")),
                Some(found) if found.is_unfit => faults.push(format!(
                    "the column {column} of {name} has a domain as its type, which a {what} cannot have: leave the {what} out, so that each change empties the groups"
                )),
                Some(found) if !self.is_sent(found.origin) => advice.push(format!(
                    "each change of {name} empties its groups, because the generated column {column} is not sent: build the {what} from other columns"
                )),
                Some(_) if !republish.is_empty() => faults.push(format!(
                    "the publication leaves out the column {column} of {name}, which is in the {what}: {}",
                    republish.advice(None)
                )),
                Some(_) => continue,
            }
            is_sound = false;
        }
        let lacks =
            |leaf: &Relation| key.iter().find(|column| leaf.has_identity() && !leaf.identifies_by(column));
        if let Some(column) = leaves.iter().find_map(|leaf| lacks(leaf)).filter(|_| is_sound) {
            let mut repair = self.repair();
            let lacking = leaves.iter().filter(|leaf| lacks(leaf).is_some());
            lacking.take(MAX_LEAVES).for_each(|leaf| repair.identify(leaf, &key));
            advice.push(format!(
                "each update and delete of {name} empties its groups, because the old {column} is not sent: {}",
                repair.advice(None)
            ));
        }
    }

    fn is_sent(&self, origin: Origin) -> bool {
        origin == Origin::Written || (origin == Origin::Stored && self.publication.has_generated)
    }
}

fn unpublishable(relation: &Relation) -> String {
    let name = &relation.quoted;
    if relation.kind == Kind::Unlogged {
        format!("{name} is unlogged, so its changes cannot be published: run: alter table {name} set logged")
    } else {
        format!(
            "{name} is not an ordinary table, so its changes cannot be published: for a view, list the tables that it reads"
        )
    }
}
