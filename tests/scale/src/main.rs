//! Measures the operator with many clusters and with one large one. The nodes run in this process, the API server is a
//! real one.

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

use clap::Parser;

use crate::arguments::{Arguments, Output};

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let report = round::run(&arguments).await?;
    match arguments.output {
        Output::Text => print!("{}", report.table()),
        Output::Json => println!("{}", serde_json::to_string(&report)?),
    }
    report.check_limits()?;
    Ok(ExitCode::SUCCESS)
}
