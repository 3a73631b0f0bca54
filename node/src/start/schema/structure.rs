//! Validates the names, types and limits of fields with a structural `OpenAPI` schema, as Kubernetes does.
//!
//! The messages are those of an API server, so that an error looks the same wherever it is found.

use std::collections::HashSet;
use std::fmt::Display;

use regex::Regex;
use serde_json::{Map, Value};

use crate::start::schema::hints;

/// Fields of every object, which a definition need not contain.
const COMMON_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// All validation errors of an object that already has its defaults.
pub(super) fn errors(schema: &Value, object: &Value) -> Vec<String> {
    let mut errors = Vec::new();
    let mut fields_to_check = object.clone();
    if let Some(fields) = fields_to_check.as_object_mut() {
        fields.retain(|name, _| !COMMON_FIELDS.contains(&name.as_str()));
    }
    check(schema, &Value::Null, &fields_to_check, "", &mut errors);
    errors
}

/// `outer`: the schema of the object that has this value as a field.
fn check(schema: &Value, outer: &Value, value: &Value, path: &str, errors: &mut Vec<String>) {
    if let Some(expected) = wrong_type(schema, value) {
        let kind = kind(value);
        let error = invalid(path, &format!("{kind:?}"), &format!("must be of type {expected}: {kind:?}"));
        let hint = hints::choices(schema).or_else(|| hints::wrong_type(path, value, expected));
        errors.push(hints::with(error, hint));
        return;
    }
    if let Some(allowed) = schema["enum"].as_array().filter(|allowed| !allowed.contains(value)) {
        let allowed: Vec<String> = allowed.iter().map(Value::to_string).collect();
        let error = format!("{path}: Unsupported value: {value}: supported values: {}", allowed.join(", "));
        errors.push(hints::with(error, hints::wrong_value(path, value)));
    }
    match value {
        Value::Object(fields) => check_fields(schema, outer, fields, path, errors),
        Value::Array(items) => check_items(schema, items, path, errors),
        Value::String(text) => check_text(schema, text, path, errors),
        Value::Number(_) => check_number(schema, value, path, errors),
        Value::Null | Value::Bool(_) => {}
    }
}

fn invalid(path: &str, value: &str, reason: &str) -> String {
    format!("{path}: Invalid value: {value}: {path} in body {reason}")
}

/// The expected type, if the value has another one.
fn wrong_type<'a>(schema: &'a Value, value: &Value) -> Option<&'a str> {
    if schema["x-kubernetes-int-or-string"] == true {
        return (!value.is_string() && !value.is_i64() && !value.is_u64()).then_some("integer,string");
    }
    let expected = schema["type"].as_str()?;
    let matches = match expected {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        _ => true,
    };
    let is_valid = matches || (value.is_null() && schema["nullable"] == true);
    (!is_valid).then_some(expected)
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn check_fields(
    schema: &Value,
    outer: &Value,
    fields: &Map<String, Value>,
    path: &str,
    errors: &mut Vec<String>,
) {
    let at = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    for name in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        if !fields.contains_key(name) {
            errors.push(format!("{}: Required value", at(name)));
        }
    }
    at_most(schema, "maxProperties", fields.len(), path, errors);
    let known = schema["properties"].as_object();
    let others = schema.get("additionalProperties").filter(|others| others.is_object());
    // A schema without any properties, such as that of metadata, allows all fields.
    let keeps_all =
        schema["x-kubernetes-preserve-unknown-fields"] == true || (known.is_none() && others.is_none());
    for (name, value) in fields {
        match known.and_then(|known| known.get(name)).or(others) {
            Some(inner) => check(inner, schema, value, &at(name), errors),
            None if keeps_all => {}
            None => {
                let hint = known.and_then(|known| hints::unknown_field(name, known, outer));
                errors.push(hints::with(format!("unknown field \"{}\"", at(name)), hint));
            }
        }
    }
}

fn check_items(schema: &Value, items: &[Value], path: &str, errors: &mut Vec<String>) {
    at_most(schema, "maxItems", items.len(), path, errors);
    if let Some(least) = schema["minItems"].as_u64().filter(|least| (items.len() as u64) < *least) {
        errors.push(invalid(path, &items.len().to_string(), &format!("should have at least {least} items")));
    }
    let keys = schema["x-kubernetes-list-map-keys"].as_array();
    let mut seen = HashSet::new();
    for (nth, item) in items.iter().enumerate() {
        let at = format!("{path}[{nth}]");
        let identity = match (schema["x-kubernetes-list-type"].as_str(), keys) {
            (Some("set"), _) => Some(item.clone()),
            (Some("map"), Some(keys)) => {
                let keys = keys.iter().filter_map(Value::as_str);
                Some(keys.filter_map(|key| Some((key.to_owned(), item.get(key)?.clone()))).collect())
            }
            _ => None,
        };
        if let Some(identity) = identity.filter(|identity| !seen.insert(identity.to_string())) {
            errors.push(format!("{at}: Duplicate value: {identity}"));
        }
        check(&schema["items"], &Value::Null, item, &at, errors);
    }
}

fn at_most(schema: &Value, limit: &str, count: usize, path: &str, errors: &mut Vec<String>) {
    if let Some(most) = schema[limit].as_u64().filter(|most| count as u64 > *most) {
        let items = if most == 1 { "item" } else { "items" };
        errors.push(format!("{path}: Too many: {count}: must have at most {most} {items}"));
    }
}

fn check_text(schema: &Value, text: &str, path: &str, errors: &mut Vec<String>) {
    let length = text.chars().count() as u64;
    if let Some(most) = schema["maxLength"].as_u64().filter(|most| length > *most) {
        let bytes = if most == 1 { "byte" } else { "bytes" };
        errors.push(format!("{path}: Too long: may not be more than {most} {bytes}"));
    }
    let quoted = Value::from(text).to_string();
    if let Some(least) = schema["minLength"].as_u64().filter(|least| length < *least) {
        errors.push(invalid(path, &quoted, &format!("should be at least {least} chars long")));
    }
    if let Some(pattern) = schema["pattern"].as_str()
        && !Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(text))
    {
        errors.push(if schema["x-kubernetes-int-or-string"] == true && pattern.contains("Mi") {
            hints::with(format!("{path}: Invalid value: {quoted}"), Some(hints::SIZE.to_owned()))
        } else {
            invalid(path, &quoted, &format!("should match '{pattern}'"))
        });
    }
}

fn check_number(schema: &Value, value: &Value, path: &str, errors: &mut Vec<String>) {
    let Some(number) = value.as_f64() else { return };
    let mut outside = |limit: &str, beyond: fn(&f64, &f64) -> bool, reason: &dyn Display| {
        if let Some(limit) = schema[limit].as_f64().filter(|limit| beyond(&number, limit)) {
            errors.push(invalid(
                path,
                &value.to_string(),
                &format!("should be {reason} than or equal to {limit}"),
            ));
        }
    };
    outside("maximum", f64::gt, &"less");
    outside("minimum", f64::lt, &"greater");
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The errors of an object with these JSON fields, one per line.
    fn errors_of(fields: &str) -> String {
        let name = json!({"type": "string", "minLength": 1, "maxLength": 3, "pattern": "^[a-z]*$"});
        let named = json!({"type": "object", "required": ["name"], "properties": {"name": name}});
        let schema = json!({"type": "object", "properties": {
            "count": {"type": "integer", "minimum": 0, "maximum": 9},
            "mode": {"type": "string", "enum": ["On", "Off"]},
            "size": {"x-kubernetes-int-or-string": true, "maximum": 5},
            "tags": {"type": "array", "minItems": 1, "maxItems": 2, "x-kubernetes-list-type": "set", "items": name},
            "list": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"], "items": named},
            "sizes": {"type": "object", "maxProperties": 1, "additionalProperties": {"type": "integer"}},
        }});
        errors(&schema, &serde_json::from_str(&format!("{{{fields}}}")).unwrap()).join("\n")
    }

    #[test]
    fn errors_of_fields_have_the_messages_of_an_api_server() {
        for (fields, error) in [
            (r#""kind": "A", "metadata": {}, "size": "5", "count": 9"#, ""),
            (r#""count": 10"#, "count: Invalid value: 10: count in body should be less than or equal to 9"),
            (
                r#""count": -1"#,
                "count: Invalid value: -1: count in body should be greater than or equal to 0",
            ),
            (
                r#""count": "one""#,
                r#"count: Invalid value: "string": count in body must be of type integer: "string""#,
            ),
            (r#""mode": "on""#, r#"mode: Unsupported value: "on": supported values: "On", "Off""#),
            (r#""size": 6"#, "size: Invalid value: 6: size in body should be less than or equal to 5"),
            (
                r#""size": []"#,
                r#"size: Invalid value: "array": size in body must be of type integer,string: "array""#,
            ),
            (r#""other": 1"#, r#"unknown field "other""#),
        ] {
            assert_eq!(errors_of(fields), error, "{fields}");
        }
    }

    #[test]
    fn errors_in_lists_and_maps_are_reported_with_their_path() {
        for (fields, error) in [
            (r#""list": [{"name": "a"}, {"name": "b"}], "tags": ["a"], "sizes": {"a": 1}"#, ""),
            (r#""list": [{}]"#, "list[0].name: Required value"),
            (r#""list": [{"name": "abcd"}]"#, "list[0].name: Too long: may not be more than 3 bytes"),
            (
                r#""list": [{"name": "A"}]"#,
                r#"list[0].name: Invalid value: "A": list[0].name in body should match '^[a-z]*$'"#,
            ),
            (r#""list": [{"name": "a"}, {"name": "a"}]"#, r#"list[1]: Duplicate value: {"name":"a"}"#),
            (r#""tags": []"#, "tags: Invalid value: 0: tags in body should have at least 1 items"),
            (
                r#""tags": ["a", "b", "a"]"#,
                "tags: Too many: 3: must have at most 2 items\ntags[2]: Duplicate value: \"a\"",
            ),
            (r#""sizes": {"a": 1, "b": 2}"#, "sizes: Too many: 2: must have at most 1 item"),
        ] {
            assert_eq!(errors_of(fields), error, "{fields}");
        }
    }
}
