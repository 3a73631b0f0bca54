//! Checks the CRD of CacheCluster: that it exists, and that it has all fields of this release.

use std::time::Duration;

use groupcache_crds::{CacheCluster, fields};
use groupcache_process::readiness::Condition;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use kube::{Api, Client, CustomResourceExt};
use thiserror::Error;

/// The delay between two checks.
const PAUSE: Duration = Duration::from_secs(2);
/// The maximum number of missing fields to list in a message.
const MAX_NAMED: usize = 5;

/// Why the CRD cannot be used.
#[derive(Debug, Error)]
pub enum CrdError {
    /// The API server does not respond.
    #[error("cannot read the CustomResourceDefinition {name}: {0}", name = CacheCluster::crd_name())]
    Unread(#[from] kube::Error),
    /// The CRD does not exist.
    #[error("the CustomResourceDefinition {name} is missing; install it, for example with the chart", name = CacheCluster::crd_name())]
    Missing,
    /// The API server does not serve it yet.
    #[error("the CustomResourceDefinition {name} is not established yet", name = CacheCluster::crd_name())]
    NotEstablished,
}

/// Reads the CRD.
///
/// # Errors
/// If CacheClusters are not served.
pub async fn read(client: &Client) -> Result<CustomResourceDefinition, CrdError> {
    let definitions: Api<CustomResourceDefinition> = Api::all(client.clone());
    let definition = definitions.get_opt(CacheCluster::crd_name()).await?.ok_or(CrdError::Missing)?;
    if is_established(&definition) { Ok(definition) } else { Err(CrdError::NotEstablished) }
}

/// Waits for the CRD, which may be installed after the operator.
pub async fn wait_until_established(client: &Client, condition: &Condition) {
    loop {
        match read(client).await {
            Ok(definition) => {
                if let Some(text) = missing_fields_text(&missing_fields(&definition)) {
                    tracing::warn!("{text}");
                }
                condition.met();
                return;
            }
            Err(error) => {
                tracing::warn!(reason = %error, "waiting for the CustomResourceDefinition");
                condition.unmet(error.to_string());
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The fields of this release that are missing in the CRD, so that the API server removes them from every object. Each
/// is a path from the object, with the version of the API.
#[must_use]
pub fn missing_fields(definition: &CustomResourceDefinition) -> Vec<String> {
    let mut missing: Vec<String> = Vec::new();
    for line in fields::HELD.lines() {
        let (version, path) = line.split_once(' ').unwrap_or_default();
        let served = definition.spec.versions.iter().find(|other| other.name == version && other.served);
        let schema = served.and_then(|version| version.schema.as_ref()?.open_api_v3_schema.as_ref());
        // If a field is missing, those below it are not listed.
        let is_below =
            |parent: &String| line.strip_prefix(parent).is_some_and(|rest| rest.starts_with(['.', '[']));
        if !schema.is_some_and(|schema| has_field(schema, path)) && !missing.last().is_some_and(is_below) {
            missing.push(line.to_owned());
        }
    }
    missing
}

/// Whether the schema has a field at this path, such as `.spec.groups[].name`.
fn has_field(mut schema: &JSONSchemaProps, path: &str) -> bool {
    for step in path.split('.').skip(1) {
        // Below this field, the schema accepts everything.
        if schema.x_kubernetes_preserve_unknown_fields == Some(true) {
            return true;
        }
        let (name, lists) = step.split_once('[').unwrap_or((step, ""));
        let Some(field) = schema.properties.as_ref().and_then(|properties| properties.get(name)) else {
            return false;
        };
        schema = field;
        for _ in lists.matches(']') {
            let Some(JSONSchemaPropsOrArray::Schema(items)) = &schema.items else { return false };
            schema = items;
        }
    }
    true
}

/// A message that lists the missing fields; `None` if there are none.
#[must_use]
pub fn missing_fields_text(missing: &[String]) -> Option<String> {
    let more = missing.len().saturating_sub(MAX_NAMED);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let names = missing.iter().take(MAX_NAMED).cloned().collect::<Vec<_>>().join(", ");
    (!missing.is_empty()).then(|| {
        format!(
            "the CustomResourceDefinition {} is from a different release than this operator and lacks {names}{more}: \
             the API server removes them from every CacheCluster; install the definition of this release",
            CacheCluster::crd_name()
        )
    })
}

fn is_established(definition: &CustomResourceDefinition) -> bool {
    let conditions = definition.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.into_iter().any(|c| c.type_ == "Established" && c.status == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn edited(edit: impl FnOnce(&mut Value)) -> Vec<String> {
        let mut definition = serde_json::to_value(CacheCluster::crd()).expect("JSON");
        edit(&mut definition);
        missing_fields(&serde_json::from_value(definition).expect("a definition"))
    }

    fn properties<'a>(definition: &'a mut Value, below: &str) -> &'a mut serde_json::Map<String, Value> {
        let at = format!("/spec/versions/0/schema/openAPIV3Schema/properties/{below}");
        definition.pointer_mut(&at).and_then(Value::as_object_mut).expect("properties")
    }

    #[test]
    fn the_missing_fields_of_an_older_crd_are_listed() {
        assert_eq!(edited(|_| ()), Vec::<String>::new());
        let earlier = edited(|definition| {
            properties(definition, "spec/properties").remove("managementState");
            properties(definition, "spec/properties/groups/items/properties").remove("ttlSeconds");
        });
        assert_eq!(earlier, ["v1alpha1 .spec.groups[].ttlSeconds", "v1alpha1 .spec.managementState"]);
        let text = missing_fields_text(&earlier).expect("fields are missing");
        assert!(
            text.contains("lacks v1alpha1 .spec.groups[].ttlSeconds, v1alpha1 .spec.managementState:"),
            "{text}"
        );
        assert_eq!(missing_fields_text(&[]), None);
    }

    #[test]
    fn a_newer_crd_lacks_nothing_and_a_missing_version_is_listed() {
        let later = edited(|definition| {
            properties(definition, "spec/properties").insert("later".into(), json!({"type": "string"}));
        });
        assert_eq!(later, Vec::<String>::new());
        let unserved = edited(|definition| definition["spec"]["versions"][0]["served"] = json!(false));
        assert_eq!(unserved, ["v1alpha1 .spec", "v1alpha1 .status"]);
    }
}
