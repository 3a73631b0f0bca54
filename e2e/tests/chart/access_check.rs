//! The chart stops an upgrade that would lock out the clients of a running cluster.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use groupcache_e2e::{program, wait};
use groupcache_local_kubernetes::api_server::ApiServer;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::{Value, json};

use crate::helm;

const LIMIT: Duration = Duration::from_secs(30);
const ANONYMOUS: &str = "would refuse them: ";
const REMOTE: &str = "their own namespace: ";

/// Catches: an upgrade that locks applications out; a check that stops one that is safe; a remedy that does not work.
#[test]
fn an_upgrade_stops_until_someone_has_chosen_whom_the_open_clusters_admit() -> Result<()> {
    let server = &ApiServer::start(helm::newest(), &Progress::default())?;
    upgrade(server, &[])?;
    wait::until("the CRD", LIMIT, || kubectl(server, "get cacheclusters", None))?;
    let own_namespace = json!([{"podSelector": {}}]);
    create(server, "closed", &json!({}), "TokensRequired", Some(&own_namespace))?;
    upgrade(server, &[])?;

    // As release 0.8 leaves them.
    create(server, "open", &json!({}), "OpenToAll", Some(&Value::Null))?;
    let shop = json!([{"podSelector": {"matchLabels": {"app": "shop"}}}]);
    create(server, "listed", &json!({"networkPolicy": {"dataFrom": shop}}), "ClientsListed", Some(&shop))?;
    create(server, "unmanaged", &json!({"networkPolicy": {"mode": "Disabled"}}), "PolicyNotManaged", None)?;
    let access = json!({"access": {"secretName": "tokens", "tokens": [{"name": "shop", "verbs": ["Get"]}]}});
    create(server, "guarded", &access, "TokensRequired", Some(&Value::Null))?;

    let revisions = || kubectl(server, &format!("get secrets --namespace={NAMESPACE} --output=name"), None);
    let before = revisions()?;
    let error = stopped(server, &["--set=replicas=1"])?;
    assert_eq!(named(&error, ANONYMOUS), "default/listed, default/open, default/unmanaged");
    assert_eq!(named(&error, REMOTE), "default/guarded, default/open");
    assert_eq!(revisions()?, before);

    let [allow, forbid, everyone, only_the_pods] = remedies(&error)?;
    let error = stopped(server, &[&allow])?;
    assert_eq!([named(&error, ANONYMOUS), named(&error, REMOTE)], ["", "default/guarded, default/open"]);
    upgrade(server, &[&allow, &everyone])?;
    upgrade(server, &[&forbid, &only_the_pods])?;

    for (name, spec) in [
        ("open", json!({"anonymousClients": "Allowed", "networkPolicy": {"dataFrom": shop}})),
        ("listed", json!({"anonymousClients": "Forbidden"})),
        ("unmanaged", access),
        ("guarded", json!({"networkPolicy": {"dataFrom": own_namespace}})),
    ] {
        kubectl(
            server,
            &format!("patch cachecluster {name} --type=merge --patch={}", json!({"spec": spec})),
            None,
        )?;
    }
    upgrade(server, &[])
}

fn kubectl(server: &ApiServer, arguments: &str, input: Option<&Value>) -> Result<String> {
    program::output(server.kubectl().args(arguments.split(' ')), input.map(Value::to_string).as_deref())
}

/// Installs or upgrades the release with only these values.
fn upgrade(server: &ApiServer, values: &[&str]) -> Result<()> {
    let mut helm = server.helm();
    helm.args(["upgrade", "--install", "--reset-values", RELEASE]).arg(install::chart());
    run::output(helm.args(["--namespace", NAMESPACE, "--create-namespace"]).args(values)).map(drop)
}

fn stopped(server: &ApiServer, values: &[&str]) -> Result<String> {
    let Err(error) = upgrade(server, values) else { bail!("Helm upgrades with {values:?}") };
    let error = format!("{error:#}");
    ensure!(error.contains("Nothing was changed"), "{error}");
    Ok(error)
}

/// The clusters after this text of the error.
fn named<'a>(error: &'a str, text: &str) -> &'a str {
    error.lines().find_map(|line| line.split_once(text)).map_or("", |(_, clusters)| clusters)
}

/// The flags that the error suggests.
fn remedies(error: &str) -> Result<[String; 4]> {
    let flags =
        error.lines().filter(|line| line.starts_with("  To ")).filter_map(|line| line.split_once(" --"));
    let flags: Vec<String> =
        flags.map(|(_, flag)| format!("--{}", flag.replace(' ', "=").replace('\'', ""))).collect();
    let Ok(flags) = flags.try_into() else { bail!("the error does not suggest four flags: {error}") };
    Ok(flags)
}

/// Creates a cluster as an operator leaves it. `reason` is that of ClientsRestricted, and `from` that of the data port
/// in its NetworkPolicy, if it has one.
fn create(server: &ApiServer, name: &str, spec: &Value, reason: &str, from: Option<&Value>) -> Result<()> {
    let mut cluster = json!({
        "apiVersion": "groupcache.dev/v1alpha1", "kind": "CacheCluster", "metadata": {"name": name}, "spec": spec,
    });
    cluster["spec"]["replicas"] = json!(0);
    kubectl(server, "create --filename=-", Some(&cluster))?;
    let status = json!({"status": {"conditions": [{
        "type": "ClientsRestricted",
        "status": if matches!(reason, "TokensRequired" | "ClientsListed") { "True" } else { "False" },
        "reason": reason,
        "message": "",
        "lastTransitionTime": "2020-01-01T00:00:00Z",
    }]}});
    kubectl(
        server,
        &format!("patch cachecluster {name} --subresource=status --type=merge --patch={status}"),
        None,
    )?;
    if let Some(from) = from {
        let rules = json!([{"from": from, "ports": [{"port": 8080}]}, {"ports": [{"port": 9090}]}]);
        let policy = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name},
            "spec": {"podSelector": {}, "ingress": rules},
        });
        kubectl(server, "create --filename=-", Some(&policy))?;
    }
    Ok(())
}
