//! Settings of the Redis-compatible port.

use std::collections::HashSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::group::Group;
use crate::validation::{ValidationErrors, quoted};

/// Redis has the databases 0 to 15, unless it is configured otherwise.
const MAX_DATABASES: usize = 15;
const MAX_NUMBER: i32 = 255;

/// Settings of the Redis-compatible port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RedisPort {
    /// Default group, for keys without a group prefix. If unset and there is only one group, that group is used; with
    /// several, every key must be prefixed with its group, as in `users:ada`. Changes are applied without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub group: Option<String>,

    /// Additional Redis databases that clients can select, with `SELECT 1` or a URL such as `redis://cache:6379/1`.
    /// Requires `group`, which is database 0. Changes are applied without a restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_DATABASES))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["number"]))]
    pub databases: Vec<RedisDatabase>,
}

/// Maps a Redis database number to a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RedisDatabase {
    /// Database number that clients select.
    #[schemars(range(min = 1, max = MAX_NUMBER))]
    pub number: i32,

    /// Group that holds all keys of this database, even those prefixed with the name of another group.
    #[schemars(length(min = 1, max = 63))]
    pub group: String,
}

impl RedisPort {
    /// The group that this database number maps to, if any.
    #[must_use]
    pub fn group_of(&self, number: i32) -> Option<&str> {
        if number == 0 {
            return self.group.as_deref();
        }
        self.databases.iter().find(|database| database.number == number).map(|database| &*database.group)
    }

    pub(crate) fn check(&self, groups: &[Group], errors: &mut ValidationErrors) {
        match &self.group {
            Some(name) => require_group("redis", name, groups, errors),
            // Otherwise database 0 would be all groups, and its FLUSHDB would empty the other databases.
            None => errors.require(self.databases.is_empty(), || {
                "redis.group must be set together with redis.databases: it is database 0".to_owned()
            }),
        }
        let count = self.databases.len();
        let mut numbers = HashSet::new();
        errors.require(count <= MAX_DATABASES, || {
            format!("redis.databases has {count} entries; at most {MAX_DATABASES} are allowed")
        });
        for RedisDatabase { number, group } in &self.databases {
            let path = format!("redis.databases[{number}]");
            errors.require_range(&path, "number", *number, (1, MAX_NUMBER));
            errors.require(numbers.insert(number), || format!("redis.databases: {number} is listed twice"));
            require_group(&path, group, groups, errors);
        }
    }
}

fn require_group(path: &str, name: &str, groups: &[Group], errors: &mut ValidationErrors) {
    let is_known = groups.iter().any(|group| group.name == name);
    errors.require(is_known, || format!("{path}.group is {}, which is not in groups", quoted(name)));
}
