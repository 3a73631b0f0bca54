//! Validates objects with the definition: a valid one, and the same after changes.

use std::sync::LazyLock;

use groupcache_crds::{manifest, schema};
use kube::core::cel;
use serde_json::{Value, json};

/// The schema of the nodes, because the validator has no `optionalOldSelf` like that of an API server.
pub(crate) static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let definition = manifest::definition().expect("the definition");
    serde_json::from_str(&schema::compact(&definition)).expect("JSON")
});

pub(crate) fn valid_object() -> Value {
    json!({
        "apiVersion": "groupcache.dev/v1alpha1",
        "kind": "CacheCluster",
        "metadata": {"name": "quick", "namespace": "shop"},
        "spec": {
            "resources": {"limits": {"memory": "256Mi"}},
            "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}],
            "groups": [{"name": "users", "maxBytes": "64Mi"}],
        },
    })
}

/// The errors for a valid object after these changes, each a JSON pointer and its new value. Null removes a field.
pub(crate) fn errors(changes: &[(&str, Value)]) -> Vec<String> {
    let mut object = valid_object();
    for (pointer, value) in changes {
        let (parent, field) = pointer.rsplit_once('/').expect("a pointer");
        let parent = object.pointer_mut(parent).expect("the parent is there");
        match parent {
            Value::Object(fields) if value.is_null() => drop(fields.remove(field)),
            Value::Object(fields) => drop(fields.insert(field.to_owned(), value.clone())),
            Value::Array(items) if field == "-" => items.push(value.clone()),
            Value::Array(items) => items[field.parse::<usize>().expect("an index")] = value.clone(),
            _ => panic!("{pointer} is neither in an object nor in a list"),
        }
    }
    let result = cel::Validator::new().validate(&SCHEMA, &object, None);
    result.err().into_iter().flatten().map(|e| e.to_string()).collect()
}

/// Checks that an object is accepted after each of these sets of changes.
pub(crate) fn assert_accepted(table: &[&[(&str, Value)]]) {
    for changes in table {
        assert_eq!(errors(changes), Vec::<String>::new(), "{changes:?}");
    }
}

/// Checks that an object is rejected after each of these sets of changes, with this message.
pub(crate) fn assert_rejected(table: &[(&[(&str, Value)], &str)]) {
    for (changes, expected) in table {
        let found = errors(changes);
        assert!(found.len() == 1 && found[0].contains(expected), "{changes:?}: {found:#?}, not {expected:?}");
    }
}
