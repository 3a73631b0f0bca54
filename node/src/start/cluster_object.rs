//! Finds the `CacheCluster` among the objects of a file, and validates it as an API server does.

use anyhow::{anyhow, bail, ensure};
use groupcache_control::configuration::{configuration, to_wire};
use groupcache_proto::cluster::Configuration;
use groupcache_settings::Settings;
use serde_json::{Value, json};

use crate::start::file_text;
use crate::start::schema;
use crate::start::stray_fields;

const API_VERSION: &str = "groupcache.dev/v1alpha1";
const KIND: &str = "CacheCluster";

/// Stands in for a missing memory limit during validation. A node compares the groups with its real memory when it
/// adopts them.
const ANY_MEMORY: &str = "1024Ti";

/// Whose rules a whole `CacheCluster` has to meet. A `spec` alone is never applied to Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// Groups require `resources.limits.memory`.
    Kubernetes,
    /// The memory limit is optional, because a node also knows it from its flags, its container or its host.
    Node,
}

/// What a file has of a `CacheCluster`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Object,
    SpecAlone,
}

/// The `CacheCluster` of a file, and the other objects there.
#[derive(Clone, Debug)]
pub(crate) struct ClusterFile {
    /// Every object of the file.
    pub(crate) documents: Vec<Value>,
    /// The `CacheCluster` as written.
    pub(crate) object: Value,
    /// The `CacheCluster` with the CRD's defaults applied.
    pub(crate) checked: Value,
    /// The settings of `checked`.
    pub(crate) settings: Settings,
    form: Form,
}

impl ClusterFile {
    /// `resources.limits.memory` in bytes, if the file has it.
    pub(crate) fn memory_limit(&self) -> Option<u64> {
        if lacks_memory_limit(&self.object) {
            return None;
        }
        self.settings.resources.as_ref()?.limits.get("memory")?.whole()
    }

    /// What is valid, but probably a mistake.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = stray_fields::warnings(&self.object["spec"], schema::spec(), "spec");
        warnings.extend(self.settings.warnings());
        warnings
    }

    /// Converts the settings to the configuration of the nodes.
    ///
    /// # Errors
    /// The validation errors that the CRD cannot express.
    pub(crate) fn configuration(&self) -> anyhow::Result<Configuration> {
        let configuration =
            configuration(&self.settings).map_err(|errors| invalid(&self.object, self.form, &errors))?;
        if lacks_memory_limit(&self.object) {
            return Ok(to_wire(&Settings { resources: None, ..self.settings.clone() }));
        }
        Ok(configuration)
    }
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
pub(crate) fn read(
    documents: Vec<Value>,
    before: Option<&Value>,
    rules: Rules,
) -> anyhow::Result<ClusterFile> {
    let (object, form) = find_cluster(&documents)?;
    let mut complete = object.clone();
    if lacks_memory_limit(&object) && (rules == Rules::Node || form == Form::SpecAlone) {
        complete["spec"]["resources"]["limits"]["memory"] = json!(ANY_MEMORY);
    }
    let checked = schema::check(&complete, before).map_err(|errors| invalid(&object, form, &errors))?;
    let settings = serde_json::from_value(checked["spec"].clone())?;
    Ok(ClusterFile { documents, object, checked, settings, form })
}

/// False if a field on the way to the limit has the wrong type, which the schema reports.
fn lacks_memory_limit(object: &Value) -> bool {
    let spec = &object["spec"];
    let resources = &spec["resources"];
    let limits = &resources["limits"];
    spec.is_object()
        && (resources.is_object() || resources.is_null())
        && (limits.is_object() || limits.is_null())
        && limits["memory"].is_null()
}

/// The objects of a list, as written by kubectl, the API server or `jq --slurp`; else the document itself.
fn items(mut document: Value) -> Vec<Value> {
    if document["kind"] == "List" || document["kind"] == "CacheClusterList" {
        document = document["items"].take();
    }
    match document {
        Value::Array(items) => items,
        Value::Null => Vec::new(),
        document => vec![document],
    }
}

/// Finds the only `CacheCluster`, or else the only document without a kind, which is its `spec`.
fn find_cluster(documents: &[Value]) -> anyhow::Result<(Value, Form)> {
    let clusters: Vec<&Value> = documents.iter().filter(|one| one["kind"] == KIND).collect();
    if clusters.len() > 1 {
        let names: Vec<String> = clusters.iter().map(|one| one["metadata"]["name"].to_string()).collect();
        bail!("it has {} CacheClusters ({}); keep only one", clusters.len(), names.join(", "));
    }
    if let Some(&cluster) = clusters.first() {
        let version = &cluster["apiVersion"];
        ensure!(!version.is_null(), "its CacheCluster has no apiVersion; it must be {API_VERSION:?}");
        ensure!(*version == API_VERSION, "its apiVersion is {version}; it must be {API_VERSION:?}");
        let mut cluster = cluster.clone();
        // The status is written by a server and is not part of the desired state.
        cluster.as_object_mut().map(|fields| fields.remove("status"));
        return Ok((cluster, Form::Object));
    }
    let specs: Vec<&Value> =
        documents.iter().filter(|one| one.is_object() && one["kind"].is_null()).collect();
    let [spec] = specs[..] else { return Err(no_cluster(documents)) };
    ensure!(
        spec.get("spec").is_none() && spec.get("apiVersion").is_none(),
        "its object has no kind: write `kind: {KIND}`, or only the fields of the spec"
    );
    let object = json!({"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "dev"}, "spec": spec});
    Ok((object, Form::SpecAlone))
}

/// Says what a file has instead of a `CacheCluster`.
fn no_cluster(documents: &[Value]) -> anyhow::Error {
    if documents.is_empty() {
        return anyhow!("it is empty; `groupcache-node dev --example` prints an example");
    }
    let mut kinds: Vec<&str> = documents.iter().filter_map(|one| one["kind"].as_str()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    if kinds.is_empty() {
        return anyhow!(
            "it is neither one {KIND} nor one spec; `groupcache-node dev --example` prints an example"
        );
    }
    anyhow!("it has no object of the kind {KIND}, only of {kinds:?}")
}

/// Combines validation errors in the format of `kubectl apply`.
fn invalid(object: &Value, form: Form, errors: &[String]) -> anyhow::Error {
    let subject = match (form, object["metadata"]["name"].as_str()) {
        (Form::SpecAlone, _) => "the spec".to_owned(),
        (Form::Object, Some(name)) => format!("the {KIND} {name:?}"),
        (Form::Object, None) => format!("the {KIND}"),
    };
    // An ignored field is often the cause of the errors.
    let mut lines = stray_fields::warnings(&object["spec"], schema::spec(), "spec");
    lines.extend_from_slice(errors);
    anyhow!("{subject} is invalid:\n* {}", lines.join("\n* "))
}
