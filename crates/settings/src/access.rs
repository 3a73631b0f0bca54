//! Authentication and authorization on the data port: bearer tokens from a Secret, and their permissions.

use std::collections::HashSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::group::Group;
use crate::validation::{ValidationErrors, entry, is_plain, quoted};

/// Maximum number of tokens per cluster. Every request's token is compared with each of them.
pub const MAX_TOKENS: usize = 32;
/// Maximum length of a token name in bytes, the same as for a Secret key.
const MAX_NAME_BYTES: usize = 253;

/// Your own tokens, each with its permissions. Clients send `Authorization: Bearer TOKEN`; health checks and gRPC
/// reflection are exempt. Tokens are sent in plaintext unless `tls.data` is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.tokens.all(t, !t.name.startsWith('.'))",
        "message": "tokens[].name must not start with '.'",
        "fieldPath": ".tokens",
    },
]))]
pub struct Access {
    /// Name of a Secret in the same namespace that maps token names to tokens. A token is 16 to 4096 characters:
    /// letters, digits and `-._~+/`. Changes to the Secret's content are reloaded without a restart. Setting, removing
    /// or changing this field triggers a rolling update, and takes effect on each pod when it is replaced.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,

    /// Permissions of each token. Secret keys that are not listed here have no access. Changes are applied without a
    /// restart.
    #[schemars(length(min = 1, max = MAX_TOKENS))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub tokens: Vec<Token>,
}

impl Access {
    /// Validates the access rules.
    pub(crate) fn check(&self, groups: &[Group], errors: &mut ValidationErrors) {
        errors.require(self.tokens.len() <= MAX_TOKENS, || {
            format!("access.tokens has {} entries; at most {MAX_TOKENS} are allowed", self.tokens.len())
        });
        let mut names = HashSet::new();
        for token in &self.tokens {
            let path = &entry("access.tokens", &token.name);
            errors.require(names.insert(&token.name), || format!("{path} is listed twice"));
            errors.require(is_token_name(&token.name), || {
                format!(
                    "{path}.name must be 1 to {MAX_NAME_BYTES} of [A-Za-z0-9._-] and must not start with '.'"
                )
            });
            errors.require(!token.verbs.is_empty(), || {
                format!("{path}.verbs must have at least one of Get, Set and Remove")
            });
            errors.require(token.groups.as_ref().is_none_or(|groups| !groups.is_empty()), || {
                format!("{path}.groups must not be empty; omit it to allow all groups")
            });
            for name in token.groups.iter().flatten() {
                errors.require(groups.iter().any(|group| group.name == *name), || {
                    format!("{path}.groups has {}, which is not in groups", quoted(name))
                });
            }
        }
    }
}

/// Whether `name` is a usable Secret key. The key becomes a file name, and hidden files are ignored.
fn is_token_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.starts_with('.') && is_plain(name)
}

/// Permissions of one token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Token {
    /// Key in the Secret that holds the token. If the key does not exist, this entry has no effect.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z0-9._-]+$"))]
    pub name: String,

    /// Groups that the token can access. Defaults to all groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), inner(length(min = 1, max = 63)))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub groups: Option<Vec<String>>,

    /// Operations that the token may perform on these groups.
    #[schemars(length(min = 1, max = 3))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub verbs: Vec<Verb>,
}

impl Token {
    /// The rule that allows every verb in every group.
    #[must_use]
    pub fn with_full_access(name: String) -> Self {
        Token { name, groups: None, verbs: Verb::ALL.to_vec() }
    }
}

/// A class of operations that a token can be allowed to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum Verb {
    /// Get and GetMany.
    Get,
    /// Set.
    Set,
    /// Remove, RemoveMany and Flush.
    Remove,
}

impl Verb {
    /// Every verb.
    pub const ALL: [Verb; 3] = [Verb::Get, Verb::Set, Verb::Remove];
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
