//! Properties of the definition as a whole: limits, defaults, descriptions and size.

use std::path::Path;

use groupcache_crds::{CacheCluster, manifest};
use serde_json::Value;

/// Client-side apply keeps the whole object in an annotation of at most 262,144 bytes.
const MAX_BYTES: usize = 200_000;

fn schema() -> Value {
    let definition = manifest::definition().expect("the definition");
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"].clone()
}

/// Visits every schema within, with its path, except for Kubernetes' own schema of conditions.
fn walk(path: &str, schema: &Value, visit: &mut impl FnMut(&str, &Value)) {
    if path.ends_with("status.conditions[]") {
        return;
    }
    visit(path, schema);
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        walk(&format!("{path}.{name}"), field, visit);
    }
    if schema["items"].is_object() {
        walk(&format!("{path}[]"), &schema["items"], visit);
    }
    if schema["additionalProperties"].is_object() {
        walk(&format!("{path}{{}}"), &schema["additionalProperties"], visit);
    }
}

#[test]
fn every_default_satisfies_its_own_schema() {
    let mut count = 0;
    walk("", &schema(), &mut |path, schema| {
        let Some(default) = schema.get("default") else { return };
        count += 1;
        assert_eq!(violation(default, schema), None, "{path}");
    });
    assert!(count > 10, "the walk found {count} defaults");
}

/// Validates a value against the schema keywords that this CRD uses, and returns the first violation.
fn violation(value: &Value, schema: &Value) -> Option<String> {
    if let Some(number) = value.as_f64() {
        let low = schema["minimum"].as_f64().filter(|low| number < *low);
        let high = schema["maximum"].as_f64().filter(|high| number > *high);
        if low.is_some() || high.is_some() {
            return Some(format!("{value} is out of bounds"));
        }
    }
    let kind = schema["type"].as_str();
    let fits = match (kind, value) {
        (Some("integer"), Value::Number(n)) => n.is_i64(),
        (Some("string") | None, Value::String(_)) => true,
        (Some("array"), Value::Array(_)) => true,
        (Some("object"), Value::Object(fields)) => {
            return fields.iter().find_map(|(name, value)| {
                let field = &schema["properties"][name];
                if field.is_null() { Some(format!("{name} is unknown")) } else { violation(value, field) }
            });
        }
        _ => false,
    };
    (!fits).then(|| format!("{value} is no {kind:?}"))
}

#[test]
fn everything_is_limited_and_every_list_has_a_type() {
    walk("", &schema(), &mut |path, schema| match schema["type"].as_str() {
        Some("array") => {
            assert!(schema["maxItems"].is_u64(), "{path} has no maxItems");
            assert!(schema["x-kubernetes-list-type"].is_string(), "{path} has no list type");
        }
        Some("string") => {
            assert!(schema["maxLength"].is_u64() || schema["enum"].is_array(), "{path} has no maxLength");
        }
        Some("integer") if path.starts_with(".spec") => {
            assert!(schema["minimum"].is_number() && schema["maximum"].is_number(), "{path} has no bounds");
        }
        Some("number" | "boolean") if path.starts_with(".spec") => {
            panic!("{path}: use an integer, or an enumeration, to which values can be added");
        }
        Some("object") if schema["additionalProperties"].is_object() => {
            assert!(schema["maxProperties"].is_u64(), "{path} has no maxProperties");
        }
        None => assert!(schema["maxLength"].is_u64(), "{path} has no maxLength"),
        _ => {}
    });
}

#[test]
fn every_rule_has_a_message_and_every_field_a_description() {
    let mut rules = 0;
    walk("", &schema(), &mut |path, schema| {
        for rule in schema["x-kubernetes-validations"].as_array().into_iter().flatten() {
            rules += 1;
            let message = rule["message"].as_str().or(rule["messageExpression"].as_str()).unwrap_or_default();
            assert!(message.contains("must"), "{path}: the message of {rule} does not say what must be");
        }
        let explained = schema["description"].as_str().is_some_and(|text| text.len() > 10);
        let is_element = path.ends_with("[]") || path.ends_with("{}") || path.is_empty();
        assert!(explained || is_element, "{path} has no description");
    });
    assert!(rules >= 10, "the walk found {rules} rules");
}

/// Catches: a rule that API servers before 1.34 reject, because they cannot estimate its cost.
#[test]
fn no_rule_converts_a_quantity_to_a_string() {
    assert!(!schema().to_string().contains("quantity(string("), "see crds/src/sizes.rs");
}

/// Catches: a definition whose only short name is also that of another kind. Cluster API's ClusterClass is `cc`, too.
#[test]
fn there_is_a_short_name_that_no_other_kind_has() {
    let definition = manifest::definition().expect("the definition");
    assert_eq!(definition["spec"]["names"]["shortNames"], serde_json::json!(["gcache", "cc"]));
}

/// Catches: a command on a page that deletes objects of another kind with the same short name.
#[test]
fn the_pages_delete_caches_by_their_full_name() {
    const SHORT: [&str; 4] = ["gcache", "cc", "cachecluster", "cacheclusters"];
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the repository");
    let mut found = 0;
    for folder in ["docs", "docs/operations", "docs/reference", "charts/groupcache-operator"] {
        for entry in std::fs::read_dir(root.join(folder)).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.extension().is_none_or(|extension| extension != "md") {
                continue;
            }
            let text = std::fs::read_to_string(&path).expect("a page");
            for (_, command) in text.lines().filter_map(|line| line.split_once("kubectl delete ")) {
                let kind = command.split([' ', '/', '`']).next().unwrap_or_default();
                assert!(!SHORT.contains(&kind), "{}: kubectl delete {command}", path.display());
                found += usize::from(kind == "cacheclusters.groupcache.dev");
            }
        }
    }
    assert!(found > 0, "no page says how to delete them");
}

#[test]
fn it_is_small_enough_for_kubectl_apply() {
    let bytes = serde_json::to_vec(&manifest::definition().expect("the definition")).expect("JSON").len();
    assert!(bytes < MAX_BYTES, "{bytes} bytes");
}

/// Catches: a new object without a status. Helm, Flux and other tools that wait for objects take it for ready.
#[test]
fn a_new_object_has_a_status_that_the_operator_has_not_written() {
    assert_eq!(schema()["properties"]["status"]["default"], serde_json::json!({"observedGeneration": -1}));
}

#[test]
fn an_empty_spec_means_three_nodes() {
    let cluster: CacheCluster = serde_json::from_value(serde_json::json!({
        "apiVersion": "groupcache.dev/v1alpha1", "kind": "CacheCluster", "metadata": {"name": "a"}, "spec": {},
    }))
    .expect("a CacheCluster");
    assert_eq!(cluster.spec.replicas, 3);
    assert_eq!(cluster.spec.memory.cache_percent, 70);
    assert_eq!(cluster.spec.drain_seconds, 35);
}
