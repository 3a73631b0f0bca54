//! Checks that the API server and `groupcache-node dev` reject the same invalid CacheClusters with the same messages.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use groupcache_local_kubernetes::api_server::{ApiServer, Release};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::{Value, json};

/// A value that makes a CacheCluster invalid.
struct InvalidValue {
    /// Where it is put in the object.
    path: &'static str,
    value: Value,
    /// Parts of the API server's message.
    message: &'static [&'static str],
}

fn invalid(path: &'static str, value: Value) -> InvalidValue {
    InvalidValue { path, value, message: &[] }
}

impl InvalidValue {
    fn reported_as(self, message: &'static [&'static str]) -> Self {
        Self { message, ..self }
    }
}

fn invalid_values() -> Vec<InvalidValue> {
    vec![
        invalid("/spec/replicas", json!(300)),
        invalid("/spec/replicas", json!("3")),
        invalid("/spec/groups/0/ttlSeconds", json!(0)),
        invalid("/spec/groups/0/name", json!("a b")),
        invalid("/spec/groups/0/name", json!("n".repeat(64))),
        invalid("/spec/groups/0/maxBytes", json!("64 MB")),
        invalid("/spec/groups/0/maxBytes", json!(0)),
        invalid("/spec/groups/0/maxBytes", json!("0")).reported_as(&["maxBytes", "must be greater than 0"]),
        invalid("/spec/groups/0/maxBytes", json!("512Ki")),
        invalid("/spec/groups/0/maxBytes", json!("1Gi"))
            .reported_as(&["spec.groups", "must not be greater than memory.cachePercent"]),
        invalid("/spec/groups/0/maxBytes", json!("1.5Gi")),
        invalid("/spec/groups/0/maxValueBytes", json!("9Mi")),
        invalid("/spec/groups/0/maxValueBytes", json!(8_388_609)),
        invalid("/spec/resources/limits/memory", json!(67_108_864)),
        invalid("/spec/resources/requests", json!({"memory": "0.5Gi"})),
        invalid("/spec/resources/requests", json!({"memory": 268_435_457}))
            .reported_as(&["spec.resources.requests", "requests must not be greater than limits"]),
        invalid("/spec/groups/0/abandonedLoads", json!("Never")),
        invalid("/spec/groups/0/loaderName", json!("nobody"))
            .reported_as(&["loaderName", "must name an entry of loaders"]),
        invalid("/spec/groups/0/negativeTtl", json!(1)),
        invalid("/spec/groups/1", json!({"name": "users", "maxBytes": "1Mi"}))
            .reported_as(&["spec.groups[1]", "Duplicate value"]),
        invalid("/spec/groups/1", json!({"name": "locks", "maxBytes": "1Mi", "loader": "None", "copies": 2}))
            .reported_as(&["eviction: Allowed and copies: 1", "eviction: Forbidden and copies: 2"]),
        invalid("/spec/groups/1", json!({"name": "flags", "maxBytes": "1Mi", "mode": "Replicated"}))
            .reported_as(&["eviction: Allowed", "eviction: Forbidden"]),
        invalid("/spec/loaders/0/grpc", json!({"target": "people:9000"}))
            .reported_as(&["spec.loaders[0].grpc", "exactly one of grpc, http and sql must be set"]),
        invalid("/spec/tls", json!({"peer": {"mode": "CaSecret"}})),
    ]
}

/// A valid CacheCluster except for one value. At a path into a list, the value is appended.
fn object(path: &str, value: Value) -> Result<Value> {
    let mut object = json!({
        "apiVersion": "groupcache.dev/v1alpha1",
        "kind": "CacheCluster",
        "metadata": {"name": "shop"},
        "spec": {
            "resources": {"limits": {"memory": "256Mi"}},
            "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}],
            "groups": [{"name": "users", "maxBytes": "64Mi"}],
        },
    });
    let (parent, field) = path.rsplit_once('/').context("a path has a parent")?;
    match object.pointer_mut(parent).context("the parent is there")? {
        Value::Array(items) => items.push(value),
        parent => parent[field] = value,
    }
    Ok(object)
}

/// Submits each object as a dry run and to `groupcache-node dev --check`. The CacheCluster CRD must be installed.
///
/// # Errors
/// When one of the two accepts an object, their messages differ, or a message lacks its field or rule.
pub(crate) fn run(server: &ApiServer, namespace: &str, node: &Path, progress: &Progress) -> Result<()> {
    progress.step("the API server and groupcache-node dev reject the same objects", || {
        for InvalidValue { path, value, message } in invalid_values() {
            let file = tempfile::Builder::new().suffix(".json").tempfile()?;
            fs::write(file.path(), object(path, value.clone())?.to_string())?;
            let apply =
                ["apply", "--namespace", namespace, "--dry-run=server", "--validate=strict", "--filename"];
            let server_errors = expect_failure(server.kubectl().args(apply).arg(file.path()))?;
            let node_errors = expect_failure(Command::new(node).args(["dev", "--check"]).arg(file.path()))?;
            let error_lines: Vec<&str> =
                node_errors.lines().filter_map(|line| line.trim().strip_prefix("* ")).collect();
            if let Some(error_line) =
                error_lines.iter().find(|error_line| !reports(server.release, &server_errors, error_line))
            {
                bail!(
                    "{path} = {value}: groupcache-node says {error_line:?}, the API server {server_errors:?}"
                );
            }
            if let Some(part) = message.iter().find(|part| !server_errors.contains(**part)) {
                bail!("{path} = {value}: the API server does not say {part:?}: {server_errors}");
            }
            if error_lines.is_empty() {
                bail!("{path} = {value}: groupcache-node reports no validation error: {node_errors}");
            }
        }
        Ok(())
    })
}

/// Whether the API server's errors include one of the node's. The node words them as the newest release does, so for
/// the oldest only the field and the message of a rule are compared.
fn reports(release: Release, server_errors: &str, error_line: &str) -> bool {
    match (release, error_line.split_once(": ")) {
        (Release::Oldest, Some((field, cause))) => {
            let rule = cause.strip_prefix("Invalid value: ").filter(|text| text.contains(" must "));
            server_errors.contains(field) && rule.is_none_or(|message| server_errors.contains(message))
        }
        (Release::Newest(Distribution::Packaged), _) => without_types(server_errors).contains(error_line),
        _ => server_errors.contains(error_line),
    }
}

/// Before 1.35, the API server names the type of a value that violates a rule.
fn without_types(server_errors: &str) -> String {
    let mut text = server_errors.to_owned();
    for name in ["object", "array"] {
        text = text.replace(&format!("Invalid value: \"{name}\": "), "Invalid value: ");
    }
    text
}

/// The error output of a command that must fail.
fn expect_failure(command: &mut Command) -> Result<String> {
    let command_line = run::command_line(command);
    let output = command.output().with_context(|| format!("starting `{command_line}`"))?;
    if output.status.success() {
        bail!("`{command_line}` accepts an invalid object");
    }
    Ok(String::from_utf8_lossy(&output.stderr).into_owned())
}
