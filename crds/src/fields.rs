//! Lists the CRD's fields as plain text, so that CRDs can be compared without this crate's code.

use serde_json::Value;

/// The path of the list, from the repository's root.
pub const PATH: &str = "crds/fields.txt";

/// The committed list. Each line has the version, a space, and the path of a field, with `[]` for the items of a list.
pub const HELD: &str = include_str!("../fields.txt");

/// Builds the list from a CRD.
#[must_use]
pub fn list(definition: &Value) -> String {
    let mut lines = Vec::new();
    for version in definition["spec"]["versions"].as_array().into_iter().flatten() {
        let name = version["name"].as_str().unwrap_or_default();
        collect(&format!("{name} "), &version["schema"]["openAPIV3Schema"], &mut lines);
    }
    lines.concat()
}

fn collect(path: &str, schema: &Value, lines: &mut Vec<String>) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        lines.push(format!("{path}\n"));
        collect(&path, field, lines);
    }
    if schema["items"].is_object() {
        collect(&format!("{path}[]"), &schema["items"], lines);
    }
}
