//! Checks what the chart renders, and which values it rejects.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Result, bail, ensure};
use groupcache_local_kubernetes::install;
use groupcache_tools::run;
use serde_json::json;

use crate::helm::{self, template};
use crate::values::{MONITORED, REJECTED};

#[test]
fn the_chart_passes_helm_lint() -> Result<()> {
    run::output(helm::command()?.args(["lint", "--strict"]).arg(install::chart())).map(drop)
}

#[test]
fn the_schema_rejects_invalid_values_and_names_them() -> Result<()> {
    for (value, expected) in REJECTED {
        let Err(error) = template(&[value]) else { bail!("accepted: {value}") };
        let text = format!("{error:#}");
        ensure!(text.contains(expected), "the message for {value} does not contain {expected:?}: {text}");
    }
    Ok(())
}

/// Braces in the alerts are for Prometheus: Helm must not replace them.
#[test]
fn alerts_and_the_pod_monitor_are_rendered() -> Result<()> {
    let objects = template(MONITORED)?;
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
    let objects = template(&["prometheusRule.enabled=true"])?;
    if !objects.contains("runbook_url: docs/operations/alerts.md#groupcacheclusterpaused") {
        bail!("without prometheusRule.runbookUrl, runbooks do not name the page in the repository");
    }
    let unknown = ["prometheusRule.enabled=true", "prometheusRule.disabled[0]=GroupcacheNoAlert"];
    match template(&unknown) {
        Err(error) if format!("{error:#}").contains("GroupcacheNoAlert") => Ok(()),
        _ => bail!("the chart accepts an unknown alert in prometheusRule.disabled"),
    }
}

/// Its braces are for Grafana: Helm must not replace them.
#[test]
fn the_dashboard_is_rendered_unchanged() -> Result<()> {
    let objects = template(&["dashboard.enabled=true", "dashboard.annotations.folder=Caches"])?;
    let text = fs::read_to_string(install::chart().join("dashboards/groupcache.json"))?;
    let block: String = text.trim_end().lines().map(|line| format!("    {line}\n")).collect();
    for part in ["grafana_dashboard: \"1\"", "folder: Caches"] {
        if !objects.contains(part) {
            bail!("{part} is missing");
        }
    }
    if objects.contains(&block) { Ok(()) } else { bail!("the text differs from dashboards/groupcache.json") }
}

/// No query or legend may keep the old name of the label.
#[test]
fn the_metric_label_cluster_can_be_renamed() -> Result<()> {
    let values = ["clusterLabel=cache", "prometheusRule.enabled=true", "podMonitor.enabled=true"];
    let objects = template(&[&values[..], &["dashboard.enabled=true", "crds.enabled=false"]].concat())?;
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
#[test]
fn another_chart_can_include_this_one_and_disable_it() -> Result<()> {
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
        let objects = helm::template_of(helm::newest(), parent.path(), &[&value])?;
        if objects.contains("kind: Deployment") != is_expected {
            bail!("{value} does not decide whether the operator is rendered");
        }
    }
    Ok(())
}
