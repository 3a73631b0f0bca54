//! Tells whether the `key` templates of a feed can produce a key, given the types of their columns.

use groupcache_settings::change_feed::{ChangeFeed, KeyPart, Table};
use tokio_postgres::types::Type;

use crate::feed::relations::Relations;

/// The key templates of a feed's tables.
#[derive(Debug, Default)]
pub struct Templates(Vec<Template>);

/// The key template of one table.
#[derive(Debug)]
pub struct Template {
    /// The template as the settings have it.
    pub text: String,
    groups: Vec<String>,
    parts: Vec<Part>,
}

#[derive(Debug)]
enum Part {
    Text(String),
    /// The OID of the column's type. `None` if the column is missing, which is reported as a fault.
    Column(Option<u32>),
}

impl Templates {
    pub(super) fn new(feed: &ChangeFeed, relations: &Relations) -> Self {
        Templates(feed.tables.iter().filter_map(|table| Template::new(table, relations)).collect())
    }

    /// The templates that build keys of this group.
    pub fn of(&self, group: &str) -> impl Iterator<Item = &Template> {
        self.0.iter().filter(move |template| template.groups.iter().any(|name| name == group))
    }
}

impl Template {
    /// Returns `None` for a table without `key`.
    fn new(table: &Table, relations: &Relations) -> Option<Self> {
        let found = relations.find(table);
        let mut parts = Vec::new();
        for part in table.key_parts()? {
            parts.push(match part {
                KeyPart::Text(text) => Part::Text(text),
                KeyPart::Column(name) => Part::Column(found.and_then(|found| found.type_of(&name))),
            });
        }
        Some(Template { text: table.key.clone()?, groups: table.groups.clone(), parts })
    }

    /// False only if no row can have this key.
    #[must_use]
    pub fn fits(&self, key: &[u8]) -> bool {
        // By position in the key: whether the parts so far can end there. Backtracking could take exponential time.
        let mut ends = vec![false; key.len() + 1];
        ends[0] = true;
        for part in &self.parts {
            match part {
                Part::Text(text) => {
                    for end in (0..=key.len()).rev() {
                        ends[end] = key[..end].ends_with(text.as_bytes()) && ends[end - text.len()];
                    }
                }
                Part::Column(oid) => {
                    let alphabet = oid.and_then(alphabet);
                    for (at, byte) in key.iter().enumerate() {
                        ends[at + 1] |= ends[at] && alphabet.is_none_or(|bytes| bytes.contains(byte));
                    }
                }
            }
        }
        ends[key.len()]
    }
}

/// The bytes that occur in the text of a type's values; `None` if any may.
fn alphabet(oid: u32) -> Option<&'static [u8]> {
    match Type::from_oid(oid)? {
        Type::INT2 | Type::INT4 | Type::INT8 => Some(b"-0123456789"),
        Type::NUMERIC => Some(b"-.0123456789NaInfity"),
        Type::UUID => Some(b"-0123456789abcdef"),
        _ => None,
    }
}
