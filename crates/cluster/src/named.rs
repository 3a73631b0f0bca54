//! Identifies a group in peer requests, by its name and a hash of all its names.
//!
//! Nodes adopt a new configuration at different times, during which a group may have been renamed or an alias
//! reassigned. Going by the name alone, a node could purge or return the entries of the wrong group.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use groupcache_ring::hash::xxh64;

/// A group's name, as it is sent to other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupName {
    name: Arc<str>,
    known_as: u64,
}

impl GroupName {
    /// The name of a group with these aliases. `kind` distinguishes groups that need a newer release: nodes that do not
    /// know this kind do not know the group. It is "" for ordinary groups.
    #[must_use]
    pub fn of_kind(name: Arc<str>, aliases: &[String], kind: &str) -> Self {
        let mut aliases: Vec<&str> = aliases.iter().map(String::as_str).collect();
        aliases.sort_unstable();
        aliases.dedup();
        let names = [&*name].into_iter().chain(aliases);
        // Each name is preceded by its length, because an alias may be any text.
        let mut text: Vec<u8> =
            names.flat_map(|name| [&name.len().to_le_bytes()[..], name.as_bytes()].concat()).collect();
        text.extend_from_slice(kind.as_bytes());
        GroupName { name, known_as: xxh64(&text).max(1) }
    }

    /// The name in a request of another node. `known_as`: see [`GroupName::known_as`].
    #[must_use]
    pub fn received(name: impl Into<Arc<str>>, known_as: u64) -> Self {
        GroupName { name: name.into(), known_as }
    }

    /// A hash of the group's name and aliases, the same on every node; 0 if the sender omitted it.
    #[must_use]
    pub fn known_as(&self) -> u64 {
        self.known_as
    }
}

impl Deref for GroupName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A name alone matches whichever group has it at the receiver.
impl From<&str> for GroupName {
    fn from(name: &str) -> Self {
        Self::received(name, 0)
    }
}

impl From<String> for GroupName {
    fn from(name: String) -> Self {
        Self::received(name, 0)
    }
}

impl From<Arc<str>> for GroupName {
    fn from(name: Arc<str>) -> Self {
        Self::received(name, 0)
    }
}

/// A lookup key for a group: a name or alias, and the hash that it must match unless that is 0.
#[derive(Clone, Copy, Debug)]
pub struct GroupRef<'a> {
    /// The name or alias.
    pub name: &'a str,
    /// See [`GroupName::known_as`].
    pub known_as: u64,
}

impl<'a> From<&'a GroupName> for GroupRef<'a> {
    fn from(name: &'a GroupName) -> Self {
        GroupRef { name, known_as: name.known_as }
    }
}

impl<'a> From<&'a str> for GroupRef<'a> {
    fn from(name: &'a str) -> Self {
        GroupRef { name, known_as: 0 }
    }
}

impl<'a> From<&'a String> for GroupRef<'a> {
    fn from(name: &'a String) -> Self {
        GroupRef { name, known_as: 0 }
    }
}

impl<'a> From<&'a Arc<str>> for GroupRef<'a> {
    fn from(name: &'a Arc<str>) -> Self {
        GroupRef { name, known_as: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known_as(name: &str, aliases: &[&str]) -> u64 {
        let aliases: Vec<String> = aliases.iter().map(ToString::to_string).collect();
        GroupName::of_kind(name.into(), &aliases, "").known_as()
    }

    /// Nodes of different releases compare these numbers.
    #[test]
    fn the_hash_of_the_names_does_not_depend_on_their_order() {
        assert_eq!(known_as("people", &["b", "a"]), known_as("people", &["a", "b", "a"]));
        let others =
            [("people", vec![]), ("a", vec!["people", "b"]), ("people", vec!["ab"]), ("peoplea", vec!["b"])];
        for (name, aliases) in others {
            assert_ne!(known_as(name, &aliases), known_as("people", &["a", "b"]), "{name} {aliases:?}");
        }
    }
}
