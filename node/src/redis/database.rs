//! Maps Redis databases to groups, for keys without a group prefix.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use groupcache_cluster::answer::GetError;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_settings::redis_port::RedisPort;

use crate::calls::CallError;

/// The groups that `redis.group` and `redis.databases` name. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct DatabaseGroups(Arc<ArcSwap<Mapping>>);

#[derive(Debug, Default)]
struct Mapping {
    settings: Arc<RedisPort>,
    ambiguous_prefixes: Vec<String>,
}

impl DatabaseGroups {
    pub(crate) fn set(&self, settings: RedisPort, ambiguous_prefixes: Vec<String>) {
        self.0.store(Arc::new(Mapping { settings: Arc::new(settings), ambiguous_prefixes }));
    }
}

/// What the text before the first colon of a name means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prefix {
    PartOfKey,
    Group,
    /// It names a key-value group in which the rest of the name is a Redis key of its own.
    Ambiguous,
}

/// What Redis calls a database: the keys of some groups.
#[derive(Clone, Debug)]
pub(super) struct Database {
    groups: Arc<Groups>,
    chosen: DatabaseGroups,
    pub(super) number: i32,
}

impl Database {
    /// Database 0, with which each client begins.
    pub(super) fn new(groups: Arc<Groups>, chosen: DatabaseGroups) -> Self {
        Database { groups, chosen, number: 0 }
    }

    /// The database with this number. It has no group if the settings name none.
    pub(super) fn select(&self, number: i32) -> Self {
        Database { number, ..self.clone() }
    }

    /// The numbers of all databases.
    pub(super) fn numbers(&self) -> BTreeSet<i32> {
        self.chosen.0.load().settings.databases.iter().map(|database| database.number).chain([0]).collect()
    }

    /// The chosen group; in database 0 without one, all groups. If it is one, its keys need no prefix.
    pub(super) fn groups(&self) -> Vec<Arc<Group>> {
        match self.chosen.0.load().settings.group_of(self.number) {
            Some(name) => self.groups.get(name).into_iter().collect(),
            None if self.number == 0 => self.groups.all(),
            None => Vec::new(),
        }
    }

    /// The name of the group, if [`Database::groups`] has exactly one.
    pub(super) fn only_group(&self) -> Option<String> {
        match self.chosen.0.load().settings.group_of(self.number) {
            Some(name) if self.groups.contains(name) => Some(name.to_owned()),
            None if self.number == 0 => self.groups.only_name(),
            _ => None,
        }
    }

    /// The current mapping of databases to groups.
    pub(super) fn mapping(&self) -> Arc<RedisPort> {
        Arc::clone(&self.chosen.0.load().settings)
    }

    /// The meaning of `prefix` in the name `prefix:rest`. Those in `redis.databases` have no prefixes, as in Redis.
    pub(super) fn meaning_of(&self, prefix: &str, rest: &[u8]) -> Prefix {
        if self.number != 0 || !self.groups.contains(prefix) {
            return Prefix::PartOfKey;
        }
        let mapping = self.chosen.0.load();
        if !mapping.settings.has_prefixes() {
            return Prefix::PartOfKey;
        }
        if !mapping.ambiguous_prefixes.iter().any(|ambiguous| ambiguous == prefix) {
            return Prefix::Group;
        }
        // Such a key of the default group has no other name.
        if self.needs_prefix(rest) && self.only_group().is_some_and(|group| group == prefix) {
            return Prefix::Group;
        }
        Prefix::Ambiguous
    }

    /// True if this key alone would be mistaken for one of the group that it begins with.
    pub(super) fn needs_prefix(&self, key: &[u8]) -> bool {
        self.number == 0
            && split_prefix(key).is_some_and(|(prefix, _)| self.groups.contains(prefix))
            && self.chosen.0.load().settings.has_prefixes()
    }

    /// Like [`Database::groups`], but there is at least one.
    ///
    /// # Errors
    /// If the settings do not name this database, or have not arrived.
    pub(super) fn existing_groups(&self) -> Result<Vec<Arc<Group>>, CallError> {
        let groups = self.groups();
        if !groups.is_empty() {
            return Ok(groups);
        }
        if self.number == 0 || self.groups.view().is_none() {
            return Err(GetError::NotReady.into());
        }
        Err(CallError::Invalid(format!(
            "DB index is out of range: add database {} to redis.databases, or select another",
            self.number
        )))
    }

    /// The groups whose keys need no prefix in one of the databases.
    pub(super) fn groups_without_prefix(&self) -> Vec<Arc<Group>> {
        let chosen = self.mapping();
        let mut groups = self.select(0).groups();
        if groups.len() > 1 {
            groups.clear();
        }
        groups
            .extend(chosen.databases.iter().filter_map(|database| self.groups.get(database.group.as_str())));
        groups
    }
}

/// The text before the first colon, if it may be the name of a group, and the rest after it.
pub(super) fn split_prefix(key: &[u8]) -> Option<(&str, &[u8])> {
    let colon = key.iter().position(|byte| *byte == b':')?;
    Some((std::str::from_utf8(&key[..colon]).ok()?, &key[colon + 1..]))
}
