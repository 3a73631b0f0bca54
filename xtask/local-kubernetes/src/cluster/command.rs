//! `cargo xtask cluster`: the command line of local clusters.

use std::ffi::OsString;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

use crate::cluster::{Cluster, DEFAULT_NAME, api_proxy, registry, status};
use crate::output::Output;

/// A command for a local cluster.
#[derive(Args)]
pub struct ClusterCommand {
    /// The name of the cluster
    #[arg(long, global = true, default_value = DEFAULT_NAME)]
    name: String,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Start a cluster unless it is already running, installing any missing dependencies
    Up {
        /// Number of nodes of a new cluster [default: 2]
        #[arg(long)]
        nodes: Option<u8>,
        /// Enforce NetworkPolicies, with kube-router's controller
        #[arg(long)]
        network_policies: bool,
    },
    /// Stop a cluster and remove everything it created, even after a crash
    Down {
        /// Keep the logs
        #[arg(long)]
        keep_logs: bool,
    },
    /// Restart cluster components that have exited, such as a kubelet; pods keep running
    Mend,
    /// Show a cluster's status; fails unless it is ready
    Status {
        /// Output format
        #[arg(long, value_enum, default_value_t = Output::Text)]
        output: Output,
    },
    /// Disconnect a node from the network
    CutOff {
        /// The name of the node, for example node-2
        node: String,
    },
    /// Reconnect a node to the network
    Reconnect {
        /// The name of the node, for example node-2
        node: String,
    },
    /// Run kubectl against a cluster
    Kubectl {
        /// The arguments, after `--`
        #[arg(last = true)]
        arguments: Vec<OsString>,
    },
    /// Run Helm against a cluster
    Helm {
        /// The arguments, after `--`
        #[arg(last = true)]
        arguments: Vec<OsString>,
    },
    /// Run a command in a cluster's network namespace, from which pods and Services are reachable
    Run {
        /// The command and its arguments, after `--`
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Forward connections from the host to the API server; started by `up`
    #[command(hide = true)]
    HostDoor {
        /// The address and port of the API server
        target: String,
    },
}

/// Runs a command.
///
/// # Errors
/// When the command fails.
pub fn run(command: ClusterCommand, progress: &Progress) -> Result<()> {
    let name = &command.name;
    match command.action {
        Action::Up { nodes, network_policies } => {
            let cluster = Cluster::up(name, nodes, Distribution::quickest(), progress)?;
            if network_policies {
                cluster.enforce_network_policies(progress)?;
            }
            print!("{}", status::read(name, progress)?.text()?);
            println!("  to use it:  {}", cluster.shell_setup());
            Ok(())
        }
        Action::Down { keep_logs } => Cluster::down(name, keep_logs, progress),
        Action::Mend => {
            match Cluster::repair(name, progress)?.as_slice() {
                [] => progress.say("all components are running"),
                restarted => progress.say(&format!("restarted: {}", restarted.join(", "))),
            }
            Ok(())
        }
        Action::Status { output } => {
            let status = status::read(name, progress)?;
            print!("{}", if output == Output::Json { status.json()? + "\n" } else { status.text()? });
            if status.is_ready() {
                return Ok(());
            }
            match registry::names().as_slice() {
                [] => bail!("cluster {name} is not ready"),
                all => bail!("cluster {name} is not ready; clusters on this machine: {}", all.join(", ")),
            }
        }
        Action::CutOff { node } => Cluster::find(name, progress)?.cut_off(&node),
        Action::Reconnect { node } => Cluster::find(name, progress)?.reconnect(&node),
        Action::Run { command } => {
            let cluster = Cluster::find(name, progress)?;
            let Some((program, arguments)) = command.split_first() else { bail!("no command given") };
            run::inherit_terminal(cluster.inside(program).args(arguments))
        }
        Action::Kubectl { arguments } => {
            run::inherit_terminal(Cluster::find(name, progress)?.kubectl().args(arguments))
        }
        Action::Helm { arguments } => {
            run::inherit_terminal(Cluster::find(name, progress)?.helm().args(arguments))
        }
        Action::HostDoor { target } => api_proxy::serve(&target),
    }
}
