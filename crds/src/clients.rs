//! How applications get into a cluster: the Secret with the generated token, or anonymously.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The key of the generated token. Each key is an environment variable that clients read.
pub const TOKEN_KEY: &str = "GROUPCACHE_TOKEN";
/// The key of a second token, which a user adds during a rotation.
pub const SECOND_TOKEN_KEY: &str = "GROUPCACHE_SECOND_TOKEN";
/// The key of the address of the data port.
pub const ADDRESS_KEY: &str = "GROUPCACHE_ADDRESS";
/// The key of the URL of the Redis port, which includes the token.
pub const REDIS_URL_KEY: &str = "GROUPCACHE_REDIS_URL";

/// The name of the Secret that the operator writes for the applications of the cluster with this name.
#[must_use]
pub fn secret_name(cluster: &str) -> String {
    format!("{cluster}-client")
}

/// Whether clients without the generated token have full access. If unset, the operator's default applies, and without
/// one they have none. It has no effect if `access` is set. Changes are applied without a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AnonymousClients {
    /// Whoever can connect may read, write and flush every group. Nodes count the calls that lack the token.
    Allowed,
    /// Every call needs a token.
    Forbidden,
}
