//! Adds the user's labels and annotations to those of the operator.

use std::collections::BTreeMap;

use groupcache_crds::metadata::OwnMetadata;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// The longest name in a key, and the longest value of a label.
const MAX_NAME: usize = 63;
/// The longest prefix of a key.
const MAX_PREFIX: usize = 253;
/// Half of what the API server allows for all annotations of an object.
const MAX_ANNOTATION_BYTES: usize = 128 * 1024;

/// Adds the user's entries. Entries of the operator are not replaced, because it finds its objects by its labels.
pub(crate) fn add(user: &OwnMetadata, metadata: &mut ObjectMeta) {
    let labels = user.labels.iter().map(|(key, value)| (key, &value.0));
    add_missing(&mut metadata.labels, labels);
    let annotations = user.annotations.iter().map(|(key, value)| (key, &value.0));
    add_missing(&mut metadata.annotations, annotations);
}

fn add_missing<'a>(
    ours: &mut Option<BTreeMap<String, String>>,
    user: impl Iterator<Item = (&'a String, &'a String)>,
) {
    for (key, value) in user {
        ours.get_or_insert_default().entry(key.clone()).or_insert_with(|| value.clone());
    }
}

/// The entries that the API server accepts, and the keys of the others. One invalid entry on the ledger or a Secret
/// would stop all membership changes and certificate renewals.
pub(crate) fn valid(user: &OwnMetadata) -> (OwnMetadata, Vec<String>) {
    let mut valid = user.clone();
    let mut invalid = Vec::new();
    let mut bytes = 0;
    let mut keep = |key: &String, is_valid: bool| {
        invalid.extend((!is_valid).then(|| format!("{key:?}")));
        is_valid
    };
    valid.labels.retain(|key, value| keep(key, is_key(key) && (value.0.is_empty() || is_name(&value.0))));
    valid.annotations.retain(|key, value| {
        bytes += key.len() + value.0.len();
        keep(key, is_key(&key.to_ascii_lowercase()) && bytes <= MAX_ANNOTATION_BYTES)
    });
    (valid, invalid)
}

fn is_key(key: &str) -> bool {
    let is_lowercase = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_prefix = |prefix: &str| {
        prefix.len() <= MAX_PREFIX
            && prefix.split('.').all(|part| has_plain_ends(part) && part.chars().all(is_lowercase))
    };
    key.split_once('/').map_or_else(|| is_name(key), |(prefix, name)| is_prefix(prefix) && is_name(name))
}

fn is_name(name: &str) -> bool {
    name.len() <= MAX_NAME
        && has_plain_ends(name)
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

fn has_plain_ends(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_plain) && text.ends_with(is_plain)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entries_that_kubernetes_rejects_are_left_out_and_named() {
        let good = json!({
            "labels": {"app.kubernetes.io/part-of": "shop", "Team_1": ""},
            "annotations": {"Example.com/owner": "any text at all"},
        });
        let mut all = good.clone();
        for (key, value) in
            [("a b", "c"), ("a/b/c", "d"), ("/a", "b"), ("Up.example/a", "b"), ("cost", "1 €")]
        {
            all["labels"][key] = json!(value);
        }
        all["annotations"]["large"] = json!("x".repeat(MAX_ANNOTATION_BYTES));
        let (valid, invalid) = valid(&serde_json::from_value(all).expect("metadata"));
        assert_eq!(json!(valid), good);
        assert_eq!(invalid.join(" "), r#""/a" "Up.example/a" "a b" "a/b/c" "cost" "large""#);
    }
}
