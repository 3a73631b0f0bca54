//! Maps changed rows to the cache keys and tags that depend on them.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_settings::change_feed::KeyPart;

use crate::feed::changes::{Changes, Name};
use crate::feed::pgoutput::{Relation, Row, RowChange, Value};
use crate::feed::sources::Source;

/// The OIDs of types whose output format differs from their `::text` cast.
const BOOLEAN: u32 = 16;
const PADDED_TEXT: u32 = 1042;
const ADDRESS: u32 = 869;

/// The entries that depend on one table.
#[derive(Debug)]
pub(crate) struct Dependents(Vec<Dependent>);

/// The entries covered by one table in the feed's settings.
#[derive(Debug)]
struct Dependent {
    groups: Arc<[Arc<str>]>,
    /// `None` if every change flushes the groups, or the table lacks a key column.
    key: Option<Key>,
    /// Whether the template builds keys or tags.
    name: fn(Bytes) -> Name,
}

/// A key template.
#[derive(Debug)]
struct Key {
    parts: Vec<Part>,
    /// True if the replica identity includes all of its columns.
    is_in_old_rows: bool,
}

#[derive(Debug)]
enum Part {
    Text(String),
    Column { at: usize, kind: u32 },
}

/// The key of one row.
#[derive(Debug, PartialEq, Eq)]
enum Found {
    Key(Bytes),
    /// A column is NULL, so there is no key.
    None,
    /// A column was not sent.
    Unknown,
}

impl Dependents {
    /// The dependents of a table.
    pub(super) fn of(relation: &Relation, sources: &[Source]) -> Self {
        let dependent = |Source { table, has_old_keys }: &Source| Dependent {
            groups: table.groups.iter().map(|group| Arc::from(group.as_str())).collect(),
            key: table.template_parts().and_then(|parts| Key::new(parts, relation, *has_old_keys)),
            name: if table.tag.is_some() { Name::Tag } else { Name::Key },
        };
        Dependents(sources.iter().map(dependent).collect())
    }

    /// Adds the entries of a changed row.
    pub(crate) fn add_row(&self, row: &RowChange, changes: &mut Changes) {
        for Dependent { groups, key, name } in &self.0 {
            if changes.have_all(groups) {
                continue;
            }
            let found = match key {
                Some(key) => key.of_change(row),
                None => [Found::Unknown, Found::None],
            };
            for found in found {
                match found {
                    Found::Key(key) => groups.iter().for_each(|group| changes.add(group, &name(key.clone()))),
                    Found::None => {}
                    Found::Unknown => groups.iter().for_each(|group| changes.add_all(group)),
                }
            }
        }
    }

    /// Adds all entries.
    pub(crate) fn add_all(&self, changes: &mut Changes) {
        self.0.iter().flat_map(|dependent| &*dependent.groups).for_each(|group| changes.add_all(group));
    }
}

impl Key {
    fn new(parts: Vec<KeyPart>, relation: &Relation, has_old_keys: Option<bool>) -> Option<Self> {
        let mut is_in_old_rows = true;
        let mut resolved = Vec::new();
        for part in parts {
            match part {
                KeyPart::Text(text) => resolved.push(Part::Text(text)),
                KeyPart::Column(name) => {
                    let at = relation.columns.iter().position(|column| column.name == name)?;
                    let column = &relation.columns[at];
                    is_in_old_rows &= column.is_identity;
                    resolved.push(Part::Column { at, kind: column.kind });
                }
            }
        }
        Some(Key { parts: resolved, is_in_old_rows: has_old_keys.unwrap_or(is_in_old_rows) })
    }

    /// The keys of the old and of the new row.
    fn of_change(&self, RowChange { is_new, old, new }: &RowChange) -> [Found; 2] {
        let old_key = match old {
            _ if *is_new => Found::None,
            // Old rows have NULL in place of such a column.
            _ if !self.is_in_old_rows => Found::Unknown,
            Some(old) => self.of_row(old, None),
            // No old row is sent if none of its columns has changed.
            None => Found::None,
        };
        let new_key = new.as_ref().map_or(Found::None, |new| self.of_row(new, old.as_ref()));
        [old_key, new_key]
    }

    /// Builds the key of a row. Unchanged TOAST values are taken from the old row, if present.
    fn of_row(&self, row: &Row, old: Option<&Row>) -> Found {
        let mut key = Vec::new();
        for part in &self.parts {
            let (at, kind) = match part {
                Part::Text(text) => {
                    key.extend_from_slice(text.as_bytes());
                    continue;
                }
                Part::Column { at, kind } => (*at, *kind),
            };
            let value = match (row.get(at), old) {
                (Some(Value::Unchanged), Some(old)) => old.get(at),
                (value, _) => value,
            };
            match value {
                Some(Value::Text(text)) => extend_with_text(&mut key, text, kind),
                Some(Value::Null) => return Found::None,
                Some(Value::Unchanged) | None => return Found::Unknown,
            }
        }
        Found::Key(Bytes::from(key.into_boxed_slice()))
    }
}

/// Adds a value in the form of `column::text`, which queries use for keys.
fn extend_with_text(key: &mut Vec<u8>, value: &[u8], kind: u32) {
    match kind {
        BOOLEAN => key.extend_from_slice(if value == b"t" { b"true" } else { b"false" }),
        PADDED_TEXT => {
            let end = value.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1);
            key.extend_from_slice(&value[..end]);
        }
        ADDRESS if !value.contains(&b'/') => {
            key.extend_from_slice(value);
            key.extend_from_slice(if value.contains(&b':') { b"/128" } else { b"/32" });
        }
        _ => key.extend_from_slice(value),
    }
}

#[cfg(test)]
mod tests {
    use groupcache_settings::change_feed::Table;

    use super::*;
    use crate::feed::changes::Outdated;
    use crate::feed::pgoutput::Column;

    /// The keys that a change of a table with the columns a, b and c makes outdated; "all" for all keys.
    fn outdated(key: &str, identity: &str, kind: u32, is_new: bool, rows: [&str; 2]) -> Vec<String> {
        let column = |name: &str| Column {
            name: Bytes::from(name.to_owned()),
            kind,
            is_identity: identity.contains(name),
        };
        let columns = ["a", "b", "c"].map(column).into();
        let relation = Relation { id: 1, columns };
        let table =
            Table { name: "t".into(), groups: vec!["g".into()], key: Some(key.to_owned()), tag: None };
        let value = |text: &str| match text {
            "-" => Value::Null,
            "=" => Value::Unchanged,
            text => Value::Text(Bytes::from(text.to_owned())),
        };
        let row = |text: &str| (!text.is_empty()).then(|| text.split(' ').map(value).collect::<Row>());
        let mut changes = Changes::default();
        let [old, new] = rows.map(row);
        let source = Source { table: Arc::new(table), has_old_keys: None };
        Dependents::of(&relation, &[source]).add_row(&RowChange { is_new, old, new }, &mut changes);
        let mut keys: Vec<String> = match changes.into_groups().next() {
            Some((_, Outdated::Named(keys))) => {
                keys.into_iter().map(|key| String::from_utf8(key.bytes().to_vec()).unwrap()).collect()
            }
            Some((_, Outdated::All)) => vec!["all".to_owned()],
            None => Vec::new(),
        };
        keys.sort();
        keys
    }

    /// Catches: a stale entry under the old key when the change does not include that key.
    #[test]
    fn the_keys_of_the_old_and_the_new_row_are_outdated_or_all_if_one_is_unknown() {
        for (key, identity, is_new, rows, expected) in [
            ("{b}/{a}!", "ab", true, ["", "1 x -"], &["x/1!"][..]),
            ("{b}/{a}!", "ab", false, ["", "1 x 9"], &["x/1!"]),
            ("{b}/{a}!", "ab", false, ["1 w -", "1 x 9"], &["w/1!", "x/1!"]),
            ("{b}/{a}!", "ab", false, ["1 w -", ""], &["w/1!"]),
            // NULL is no key.
            ("{b}/{a}!", "ab", false, ["1 - -", "1 x -"], &["x/1!"]),
            ("{c}", "a", true, ["", "1 x -"], &[]),
            // The old row has no c.
            ("{c}", "a", true, ["", "1 x 9"], &["9"]),
            ("{c}", "a", false, ["", "1 x 9"], &["all"]),
            ("{c}", "a", false, ["1 - -", "2 x 9"], &["all"]),
            ("{c}", "a", false, ["1 - -", ""], &["all"]),
            // A long column that did not change.
            ("{c}", "abc", false, ["1 x 9", "1 y ="], &["9"]),
            ("{c}", "c", false, ["", "1 y ="], &["all"]),
            ("{d}", "abc", true, ["", "1 x 9"], &["all"]),
        ] {
            assert_eq!(outdated(key, identity, 25, is_new, rows), expected, "{key} {identity} {rows:?}");
        }
    }

    #[test]
    fn a_column_has_the_form_of_its_cast_to_text() {
        let text = |kind: u32, value: &str| outdated("{a}", "a", kind, true, ["", value]).remove(0);
        assert_eq!((text(BOOLEAN, "t"), text(BOOLEAN, "f")), ("true".into(), "false".into()));
        assert_eq!(
            (text(ADDRESS, "10.0.0.1"), text(ADDRESS, "::1")),
            ("10.0.0.1/32".into(), "::1/128".into())
        );
        assert_eq!(text(ADDRESS, "10.0.0.0/8"), "10.0.0.0/8");
        let mut key = Vec::new();
        extend_with_text(&mut key, b"a b  ", PADDED_TEXT);
        assert_eq!(key, b"a b");
    }
}
