//! Settings of groups, loaders, access and invalidation, with their documentation, defaults and limits.
//!
//! This crate is internal to the project and has no stable API (see `docs/reference/rust-api.md`).
//!
//! These types make up both the `spec` of a `CacheCluster` and the config file of a standalone node. Cross-field rules
//! are CEL attributes on the structs. The CRD and its reference page are generated from these types, so users read
//! their doc comments.
//!
//! * [`group`] and [`loader`]: the core settings.
//! * [`database`]: PostgreSQL connections; [`change_feed`]: tables whose changes invalidate entries.
//! * [`database_url`]: connection URLs; [`intended`]: accepted findings about a query.
//! * [`credentials`]: how nodes authenticate to loaders.
//! * [`invalidation`]: the staleness bound and purge timeout; [`access`]: tokens for the data port.
//! * [`go_peers`]: interoperability with Go groupcache libraries.
//! * [`secret`]: references to Secrets from databases and loaders.
//! * [`redis_port`]: the Redis-compatible port.
//! * [`resources`]: requests and limits; [`quantity`]: Kubernetes quantities; [`seconds`]: durations.
//! * [`url`] and [`address`]: validation of loader addresses.
//!
//! [`Settings::faults`] returns all validation errors. Both the operator and the nodes call it, because the installed
//! CRD may be from a different release.

pub mod access;
pub mod address;
mod ca_bundle;
pub mod change_feed;
pub mod credentials;
pub mod database;
pub mod database_url;
pub mod go_peers;
pub mod group;
pub mod intended;
pub mod invalidation;
pub mod loader;
pub mod quantity;
pub mod redis_port;
pub mod resources;
pub mod seconds;
pub mod secret;
pub mod url;
mod validation;

use std::collections::HashSet;

use access::Access;
use change_feed::ChangeFeed;
use database::Database;
use go_peers::GoPeers;
use group::Group;
use invalidation::Invalidation;
use loader::Loader;
use redis_port::RedisPort;
use resources::{Memory, Resources};
use secret::SecretUse;
use serde::Deserialize;
use validation::{ValidationErrors, entry, quoted};

/// Maximum number of groups per cluster.
pub const MAX_GROUPS: usize = 64;
/// Maximum number of loaders per cluster. Each group can have its own.
pub const MAX_LOADERS: usize = MAX_GROUPS;
/// Maximum number of databases per cluster.
pub const MAX_DATABASES: usize = 8;

/// The part of a `CacheCluster`'s `spec` that determines what its nodes serve. Other fields are ignored.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Settings {
    /// Resources of each node.
    pub resources: Option<Resources>,
    /// How much of the memory limit is available to the groups.
    pub memory: Memory,
    /// The keyspaces.
    pub groups: Vec<Group>,
    /// The services and queries that load the groups' values.
    pub loaders: Vec<Loader>,
    /// The databases that loaders query.
    pub databases: Vec<Database>,
    /// The change feeds, at most one per database.
    pub change_feeds: Vec<ChangeFeed>,
    /// Invalidation timing.
    pub invalidation: Invalidation,
    /// Access to the data port.
    pub access: Option<Access>,
    /// Go processes that use the data port as peers.
    pub go_peers: Option<GoPeers>,
    /// The Redis-compatible port.
    pub redis: Option<RedisPort>,
}

impl Settings {
    /// The group's named loader, or else the only loader. `None` for a key-value group, or if callers load.
    #[must_use]
    pub fn loader_of(&self, group: &Group) -> Option<&Loader> {
        if !group.needs_named_loader() {
            return None;
        }
        match (&group.loader_name, self.loaders.as_slice()) {
            (Some(name), loaders) => loaders.iter().find(|loader| loader.name == *name),
            (None, [only]) => Some(only),
            (None, _) => None,
        }
    }

    /// Validates the settings and returns all errors, each with the path of its field. Loader certificates and the
    /// total memory budget are not checked here.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let mut errors = ValidationErrors::default();
        for (list, count, max) in [
            ("groups", self.groups.len(), MAX_GROUPS),
            ("loaders", self.loaders.len(), MAX_LOADERS),
            ("databases", self.databases.len(), MAX_DATABASES),
            ("changeFeeds", self.change_feeds.len(), MAX_DATABASES),
        ] {
            errors.require(count <= max, || format!("{list} has {count} entries; at most {max} are allowed"));
        }
        // Nodes of release 0.8 have this rule, and would reject the membership.
        let has_callers = self.groups.iter().any(Group::is_loaded_by_callers);
        errors.require(!has_callers || self.loaders.len() != MAX_LOADERS, || {
            format!("loaders must have fewer than {MAX_LOADERS} entries if a group has loader: Caller")
        });
        self.databases.iter().for_each(|database| database.check(&mut errors));
        for loader in &self.loaders {
            loader.check(&mut errors);
            if let Some(sql) = &loader.sql {
                errors.require(self.databases.iter().any(|database| database.name == sql.database), || {
                    let path = entry("loaders", &loader.name);
                    format!("{path}.sql.database is {}, which is not in databases", quoted(&sql.database))
                });
            }
        }
        for group in &self.groups {
            group.check(&mut errors);
            errors.require(!group.needs_named_loader() || self.loader_of(group).is_some(), || {
                self.loader_error(group)
            });
        }
        let databases: Vec<&str> = self.databases.iter().map(|database| database.name.as_str()).collect();
        let groups: Vec<&str> = self.groups.iter().map(|group| group.name.as_str()).collect();
        let untagged: Vec<&str> = self
            .groups
            .iter()
            .filter(|group| self.has_no_tags(group))
            .map(|group| group.name.as_str())
            .collect();
        self.change_feeds.iter().for_each(|feed| feed.check(&databases, &groups, &untagged, &mut errors));
        self.check_names(&mut errors);
        if let Some(redis) = &self.redis {
            redis.check(&self.groups, &mut errors);
        }
        self.invalidation.check(&mut errors);
        if let Some(access) = &self.access {
            access.check(&self.groups, &mut errors);
        }
        if let Some(go_peers) = &self.go_peers {
            go_peers.check(&mut errors);
        }
        errors.0
    }

    /// Warnings about settings that are valid, but probably mistakes, each with the path of its field.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<String> = self.loaders.iter().filter_map(Loader::warning).collect();
        warnings.extend(self.groups.iter().filter_map(|group| self.implicit_loader_warning(group)));
        warnings
    }

    /// The memory that each node must have for all groups, in bytes: see [`Group::required_bytes`].
    #[must_use]
    pub fn budgets(&self) -> u64 {
        self.groups.iter().map(Group::required_bytes).fold(0, u64::saturating_add)
    }

    /// Says what [`Settings::budgets`] is, for an error message.
    #[must_use]
    pub fn describe_budgets(&self) -> String {
        let has_pool = self.groups.iter().any(Group::is_pooled);
        let note = if has_pool { " (a group without maxBytes counts with its maxValueBytes)" } else { "" };
        format!("groups[].maxBytes are {} bytes in total{note}", self.budgets())
    }

    /// `memory.cachePercent` of the memory limit, in bytes; `None` without a valid limit.
    #[must_use]
    pub fn cache_memory(&self) -> Option<u64> {
        let limit = self.resources.as_ref()?.limits.get("memory")?.whole()?;
        Some(limit.saturating_mul(self.memory.cache_percent.unsigned_abs().into()) / 100)
    }

    /// All Secret references of databases and loaders.
    #[must_use]
    pub fn secrets(&self) -> Vec<SecretUse<'_>> {
        let logins = self.databases.iter().flat_map(Database::secrets);
        logins.chain(self.loaders.iter().flat_map(Loader::secrets)).collect()
    }

    /// Without `loaderName` and `loader`, an Owned group uses the only loader, and a Replicated group none. Warns if
    /// the other groups suggest that the opposite was meant.
    fn implicit_loader_warning(&self, group: &Group) -> Option<String> {
        let [loader] = self.loaders.as_slice() else { return None };
        if group.loader.is_some() || group.loader_name.is_some() {
            return None;
        }
        let path = entry("groups", &group.name);
        let name = quoted(&loader.name);
        let others: Vec<&Group> = self
            .groups
            .iter()
            .filter(|other| other.name != group.name && other.needs_named_loader())
            .collect();
        if group.is_key_value() {
            if !others.is_empty() {
                return None;
            }
            return Some(format!(
                "{path} is Replicated and has no loaderName, so it is a key-value group, and no group uses the \
                 loader {name}: write loaderName: {name}, or loader: None"
            ));
        }
        let other = others.first()?;
        let is_named_by_others = others.iter().any(|other| other.loader_name.is_some());
        if group.name == loader.name || (loader.is_told_the_group() && !is_named_by_others) {
            return None;
        }
        Some(format!(
            "{path} has no loaderName, so it serves the values of the only loader, {name}, as the group {} does: \
             write loader: None for a key-value group, or loaderName: {name}",
            quoted(&other.name)
        ))
    }

    fn has_no_tags(&self, group: &Group) -> bool {
        let sql = self.loader_of(group).and_then(|loader| loader.sql.as_ref());
        group.is_key_value() || sql.is_some_and(|sql| sql.tag_column.is_none())
    }

    fn loader_error(&self, group: &Group) -> String {
        let path = entry("groups", &group.name);
        match (&group.loader_name, self.loaders.len()) {
            (Some(name), _) => {
                format!("{path}.loaderName is {}, which is not in loaders", quoted(name))
            }
            (None, count) => {
                format!(
                    "{path}.loaderName must be set: there are {count} loaders, not one; a group without a loader has loader: None"
                )
            }
        }
    }

    fn check_names(&self, errors: &mut ValidationErrors) {
        let loaders = self.loaders.iter().map(|loader| ("loaders", &loader.name));
        let databases = self.databases.iter().map(|database| ("databases", &database.name));
        let feeds = self.change_feeds.iter().map(|feed| ("changeFeeds", &feed.database));
        let mut names = HashSet::new();
        for (list, name) in loaders.chain(databases).chain(feeds) {
            errors
                .require(names.insert((list, name)), || format!("{list}: {} is listed twice", quoted(name)));
        }
        let mut groups = HashSet::new();
        for name in self.groups.iter().flat_map(|group| std::iter::once(&group.name).chain(&group.aliases)) {
            errors.require(groups.insert(name), || {
                format!("groups: {} is listed twice among the groups' names and aliases", quoted(name))
            });
        }
    }
}

#[cfg(test)]
mod tests;
