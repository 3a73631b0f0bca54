//! Resource requests and limits of a node, and how much of its memory is available to the groups.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::quantity::Quantity;

/// Resource requests and limits of each cache node, such as `cpu`, `memory` and `ephemeral-storage`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// Resources reserved for each node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 8))]
    pub requests: BTreeMap<String, Quantity>,

    /// Maximum resources that each node may use.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 8))]
    pub limits: BTreeMap<String, Quantity>,
}

/// How much of the memory limit is available to the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Memory {
    /// Percentage of `resources.limits.memory` available for the entries of all groups. The remainder is
    /// headroom for in-flight requests, connections and the process itself. Changing it triggers a rolling update.
    #[schemars(range(min = 10, max = 85))]
    pub cache_percent: i32,
}

// Not derived: the defaults are part of the CRD, and zero would be below its own minimum.
impl Default for Memory {
    fn default() -> Self {
        Memory { cache_percent: 70 }
    }
}
