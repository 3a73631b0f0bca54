//! Renders the CRD as plain YAML, for `kubectl apply` and the chart.

use kube::CustomResourceExt;
use serde_json::Value;

use crate::cluster::CacheCluster;

/// The path of the plain YAML, from the repository's root. `crds/cacheclusters.yaml` is a symlink to it, and not the
/// reverse: Helm would report a link in the output of every command, and Flux omits links from charts in Git.
pub const PLAIN_PATH: &str = "charts/groupcache-operator/files/cacheclusters.yaml";

const HEADER: &str =
    "# Generated from the Rust types in crds/src by `cargo xtask crds`; not to be edited by hand.\n";

/// The CRD as JSON, without the fields that the server populates.
///
/// # Errors
/// If the CRD cannot be serialized, which does not happen in practice.
pub fn definition() -> Result<Value, serde_json::Error> {
    let mut definition = serde_json::to_value(CacheCluster::crd())?;
    if let Some(object) = definition.as_object_mut() {
        object.remove("status");
    }
    Ok(definition)
}

/// The definition as plain YAML.
///
/// # Errors
/// If the definition does not serialize.
pub fn plain() -> Result<String, Box<dyn std::error::Error>> {
    Ok(format!("{HEADER}{}", serde_yaml::to_string(&definition()?)?))
}
