//! The nodes' certificate and then its certificate authority (CA) are rotated under load: no Get fails.
//!
//! Guarantee: P1.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME, Pod, condition};
use groupcache_e2e::fixture::Fixture;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::wait;
use serde_json::{Value, json};

/// A Secret reaches its pods after up to two syncs of the kubelet, and nodes read their files every few seconds.
const LIMIT: Duration = Duration::from_secs(240);
/// The metric with the expiry of the certificate that a node uses.
const EXPIRY_METRIC: &str = "groupcache_certificate_expiry_timestamp_seconds";

/// Catches: a step of the rotation that does not wait for every node; nodes that do not read their files again; a lost
/// certificate that is not issued again; a cluster port that accepts callers without a certificate.
#[test]
fn the_cluster_ports_certificates_are_replaced_under_load() {
    scenario("certificates", |kubectl| -> Result<String> {
        let fixture = Fixture::begin(kubectl, |_| {})?;
        let cluster = &fixture.cluster;
        let before = cluster.pods()?;
        wait_certificates(kubectl, "True", "Issued")?;
        let response = kubectl.raw(&proxy(kubectl, &before[0], 8081, ""));
        ensure!(response.is_err(), "the cluster port answered a caller without a certificate: {response:?}");

        let renewed = renew_certificate(kubectl, cluster, &before)?;
        let replaced = rotate_ca(kubectl)?;
        check_invalid_cas(kubectl)?;
        cluster.wait_converged(4)?;
        let after = cluster.pods()?;
        ensure!(before.iter().all(|pod| after.contains(pod)), "before {before:?}, after {after:?}");
        Ok(format!(
            "a new certificate from the same CA at every node in {}, a new CA in {}, no pod restarted; a missing and an invalid Secret were \
             reported, and changed nothing; {}",
            format_time(renewed),
            format_time(replaced),
            fixture.end("while certificates were replaced")?
        ))
    });
}

/// Deletes the Secret, as a user might; the nodes must get a new certificate from the same CA.
fn renew_certificate(kubectl: &Kubectl, cluster: &CacheCluster<'_>, nodes: &[Pod]) -> Result<Duration> {
    let expiries = || nodes.iter().map(|pod| expiry(kubectl, pod)).collect::<Result<Vec<_>>>();
    let old = expiries()?;
    let issuer = ca(kubectl)?;
    let started = Instant::now();
    kubectl.run(&["delete", "secret", &format!("{NAME}-peer-tls")])?;
    // The operator does not watch Secrets. Any change of the CacheCluster makes it check them.
    kubectl.run(&["annotate", "cc", NAME, "certificate-deleted=1"])?;
    wait::until("a new certificate at every node", LIMIT, || {
        let new = expiries()?;
        let is_new = new.iter().zip(&old).all(|(new, old)| new > old);
        ensure!(is_new, "the expiry was {old:?}, and is {new:?}");
        Ok(())
    })?;
    let took = started.elapsed();
    ensure!(ca(kubectl)? == issuer, "the CA changed");
    ensure!(trusted(kubectl)? == issuer, "the nodes trust a different CA than before");
    // Open connections continue, so a fourth node is added: it must connect to the others with the new certificate.
    kubectl.run(&["scale", &format!("cc/{NAME}"), "--replicas=4"])?;
    cluster.wait_converged(4)?;
    Ok(took)
}

/// Replaces the CA with the annotation for users.
fn rotate_ca(kubectl: &Kubectl) -> Result<Duration> {
    let old = ca(kubectl)?;
    let started = Instant::now();
    kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/rotateCertificateAuthority=1"])?;
    wait_certificates(kubectl, "True", "Rotating")?;
    wait_certificates(kubectl, "True", "Issued")?;
    let took = started.elapsed();
    let new = ca(kubectl)?;
    ensure!(old != new, "the CA did not change");
    ensure!(trusted(kubectl)? == new, "the nodes do not trust the new CA");
    Ok(took)
}

/// Configures a user's CA three times: with a missing Secret, with one that holds no CA certificate, and with the one
/// in use.
fn check_invalid_cas(kubectl: &Kubectl) -> Result<()> {
    let ours = json!({"spec": {"tls": {"peer": {"mode": "CaSecret", "secretName": "ours"}}}}).to_string();
    kubectl.run(&["patch", "cc", NAME, "--type", "merge", "--patch", &ours])?;
    wait_certificates(kubectl, "False", "SecretMissing")?;
    let mut secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "ours"}, "type": "kubernetes.io/tls",
        "stringData": {"tls.crt": "no certificate", "tls.key": "no key"},
    });
    kubectl.apply(&secret.to_string())?;
    wait_certificates(kubectl, "False", "NotAnAuthority")?;
    let own = data(kubectl, &format!("{NAME}-peer-ca"))?;
    secret["data"] = json!({"tls.crt": own["tls.crt"], "tls.key": own["tls.key"]});
    secret.as_object_mut().context("an object")?.remove("stringData");
    kubectl.apply(&secret.to_string())?;
    wait_certificates(kubectl, "True", "Issued")
}

fn wait_certificates(kubectl: &Kubectl, status: &str, reason: &str) -> Result<()> {
    let of = |cc: &Value| condition(cc, "CertificatesReady");
    let reached = |cc: &Value| of(cc)["status"] == status && of(cc)["reason"] == reason;
    let what = format!("CertificatesReady={status}/{reason}");
    kubectl.wait(("cc", NAME), &what, LIMIT, reached, |cc| of(cc).to_string()).map(drop)
}

/// The expiry of the certificate that a node uses on its cluster port, in seconds since 1970.
fn expiry(kubectl: &Kubectl, pod: &Pod) -> Result<u64> {
    let page = kubectl.raw(&proxy(kubectl, pod, 9090, "metrics"))?;
    let end = page
        .lines()
        .find(|line| line.starts_with(EXPIRY_METRIC))
        .and_then(|line| line.split(' ').next_back());
    let end = end.with_context(|| format!("{} has no metric of its certificate's expiry", pod.name))?;
    end.parse().with_context(|| format!("{} has the expiry {end:?}", pod.name))
}

/// The path of the API server's proxy to a pod.
fn proxy(kubectl: &Kubectl, pod: &Pod, port: u16, path: &str) -> String {
    format!("/api/v1/namespaces/{}/pods/{}:{port}/proxy/{path}", kubectl.namespace(), pod.name)
}

fn ca(kubectl: &Kubectl) -> Result<Value> {
    Ok(data(kubectl, &format!("{NAME}-peer-ca"))?["tls.crt"].clone())
}

/// The CAs that the nodes trust.
fn trusted(kubectl: &Kubectl) -> Result<Value> {
    Ok(data(kubectl, &format!("{NAME}-peer-tls"))?["ca.crt"].clone())
}

fn data(kubectl: &Kubectl, secret: &str) -> Result<Value> {
    Ok(kubectl.get("secret", secret)?["data"].clone())
}
