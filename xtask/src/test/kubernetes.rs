//! Prepares the scenarios of `e2e/tests/kubernetes`: a cluster, with the operator installed as users install it.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::build::{self, IMAGES, Images};
use groupcache_local_kubernetes::images::{go_application, python};
use groupcache_local_kubernetes::install;
use groupcache_tools::builds::Build;
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::{previous_release, programs};

use crate::test::selection::Selection;
use crate::test::world::World;

/// The name of the test cluster, which is separate from the demo's cluster.
const CLUSTER: &str = "groupcache-test";

/// Needs a cluster that enforces them, in which the other scenarios could not call pods from outside.
const NETWORK_POLICIES: &str = "alone::network_policies";
/// Needs a cluster of three hosts.
const ZONES: &str = "alone::zones";
/// Runs in every cluster, after the scenarios.
const PERMISSIONS: &str = "permissions::no_request";
/// Installs the operator itself, before the scenarios.
const INSTALLATION: &str = "installation::the_operator";

/// Runs the scenarios. Each prints its result in one line.
///
/// # Errors
/// When a scenario fails; the message names the directory with the logs and the state of the cluster.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let scenarios = Selection::new(Build::Main, "binary(=kubernetes)", world)?;
    let mut runs = Vec::new();
    let usual = scenarios.without(&[NETWORK_POLICIES, ZONES]);
    if !usual.is_empty() {
        runs.push((usual, world.profile.to_owned()));
    }
    for module in [NETWORK_POLICIES, ZONES].into_iter().filter(|module| scenarios.has(module)) {
        let logs = format!("{}-{}", world.profile, module.replace("::", "-"));
        runs.push((scenarios.with_only(&[module]), logs));
    }
    for (scenarios, logs) in runs {
        // A cluster that this run has kept may have other hosts, policies or versions.
        if world.has_kept_cluster {
            remove_cluster(world.progress)?;
        }
        let result = run_in_cluster(scenarios, &logs, world);
        world.has_kept_cluster = world.options.keep;
        // Also after a failure or an interrupt, so that no test cluster is left behind.
        if !world.options.keep {
            remove_cluster(world.progress)?;
        }
        result?;
    }
    Ok(())
}

fn remove_cluster(progress: &Progress) -> Result<()> {
    if Cluster::exists(CLUSTER) { Cluster::down(CLUSTER, true, progress) } else { Ok(()) }
}

fn run_in_cluster(mut scenarios: Selection, logs: &str, world: &mut World<'_>) -> Result<()> {
    let progress = world.progress;
    let logs = scenarios.set_logs(logs)?;
    programs::ensure_test_tools(progress)?;
    if scenarios.has("together::operator_metrics") {
        programs::ensure_promtool(progress)?;
    }
    let binaries = world.programs()?;
    scenarios.set_programs(&binaries);
    let archives = build::pack(&IMAGES, &binaries, progress)?;

    // Only the long tests can afford to build the newest supported release.
    let distribution = if world.all { Distribution::Source } else { Distribution::quickest() };
    let hosts = if scenarios.has(ZONES) { 3 } else { 2 };
    let cluster = &Cluster::up(CLUSTER, Some(hosts), distribution, progress)?;
    if scenarios.has(NETWORK_POLICIES) {
        cluster.enforce_network_policies(progress)?;
    }
    let Images { node, operator, unicode_loader, ctl } = &build::import(cluster, &archives, progress)?;
    if world.all || world.options.only.is_some() {
        scenarios.set("PYTHON_IMAGE", python::load(cluster, progress)?.to_string());
    }
    scenarios.set("CHART", install::chart());
    for (name, image) in [("NODE", node), ("OPERATOR", operator), ("LOADER", unicode_loader), ("CTL", ctl)] {
        scenarios.set(&format!("{name}_IMAGE"), image.to_string());
    }
    if scenarios.has("alone::upgraded") {
        set_previous_release(cluster, &mut scenarios, progress)?;
    }
    if scenarios.has("alone::go_application") {
        let image = progress.step("building a Go application", || go_application::import(cluster))?;
        scenarios.set("GO_APPLICATION_IMAGE", image.to_string());
    }
    set_cluster(cluster, &mut scenarios);
    let installed = if scenarios.has(INSTALLATION) {
        scenarios.with_only(&[INSTALLATION]).run(world)
    } else {
        install::operator(cluster.helm(), operator, node, progress)
    };
    installed
        .inspect_err(|_| save_operator_state(cluster, &logs))
        .with_context(|| format!("the operator's state is in {}", logs.display()))?;
    let others = scenarios.without(&[INSTALLATION, PERMISSIONS]);
    let result = if others.is_empty() { Ok(()) } else { others.run(world) };
    // Permissions are checked even after a failure, because a missing one may be the cause. Unused ones are reported
    // only if all scenarios of a full run have passed.
    if result.is_ok() && scenarios.has(INSTALLATION) && world.options.only.is_none() {
        scenarios.set("ALL_SCENARIOS", "1");
    }
    let permissions = scenarios.instead(&format!("binary(=kubernetes) & test(/^{PERMISSIONS}/)")).run(world);
    result.and(permissions).with_context(|| {
        format!(
            "the scenarios' logs are in {}, the cluster's in {}",
            logs.display(),
            cluster.logs().display()
        )
    })
}

/// Tells the scenarios where the cluster is, and which of its processes and hosts they may stop.
fn set_cluster(cluster: &Cluster, scenarios: &mut Selection) {
    scenarios.set("KUBECTL", cluster.kubectl().get_program());
    scenarios.set("HELM", cluster.helm().get_program());
    scenarios.set("KUBECONFIG", cluster.kubeconfig());
    scenarios.set("NETWORK", cluster.network());
    scenarios.set("CLUSTER", CLUSTER);
    scenarios.set("CLUSTER_PIDS", cluster.pids());
    scenarios.set("MACHINES", cluster.nodes().join(" "));
    scenarios.set("CLUSTER_LOGS", cluster.logs());
    scenarios.set("OPERATOR_NAMESPACE", install::NAMESPACE);
    scenarios.set("OPERATOR_DEPLOYMENT", install::RELEASE);
}

/// Imports the images of the previous release, from which upgrades start, and passes their names and its chart to the
/// scenarios.
fn set_previous_release(cluster: &Cluster, scenarios: &mut Selection, progress: &Progress) -> Result<()> {
    let folder =
        previous_release::PREVIOUS.ensure_built(&["groupcache-node", "groupcache-operator"], progress)?;
    let (node, operator) = build::import_release(cluster, &folder, progress)?;
    scenarios.set("PREVIOUS_RELEASE_CHART", folder.join("chart"));
    for (name, image) in [("PREVIOUS_RELEASE_NODE", &node), ("PREVIOUS_RELEASE_OPERATOR", &operator)] {
        scenarios.set(&format!("{name}_IMAGE"), image.to_string());
    }
    Ok(())
}

/// Saves the state and the log of the operator after a failed installation. Errors are ignored: the failure itself is
/// reported.
fn save_operator_state(cluster: &Cluster, logs: &Path) {
    for (file, arguments) in [
        ("operator-pods.txt", ["describe", "pods"].as_slice()),
        (
            "operator.log",
            &["logs", "--selector", "app.kubernetes.io/name=groupcache-operator", "--tail=5000"],
        ),
    ] {
        let output = cluster.kubectl().args(["--namespace", install::NAMESPACE]).args(arguments).output();
        if let Ok(output) = output {
            fs::write(logs.join(file), [output.stdout, output.stderr].concat()).ok();
        }
    }
}
