//! `groupcachectl`, the command-line client.

use std::process::ExitCode;

use clap::Parser;
use groupcache_client::cli::args::Args;
use groupcache_client::cli::{exit_code, run};

#[tokio::main]
async fn main() -> ExitCode {
    let Args { shared, command } = Args::parse();
    exit_code("groupcachectl", &shared, run(&shared, &command).await)
}
