//! Writes the groups with `loader: Caller` so that older releases can read them.
//!
//! Those releases reject that value, so they get a read-through group whose loader cannot be reached. They still cache,
//! hand off and invalidate its values.

use groupcache_settings::Settings;
use groupcache_settings::group::{Group, GroupLoader};
use serde_json::{Value, json};

use super::legacy::UNKNOWN_KIND;

/// The name of the placeholder. Nodes accept it and the schema does not, so no real loader has it.
const PLACEHOLDER: &str = "-caller-";

/// Replaces `loader: Caller` with the name of the placeholder, and adds that to the loaders.
pub(super) fn write(settings: &Settings, written: &mut Value) {
    for (index, group) in settings.groups.iter().enumerate() {
        if group.is_loaded_by_callers()
            && let Some(fields) = written["groups"][index].as_object_mut()
        {
            fields.remove("loader");
            fields.insert("loaderName".to_owned(), json!(PLACEHOLDER));
        }
    }
    if settings.groups.iter().any(Group::is_loaded_by_callers)
        && let Some(loaders) = written["loaders"].as_array_mut()
    {
        loaders.push(json!({"name": PLACEHOLDER, "http": {"url": format!("http://{UNKNOWN_KIND}")}}));
    }
}

/// Undoes [`write`].
pub(super) fn restore(settings: &mut Settings) {
    settings.loaders.retain(|loader| loader.name != PLACEHOLDER);
    for group in &mut settings.groups {
        if group.loader_name.take_if(|name| name == PLACEHOLDER).is_some() {
            group.loader = Some(GroupLoader::Caller);
        }
    }
}
