//! Maps Redis databases to groups, for keys without a group prefix.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_settings::redis_port::RedisPort;

/// The groups that `redis.group` and `redis.databases` name. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct DatabaseGroups(Arc<ArcSwap<RedisPort>>);

impl DatabaseGroups {
    pub(crate) fn set(&self, settings: RedisPort) {
        self.0.store(Arc::new(settings));
    }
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
        self.chosen.0.load().databases.iter().map(|database| database.number).chain([0]).collect()
    }

    /// The chosen group; in database 0 without one, all groups. If it is one, its keys need no prefix.
    pub(super) fn groups(&self) -> Vec<Arc<Group>> {
        match self.chosen.0.load().group_of(self.number) {
            Some(name) => self.groups.get(name).into_iter().collect(),
            None if self.has_prefixes() => self.groups.all(),
            None => Vec::new(),
        }
    }

    /// The name of the group, if [`Database::groups`] has exactly one.
    pub(super) fn only_group(&self) -> Option<String> {
        match self.chosen.0.load().group_of(self.number) {
            Some(name) if self.groups.contains(name) => Some(name.to_owned()),
            None if self.has_prefixes() => self.groups.only_name(),
            _ => None,
        }
    }

    /// The current mapping of databases to groups.
    pub(super) fn mapping(&self) -> Arc<RedisPort> {
        self.chosen.0.load_full()
    }

    /// True if a key may begin with the name of its group. Other databases are kept apart from each other, as in Redis.
    pub(super) fn has_prefixes(&self) -> bool {
        self.number == 0
    }

    /// The groups whose keys need no prefix in one of the databases.
    pub(super) fn groups_without_prefix(&self) -> Vec<Arc<Group>> {
        let chosen = self.chosen.0.load();
        let mut groups = self.select(0).groups();
        if groups.len() > 1 {
            groups.clear();
        }
        groups
            .extend(chosen.databases.iter().filter_map(|database| self.groups.get(database.group.as_str())));
        groups
    }
}
