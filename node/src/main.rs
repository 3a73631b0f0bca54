//! The binary: parses the flags, starts the node, and waits for it to shut down.

use std::io::Write;
use std::process::ExitCode;

use clap::Parser;
use groupcache_node::dev;
use groupcache_node::exporter;
use groupcache_node::heap;
use groupcache_node::node::Node;
use groupcache_node::start::flags::{Args, Command};
use groupcache_node::traces::export::Export;
use groupcache_process::shutdown::{Shutdown, ShutdownResult};
use groupcache_process::telemetry;

fn main() -> anyhow::Result<ExitCode> {
    heap::set_up();
    // The usual soft limits, 256 on macOS and 1,024 on Linux, are below the node's own limits on connections.
    if let Err(error) = rlimit::increase_nofile_limit(u64::MAX) {
        eprintln!("warning: cannot raise the limit on open files: {error}");
    }
    run()
}

#[tokio::main]
async fn run() -> anyhow::Result<ExitCode> {
    let mut args = Args::parse();
    if let Some(Command::Dev(dev)) = args.command.take() {
        // `dev` is used interactively: print the message only, without a backtrace.
        return Ok(dev::run(dev).await.map_or_else(
            |error| {
                eprintln!("error: {error:#}");
                ExitCode::FAILURE
            },
            |()| ExitCode::SUCCESS,
        ));
    }
    if args.list_metrics {
        let list: String = exporter::declared().iter().map(|metric| format!("{metric}\n")).collect();
        std::io::stdout().write_all(list.as_bytes())?;
        return Ok(ExitCode::SUCCESS);
    }
    let log = telemetry::init(&args.telemetry)?;
    let traces = Export::start(&args.traces, args.name.as_deref().unwrap_or_default());
    let shutdown = Shutdown::new();
    shutdown.listen_to_signals()?;
    let node = Node::start(args.into_config()?, shutdown, Some(log)).await?;
    let result = node.run().await;
    traces.end().await;
    match result {
        ShutdownResult::Clean => Ok(ExitCode::SUCCESS),
        ShutdownResult::Forced => Ok(ExitCode::FAILURE),
    }
}
