//! Renders the CRD as plain YAML for `kubectl apply`, and as a template for the chart.

use kube::CustomResourceExt;
use serde_json::Value;

use crate::cluster::CacheCluster;

/// The path of the plain YAML, from the repository's root.
pub const PLAIN_PATH: &str = "crds/cacheclusters.yaml";

/// The path of the chart's copy, relative to the repository root. It is not a symlink: Helm would report the link in
/// the output of every command, and Flux omits symlinks from charts that it reads from Git.
pub const CHART_PATH: &str = "charts/groupcache-operator/templates/crds/cacheclusters.yaml";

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

/// The definition as a template of the chart, which can turn it off, label it, and keep it when the chart is
/// uninstalled.
///
/// # Errors
/// If the definition does not serialize.
pub fn chart() -> Result<String, Box<dyn std::error::Error>> {
    let yaml = serde_yaml::to_string(&definition()?)?.replace("{{", "{{ \"{{\" }}");
    let metadata = concat!(
        "metadata:\n",
        "  labels:\n",
        "    {{- include \"groupcache-operator.labels\" . | nindent 4 }}\n",
        "  {{- if .Values.crds.keep }}\n",
        "  annotations:\n",
        "    helm.sh/resource-policy: keep\n",
        "  {{- end }}\n",
    );
    let yaml = yaml.replacen("metadata:\n", metadata, 1);
    Ok(format!("{{{{- if .Values.crds.enabled }}}}\n{HEADER}{yaml}{{{{- end }}}}\n"))
}
