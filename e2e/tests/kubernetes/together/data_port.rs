//! TLS and the user's own tokens are turned on under load, before their Secrets exist; a token is replaced.
//!
//! Guarantee: P1.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec};
use groupcache_e2e::client_secret::{self, TOKEN_KEY};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::{self, PodLoad};
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::program::{self, ProgramOutput};
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::settings;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::wait;
use groupcache_local_kubernetes::forward::PortForward;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;

/// A Secret reaches its pods after up to two syncs of the kubelet, and nodes read their files every few seconds.
const LIMIT: Duration = Duration::from_secs(240);

/// The name in the certificate. It has no DNS entry.
const SERVER: &str = "cache.shop.example";

const FIRST: &str = "reader-0123456789abcdef";
const SECOND: &str = "reader-of-tomorrow-0123456789";

/// Catches: a template that is rolled out before its Secrets exist; an operator that does not check them again; a node
/// that does not read its tokens again; a call whose token is not checked; a node that is ready before it has the
/// rules.
#[test]
fn tls_and_tokens_are_turned_on_once_their_secrets_exist() {
    scenario("data_port", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let sources = Sources::start(&ClusterNetwork::from_settings()?)?;
        // All nodes are replaced twice, so the ring should settle quickly.
        let spec = ClusterSpec { loader: loader.target(), bound_seconds: 2, ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &spec)?;

        let tokens = require_tokens(kubectl, &cluster, &loader, &sources)?;
        let (files, tls_time) = require_tls(kubectl, &cluster)?;
        let before = cluster.pods()?;
        check_permissions(kubectl, &before[0].name, &files)?;
        let replaced = replace_token(kubectl, &before[0].name, &files)?;
        let after = cluster.pods()?;
        ensure!(before == after, "pods changed with their tokens: before {before:?}, after {after:?}");
        Ok(format!(
            "missing Secrets were reported and changed nothing; {tokens}; TLS required {} after the certificate was created; a token replaced in {}, no pod \
             restarted",
            format_time(tls_time),
            format_time(replaced)
        ))
    });
}

/// Requires the user's own tokens. The generated one becomes the writer's, so no call may fail.
fn require_tokens(
    kubectl: &Kubectl,
    cluster: &CacheCluster<'_>,
    loader: &PodLoader<'_>,
    sources: &Sources,
) -> Result<String> {
    let load = PodLoad::start(kubectl, "callers", &cluster.address(), &load::LIMITED_CALLERS)?;
    load::wait_running(|| loader.loads())?;
    let fleet = Fleet::follow(kubectl, 3)?;
    let check = sources.check(&fleet)?;

    let access = json!({"access": {"secretName": "tokens", "tokens": [
        {"name": "reader", "groups": ["unicode"], "verbs": ["Get"]},
        {"name": "writer", "verbs": ["Get", "Set", "Remove"]},
    ]}});
    let took = enable_before_secret(kubectl, cluster, &access, "tokens", || apply_tokens(kubectl, FIRST))?;
    let report = load.stop()?;
    let verdict = check.end();
    report.ensure_no_errors("while nodes began to require the user's tokens")?;
    verdict.ensure_none_stale()?;
    Ok(format!(
        "tokens required {} after their Secret was created: {}; {}",
        format_time(took),
        report.summary(),
        verdict.summary()
    ))
}

/// Requires TLS. Callers without TLS fail from here on, so there is no load. Returns the files that clients need.
fn require_tls(kubectl: &Kubectl, cluster: &CacheCluster<'_>) -> Result<(TempDir, Duration)> {
    let files = tempfile::tempdir()?;
    certificate(&files)?;
    let read = |name: &str| std::fs::read_to_string(files.path().join(name)).context("a certificate");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shown"}, "type": "kubernetes.io/tls",
        "stringData": {"tls.crt": read("shown.pem")?, "tls.key": read("shown.key")?},
    });
    let tls = json!({"tls": {"data": {"secretName": "shown"}}});
    let took = enable_before_secret(kubectl, cluster, &tls, "shown", || kubectl.apply(&secret.to_string()))?;
    Ok((files, took))
}

/// Configures a setting whose Secret is missing, and creates the Secret once the status names it; returns how long the
/// rollout took from then on.
fn enable_before_secret(
    kubectl: &Kubectl,
    cluster: &CacheCluster<'_>,
    spec: &Value,
    secret: &str,
    make: impl FnOnce() -> Result<()>,
) -> Result<Duration> {
    let before = cluster.pods()?;
    cluster.patch(spec)?;
    let message = cluster.wait_condition("ConfigurationApplied", "False", "SecretPending")?;
    ensure!(message.contains(secret), "the status does not name the Secret {secret}: {message}");
    let open = kubectl.forward(&before[0].name)?;
    let output = get(&open, None, Some(&writer(kubectl)?))?;
    ensure!(output.stdout == "CRAB", "the running pods do not answer: {output:?}");
    drop(open);
    let waiting = cluster.pods()?;
    ensure!(
        before == waiting,
        "pods changed although a Secret was missing: before {before:?}, after {waiting:?}"
    );

    let started = Instant::now();
    make()?;
    cluster.wait_all_replaced(&before)?;
    cluster.wait_condition("ConfigurationApplied", "True", "Applied")?;
    cluster.wait_condition("Progressing", "False", "Complete")?;
    cluster.wait_converged(3)?;
    Ok(started.elapsed())
}

/// Checks the permissions of each token, and calls without a valid token.
fn check_permissions(kubectl: &Kubectl, pod: &str, files: &TempDir) -> Result<()> {
    let forward = kubectl.forward(pod)?;
    ensure!(get(&forward, Some(files), Some(FIRST))?.stdout == "CRAB", "the reader is not answered");
    for (token, call, reason) in [
        (None, &["get", "unicode", "U+1F980"][..], "requires a token"),
        (Some(SECOND), &["get", "unicode", "U+1F980"], "unknown token"),
        (Some(FIRST), &["remove", "unicode", "U+1F980"], "does not allow Remove"),
        (Some(FIRST), &["get", "other", "U+1F980"], "does not allow Get"),
    ] {
        let output = ctl(&forward, Some(files), token, call)?;
        ensure!(!output.success && output.stderr.contains(reason), "{call:?} with {token:?}: {output:?}");
    }
    let removed = ctl(&forward, Some(files), Some(&writer(kubectl)?), &["remove", "unicode", "U+1F980"])?;
    ensure!(removed.success, "the writer may not remove: {removed:?}");
    let plain = get(&forward, None, Some(FIRST))?;
    ensure!(!plain.success, "the port answered without TLS: {plain:?}");
    Ok(())
}

/// Edits the Secret, and waits until the node accepts the new token and rejects the old one.
fn replace_token(kubectl: &Kubectl, pod: &str, files: &TempDir) -> Result<Duration> {
    let started = Instant::now();
    apply_tokens(kubectl, SECOND)?;
    let forward = kubectl.forward(pod)?;
    wait::until("the new token to be accepted", LIMIT, || {
        let output = get(&forward, Some(files), Some(SECOND))?;
        ensure!(output.success, "{}", output.stderr);
        Ok(())
    })?;
    let took = started.elapsed();
    let old = get(&forward, Some(files), Some(FIRST))?;
    ensure!(!old.success && old.stderr.contains("unknown token"), "the old token is still accepted: {old:?}");
    Ok(took)
}

fn writer(kubectl: &Kubectl) -> Result<String> {
    client_secret::read(kubectl, TOKEN_KEY)
}

fn apply_tokens(kubectl: &Kubectl, reader: &str) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tokens"},
        "stringData": {"reader": reader, "writer": writer(kubectl)?},
    });
    kubectl.apply(&secret.to_string())
}

/// Creates a CA and a certificate for the data port.
fn certificate(files: &TempDir) -> Result<()> {
    let ca_key = KeyPair::generate()?;
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = params.self_signed(&ca_key)?;
    let issuer = Issuer::new(params, ca_key);
    let shown = CertificateParams::new(vec![SERVER.to_owned()])?.signed_by(&key, &issuer)?;
    for (name, text) in [("ca.pem", ca.pem()), ("shown.pem", shown.pem()), ("shown.key", key.serialize_pem())]
    {
        std::fs::write(files.path().join(name), text)?;
    }
    Ok(())
}

fn get(forward: &PortForward, files: Option<&TempDir>, token: Option<&str>) -> Result<ProgramOutput> {
    ctl(forward, files, token, &["get", "unicode", "U+1F980"])
}

fn ctl(
    forward: &PortForward,
    files: Option<&TempDir>,
    token: Option<&str>,
    call: &[&str],
) -> Result<ProgramOutput> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.args(["--address", &forward.address.to_string()]).args(call);
    if let Some(files) = files {
        command.arg("--ca-file").arg(files.path().join("ca.pem")).args(["--server-name", SERVER]);
    }
    let file = tempfile::NamedTempFile::new()?;
    if let Some(token) = token {
        std::fs::write(file.path(), token)?;
        command.arg("--token-file").arg(file.path());
    }
    program::run(&mut command, None)
}
