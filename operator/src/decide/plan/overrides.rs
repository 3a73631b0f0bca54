//! Parses `spec.podOverrides` and merges it into the planned pod spec.

use groupcache_crds::CacheCluster;
use k8s_openapi::DeepMerge;
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Map, Value};

use crate::names::CONTAINER;

/// Fields of the nodes' container that users may not set, because the operator depends on them. Each has a remedy.
const FORBIDDEN_IN_CONTAINER: [(&str, &str); 5] = [
    ("image", "set spec.image"),
    ("imagePullPolicy", "set spec.imagePullPolicy"),
    ("resources", "set spec.resources"),
    ("args", "nodes are configured by the fields of the spec"),
    ("command", "nodes are configured by the fields of the spec"),
];
/// The same for fields of the pod.
const FORBIDDEN_IN_POD: [(&str, &str); 1] = [("terminationGracePeriodSeconds", "set spec.drainSeconds")];

/// Parses the pod overrides.
///
/// # Errors
/// Returns the validation errors. Unknown fields are errors, because they would otherwise be silently ignored.
pub fn read(cluster: &CacheCluster) -> Result<PodSpec, String> {
    let Some(fields) = &cluster.spec.pod_overrides else { return Ok(PodSpec::default()) };
    let overrides = Value::Object(fields.clone());
    let pods: PodSpec = serde_json::from_value(overrides.clone())
        .map_err(|why| format!("spec.podOverrides is not a valid pod spec: {why}"))?;
    let mut unknown = Vec::new();
    let known = serde_json::to_value(&pods).unwrap_or_default();
    find_unknown_fields("spec.podOverrides", &overrides, &known, &mut unknown);
    let mut errors: Vec<String> = unknown
        .iter()
        .map(|path| format!("{path} is not a field of a pod that this operator knows"))
        .collect();
    errors.extend(forbidden_fields(fields));
    if errors.is_empty() { Ok(pods) } else { Err(errors.join("; ")) }
}

/// The pods with the user's fields merged into them.
pub(super) fn merge(mut pods: PodSpec, overrides: PodSpec) -> PodSpec {
    pods.merge_from(overrides);
    pods
}

/// Finds the paths of unknown fields, by comparing a value with what is left of it after parsing.
pub(super) fn find_unknown_fields(path: &str, given: &Value, known: &Value, unknown: &mut Vec<String>) {
    match given {
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|(_, field)| !field.is_null()) {
                let path = format!("{path}.{name}");
                match known.get(name) {
                    Some(known) => find_unknown_fields(&path, field, known, unknown),
                    None => unknown.push(path),
                }
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                find_unknown_fields(&format!("{path}[{index}]"), item, &known[index], unknown);
            }
        }
        _ => {}
    }
}

/// Finds the fields that users may not set.
fn forbidden_fields(fields: &Map<String, Value>) -> Vec<String> {
    let containers = fields.get("containers").and_then(Value::as_array).into_iter().flatten();
    let nodes = containers.filter(|container| container["name"] == CONTAINER);
    let in_container = nodes.flat_map(|container| {
        let set = FORBIDDEN_IN_CONTAINER.iter().filter(|(field, _)| !container[*field].is_null());
        set.map(|(field, instead)| {
            format!("spec.podOverrides must not set {field} of the container {CONTAINER}: {instead}")
        })
    });
    let in_pod = FORBIDDEN_IN_POD.iter().filter(|(field, _)| fields.contains_key(*field));
    let in_pod = in_pod.map(|(field, instead)| format!("spec.podOverrides must not set {field}: {instead}"));
    in_container.chain(in_pod).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(overrides: &str) -> Result<PodSpec, String> {
        let spec = format!("podOverrides: {overrides}");
        read(&CacheCluster::new("c", serde_yaml::from_str(&spec).expect("a spec")))
    }

    #[test]
    fn existing_entries_are_merged_by_name_and_new_ones_are_added() {
        let ours = "{ containers: [{ name: cache, image: node, env: [{ name: POD_IP, value: a }] }], dnsPolicy: ClusterFirst }";
        let ours: PodSpec = serde_yaml::from_str(ours).expect("a pod");
        let theirs = "{ runtimeClassName: gvisor, containers: [
            { name: cache, env: [{ name: RUST_BACKTRACE, value: '1' }] },
            { name: proxy, image: proxy, resources: { limits: { cpu: 1 } } } ] }";
        let pods = merge(ours, parse(theirs).expect("valid overrides"));
        assert_eq!(
            (pods.runtime_class_name.as_deref(), pods.dns_policy.as_deref()),
            (Some("gvisor"), Some("ClusterFirst"))
        );
        let names: Vec<&str> = pods.containers.iter().map(|container| container.name.as_str()).collect();
        assert_eq!(names, ["cache", "proxy"]);
        assert_eq!(pods.containers[0].image.as_deref(), Some("node"));
        let variables = pods.containers[0].env.as_ref().expect("variables");
        assert_eq!(
            variables.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(),
            ["POD_IP", "RUST_BACKTRACE"]
        );
    }

    /// Catches: a misspelled field that is dropped silently.
    #[test]
    fn an_unknown_or_forbidden_field_is_reported_with_its_path() {
        for (overrides, expected) in [
            ("{ runtimeClas: x }", "spec.podOverrides.runtimeClas is not a field of a pod"),
            (
                "{ containers: [{ name: cache }, { name: a, securityContext: { runAsUsr: 5 } }] }",
                "spec.podOverrides.containers[1].securityContext.runAsUsr is not a field of a pod",
            ),
            ("{ volumes: 5 }", "spec.podOverrides is not a valid pod spec: invalid type"),
            (
                "{ containers: [{ name: cache, image: x }] }",
                "must not set image of the container cache: set spec.image",
            ),
            (
                "{ terminationGracePeriodSeconds: 5 }",
                "must not set terminationGracePeriodSeconds: set spec.drainSeconds",
            ),
        ] {
            let error = parse(overrides).expect_err(overrides);
            assert!(error.contains(expected), "{overrides}: {error}");
        }
        for valid in ["{}", "{ containers: [{ name: other, image: x, args: [a] }], hostNetwork: null }"] {
            assert_eq!(parse(valid).err(), None, "{valid}");
        }
    }
}
