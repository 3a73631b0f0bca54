//! Formats table cells: the type, constraints and default of a field, and the descriptions of enum values.

use std::sync::LazyLock;

use schemars::schema_for;
use serde_json::Value;

use crate::cluster::CacheClusterSpec;

/// A string collapsed to one line; empty if the value is not a string.
pub(crate) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The type of a field.
pub(crate) fn kind(schema: &Value) -> String {
    if schema["x-kubernetes-int-or-string"] == true {
        return "quantity".to_owned();
    }
    if schema["enum"].is_array() {
        return "string (enum)".to_owned();
    }
    match schema["type"].as_str().unwrap_or_default() {
        "array" => format!("list of {}", plural(&kind(&schema["items"]))),
        "object" if schema["additionalProperties"].is_object() => {
            format!("map of {}", plural(&kind(&schema["additionalProperties"])))
        }
        other => other.to_owned(),
    }
}

fn plural(kind: &str) -> String {
    match kind {
        "quantity" => "quantities".to_owned(),
        "string (enum)" => "strings (enum)".to_owned(),
        other => format!("{other}s"),
    }
}

/// The values that a field can have. Patterns are listed below the table, because they are long.
pub(crate) fn bounds(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().map(|value| format!("`{}`", text(value))).collect::<Vec<_>>().join(", ");
    }
    let number = |name: &str| schema[name].as_f64();
    let between = |low: Option<f64>, high: Option<f64>, unit: &str| match (low, high) {
        (Some(low), Some(high)) => Some(format!("{low} to {high}{unit}")),
        (None, Some(high)) => Some(format!("at most {high}{unit}")),
        (Some(low), None) => Some(format!("at least {low}{unit}")),
        (None, None) => None,
    };
    let mut limits = Vec::new();
    if schema["type"] == "integer" {
        limits.extend(between(number("minimum"), number("maximum"), ""));
    }
    if schema["type"] == "string" {
        limits.extend(between(number("minLength"), number("maxLength"), " characters"));
    }
    limits.extend(between(number("minItems"), number("maxItems"), " entries"));
    limits.extend(between(number("minProperties"), number("maxProperties"), " entries"));
    if let Some(keys) = schema["x-kubernetes-list-map-keys"].as_array() {
        let keys: Vec<String> = keys.iter().map(|key| format!("`{}`", text(key))).collect();
        limits.push(format!("unique by {}", keys.join(" and ")));
    }
    if schema["x-kubernetes-list-type"] == "set" {
        limits.push("no duplicates".to_owned());
    }
    if schema["items"]["type"] == "string" {
        limits.push(format!("each entry: {}", bounds(&schema["items"])));
    }
    limits.join(", ")
}

/// The default of a field.
pub(crate) fn default(schema: &Value) -> String {
    match &schema["default"] {
        Value::Null => String::new(),
        // The defaults of an object's fields are in its own section.
        Value::Object(_) => "see fields".to_owned(),
        Value::Array(_) => "`[]`".to_owned(),
        Value::String(value) => format!("`{value}`"),
        other => format!("`{other}`"),
    }
}

/// Describes each value of an enum: `` `Value`: description. ``
///
/// The CRD contains only the values, so the descriptions are looked up in the doc comments of the Rust variants.
pub(crate) fn meanings(schema: &Value) -> String {
    let Some(values) = schema["enum"].as_array() else { return String::new() };
    let types = RUST_SCHEMA["$defs"].as_object().into_iter().flatten().map(|(_, rust_type)| rust_type);
    let candidates =
        types.filter(|rust_type| variants(rust_type).map(|variant| &variant["const"]).eq(values));
    // Several enums may have the same values.
    let found = candidates.max_by_key(|rust_type| rust_type["description"] == schema["description"]);
    let describe =
        |variant: &Value| format!(" `{}`: {}", text(&variant["const"]), text(&variant["description"]));
    found.into_iter().flat_map(variants).map(describe).collect()
}

fn variants(rust_type: &Value) -> impl Iterator<Item = &Value> {
    rust_type["oneOf"].as_array().into_iter().flatten()
}

static RUST_SCHEMA: LazyLock<Value> = LazyLock::new(|| schema_for!(CacheClusterSpec).to_value());
