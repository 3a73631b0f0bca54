//! The user's own labels and annotations for the objects of a cluster.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::management::LabelValue;

/// Labels and annotations for other programs, such as service meshes, cost reports and policies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.labels) || self.labels.all(k, !k.startsWith('groupcache.dev/') && !k.startsWith('app.kubernetes.io/'))")
        .message("labels must not begin with groupcache.dev/ or app.kubernetes.io/: the operator finds its objects by these labels")
        .field_path(".labels"),
    validation = Rule::new("!has(self.annotations) || self.annotations.all(k, !k.startsWith('groupcache.dev/'))")
        .message("annotations must not begin with groupcache.dev/, which is reserved for the operator")
        .field_path(".annotations")
)]
pub struct OwnMetadata {
    /// Labels in addition to the operator's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub labels: BTreeMap<String, LabelValue>,

    /// Annotations in addition to the operator's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, AnnotationValue>,
}

/// The value of an annotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct AnnotationValue(#[schemars(length(max = 8192))] pub String);
