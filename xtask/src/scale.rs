//! `cargo xtask scale`: measures the operator with hundreds of clusters and with a large one, on a real API server.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, Result, bail};
use clap::Args;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::build::{self, ImageDefinition};
use groupcache_local_kubernetes::install;
use groupcache_local_kubernetes::output::Output;
use groupcache_tools::distribution::Distribution;
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

/// The name of the local Kubernetes cluster, which is recreated for every round.
const CLUSTER: &str = "groupcache-scale";
/// The address range of the nodes in the load-test process. No local cluster uses it.
const PODS: &str = "10.250.0.0/16";
/// The load-test binary.
const SCALE: ImageDefinition =
    ImageDefinition { image: "groupcache-scale", package: "groupcache-scale", program: "groupcache-scale" };

/// The options of `cargo xtask scale`.
#[derive(Args)]
pub(crate) struct ScaleCommand {
    /// The rounds, each written as CLUSTERSxNODES
    #[arg(long, value_delimiter = ',', default_value = "100x3,300x3,1x256")]
    rounds: Vec<Shape>,
    /// How many seconds to observe the idle operator
    #[arg(long, default_value_t = 300)]
    idle: u64,
    /// Keep the last round's Kubernetes cluster running
    #[arg(long)]
    keep: bool,
    /// Output format; json prints one line per round
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

/// The largest ring whose nodes can run fully connected in one process. Nodes in larger rings store no values and do
/// not connect to each other.
const MAX_CONNECTED: u16 = 64;

/// The size of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shape {
    clusters: u16,
    members: u16,
}

impl FromStr for Shape {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (clusters, members) = text.split_once('x').context("expected CLUSTERSxNODES, such as 300x3")?;
        let shape = Self { clusters: clusters.parse()?, members: members.parse()? };
        // A CacheCluster has at most 256 nodes.
        if shape.clusters == 0 || !(1..=256).contains(&shape.members) {
            bail!("expected at least one cluster, with 1 to 256 nodes each");
        }
        Ok(shape)
    }
}

/// Runs the rounds and prints the results of each.
///
/// # Errors
/// When a round fails or exceeds a limit. Its logs are kept, and the message names them.
pub(crate) fn run(command: &ScaleCommand, progress: &Progress) -> Result<()> {
    host::require_root_on_linux()?;
    let interrupt = Interrupt::listen()?;
    let programs = build::programs(&[build::OPERATOR, SCALE], progress)?;
    let program = |name: &str| programs.get(name).context("a binary is missing from the build");
    let operator = program(build::OPERATOR.program)?;
    let scale = program(SCALE.program)?;
    for (at, shape) in command.rounds.iter().enumerate() {
        interrupt.check()?;
        Cluster::down(CLUSTER, false, progress)?;
        let result = run_round(command, *shape, (operator, scale), &interrupt, progress);
        let is_last = at + 1 == command.rounds.len();
        if !(command.keep && is_last) {
            let down = Cluster::down(CLUSTER, result.is_err(), progress);
            result.and(down)?;
        } else {
            result?;
        }
    }
    Ok(())
}

fn run_round(
    command: &ScaleCommand,
    shape: Shape,
    (operator, scale): (&PathBuf, &PathBuf),
    interrupt: &Interrupt,
    progress: &Progress,
) -> Result<()> {
    let cluster = Cluster::up(CLUSTER, Some(1), Distribution::quickest(), progress)?;
    // The route is only in the network namespace of the control plane, and is removed with it.
    run::output(cluster.inside("ip").args(["route", "add", "local", PODS, "dev", "lo"]))?;
    install::without_operator(cluster.helm(), progress)?;
    let kubeconfig = cluster.inner_kubeconfig();
    let mut measure = cluster.inside(scale);
    measure.env("KUBECONFIG", &kubeconfig);
    for (flag, path) in [
        ("--operator", operator.as_path()),
        ("--kubeconfig", &kubeconfig),
        ("--audit", &cluster.logs()),
        ("--logs", &cluster.logs()),
    ] {
        measure.arg(flag).arg::<&Path>(path);
    }
    for (flag, number) in [
        ("--clusters", u64::from(shape.clusters)),
        ("--members", u64::from(shape.members)),
        ("--idle", command.idle),
    ] {
        measure.arg(flag).arg(number.to_string());
    }
    if shape.members > MAX_CONNECTED {
        measure.arg("--light");
    }
    if command.output == Output::Json {
        measure.args(["--output", "json"]);
    }
    let title = format!("{} clusters of {} nodes", shape.clusters, shape.members);
    progress.step(&title, || interrupt.run(&mut measure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_is_a_number_of_clusters_and_their_size() {
        let shape: Shape = "300x3".parse().unwrap();
        assert_eq!(shape, Shape { clusters: 300, members: 3 });
        for text in ["300", "0x3", "3x0", "1x257", "x", "3x3x3", "-1x3"] {
            assert!(text.parse::<Shape>().is_err(), "{text:?} was accepted");
        }
    }
}
