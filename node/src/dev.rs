//! `groupcache-node dev`: runs the cluster that a `CacheCluster` file describes, without Kubernetes.
//!
//! All nodes run in this process, on real ports.

mod cluster_spec;
mod names;
mod output;
mod ring;
mod secrets;
mod slot;
mod watched_file;

use std::io::{BufRead, ErrorKind, IsTerminal, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use groupcache_process::shutdown::Shutdown;
use groupcache_process::telemetry::{self, LogFormat, TelemetryArgs};
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;
use tokio::sync::mpsc;

use crate::dev::cluster_spec::{ClusterSpec, LoaderAddresses};
use crate::dev::output::{Output, OutputFormat};
use crate::dev::ring::Ring;
use crate::dev::slot::Ports;
use crate::dev::watched_file::WatchedFile;
use crate::start::config::AnonymousClients;
use crate::traces::export::Export;
use crate::traces::flags::TraceArgs;

/// The cluster that runs without a file, and the output of `--example`.
const EXAMPLE: &str = include_str!("dev/unicode.yaml");

/// The port of the source in [`EXAMPLE`].
const NAMES_PORT: u16 = 9000;

/// The reconcile interval. It can be short because the few nodes run in this process.
const UPDATE_INTERVAL: Duration = Duration::from_millis(50);

/// Run the cluster that a CacheCluster file describes locally, with its nodes and groups. The file is validated by the
/// same rules as in Kubernetes.
///
/// Without a file, it runs three nodes that cache the names of Unicode characters. Edits to the file are applied while
/// it runs, as with `kubectl apply`. Ctrl-C stops everything and cleans up.
#[derive(Clone, Debug, Args)]
pub struct DevArgs {
    /// YAML or JSON file with a CacheCluster or just its spec, plus the Secrets it references. `-` reads standard
    /// input.
    file: Option<PathBuf>,

    /// Only validate the file, and warn about likely mistakes. A CacheCluster is checked as by Kubernetes, and a spec
    /// or the short form as by a node's --config. Exits with 1 if it is invalid.
    #[arg(long, requires = "file")]
    check: bool,

    /// Print an example file.
    #[arg(long, conflicts_with_all = ["file", "check"])]
    example: bool,

    /// The IP address of the data, Redis and admin ports. Use 0.0.0.0 in a container. Every program that can reach it
    /// can read and change the cache, unless the file has `access`.
    #[arg(long, value_name = "IP", default_value_t = Ipv4Addr::LOCALHOST.into())]
    listen: IpAddr,

    /// Also serve HTTP requests that name a public host, or that come from a web page of another site. No effect if the
    /// file has `access`.
    #[arg(long, env = "GROUPCACHE_ALLOW_ANONYMOUS")]
    allow_anonymous: bool,

    /// The first node's data port; the other nodes use the following ports.
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    port: u16,

    /// The first node's admin port (metrics); the other nodes use the following ports.
    #[arg(long, value_name = "PORT", default_value_t = 9090)]
    admin_port: u16,

    /// The first node's Redis port, if the file has `redis`; the other nodes use the following ports.
    #[arg(long, value_name = "PORT", default_value_t = 6379)]
    redis_port: u16,

    /// Override an in-cluster address with a local one, for example `users=127.0.0.1:9000`. NAME is a loader (for a SQL
    /// loader, this sets the address of its database) or a database. May be repeated.
    #[arg(long = "loader", value_name = "NAME=HOST:PORT", value_parser = loader_address)]
    loaders: Vec<(String, String)>,

    /// Serve the names of Unicode characters on this port, as a demo source. Always on without a file.
    #[arg(long, value_name = "PORT")]
    names: Option<u16>,

    /// Output format: human-readable text or JSON.
    #[arg(long, value_enum, default_value_t = OutputFormat::Text)]
    output: OutputFormat,

    /// The log level of the nodes, or a filter such as `warn,groupcache=debug`.
    #[arg(long, value_name = "FILTER", default_value = "error", env = "GROUPCACHE_LOG")]
    log: String,

    #[command(flatten)]
    traces: TraceArgs,
}

fn loader_address(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, address)) if !name.is_empty() && address.contains(':') => {
            Ok((name.to_owned(), address.to_owned()))
        }
        _ => Err("expected NAME=HOST:PORT, for example users=127.0.0.1:9000".to_owned()),
    }
}

/// Runs the cluster until a signal stops it.
///
/// # Errors
/// If the file is invalid at the start, or a port is in use.
pub async fn run(args: DevArgs) -> anyhow::Result<()> {
    if args.example {
        return Ok(std::io::stdout().write_all(EXAMPLE.as_bytes())?);
    }
    let mut loaders: LoaderAddresses = args.loaders.iter().cloned().collect();
    let mut file = WatchedFile::new(args.file.clone());
    let first = file.read(EXAMPLE)?;
    if args.check {
        for warning in cluster_spec::check(&first).with_context(|| file.name())? {
            eprintln!("warning: {warning}");
        }
        println!("{} is valid", file.name());
        return Ok(());
    }
    let names = match (args.names, &args.file) {
        (Some(port), _) => Some(names::serve(port, false).await?),
        (None, None) => Some(names::serve(NAMES_PORT, true).await?),
        (None, Some(_)) => None,
    };
    if let (None, Some(names)) = (&args.file, names) {
        loaders.insert("names".to_owned(), names.to_string());
    }
    let spec = cluster_spec::read(&first, &loaders, None).with_context(|| file.name())?;

    let log = TelemetryArgs { filter: args.log.clone(), format: LogFormat::Text };
    let log = telemetry::init(&log)?;
    let traces = Export::start(&args.traces, "dev");
    let shutdown = Shutdown::new();
    shutdown.listen_to_signals()?;
    let mut output = Output::new(args.output, names);
    output.starting(&spec)?;
    if let (Some(names), Some(_)) = (names, &args.file)
        && !spec.calls_port(names.port())
    {
        output.message(&format!("no loader of {} calls http://{names}/names/{{key}}", file.name()))?;
    }
    // In a container no client connects over loopback, so --listen alone decides which machines are served.
    let anonymous_clients =
        if args.allow_anonymous { AnonymousClients::All } else { AnonymousClients::AnyMachine };
    let ports = Ports {
        host: args.listen,
        anonymous_clients,
        data: args.port,
        admin: args.admin_port,
        redis: args.redis_port,
    };
    let mut ring = Ring::new(spec, ports, log)?;
    let result = tokio::select! {
        result = serve(&mut ring, &mut file, &loaders, &mut output) => result,
        () = shutdown.draining() => Ok(()),
    };
    ring.stop().await;
    traces.end().await;
    result
}

async fn serve(
    ring: &mut Ring,
    file: &mut WatchedFile,
    loaders: &LoaderAddresses,
    output: &mut Output,
) -> anyhow::Result<()> {
    let mut input = read_input();
    ring.step().await.map_err(with_port_flags)?;
    loop {
        // After the start, errors are only reported: the running nodes continue.
        if let Err(error) = ring.step().await {
            output.not_applied_yet(&error)?;
        }
        output.ready(ring)?;
        while let Ok(line) = input.try_recv() {
            run_command(&line, ring, output).await?;
        }
        if let Some(text) = file.changed() {
            let read = text.and_then(|text| cluster_spec::read(&text, loaders, Some(ring.spec())));
            match read.and_then(|spec| apply(spec, ring)) {
                Ok(true) => output.changed(ring.spec())?,
                Ok(false) => {}
                Err(error) => output.refused(&file.name(), &error)?,
            }
        }
        tokio::time::sleep(UPDATE_INTERVAL).await;
    }
}

/// Adds a hint about the port flags if a port is in use.
fn with_port_flags(error: anyhow::Error) -> anyhow::Error {
    let causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    if causes.map(std::io::Error::kind).any(|kind| kind == ErrorKind::AddrInUse) {
        error.context(
            "a port is in use: stop its program, or choose others with --port, --admin-port and --redis-port",
        )
    } else {
        error
    }
}

/// Applies a new spec; false if nothing has changed.
fn apply(spec: ClusterSpec, ring: &mut Ring) -> anyhow::Result<bool> {
    let is_new = spec != *ring.spec();
    if is_new {
        ring.change(spec)?;
    }
    Ok(is_new)
}

/// Reads lines from standard input in the background.
fn read_input() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(1);
    let input = std::io::stdin();
    // A background job must not read from the terminal: the OS would stop the process.
    if input.is_terminal() && tcgetpgrp(&input).ok() != Some(getpgrp()) {
        return receiver;
    }
    // A thread, because reading from a terminal cannot be cancelled. It ends with the process.
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

async fn run_command(line: &str, ring: &mut Ring, output: &mut Output) -> anyhow::Result<()> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let ordinal = |text: &str| text.rsplit('-').next().and_then(|text| text.parse::<usize>().ok());
    match words.as_slice() {
        [] => Ok(()),
        ["kill", node] if ordinal(node).is_some() => {
            match ring.crash(ordinal(node).unwrap_or_default()).await {
                Ok(name) => output.killed(&name),
                Err(error) => output.message(&error.to_string()),
            }
        }
        _ => output.message("enter `kill 1` to crash the second node; Ctrl-C stops everything"),
    }
}
