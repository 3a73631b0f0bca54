//! The port for clients of Redis.

use std::collections::HashSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::faults::{Faults, quoted};
use crate::group::Group;

/// Redis has the databases 0 to 15, unless it is configured otherwise.
const MAX_DATABASES: usize = 15;
const MAX_NUMBER: i32 = 255;

/// The port for clients of Redis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RedisPort {
    /// The group of keys without the name of a group. Unset: the only group; if there are several, each key must begin
    /// with the name of its group, as in `users:ada`. A change applies to running nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub group: Option<String>,

    /// The databases beside 0 that clients may choose, with `SELECT 1` or an address such as `redis://cache:6379/1`.
    /// `group` must be set, too: it is database 0. A change applies to running nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_DATABASES))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["number"]))]
    pub databases: Vec<RedisDatabase>,
}

/// A database of Redis, and the group that has its keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RedisDatabase {
    /// The number that clients select.
    #[schemars(range(min = 1, max = MAX_NUMBER))]
    pub number: i32,

    /// The group of all its keys, also of those that begin with the name of another group.
    #[schemars(length(min = 1, max = 63))]
    pub group: String,
}

impl RedisPort {
    /// The group of the database with this number, if the settings name one.
    #[must_use]
    pub fn group_of(&self, number: i32) -> Option<&str> {
        if number == 0 {
            return self.group.as_deref();
        }
        self.databases.iter().find(|database| database.number == number).map(|database| &*database.group)
    }

    pub(crate) fn check(&self, groups: &[Group], faults: &mut Faults) {
        let require_group = |path: &str, name: &String, faults: &mut Faults| {
            let is_known = groups.iter().any(|group| group.name == *name);
            faults.require(is_known, || format!("{path}.group is {}, which is not in groups", quoted(name)));
        };
        match &self.group {
            Some(name) => require_group("redis", name, faults),
            // Otherwise database 0 would be all groups, and its FLUSHDB would empty the other databases.
            None => faults.require(self.databases.is_empty(), || {
                "redis.group must be set beside redis.databases: it is database 0".to_owned()
            }),
        }
        let (count, mut numbers) = (self.databases.len(), HashSet::new());
        faults.require(count <= MAX_DATABASES, || {
            format!("redis.databases has {count} entries; at most {MAX_DATABASES} are allowed")
        });
        for RedisDatabase { number, group } in &self.databases {
            let path = format!("redis.databases[{number}]");
            faults.require_range(&path, "number", *number, (1, MAX_NUMBER));
            faults.require(numbers.insert(number), || format!("redis.databases: {number} is listed twice"));
            require_group(&path, group, faults);
        }
    }
}
