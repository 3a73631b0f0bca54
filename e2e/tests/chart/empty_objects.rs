//! Checks that a server-side apply of `{}` turns no feature off, which older API servers do unless the CRD prevents it.

use std::fs;

use anyhow::{Context, Result, ensure};
use groupcache_local_kubernetes::api_server::ApiServer;
use groupcache_tools::run;
use serde_json::{Value, json};

/// Objects that are valid without fields.
const STAY_ON: [&str; 3] = ["/spec/redis", "/spec/loaders/0/tls", "/spec/databases/0/tls"];
/// Objects with required fields.
const REFUSED: [&str; 4] = [
    "/spec/access",
    "/spec/tls/data",
    "/spec/loaders/0/credentials/bearerToken",
    "/spec/loaders/0/credentials/clientCertificate",
];

/// Applies a CacheCluster, and then each of these objects without its fields. The CRD must be installed.
///
/// # Errors
/// When a feature is turned off.
pub(crate) fn run(server: &ApiServer, namespace: &str) -> Result<()> {
    let apply = |object: &Value, dry_run: &str| -> Result<Value> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), object.to_string())?;
        let arguments =
            ["apply", "--server-side", dry_run, "--namespace", namespace, "--output=json", "--filename"];
        Ok(serde_json::from_str(&run::output(server.kubectl().args(arguments).arg(file.path()))?)?)
    };
    let apply_empty = |pointer: &str| {
        let mut object = secured();
        *object.pointer_mut(pointer).context("the object has the field")? = json!({});
        apply(&object, "--dry-run=server")
    };
    apply(&secured(), "--dry-run=none")?;
    for pointer in STAY_ON {
        ensure!(apply_empty(pointer)?.pointer(pointer) == Some(&json!({})), "{{}} turns {pointer} off");
    }
    for pointer in REFUSED {
        ensure!(apply_empty(pointer).is_err(), "{{}} turns {pointer} off");
    }
    run::output(server.kubectl().args(["delete", "cachecluster", "secured", "--namespace", namespace]))
        .map(drop)
}

fn secured() -> Value {
    let credentials =
        json!({"bearerToken": {"secretName": "s", "key": "k"}, "clientCertificate": {"secretName": "s"}});
    json!({
        "apiVersion": "groupcache.dev/v1alpha1",
        "kind": "CacheCluster",
        "metadata": {"name": "secured"},
        "spec": {
            "resources": {"limits": {"memory": "256Mi"}},
            "groups": [{"name": "g", "maxBytes": "8Mi"}],
            "loaders": [{"name": "l", "grpc": {"target": "l:9000"}, "tls": {"serverName": "l"}, "credentials": credentials}],
            "databases": [{"name": "d", "address": "d:5432", "secretName": "s", "tls": {"serverName": "d"}}],
            "redis": {"group": "g"},
            "tls": {"data": {"secretName": "s"}},
            "access": {"secretName": "s", "tokens": [{"name": "t", "verbs": ["Get"]}]},
        },
    })
}
