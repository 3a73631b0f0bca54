//! Settings of the Redis-compatible port.

use std::collections::HashSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::group::Group;
use crate::validation::{ValidationErrors, quoted};

/// Redis has the databases 0 to 15, unless it is configured otherwise.
const MAX_DATABASES: usize = 16;
const MAX_NUMBER: i32 = 255;

/// Settings of the Redis-compatible port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RedisPort {
    /// Default group, for keys without a group prefix. If unset and there is only one group, that group is used; with
    /// several, every key must be prefixed with its group, as in `users:ada`. A default key-value group refuses its own
    /// name as a prefix. Changes are applied without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub group: Option<String>,

    /// Redis databases, whose keys have no group prefix. Clients start in database 0, and select another with
    /// `SELECT 1` or a URL such as `redis://cache:6379/1`. Either list database 0 or set `group`. Changes are applied
    /// without a restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_DATABASES))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["number"]))]
    pub databases: Vec<RedisDatabase>,
}

/// Maps a Redis database number to a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RedisDatabase {
    /// Database number that clients select.
    #[schemars(range(min = 0, max = MAX_NUMBER))]
    pub number: i32,

    /// Group that holds all keys of this database, even those prefixed with the name of another group.
    #[schemars(length(min = 1, max = 63))]
    pub group: String,
}

impl RedisPort {
    /// The group that this database number maps to, if any.
    #[must_use]
    pub fn group_of(&self, number: i32) -> Option<&str> {
        if number == 0 && self.group.is_some() {
            return self.group.as_deref();
        }
        self.databases.iter().find(|database| database.number == number).map(|database| &*database.group)
    }

    /// True if a key of database 0 may begin with the name of its group.
    #[must_use]
    pub fn has_prefixes(&self) -> bool {
        self.databases.iter().all(|database| database.number != 0)
    }

    /// The names and aliases of the key-value groups whose keys need no prefix in one of the databases. With such a
    /// prefix, two Redis keys would be one entry.
    #[must_use]
    pub fn ambiguous_prefixes(&self, groups: &[Group]) -> Vec<String> {
        let mut prefixes = Vec::new();
        for group in groups.iter().filter(|group| group.is_key_value()) {
            let is_default = groups.len() == 1 || self.group.as_ref() == Some(&group.name);
            if is_default || self.databases.iter().any(|database| database.group == group.name) {
                prefixes.push(group.name.clone());
                prefixes.extend_from_slice(&group.aliases);
            }
        }
        prefixes
    }

    pub(crate) fn check(&self, groups: &[Group], errors: &mut ValidationErrors) {
        if let Some(name) = &self.group {
            require_group("redis", name, groups, errors);
        }
        // With neither, database 0 would be all groups, and its FLUSHDB would empty the other databases.
        errors.require(self.databases.is_empty() || self.group.is_some() == self.has_prefixes(), || {
            "either redis.databases must list database 0, or redis.group must be set, but not both".to_owned()
        });
        let count = self.databases.len();
        let mut numbers = HashSet::new();
        errors.require(count <= MAX_DATABASES, || {
            format!("redis.databases has {count} entries; at most {MAX_DATABASES} are allowed")
        });
        for RedisDatabase { number, group } in &self.databases {
            let path = format!("redis.databases[{number}]");
            errors.require_range(&path, "number", *number, (0, MAX_NUMBER));
            errors.require(numbers.insert(number), || format!("redis.databases: {number} is listed twice"));
            require_group(&path, group, groups, errors);
        }
    }
}

fn require_group(path: &str, name: &str, groups: &[Group], errors: &mut ValidationErrors) {
    let is_known = groups.iter().any(|group| group.name == name);
    errors.require(is_known, || format!("{path}.group is {}, which is not in groups", quoted(name)));
}
