//! Change feed settings: the database tables whose changes invalidate cache entries.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::validation::{ValidationErrors, entry, quoted};

/// Maximum length of [`ChangeFeed::tables`]. Each changed row is matched against all entries for its table.
pub const MAX_TABLES: usize = 64;

/// Maximum length of a PostgreSQL identifier, in bytes.
const MAX_NAME_BYTES: usize = 63;

/// The schema of unqualified table names.
const DEFAULT_SCHEMA: &str = "public";

/// Change data capture for a PostgreSQL database: committed changes to the listed tables invalidate cache entries,
/// regardless of which client made them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChangeFeed {
    /// Name of an entry in `databases`. Its address must point to the primary, and its role must have the REPLICATION
    /// attribute. Each database can have at most one change feed.
    #[schemars(length(min = 1, max = 63))]
    pub database: String,

    /// Name of the publication that includes these tables, for example one created with `create publication groupcache
    /// for table users`.
    #[schemars(length(min = 1, max = MAX_NAME_BYTES))]
    pub publication: String,

    /// Maps tables to the groups that cache their rows. A table may be listed more than once. Changing this list
    /// flushes these groups once.
    #[schemars(length(min = 1, max = MAX_TABLES), extend("x-kubernetes-list-type" = "atomic"))]
    pub tables: Vec<Table>,
}

/// Maps the rows of a table to cache keys or tags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "!has(self.key) || !has(self.tag)",
        "message": "tag must not be used with key: list the table once for each",
        "fieldPath": ".tag",
    },
]))]
pub struct Table {
    /// Table name, such as `users`, or a schema-qualified name, such as `sales.users`. The default schema is `public`.
    #[schemars(length(min = 1, max = 127), regex(pattern = r"^([^.]+\.)?[^.]+$"))]
    pub name: String,

    /// Groups to invalidate when the table changes.
    #[schemars(length(min = 1, max = 64), inner(length(min = 1, max = 63)))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub groups: Vec<String>,

    /// Template that builds the cache key from a row's columns, for example `{id}` or `{tenant}/{id}`. Columns are
    /// formatted as by `column::text`. An insert, update or delete invalidates the keys of both the old and the new
    /// row. Without `key` and `tag`, every change to the table flushes the groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 512), regex(pattern = r"^([^{}]*\{[^{}]+\})+[^{}]*$"))]
    pub key: Option<String>,

    /// Like `key`, but builds a tag, for example `country:{id}`. A change invalidates all entries that have the tag.
    /// Use it for a table that the query joins. A SQL loader needs `tagColumn` for this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 512), regex(pattern = r"^([^{}]*\{[^{}]+\})+[^{}]*$"))]
    pub tag: Option<String>,
}

/// A segment of a key or tag template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyPart {
    /// Literal text.
    Text(String),
    /// The value of the column with this name.
    Column(String),
}

impl ChangeFeed {
    /// The names of the groups that this feed invalidates, deduplicated.
    #[must_use]
    pub fn groups(&self) -> Vec<&str> {
        let mut groups: Vec<&str> =
            self.tables.iter().flat_map(|table| table.groups.iter().map(String::as_str)).collect();
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    /// Validates the feed against the names of the configured `databases` and `groups`. `untagged`: the groups whose
    /// entries cannot have tags.
    pub(crate) fn check(
        &self,
        databases: &[&str],
        groups: &[&str],
        untagged: &[&str],
        errors: &mut ValidationErrors,
    ) {
        let path = &entry("changeFeeds", &self.database);
        errors.require(databases.contains(&self.database.as_str()), || {
            format!("{path}.database is not in databases")
        });
        errors.require((1..=MAX_NAME_BYTES).contains(&self.publication.len()), || {
            format!("{path}.publication must have 1 to {MAX_NAME_BYTES} bytes")
        });
        errors.require((1..=MAX_TABLES).contains(&self.tables.len()), || {
            format!("{path}.tables has {} entries; it must have 1 to {MAX_TABLES}", self.tables.len())
        });
        for table in &self.tables {
            let path = &format!("{path}.tables[{}]", quoted(&table.name));
            let (schema, name) = table.schema_and_name();
            errors.require(!schema.is_empty() && !name.is_empty() && !name.contains('.'), || {
                format!("{path}.name must be the name of a table, such as users or sales.users")
            });
            errors.require(!table.groups.is_empty(), || format!("{path}.groups must name a group"));
            for unknown in table.groups.iter().filter(|name| !groups.contains(&name.as_str())) {
                errors.0.push(format!("{path}.groups has {}, which is not in groups", quoted(unknown)));
            }
            table.check_templates(path, untagged, errors);
        }
    }
}

impl Table {
    /// The names of the schema and of the table.
    #[must_use]
    pub fn schema_and_name(&self) -> (&str, &str) {
        self.name.split_once('.').unwrap_or((DEFAULT_SCHEMA, &self.name))
    }

    fn check_templates(&self, path: &str, untagged: &[&str], errors: &mut ValidationErrors) {
        let (field, template) = if self.key.is_some() { ("key", &self.key) } else { ("tag", &self.tag) };
        errors.require(template.is_none() || self.template_parts().is_some(), || {
            format!("{path}.{field} must have the names of columns in braces, such as {{id}}; omit it to flush the groups on every change")
        });
        errors.require(self.key.is_none() || self.tag.is_none(), || {
            format!("{path}.tag must not be used with key: list the table once for each")
        });
        for group in self.groups.iter().filter(|name| self.tag.is_some() && untagged.contains(&name.as_str()))
        {
            errors.0.push(format!(
                "{path}.tag would remove nothing from the group {}: it needs a loader, and a SQL loader needs tagColumn",
                quoted(group)
            ));
        }
    }

    /// Parses the key template. Returns `None` if it is unset or invalid.
    #[must_use]
    pub fn key_parts(&self) -> Option<Vec<KeyPart>> {
        self.key.as_ref().and(self.template_parts())
    }

    /// Like [`Table::key_parts`], for the template of the key or else of the tag.
    #[must_use]
    pub fn template_parts(&self) -> Option<Vec<KeyPart>> {
        let mut parts = Vec::new();
        let mut rest = self.key.as_deref().or(self.tag.as_deref())?;
        let mut columns = 0;
        while !rest.is_empty() {
            let end = rest.find(['{', '}']).unwrap_or(rest.len());
            if end > 0 {
                parts.push(KeyPart::Text(rest[..end].to_owned()));
            }
            rest = &rest[end..];
            if !rest.is_empty() {
                let (column, others) = rest.strip_prefix('{')?.split_once('}')?;
                if column.is_empty() || column.contains('{') {
                    return None;
                }
                parts.push(KeyPart::Column(column.to_owned()));
                (rest, columns) = (others, columns + 1);
            }
        }
        (columns > 0).then_some(parts)
    }
}
