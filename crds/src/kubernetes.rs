//! Schemas of Kubernetes types, with added limits and with each description truncated to one sentence.
//!
//! The CRD has to fit in an annotation, and the full descriptions would add about 19 kB of JSON. The limits ensure that
//! every field of a CacheCluster is bounded. The API server validates the values again when the operator copies them
//! into the objects that it creates.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

/// Maximum number of entries in a list or map.
const MAX_ENTRIES: u32 = 64;
/// Maximum string length. A label key has at most 317 characters, and a label value 63.
const MAX_TEXT: u32 = 317;

/// The schema of a Kubernetes type.
pub(crate) fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = T::json_schema(generator);
    if let Some(object) = schema.as_object_mut() {
        add_limits(object);
    }
    schema
}

/// The schema of a list of a Kubernetes type.
pub(crate) fn list_schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let mut list = Map::new();
    list.insert("type".to_owned(), json!("array"));
    list.insert("items".to_owned(), schema::<T>(generator).to_value());
    list.insert("maxItems".to_owned(), json!(16));
    list.insert("x-kubernetes-list-type".to_owned(), json!("atomic"));
    list.into()
}

/// The schema for any object, for Kubernetes types that are too large to include: a pod's schema would be larger than
/// all the rest.
///
/// The API server accepts any fields, and the operator checks them.
pub(crate) fn raw(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "maxProperties": MAX_ENTRIES, "x-kubernetes-preserve-unknown-fields": true })
}

fn add_limits(schema: &mut Map<String, Value>) {
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = first_sentence(text);
    }
    let limits: &[(&str, Value)] = match schema.get("type").and_then(Value::as_str) {
        Some("array") => &[("maxItems", json!(MAX_ENTRIES)), ("x-kubernetes-list-type", json!("atomic"))],
        Some("string") => &[("maxLength", json!(MAX_TEXT))],
        // Weights, skews and numbers of domains, none of which may be 0.
        Some("integer") => &[("minimum", json!(1)), ("maximum", json!(i32::MAX))],
        Some("object") if schema.contains_key("additionalProperties") => {
            &[("maxProperties", json!(MAX_ENTRIES))]
        }
        _ => &[],
    };
    schema.extend(limits.iter().map(|(name, limit)| ((*name).to_owned(), limit.clone())));
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    fields.into_iter().flat_map(Map::values_mut).filter_map(Value::as_object_mut).for_each(add_limits);
    for inner in ["items", "additionalProperties"] {
        schema.get_mut(inner).and_then(Value::as_object_mut).into_iter().for_each(add_limits);
    }
}

/// Returns the first sentence. A period before a lowercase letter, as in "e.g. a", does not end a sentence, and neither
/// does a leading "Required.".
fn first_sentence(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let end = line.match_indices(". ").map(|(at, _)| at).find(|at| {
        let next = line[at + 2..].chars().next();
        line[..*at].contains(' ') && next.is_some_and(|next| !next.is_lowercase())
    });
    end.map_or_else(|| line.to_owned(), |at| line[..=at].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_at_the_end_of_its_first_sentence() {
        for (text, expected) in [
            ("Keys count. More", "Keys count."),
            ("Required. Keys count. More", "Required. Keys count."),
            ("Keys (e.g. a zone) count. More", "Keys (e.g. a zone) count."),
            ("No end", "No end"),
            ("One.\n\nTwo.", "One."),
        ] {
            assert_eq!(first_sentence(text), expected);
        }
    }
}
