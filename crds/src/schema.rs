//! The schema without descriptions, for binaries that validate a `CacheCluster` themselves.

use groupcache_settings::group::IS_STORED;
use serde_json::Value;

/// The path of the schema, from the repository's root.
pub const PATH: &str = "node/src/start/schema/cachecluster.json";

/// The schema of the definition's only version, as JSON. No group of a file counts as stored, even in an edit, because
/// the same file must be valid at the next start.
#[must_use]
pub fn compact(definition: &Value) -> String {
    let mut schema = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"].clone();
    remove_descriptions(&mut schema);
    format!("{schema}\n").replace(IS_STORED, "false")
}

fn remove_descriptions(schema: &mut Value) {
    match schema {
        Value::Object(fields) => {
            // A field with the name `description` would have an object here, and is kept.
            fields.retain(|name, value| name != "description" || !value.is_string());
            fields.values_mut().for_each(remove_descriptions);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_descriptions),
        _ => {}
    }
}
