//! Settings of rolling updates.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How pods are replaced in a rolling update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Rollout {
    /// Number of extra pods during a rolling update. With 1, the cluster keeps its capacity while a pod is replaced.
    /// With 0, or if there is no room for that pod, the entries that do not fit into the other nodes are lost.
    #[schemars(range(min = 0, max = 1))]
    pub max_surge: i32,
}

impl Default for Rollout {
    fn default() -> Self {
        Rollout { max_surge: 1 }
    }
}
