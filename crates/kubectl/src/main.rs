//! `kubectl groupcache`: finds a CacheCluster, connects to its nodes, and runs a `groupcachectl` command against them.
//!
//! This crate is internal to the project and has no stable API (see `docs/reference/rust-api.md`).
//!
//! * `args`: the command line. `api`: the connection to the API server. `proxy`: its proxy.
//! * `cluster`: finds the CacheCluster and its pods. `secrets`: its token and certificate. `forward`: port forwarding.
//! * `checks`: what `status` and `check` report about Kubernetes.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod api;
mod args;
mod checks;
mod cluster;
mod forward;
mod proxy;
mod secrets;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use groupcache_client::cli::check_list::{Check, Verdict};
use groupcache_client::cli::output::Outcome;
use groupcache_client::cli::{exit_code, run};
use tokio::time::timeout;

use crate::args::Args;
use crate::forward::Forwards;

/// The default timeout for all API requests that precede a command.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);

#[tokio::main]
async fn main() -> ExitCode {
    // Each node takes several sockets, and macOS allows 256 by default. Small clusters work even if this fails.
    rlimit::increase_nofile_limit(u64::MAX).ok();
    let mut args = Args::read();
    let result = connect_and_run(&mut args).await;
    exit_code("kubectl groupcache", &args.shared, result)
}

async fn connect_and_run(args: &mut Args) -> anyhow::Result<Outcome> {
    if args.has_address && !args.is_before_installation {
        return run(&args.shared, &args.command).await;
    }
    let forwards = Forwards::default();
    let time_limit = args.shared.deadline.unwrap_or(DEFAULT_TIMEOUT).max(DEFAULT_TIMEOUT);
    let connected = timeout(time_limit, connect(args, &forwards)).await;
    let connected =
        connected.with_context(|| format!("the API server did not respond within {time_limit:?}")).flatten();
    match connected {
        // These commands report a connection failure as a failed check.
        Err(error) if args.shows_checks() => {
            let remedy =
                "check --context, --namespace and --cache; with --address the API server is not needed";
            let check = Check::new(
                ["the nodes can be found and reached", "the nodes cannot be found or reached"],
                Verdict::Failed,
                [format!("{error:#}")],
                remedy,
            );
            args.shared.found.checks.push(check);
        }
        connected => connected?,
    }
    args.shared.found.nodes = Some(forwards.nodes.subscribe());
    args.shared.address =
        forwards.nodes.borrow().keys().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let result = run(&args.shared, &args.command).await;
    forwards.report_failures();
    result
}

/// Opens a port-forward to each node, and adds the discovered addresses and credentials to the arguments.
async fn connect(args: &mut Args, forwards: &Forwards) -> anyhow::Result<()> {
    let client = api::connect(&args.kubernetes).await?;
    if args.is_before_installation {
        args.shared.found.checks = checks::before_installation(&client).await?;
        return Ok(());
    }
    if args.is_check() {
        args.shared.found.checks = checks::of_installation(&client).await?;
    }
    let Some(cluster) = cluster::find(&client, args.kubernetes.cache.as_deref()).await? else {
        let missing = format!("the namespace {} has no CacheCluster", client.default_namespace());
        if !args.is_check() {
            bail!("{missing}; `kubectl get gcache --all-namespaces` lists all");
        }
        let remedy = "apply one, or name its namespace with --namespace";
        args.shared.found.checks.push(Check::new(
            ["there is a CacheCluster", "there is no CacheCluster"],
            Verdict::Warning,
            [missing],
            remedy,
        ));
        return Ok(());
    };
    let (running, waiting) = cluster::pods(&client, &cluster).await?;
    args.shared.found.checks.extend(checks::of_cluster(&cluster, waiting));
    if running.is_empty() {
        bail!("no pod of the CacheCluster {} is running", cluster.metadata.name.unwrap_or_default());
    }
    secrets::add(&client, &cluster, args).await?;
    forwards.open(&client, running).await?;
    if args.follows_pods() {
        tokio::spawn(forwards.clone().follow(client, cluster));
    }
    Ok(())
}
