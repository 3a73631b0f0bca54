//! Finds the `CacheCluster` among the objects of a file, and validates it as an API server does.

use anyhow::{bail, ensure};
use serde_json::{Value, json};

use crate::start::file_text;
use crate::start::schema;

/// The `CacheCluster` of a file, and the other objects there.
#[derive(Clone, Debug)]
pub(crate) struct ClusterFile {
    /// Every object of the file.
    pub(crate) documents: Vec<Value>,
    /// The `CacheCluster` as written.
    pub(crate) object: Value,
    /// The `CacheCluster` with the CRD's defaults applied.
    pub(crate) checked: Value,
}

/// Parses the objects of a file.
///
/// # Errors
/// If the text is neither YAML nor JSON.
pub(crate) fn documents(text: &str) -> anyhow::Result<Vec<Value>> {
    Ok(file_text::parse(text)?.into_iter().flat_map(items).collect())
}

/// Finds and validates the `CacheCluster`; `before` is the object that it replaces.
///
/// # Errors
/// All validation errors, formatted as an API server would.
pub(crate) fn read(documents: Vec<Value>, before: Option<&Value>) -> anyhow::Result<ClusterFile> {
    let object = find_cluster(&documents)?;
    let checked = schema::check(&object, before).map_err(|errors| invalid(&object, &errors))?;
    Ok(ClusterFile { documents, object, checked })
}

/// The objects of a `List`, as written by `kubectl get --output yaml`; else the document itself.
fn items(document: Value) -> Vec<Value> {
    match document {
        Value::Object(mut fields) if fields.get("kind").is_some_and(|kind| kind == "List") => {
            fields.remove("items").and_then(|items| items.as_array().cloned()).unwrap_or_default()
        }
        document => vec![document],
    }
}

/// Finds the only `CacheCluster`; a `spec` alone is accepted, too.
fn find_cluster(documents: &[Value]) -> anyhow::Result<Value> {
    let clusters: Vec<&Value> = documents.iter().filter(|one| one["kind"] == "CacheCluster").collect();
    match (clusters.as_slice(), documents) {
        ([one], _) => {
            let version = &one["apiVersion"];
            ensure!(
                *version == "groupcache.dev/v1alpha1",
                "its apiVersion is {version}; it must be \"groupcache.dev/v1alpha1\""
            );
            let mut one = (*one).clone();
            // The status is written by a server and is not part of the desired state.
            one.as_object_mut().map(|fields| fields.remove("status"));
            Ok(one)
        }
        ([], [spec]) if spec.is_object() && spec.get("kind").is_none() => {
            let metadata = json!({"name": "dev"});
            Ok(
                json!({"apiVersion": "groupcache.dev/v1alpha1", "kind": "CacheCluster", "metadata": metadata, "spec": spec}),
            )
        }
        ([], _) => bail!("it has no object of the kind CacheCluster"),
        (many, _) => {
            let names: Vec<String> = many.iter().map(|one| one["metadata"]["name"].to_string()).collect();
            bail!("it has {} CacheClusters ({}); keep only one", many.len(), names.join(", "))
        }
    }
}

/// Combines validation errors in the format of `kubectl apply`.
pub(crate) fn invalid(object: &Value, errors: &[String]) -> anyhow::Error {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    anyhow::anyhow!("the CacheCluster {name:?} is invalid:\n* {}", errors.join("\n* "))
}
