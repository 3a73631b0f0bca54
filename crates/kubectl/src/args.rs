//! The command line: that of `groupcachectl`, and the arguments that choose a CacheCluster.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, CommandFactory, FromArgMatches, Parser};
use groupcache_client::cli::args::{Command, SharedArgs};
use groupcache_client::cli::inspect::args::InspectCommand;
use groupcache_settings::access::Verb;

/// Inspects a CacheCluster, and reads and writes its keys. Connects by port forwarding, using the token and certificate
/// from the cluster's Secrets.
#[derive(Debug, Parser)]
#[command(
    name = "kubectl-groupcache",
    bin_name = "kubectl groupcache",
    version,
    after_help = "Examples:\n  \
        kubectl groupcache status --namespace shop --cache orders\n  \
        kubectl groupcache hot --by loads\n  \
        kubectl groupcache explain unicode U+1F980\n  \
        kubectl groupcache check --pre"
)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) kubernetes: KubernetesArgs,
    #[command(flatten)]
    pub(crate) shared: SharedArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// True if `--address` lists the nodes, which bypasses Kubernetes.
    #[arg(skip)]
    pub(crate) has_address: bool,
    /// True for `check --pre`.
    #[arg(skip)]
    pub(crate) is_before_installation: bool,
    /// The group that the command names.
    #[arg(skip)]
    pub(crate) group: Option<String>,
}

/// The arguments that choose a CacheCluster.
#[derive(Debug, clap::Args)]
pub(crate) struct KubernetesArgs {
    /// Name of the CacheCluster. Defaults to the only one in the namespace.
    #[arg(long, short, value_name = "NAME", global = true, value_parser = object_name)]
    pub(crate) cache: Option<String>,
    /// Namespace of the CacheCluster. Defaults to the context's namespace.
    #[arg(long, short, global = true, value_parser = object_name)]
    pub(crate) namespace: Option<String>,
    /// The kubeconfig context to use. Defaults to the current context.
    #[arg(long, global = true)]
    pub(crate) context: Option<String>,
    /// Path of the kubeconfig file. Defaults to the one that kubectl uses.
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) kubeconfig: Option<PathBuf>,
}

impl Args {
    /// Reads the command line of this process, and exits if it is invalid.
    pub(crate) fn read() -> Self {
        let pre = Arg::new("pre")
            .long("pre")
            .action(ArgAction::SetTrue)
            .help("Check whether the operator can be installed");
        let address = "Addresses of the nodes, as for groupcachectl. Bypasses Kubernetes";
        let matches = Args::command()
            .mut_subcommand("check", |check| check.arg(pre))
            .mut_arg("address", |arg| arg.help(address).hide_default_value(true))
            .get_matches();
        let mut args = Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        // A name on the command line takes precedence over an address in the environment.
        args.has_address = match matches.value_source("address") {
            Some(ValueSource::EnvVariable) => {
                args.kubernetes.cache.is_none() && args.kubernetes.namespace.is_none()
            }
            source => source == Some(ValueSource::CommandLine),
        };
        if let Some((name, command)) = matches.subcommand() {
            args.is_before_installation = name == "check" && command.get_flag("pre");
            args.group = command.try_get_one("group").ok().flatten().cloned();
        }
        args
    }

    pub(crate) fn is_check(&self) -> bool {
        matches!(self.command, Command::Inspect(InspectCommand::Check))
    }

    /// Whether the command must also reach the pods that start while it runs.
    pub(crate) fn follows_pods(&self) -> bool {
        matches!(self.command, Command::Inspect(InspectCommand::Keys(_)))
    }

    pub(crate) fn shows_checks(&self) -> bool {
        self.is_check() || matches!(self.command, Command::Inspect(InspectCommand::Status))
    }

    /// What the token must allow.
    pub(crate) fn verbs(&self) -> &'static [Verb] {
        match self.command {
            Command::Get { .. }
            | Command::GetMany { .. }
            | Command::Describe
            | Command::Inspect(_)
            | Command::Load(_) => &[Verb::Get],
            Command::Set { .. } => &[Verb::Set],
            Command::Remove { .. } | Command::Flush { .. } => &[Verb::Remove],
            // The other commands read and write.
            _ => &[Verb::Get, Verb::Set],
        }
    }
}

/// Validates an object name, because it becomes part of an API path.
fn object_name(text: &str) -> Result<String, &'static str> {
    let is_valid =
        !text.is_empty() && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if is_valid { Ok(text.to_owned()) } else { Err("a name has only lowercase letters, digits and '-'") }
}

#[cfg(test)]
mod tests {
    use clap::Args as _;
    use groupcache_process::flag_reference;

    use super::*;

    /// This test also covers `groupcachectl`, because the client does not depend on the crate that generates the page.
    #[test]
    fn the_reference_of_flags_is_fresh() {
        flag_reference::check(&groupcache_client::cli::args::Args::command());

        let about = "The plugin has the commands and flags of groupcachectl, and these. `check --pre` checks whether the \
            operator can be installed";
        let plugin = KubernetesArgs::augment_args(clap::Command::new("kubectl groupcache"));
        flag_reference::check(&plugin.about(about));
    }
}
