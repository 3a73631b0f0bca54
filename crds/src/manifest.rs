//! Renders the CRD as plain YAML, for `kubectl apply` and the chart.

use kube::CustomResourceExt;
use serde_json::Value;

use crate::cluster::CacheCluster;

/// The path of the plain YAML, from the repository's root. `crds/cacheclusters.yaml` is a symlink to it, and not the
/// reverse: Helm would report a link in the output of every command, and Flux omits links from charts in Git.
pub const PLAIN_PATH: &str = "charts/groupcache-operator/files/cacheclusters.yaml";

const HEADER: &str =
    "# Generated from the Rust types in crds/src by `cargo xtask crds`; not to be edited by hand.\n";

/// Objects whose presence turns a feature on; see [`protect_empty_objects`].
const ATOMIC: [&str; 6] = [
    "/properties/redis",
    "/properties/tls/properties/data",
    "/properties/databases/items/properties/tls",
    "/properties/loaders/items/properties/tls",
    "/properties/loaders/items/properties/credentials/properties/bearerToken",
    "/properties/loaders/items/properties/credentials/properties/clientCertificate",
];

/// The CRD as JSON, without the fields that the server populates.
///
/// # Errors
/// If the CRD cannot be serialized, which does not happen in practice.
pub fn definition() -> Result<Value, serde_json::Error> {
    let mut definition = serde_json::to_value(CacheCluster::crd())?;
    if let Some(object) = definition.as_object_mut() {
        object.remove("status");
    }
    protect_empty_objects(
        &mut definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"],
    );
    Ok(definition)
}

/// Before Kubernetes 1.35, server-side apply stores null for an object whose last field is removed, and null turns a
/// feature off (kubernetes/kubernetes#135841). An atomic object is stored as it was applied. The tokens of `access`
/// may have several managers, so it cannot be atomic, and the API server must reject null instead.
fn protect_empty_objects(spec: &mut Value) {
    for pointer in ATOMIC {
        if let Some(schema) = spec.pointer_mut(pointer) {
            schema["x-kubernetes-map-type"] = "atomic".into();
        }
    }
    if let Some(access) = spec["properties"]["access"].as_object_mut() {
        access.remove("nullable");
    }
}

/// The definition as plain YAML.
///
/// # Errors
/// If the definition does not serialize.
pub fn plain() -> Result<String, Box<dyn std::error::Error>> {
    Ok(format!("{HEADER}{}", serde_yaml::to_string(&definition()?)?))
}
