//! The tier `kubernetes`: the scenarios of `e2e/tests/kubernetes`, with the operator installed as users install it.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::build::{self, Images};
use groupcache_local_kubernetes::images::python;
use groupcache_local_kubernetes::install;
use groupcache_tools::progress::Progress;
use groupcache_tools::{previous_release, programs};

use crate::test::compiled::Build;
use crate::test::part::Part;
use crate::test::scenarios::Scenarios;
use crate::test::world::{self, World};
use crate::test::{go_client, rbac, registry, release};

/// Installs the operator and runs the scenarios. Each prints its result in one line.
///
/// # Errors
/// When a scenario fails; the message names the directory with the logs and the state of the cluster. Also when the
/// operator has too few RBAC permissions, or more than it needs.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let mut scenarios = Scenarios::find("kubernetes", world)?;
    let with_three_hosts = scenarios.split_off("alone::zones")?;
    let with_policies = scenarios.split_off("alone::network_policies")?;
    if !scenarios.is_empty() {
        // Such a run also tests the operator's installation, and uses all of its permissions.
        let full_run =
            world.all && world.only.is_none() && matches!(world.part, None | Some(Part::Kubernetes));
        run_in_cluster(world, scenarios, full_run)?;
    }
    // After the others, which call pods from outside the cluster. Enforcement cannot be turned off.
    if let Some(scenarios) = with_policies {
        let progress = world.progress;
        world.cluster()?.enforce_network_policies(progress)?;
        run_in_cluster(world, scenarios, false)?;
    }
    if let Some(scenarios) = with_three_hosts {
        world.replace_cluster(3)?;
        run_in_cluster(world, scenarios, false)?;
    }
    Ok(())
}

fn run_in_cluster(world: &mut World<'_>, mut scenarios: Scenarios, full_run: bool) -> Result<()> {
    let progress = world.progress;
    programs::ensure_test_tools(progress)?;
    if scenarios.has("together::operator_metrics") {
        programs::ensure_promtool(progress)?;
    }
    let programs = world.programs()?;
    if full_run {
        registry::run(&programs, progress)?;
    }
    let groupcachectl = programs.get("groupcachectl").context("groupcachectl was not built")?;
    scenarios.set("GROUPCACHECTL", groupcachectl);
    scenarios.set("KUBECTL_GROUPCACHE", world.compiled(Build::Main)?.program("kubectl-groupcache")?);
    scenarios.set("XTASK", &world.xtask);
    let needs_python = world.all || world.only.is_some();
    let (cluster, images) = world.cluster_with_images()?;
    if needs_python {
        scenarios.set("PYTHON_IMAGE", python::load(cluster, progress)?.to_string());
    }
    let installed = if full_run {
        release::run(cluster, images, progress)
    } else {
        install::operator(cluster.helm(), &images.operator, &images.node, progress)
    };
    installed
        .inspect_err(|_| save_operator_state(cluster, scenarios.logs()))
        .with_context(|| format!("the operator's state is in {}", scenarios.logs().display()))?;
    scenarios.set("CHART", install::chart());
    let Images { node, operator, unicode_loader, ctl } = images;
    for (name, image) in [("NODE", node), ("OPERATOR", operator), ("LOADER", unicode_loader), ("CTL", ctl)] {
        scenarios.set(&format!("{name}_IMAGE"), image.to_string());
    }
    if scenarios.has("alone::upgraded") {
        set_previous_release(cluster, &mut scenarios, progress)?;
    }
    if scenarios.has("alone::go_application") {
        let image = progress.step("building a Go application", || go_client::import_application(cluster))?;
        scenarios.set("GO_APPLICATION_IMAGE", image.to_string());
    }
    set_cluster(cluster, &mut scenarios);
    let logs = format!(
        "the scenarios' logs are in {}, the cluster's logs in {}",
        scenarios.logs().display(),
        cluster.logs().display()
    );
    let result = scenarios.run(world).context(logs);
    // Permissions are checked even after a failure, because a missing one may be the cause. Unused permissions are
    // reported only if all scenarios of a full run have passed.
    let all_passed = full_run && result.is_ok();
    let cluster = world.cluster()?;
    let permissions =
        progress.step("checking the operator's RBAC permissions", || rbac::check(cluster, all_passed));
    match (result, permissions) {
        (Err(error), Err(permissions)) => Err(error).context(format!("{permissions:#}")),
        (result, permissions) => result.and(permissions),
    }
}

/// Tells the scenarios where the cluster is, and which of its processes and hosts they may stop.
fn set_cluster(cluster: &Cluster, scenarios: &mut Scenarios) {
    scenarios.set("KUBECTL", cluster.kubectl().get_program());
    scenarios.set("HELM", cluster.helm().get_program());
    scenarios.set("KUBECONFIG", cluster.kubeconfig());
    scenarios.set("NETWORK", cluster.network());
    scenarios.set("CLUSTER", world::CLUSTER);
    scenarios.set("CLUSTER_PIDS", cluster.pids());
    scenarios.set("MACHINES", cluster.nodes().join(" "));
    scenarios.set("CLUSTER_LOGS", cluster.logs());
    scenarios.set("OPERATOR_NAMESPACE", install::NAMESPACE);
    scenarios.set("OPERATOR_DEPLOYMENT", install::RELEASE);
}

/// Imports the images of the previous release, from which upgrades start, and passes their names and its chart to the
/// scenarios.
fn set_previous_release(cluster: &Cluster, scenarios: &mut Scenarios, progress: &Progress) -> Result<()> {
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
