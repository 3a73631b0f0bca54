//! The arguments of a round.

use std::path::PathBuf;

use clap::{Parser, ValueEnum};

/// Measures one round. `cargo xtask scale` creates the Kubernetes cluster and runs this binary.
///
/// It uses the API server in $KUBECONFIG. 10.250.0.0/16 must be assigned to this host, as pods get their addresses
/// there.
#[derive(Clone, Debug, Parser)]
pub(crate) struct Arguments {
    /// The operator binary
    #[arg(long)]
    pub(crate) operator: PathBuf,
    /// The kubeconfig that the operator gets, with its own token
    #[arg(long)]
    pub(crate) kubeconfig: PathBuf,
    /// The directory with the API server's audit logs
    #[arg(long)]
    pub(crate) audit: PathBuf,
    /// The directory for the operator's log
    #[arg(long)]
    pub(crate) logs: PathBuf,
    /// Number of clusters
    #[arg(long)]
    pub(crate) clusters: usize,
    /// Number of nodes per cluster
    #[arg(long)]
    pub(crate) members: usize,
    /// Use stub nodes, which adopt and acknowledge memberships but store no values and do not call each other
    #[arg(long)]
    pub(crate) light: bool,
    /// Seconds for which the clusters are left idle
    #[arg(long, default_value_t = 300)]
    pub(crate) idle: u64,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Text
    Text,
    /// One JSON document
    Json,
}

#[cfg(test)]
impl Arguments {
    /// Arguments of an empty round, for tests.
    pub(crate) fn empty() -> Self {
        let path = PathBuf::new;
        let operator = path();
        let kubeconfig = path();
        let audit = path();
        let logs = path();
        Self {
            operator,
            kubeconfig,
            audit,
            logs,
            clusters: 0,
            members: 0,
            light: false,
            idle: 0,
            output: Output::Text,
        }
    }
}
