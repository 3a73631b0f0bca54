//! Finds settings that YAML has read as the name of a field, such as `ttlSeconds:60` in `{ name: a, ttlSeconds:60 }`.
//!
//! Such a field has no value, so validation ignores it. It is not an error, because earlier releases start with it.

use serde_json::Value;

/// A warning for each such field. `path` is that of the value, and empty for a whole file.
pub(crate) fn warnings(value: &Value, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    collect(value, path, &mut found);
    found
}

fn collect(value: &Value, path: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, inner) in fields {
                let place = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                if inner.is_null()
                    && let Some(advice) = advice(name)
                {
                    found
                        .push(format!("{place:?} is read as a field without a value, and ignored: {advice}"));
                }
                collect(inner, &place, found);
            }
        }
        Value::Array(items) => {
            for (nth, item) in items.iter().enumerate() {
                collect(item, &format!("{path}[{nth}]"), found);
            }
        }
        _ => {}
    }
}

/// `None` if the text can be the name of a field.
fn advice(name: &str) -> Option<&'static str> {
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
    use crate::start::file_text;

    fn warnings_of(fields: &str) -> Vec<String> {
        let documents = file_text::parse(&format!("groups: [{{ name: users, {fields} }}]")).unwrap();
        warnings(&documents[0], "spec")
    }

    #[test]
    fn a_setting_that_became_a_name_is_reported_with_its_cause() {
        for (fields, name, advice) in [
            ("ttlSeconds:60", "ttlSeconds:60", "a space after the colon"),
            ("ttlSeconds=60", "ttlSeconds=60", "write `name: value`"),
            ("ttlSeconds 60", "ttlSeconds 60", "write `name: value`"),
            ("ttlSeconds: 3,600", "600", "without commas"),
            ("sql: { query: SELECT a, b FROM t }", "sql.b FROM t", "in quotes"),
        ] {
            let found = warnings_of(fields);
            assert_eq!(found.len(), 1, "{fields}: {found:?}");
            assert!(found[0].starts_with(&format!("\"spec.groups[0].{name}\" is read as")), "{found:?}");
            assert!(found[0].contains(advice), "{found:?}");
        }
    }

    #[test]
    fn empty_fields_and_unusual_names_with_values_are_not_reported() {
        for fields in ["mode: null", "app.kubernetes.io/name: null", "'a:b c': 1", "404: 1"] {
            assert_eq!(warnings_of(fields), Vec::<String>::new(), "{fields}");
        }
    }
}
