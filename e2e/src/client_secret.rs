//! The Secret that the operator writes for applications, and the token that a scenario's own calls carry.

use std::sync::{Mutex, PoisonError};

use anyhow::Result;
pub use groupcache_local_kubernetes::quickstart::CLIENT_SECRET as NAME;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;

/// The key of the token, and the variable from which clients read it.
pub const TOKEN_KEY: &str = "GROUPCACHE_TOKEN";

/// Each scenario is a process, so this stands for the variable that `envFrom` gives to an application.
static TOKEN: Mutex<Option<String>> = Mutex::new(None);

/// The value of a key. It is empty if there is no such Secret, as under the previous release.
///
/// # Errors
/// When the Secret lacks the key.
pub fn read(kubectl: &Kubectl, key: &str) -> Result<String> {
    let format = format!("go-template={{{{.data.{key} | base64decode}}}}");
    kubectl.run(&["get", "secret", NAME, "--ignore-not-found", "--output", &format])
}

/// From now on, the scenario's HTTP calls, Redis connections and load generators carry the cluster's token.
///
/// # Errors
/// When the API server does not respond.
pub fn use_token(kubectl: &Kubectl) -> Result<()> {
    let token = read(kubectl, TOKEN_KEY)?;
    *TOKEN.lock().unwrap_or_else(PoisonError::into_inner) = (!token.is_empty()).then_some(token);
    Ok(())
}

/// The token since [`use_token`].
#[must_use]
pub fn token() -> Option<String> {
    TOKEN.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// The `envFrom` of an application. Where there is no such Secret, the pod runs without a token.
#[must_use]
pub fn env_from() -> Value {
    json!([{"secretRef": {"name": NAME, "optional": true}}])
}
