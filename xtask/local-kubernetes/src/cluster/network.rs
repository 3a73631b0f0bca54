//! The network of a cluster: a namespace with a bridge for the control plane, and one for each node.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::{host, run};

use crate::cluster::plan::{self, NodePlan, Plan};

/// The directory in which iproute2 keeps its namespaces.
const NAMESPACES: &str = "/run/netns";
/// The bridge in the control plane's namespace, to which all nodes are connected.
const BRIDGE: &str = "nodes";

/// Creates the namespaces of a cluster and connects them. The host's own network is not changed.
///
/// # Errors
/// When `ip` fails.
pub(crate) fn create(plan: &Plan) -> Result<()> {
    let control_plane = plan.control_plane_namespace();
    ip(["netns", "add", &control_plane])?;
    inside(&control_plane, ["link", "set", "lo", "up"])?;
    inside(&control_plane, ["link", "add", BRIDGE, "type", "bridge"])?;
    inside(&control_plane, ["address", "add", &format!("{}/24", plan.control_plane()), "dev", BRIDGE])?;
    inside(&control_plane, ["link", "set", BRIDGE, "up"])?;
    for node in plan.all_nodes() {
        connect(plan, &node)?;
    }
    // The control plane reaches Services through the first node, whose kube-proxy translates their addresses.
    let gateway = plan.node(1).address.to_string();
    inside(&control_plane, ["route", "add", &plan.services(), "via", &gateway])?;
    for node in plan.all_nodes() {
        inside(&control_plane, ["route", "add", &node.pods, "via", &node.address.to_string()])?;
        for other in plan.all_nodes().filter(|other| other.name != node.name) {
            inside(&node.namespace, ["route", "add", &other.pods, "via", &other.address.to_string()])?;
        }
    }
    Ok(())
}

fn connect(plan: &Plan, node: &NodePlan) -> Result<()> {
    let control_plane = plan.control_plane_namespace();
    let namespace = &node.namespace;
    ip(["netns", "add", namespace])?;
    inside(namespace, ["link", "set", "lo", "up"])?;
    // The end of the link at the bridge has the name of the node, which `set_link` uses.
    inside(
        &control_plane,
        ["link", "add", &node.name, "type", "veth", "peer", "name", "eth0", "netns", namespace],
    )?;
    inside(&control_plane, ["link", "set", &node.name, "master", BRIDGE, "up"])?;
    inside(namespace, ["address", "add", &format!("{}/24", node.address), "dev", "eth0"])?;
    inside(namespace, ["link", "set", "eth0", "up"])?;
    inside(namespace, ["route", "add", "default", "via", &plan.control_plane().to_string()])?;
    run::output(enter(namespace, "sysctl").args(["-q", "-w", "net.ipv4.ip_forward=1"])).map(|_| ())
}

/// Disconnects or reconnects a node.
///
/// # Errors
/// When `ip` fails, for example because the cluster is not running.
pub(crate) fn set_link(plan: &Plan, node: &str, up: bool) -> Result<()> {
    inside(&plan.control_plane_namespace(), ["link", "set", node, if up { "up" } else { "down" }])
}

/// A command that runs in a network namespace. It uses nsenter, because `ip netns exec` mounts a new /sys, which hides
/// the cgroups.
pub(crate) fn enter(namespace: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={NAMESPACES}/{namespace}")).arg("--").arg(resolve(program.as_ref()));
    command
}

/// The existing namespaces of a cluster, even if its plan is lost.
pub(crate) fn existing(name: &str) -> Vec<String> {
    let prefix = plan::namespace_prefix(name);
    let entries = fs::read_dir(NAMESPACES).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with(&prefix)).collect()
}

/// Deletes the namespaces of a cluster, with their links, routes and rules.
///
/// # Errors
/// When a namespace cannot be deleted.
pub(crate) fn delete(name: &str) -> Result<()> {
    for namespace in existing(name) {
        ip(["netns", "delete", &namespace])
            .with_context(|| format!("deleting the network namespace {namespace}"))?;
    }
    let folder = Path::new(NAMESPACES);
    let is_empty = fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none());
    if is_empty {
        // `ip netns add` has mounted this directory onto itself, which is not needed any more.
        run::output(Command::new("umount").arg(folder)).ok();
        fs::remove_dir(folder).ok();
    }
    Ok(())
}

/// Resolves an executable's full path. nsenter searches only the caller's PATH, which may lack the system directories.
fn resolve(program: &OsStr) -> PathBuf {
    program.to_str().and_then(host::find_program).unwrap_or_else(|| PathBuf::from(program))
}

fn inside<const N: usize>(namespace: &str, arguments: [&str; N]) -> Result<()> {
    run::output(ip_command().args(["-n", namespace]).args(arguments)).map(|_| ())
}

fn ip<const N: usize>(arguments: [&str; N]) -> Result<()> {
    run::output(ip_command().args(arguments)).map(|_| ())
}

fn ip_command() -> Command {
    Command::new(resolve(OsStr::new("ip")))
}
