//! `cargo xtask demo`: runs a small cache, locally or on Kubernetes, and prints the results.

mod audit;
mod cache;
mod http;
mod jobs;
mod kubernetes;
mod local;
mod postgres;
mod results;
mod steps;
mod target;

use anyhow::{Context, Result, bail};
use clap::Args;
use groupcache_local_kubernetes::output::Output;
use groupcache_tools::cargo::Profile;
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, programs};

use crate::demo::audit::ForgottenRemove;
use crate::demo::local::LocalNodes;
use crate::demo::results::Results;
use crate::demo::target::Choice;

/// The binaries that the local demo runs, each after its package.
const BINARIES: [(&str, &str); 2] =
    [("groupcache-node", "groupcache-node"), ("groupcache-client", "groupcachectl")];

/// The options of `cargo xtask demo`.
#[derive(Args)]
pub(crate) struct DemoCommand {
    /// Run on Kubernetes with the operator. Starts a local cluster if needed, unless --context is given
    #[arg(long)]
    kubernetes: bool,
    /// Cache a row of a temporary PostgreSQL database, and show how commits invalidate it
    #[arg(long, conflicts_with_all = ["kubernetes", "context", "nodes", "down"])]
    postgres: bool,
    /// Use this kubeconfig context instead of a local cluster
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// With --context: push the images to this registry, for example registry.example/team; not needed for kind
    #[arg(long, value_name = "REGISTRY", requires = "context")]
    registry: Option<String>,
    /// Number of Kubernetes nodes in a new local cluster; implies --kubernetes
    #[arg(long, conflicts_with = "context")]
    nodes: Option<u8>,
    /// Use release builds, which take several minutes longer to compile. Always on with --context
    #[arg(long)]
    release: bool,
    /// Delete everything the demo created on Kubernetes, and exit
    #[arg(long)]
    down: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Text, conflicts_with = "down")]
    output: Output,
}

/// Runs the demo, or tears it down.
///
/// # Errors
/// When a step fails; the message names it, the reason, and the logs.
pub(crate) fn run(command: &DemoCommand, progress: &Progress) -> Result<()> {
    let choice = Choice::new(command.context.as_deref(), command.registry.as_deref(), command.nodes);
    if command.down {
        return choice
            .down(progress)
            .context("the cleanup is incomplete; run `cargo xtask demo --down` again");
    }
    if command.kubernetes || command.context.is_some() || command.nodes.is_some() {
        return kubernetes::run(choice, command.release, command.output, progress);
    }
    if command.postgres {
        // Before the build, which takes minutes.
        programs::ensure_postgres(progress)?;
    }
    let profile = if command.release { Profile::Release } else { Profile::Dev };
    let title = "building the node and groupcachectl";
    let binaries = progress.step(title, || cargo::local_programs(&BINARIES, profile))?;
    let [node, groupcachectl] = binaries.as_slice() else { bail!("cargo did not report two binaries") };
    // From here on, a signal lets the demo stop its processes.
    Interrupt::listen()?;
    if command.postgres {
        let results = postgres::run(node, groupcachectl, progress)?;
        match command.output {
            Output::Json => println!("{:#}", results.json()),
            Output::Text => println!("\n{}{}", debug_build_warning(command.release), results.text()),
        }
        return Ok(());
    }
    let forgotten = progress.step("changing a value without a Remove, behind nodes with an audit", || {
        ForgottenRemove::begin(node, groupcachectl)
    })?;
    let nodes = progress
        .step("starting three other nodes and a loader", || LocalNodes::start(node, groupcachectl, &[]))?;
    let mut results = steps::run(&nodes, progress)?;
    let title = "waiting for the audit, which allows 30 s for a Remove";
    results.missed_remove = Some(progress.step(title, || forgotten.wait_until_named())?);
    print_results(&results, command.output, debug_build_warning(command.release), || {
        local::next_commands(node)
    })
}

/// Warns that results from debug builds do not reflect the cache's performance.
fn debug_build_warning(optimised: bool) -> &'static str {
    if optimised { "" } else { "This is a debug build. Use --release to measure performance.\n\n" }
}

/// Prints the results below a heading, followed by suggested next steps if every guarantee held.
fn print_results(
    results: &Results,
    output: Output,
    heading: &str,
    next_commands: impl FnOnce() -> String,
) -> Result<()> {
    if output == Output::Json {
        println!("{:#}", results.json());
        return results.check_guarantees();
    }
    println!("\n{heading}{}", results.table());
    results.check_guarantees()?;
    println!("{}", next_commands());
    Ok(())
}
