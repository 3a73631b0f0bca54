//! The properties of a SQL query that its author accepts, so that the nodes do not report them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Findings about the query that are intended. Nodes do not report them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Intended {
    /// Tables that the query reads, and whose changes need not invalidate entries, such as `countries` or
    /// `sales.regions`. The default schema is `public`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 127)))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub unfollowed_tables: Vec<String>,

    /// Names of functions that the query calls, and whose tables need no check. PostgreSQL cannot tell which tables a
    /// function reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 63)))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub functions: Vec<String>,

    /// `Accepted` if the query's `key` column is right and the change feed builds the same keys, although the nodes
    /// cannot confirm it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Acceptance>,

    /// `Accepted` if row-level security is meant to hide rows from the cache.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row_level_security: Option<Acceptance>,
}

/// Whether the nodes report their findings about this property of the query. Defaults to `Reported`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Acceptance {
    /// They fail the checks.
    Reported,
    /// They are intended, and not reported.
    Accepted,
}
