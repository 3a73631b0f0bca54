//! Writes the groups without `maxBytes` so that older releases can read them.
//!
//! Those releases require a number, so each such group gets a fixed share of the pool. A field that they ignore lists
//! the groups.

use groupcache_proto::cluster::Configuration;
use groupcache_settings::Settings;
use groupcache_settings::quantity::Quantity;
use serde_json::{Value, json};

/// The field of the settings with the fixed share of each pooled group, by name.
const POOLED_GROUPS: &str = "pooledGroups";

/// Gives each pooled group what it requires, and an equal share of what is then left of `cache_memory`.
pub(super) fn write(settings: &Settings, cache_memory: u64, written: &mut Value) {
    let pooled: Vec<_> = settings.groups.iter().enumerate().filter(|(_, group)| group.is_pooled()).collect();
    let left = cache_memory.saturating_sub(settings.budgets());
    for (index, group) in &pooled {
        let share = group.required_bytes() + left / pooled.len() as u64;
        written["groups"][index]["maxBytes"] = json!(share.to_string());
        written[POOLED_GROUPS][&group.name] = json!(share);
    }
}

/// Undoes [`write`].
pub(super) fn restore(settings: &mut Settings, written: &Value) {
    for group in &mut settings.groups {
        if written[POOLED_GROUPS].get(&group.name).is_some() {
            group.max_bytes = Quantity::unset();
        }
    }
}

/// Whether older releases would give the pooled groups the same memory under both configurations.
pub(crate) fn have_same_shares(one: &Configuration, other: &Configuration) -> bool {
    let shares = |wire: &Configuration| {
        serde_json::from_str::<Value>(&wire.settings).ok()?.get(POOLED_GROUPS).cloned()
    };
    one.settings == other.settings || shares(one) == shares(other)
}
