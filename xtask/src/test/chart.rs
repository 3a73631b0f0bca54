//! The `chart` tier: renders the Helm chart with many values and validates the objects against API servers.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result, bail};
use groupcache_local_kubernetes::api_server::{ApiServer, Release};
use groupcache_local_kubernetes::install;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::json;

use crate::test::examples;
use crate::test::world::World;

mod pods;

/// The namespace into which the chart is rendered, another one that its operator watches, and that of the operator's
/// golden files.
const NAMESPACES: [&str; 3] = ["chart-test", "chart-test-team", "shop"];

/// Values that users of the chart set. The API server must accept the rendered objects.
const RENDERED: &[(&str, &[&str])] = &[
    ("default values", &[]),
    ("one operator", &["replicas=1"]),
    ("one namespace", &["watch.namespace=chart-test-team"]),
    ("several namespaces", &["watch.namespaces={chart-test,chart-test-team}"]),
    ("without the CRD", &["crds.enabled=false"]),
    ("with a CRD that is deleted with the release", &["crds.keep=false"]),
    (
        "an existing service account",
        &["serviceAccount.create=false", "serviceAccount.name=mine", "rbac.create=false"],
    ),
    ("a user id assigned by the cluster", &["podUser=Assigned"]),
    ("no aggregated roles", &["rbac.aggregate=false"]),
    ("permission to adopt orphaned objects", &["rbac.ownOrphans=true"]),
    ("another name", &["fullnameOverride=cache-operator"]),
    (
        "images by digest",
        &["image.digest=sha256:0000000000000000000000000000000000000000000000000000000000000000"],
    ),
    (
        "a dashboard",
        &["dashboard.enabled=true", "dashboard.labels.team=cache", "dashboard.annotations.folder=Caches"],
    ),
    (
        "a node selector and pull secrets",
        &["nodeSelector.disk=fast", "imagePullSecrets[0].name=pull", "log.format=text"],
    ),
    (
        "tolerations, affinity and spread",
        &[
            "tolerations[0].key=cache",
            "tolerations[0].operator=Exists",
            "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].key=disk",
            "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].operator=Exists",
            "topologySpreadConstraints[0].maxSkew=1",
            "topologySpreadConstraints[0].topologyKey=zone",
            "topologySpreadConstraints[0].whenUnsatisfiable=DoNotSchedule",
            "priorityClassName=system-cluster-critical",
        ],
    ),
    (
        "defaults for all clusters",
        &[
            "clusterDefaults.imagePullSecrets[0].name=pull",
            "clusterDefaults.nodeSelector.pool=memory",
            "clusterDefaults.tolerations[0].operator=Exists",
            "clusterDefaults.priorityClassName=high",
            "clusterDefaults.networkPolicy.dataFrom[0].podSelector.matchLabels.app=web",
            "clusterDefaults.networkPolicy.adminFrom[0].ipBlock.cidr=10.0.0.0/8",
            "clusterDefaults.networkPolicy.meshTunnels=Allowed",
            "clusterLabel=cache",
        ],
    ),
    (
        "other images",
        &[
            "image.repository=mine/operator",
            "image.tag=v1",
            "image.pullPolicy=Always",
            "nodeImage.repository=mine/node",
            "nodeImage.tag=v2",
        ],
    ),
    (
        "the nodes' image by digest",
        &["nodeImage.digest=sha256:0000000000000000000000000000000000000000000000000000000000000000"],
    ),
    (
        "annotations, labels and resources",
        &[
            "podAnnotations.team=cache",
            "podLabels.team=cache",
            "serviceAccount.annotations.team=cache",
            "resources.requests.cpu=50m",
            "resources.limits.memory=256Mi",
            "nameOverride=caches",
            "log.filter=debug",
            "podDisruptionBudget.enabled=false",
        ],
    ),
    (
        "additional flags, variables and objects",
        &[
            "extraArgs[0]=--concurrency=16",
            "extraEnv[0].name=RUST_BACKTRACE",
            "extraEnv[0].value=full",
            "extraObjects[0].apiVersion=v1",
            "extraObjects[0].kind=ConfigMap",
            "extraObjects[0].metadata.name=mine",
            "extraObjects[0].metadata.namespace=chart-test",
            "extraObjects[0].data.where=in {{ .Release.Namespace }}",
        ],
    ),
];

/// Values that users of the Prometheus operator set. The API server of the tests does not know these kinds of objects.
const MONITORED: &[&str] = &[
    "podMonitor.enabled=true",
    "podMonitor.interval=15s",
    "podMonitor.labels.release=prometheus",
    "prometheusRule.enabled=true",
    "prometheusRule.labels.team=cache",
    "prometheusRule.runbookUrl=https://runbooks.example/groupcache",
    "prometheusRule.disabled[0]=GroupcacheClusterPaused",
];

/// Values that the schema must reject, each with a fragment of the expected error.
const REJECTED: &[(&str, &str)] = &[
    ("replicas=none", "replicas"),
    ("replicas=6", "replicas"),
    ("replcas=2", "replcas"),
    ("image.pullPolicy=Sometimes", "pullPolicy"),
    ("image.digest=abc", "digest"),
    ("log.format=xml", "format"),
    ("watch.namespaces=shop", "namespaces"),
    ("clusterDefaults.nodeSelektor.a=b", "nodeSelektor"),
    ("clusterDefaults.tolerations[0].operator=exists", "Exists"),
    ("clusterDefaults.tolerations[0].efect=NoSchedule", "efect"),
    ("clusterDefaults.networkPolicy.meshTunnels=Open", "meshTunnels"),
    ("clusterLabel=a-b", "clusterLabel"),
    ("podUser=root", "podUser"),
    ("extraObjects=all", "extraObjects"),
    ("podMonitor.interval=often", "interval"),
    ("prometheusRule.runbookUrl=runbooks", "runbookUrl"),
    ("prometheusRule.disabled[0]=Paused", "disabled"),
    ("dashboard.enabled=yes", "dashboard"),
    ("dashboard.lables.team=cache", "lables"),
];

/// Checks the chart and the examples with the oldest supported Kubernetes, and with that of the test cluster.
///
/// # Errors
/// When a check fails; the message names the values.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let progress = world.progress;
    let programs = world.programs()?;
    let node = programs.get("groupcache-node").context("the node was built")?;
    for release in [Release::Oldest, Release::Newest(world.distribution())] {
        world.interrupt.check()?;
        progress.step(&format!("Kubernetes {}", release.version()), || {
            let server = ApiServer::start(release, progress)?;
            if release != Release::Oldest {
                check_templates(&server, progress)?;
            }
            check_objects(&server, progress)?;
            examples::run(&server, NAMESPACES[0], node, progress)
        })?;
    }
    Ok(())
}

/// Checks that the API server accepts what the chart renders.
fn check_objects(server: &ApiServer, progress: &Progress) -> Result<()> {
    create_namespaces(server)?;
    for (title, values) in RENDERED {
        progress.step(&format!("the API server accepts: {title}"), || {
            let objects = template(server, values)?;
            dry_run(server, &objects).with_context(|| format!("values: {}", values.join(",")))
        })?;
    }
    Ok(())
}

/// The checks that do not depend on the version of Kubernetes.
fn check_templates(server: &ApiServer, progress: &Progress) -> Result<()> {
    progress.step("helm lint --strict", || {
        run::output(server.helm().args(["lint", "--strict"]).arg(install::chart()))
    })?;
    progress.step("the operator's pods run on the right nodes, as the right user", || pods::check(server))?;
    progress.step("alerts and the PodMonitor are rendered", || check_monitoring(server))?;
    progress.step("the dashboard is rendered unchanged", || check_dashboard(server))?;
    progress.step("the metric label cluster can be renamed", || check_cluster_label(server))?;
    progress.step("another chart can include this one, and disable it", || check_dependency(server))?;
    for (value, expected) in REJECTED {
        progress.step(&format!("the schema rejects: {value}"), || {
            let Err(error) = template(server, &[value]) else { bail!("accepted: {value}") };
            let text = format!("{error:#}");
            if text.contains(expected) {
                Ok(())
            } else {
                bail!("the message does not contain {expected:?}: {text}")
            }
        })?;
    }
    Ok(())
}

/// Checks the alerts and the PodMonitor. Braces in the alerts are for Prometheus: Helm must not replace them.
fn check_monitoring(server: &ApiServer) -> Result<()> {
    let objects = template(server, MONITORED)?;
    let expected = [
        "kind: PodMonitor",
        "release: prometheus",
        "interval: 15s",
        "honorLabels: true",
        "kind: PrometheusRule",
        "team: cache",
        "alert: GroupcacheNobodyLeads",
        "runbook_url: https://runbooks.example/groupcache#groupcachenobodyleads",
        "{{ $labels.cluster }}",
    ];
    if let Some(part) = expected.iter().find(|part| !objects.contains(**part)) {
        bail!("{part} is missing");
    }
    if let Some(part) =
        ["GroupcacheClusterPaused", "runbook_url: docs/"].iter().find(|p| objects.contains(**p))
    {
        bail!("{part} is present, although the values replace or disable it");
    }
    let objects = template(server, &["prometheusRule.enabled=true"])?;
    if !objects.contains("runbook_url: docs/operations/alerts.md#groupcacheclusterpaused") {
        bail!("without prometheusRule.runbookUrl, runbooks do not name the page in the repository");
    }
    let unknown = ["prometheusRule.enabled=true", "prometheusRule.disabled[0]=GroupcacheNoAlert"];
    match template(server, &unknown) {
        Err(error) if format!("{error:#}").contains("GroupcacheNoAlert") => Ok(()),
        _ => bail!("the chart accepts an unknown alert in prometheusRule.disabled"),
    }
}

/// Checks the dashboard. Its braces are for Grafana: Helm must not replace them.
fn check_dashboard(server: &ApiServer) -> Result<()> {
    let objects = template(server, &["dashboard.enabled=true", "dashboard.annotations.folder=Caches"])?;
    let text = fs::read_to_string(install::chart().join("dashboards/groupcache.json"))?;
    let block: String = text.trim_end().lines().map(|line| format!("    {line}\n")).collect();
    for part in ["grafana_dashboard: \"1\"", "folder: Caches"] {
        if !objects.contains(part) {
            bail!("{part} is missing");
        }
    }
    if objects.contains(&block) { Ok(()) } else { bail!("the text differs from dashboards/groupcache.json") }
}

/// Checks that no query or legend keeps the old name of the label.
fn check_cluster_label(server: &ApiServer) -> Result<()> {
    let values = ["clusterLabel=cache", "prometheusRule.enabled=true", "podMonitor.enabled=true"];
    let objects =
        template(server, &[&values[..], &["dashboard.enabled=true", "crds.enabled=false"]].concat())?;
    let old = [
        "cluster=~",
        "cluster=\\",
        " cluster)",
        ", cluster,",
        "{{cluster}}",
        "$labels.cluster",
        "\"cluster\":",
    ];
    if let Some(part) = old.iter().find(|part| objects.contains(**part)) {
        bail!("{part} was not renamed");
    }
    let new = ["cache=~\\\"$cluster", "$labels.cache", "targetLabel: \"cache\"", "--cluster-label=cache"];
    new.iter().find(|part| !objects.contains(**part)).map_or(Ok(()), |part| bail!("{part} is missing"))
}

/// Renders the chart as a dependency of another chart, whose value `<name>.enabled` switches it on and off.
fn check_dependency(server: &ApiServer) -> Result<()> {
    let parent = tempfile::tempdir()?;
    let dependency = json!({"name": install::RELEASE, "version": ">=0", "condition": format!("{}.enabled", install::RELEASE)});
    let chart =
        json!({"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": [dependency]});
    // Helm reads YAML, which includes JSON.
    fs::write(parent.path().join("Chart.yaml"), chart.to_string())?;
    fs::create_dir(parent.path().join("charts"))?;
    symlink(install::chart(), parent.path().join("charts").join(install::RELEASE))?;
    for (value, is_expected) in [("true", true), ("false", false)] {
        let value = format!("{}.enabled={value}", install::RELEASE);
        let objects = template_of(server, parent.path(), &[&value])?;
        if objects.contains("kind: Deployment") != is_expected {
            bail!("{value} does not decide whether the operator is rendered");
        }
    }
    Ok(())
}

fn template(server: &ApiServer, values: &[&str]) -> Result<String> {
    template_of(server, &install::chart(), values)
}

fn template_of(server: &ApiServer, chart: &Path, values: &[&str]) -> Result<String> {
    let mut helm = server.helm();
    // The pod of `helm test` needs an existing service account. The `kubernetes` tier runs it.
    helm.args(["template", install::RELEASE, "--skip-tests", "--kube-version", server.release.version()]);
    helm.arg(chart).args(["--namespace", NAMESPACES[0]]);
    for value in values {
        helm.args(["--set", value]);
    }
    run::output(&mut helm)
}

/// Validates the objects with a server-side dry run.
fn dry_run(server: &ApiServer, objects: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(file.path(), objects)?;
    let mut kubectl = server.kubectl();
    kubectl.args(["apply", "--server-side", "--dry-run=server", "--validate=strict", "--filename"]);
    run::output(kubectl.arg(file.path())).map(drop)
}

/// Creates the namespaces, which must exist even for a dry run.
fn create_namespaces(server: &ApiServer) -> Result<()> {
    for name in NAMESPACES {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), namespace.to_string())?;
        run::output(server.kubectl().args(["apply", "--filename"]).arg(file.path()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
