//! Lists in a configuration the groups that wait for a Secret, so that nodes can tell callers why these are missing.

use groupcache_proto::cluster::Configuration;
use groupcache_settings::Settings;
use serde_json::{Value, json};

/// The field of the settings.
const FIELD: &str = "pendingGroups";

/// Lists the groups of `wanted` that are not among the settings `in_effect`, from which `wire` was made.
#[must_use]
pub fn with_groups(mut wire: Configuration, wanted: &Settings, in_effect: &Settings) -> Configuration {
    let names = wanted.groups.iter().map(|group| &group.name);
    let names: Vec<&String> =
        names.filter(|name| in_effect.groups.iter().all(|group| group.name != **name)).collect();
    if !names.is_empty()
        && let Ok(mut written) = serde_json::from_str::<Value>(&wire.settings)
    {
        written[FIELD] = json!(names);
        wire.settings = written.to_string();
    }
    wire
}

/// The names of the listed groups.
#[must_use]
pub fn groups(wire: &Configuration) -> Vec<String> {
    let written: Value = serde_json::from_str(&wire.settings).unwrap_or_default();
    serde_json::from_value(written[FIELD].clone()).unwrap_or_default()
}
