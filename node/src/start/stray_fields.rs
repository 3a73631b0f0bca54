//! Finds unknown fields without a value: misspelled ones, and settings that YAML has read as the name of a field, such
//! as `ttlSeconds:60` in `{ name: a, ttlSeconds:60 }`.
//!
//! Validation ignores such a field. It is not an error, because release 0.8 starts with it.

use serde_json::Value;

use crate::start::schema::hints;

/// A warning for each field without a value that the `schema` lacks. `path` is that of the value, and empty for a whole
/// file.
pub(crate) fn warnings(value: &Value, schema: &Value, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    collect(value, schema, &Value::Null, path, &mut found);
    found
}

/// `outer`: the schema of the object that has this value as a field.
fn collect(value: &Value, schema: &Value, outer: &Value, path: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, inner) in fields {
                let place = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                if inner.is_null()
                    && let Some(advice) = advice(name, schema, outer)
                {
                    found
                        .push(format!("{place:?} is read as a field without a value, and ignored: {advice}"));
                }
                let inner_schema = schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
                collect(inner, inner_schema, schema, &place, found);
            }
        }
        Value::Array(items) => {
            for (nth, item) in items.iter().enumerate() {
                collect(item, &schema["items"], &Value::Null, &format!("{path}[{nth}]"), found);
            }
        }
        _ => {}
    }
}

/// `None` if an object with this schema can have the field.
fn advice(name: &str, schema: &Value, outer: &Value) -> Option<String> {
    if let Some(advice) = syntax_advice(name) {
        return Some(advice.to_owned());
    }
    // An object without properties, such as one of labels, allows all names.
    let known = schema["properties"].as_object()?;
    if known.contains_key(name) || schema["x-kubernetes-preserve-unknown-fields"] == true {
        return None;
    }
    Some(hints::unknown_field(name, known, outer).unwrap_or_else(|| "there is no such field".to_owned()))
}

/// `None` if the text can be the name of a field.
fn syntax_advice(name: &str) -> Option<&'static str> {
    if name.contains(':') {
        Some("put a space after the colon")
    } else if name.starts_with(|first: char| first.is_ascii_digit()) {
        Some("write numbers without commas")
    } else if name.contains([' ', '=']) {
        Some("write `name: value`, and put a value with a comma in quotes")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::start::{file_text, schema};

    fn warnings_of(fields: &str) -> Vec<String> {
        let documents = file_text::parse(&format!("groups: [{{ name: users, {fields} }}]")).unwrap();
        warnings(&documents[0], schema::spec(), "spec")
    }

    #[test]
    fn an_unknown_field_without_a_value_is_reported_with_its_cause() {
        for (fields, name, advice) in [
            ("ttlSeconds:60", "ttlSeconds:60", "a space after the colon"),
            ("ttlSeconds=60", "ttlSeconds=60", "write `name: value`"),
            ("ttlSeconds 60", "ttlSeconds 60", "write `name: value`"),
            ("ttlSeconds: 3,600", "600", "without commas"),
            ("sql: { query: SELECT a, b FROM t }", "sql.b FROM t", "in quotes"),
            ("ttlSecond: null", "ttlSecond", "did you mean ttlSeconds?"),
            ("ttlSeconds: 60, forever", "forever", "there is no such field"),
        ] {
            let found = warnings_of(fields);
            assert_eq!(found.len(), 1, "{fields}: {found:?}");
            assert!(found[0].starts_with(&format!("\"spec.groups[0].{name}\" is read as")), "{found:?}");
            assert!(found[0].contains(advice), "{found:?}");
        }
    }

    #[test]
    fn empty_fields_and_unusual_names_with_values_are_not_reported() {
        for fields in ["mode: null", "'a:b c': 1", "404: 1"] {
            assert_eq!(warnings_of(fields), Vec::<String>::new(), "{fields}");
        }
    }

    #[test]
    fn a_map_may_have_any_name_without_a_value() {
        let spec = serde_json::json!({"resources": {"limits": {"example.com/gpu": null}}});
        assert_eq!(warnings(&spec, schema::spec(), "spec"), Vec::<String>::new());
    }
}
