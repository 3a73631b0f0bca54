//! The operator scale test, with many clusters or one large one. Cache nodes run in-process; the API server is real.

mod addresses;
mod arguments;
mod audit;
mod cluster_watch;
mod clusters;
mod hosts;
mod kubelet;
mod light;
mod operator;
mod pod;
mod pod_status;
mod report;
mod round;

use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;

use crate::arguments::{Arguments, Output};

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    // This process has both ends of every connection between nodes.
    rlimit::increase_nofile_limit(u64::MAX).context("cannot raise the limit on open files")?;
    let report = round::run(&arguments).await?;
    match arguments.output {
        Output::Text => print!("{}", report.table()),
        Output::Json => println!("{}", serde_json::to_string(&report)?),
    }
    report.check_limits()?;
    Ok(ExitCode::SUCCESS)
}
