//! `bench goodput`: how many Gets a node answers in time as the load rises beyond its capacity.

use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Serialize;

use crate::compare::goodput::clients::{Clients, Counts};
use crate::compare::process::{Process, free_ports, rust_driver};
use crate::driver::sized::{SMALL, large};

mod clients;
mod plot;

/// How fast each client of the large value reads, in bytes per second.
const READ_RATE: f64 = (4 << 20) as f64;

/// The Gets per second in the other group.
const BYSTANDER_RATE: u32 = 50;

/// The options of `bench goodput`.
#[derive(Clone, Debug, Args)]
pub struct Goodput {
    /// The offered loads, in Gets per second
    #[arg(long, value_delimiter = ',', default_value = "5,10,20,40,100,200",
          value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rates: Vec<u32>,
    /// The size of the value in MiB. The socket buffer of a connection can take a whole value of 1 MiB, so that the CPU
    /// limits the capacity instead of the node's memory
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=6))]
    mib: u8,
    /// How long each load is offered
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Write the curve to this SVG file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

/// The result for one offered load.
#[derive(Clone, Copy, Debug, Serialize)]
struct Point {
    /// Gets per second.
    offered: u32,
    /// Gets per second that were answered in time.
    goodput: f64,
    flood: Counts,
    bystanders: Counts,
}

impl Goodput {
    /// Measures the curve, and prints a table or one JSON document.
    ///
    /// # Errors
    /// If the node does not start or sends a wrong response, or the plot cannot be written.
    pub fn run(&self, json: bool) -> anyhow::Result<()> {
        // Each waiting Get has a connection. The node inherits the limit.
        let files = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })
            .context("raising the limit on open files")?;
        let points = self.rates.iter().map(|rate| self.measure(*rate)).collect::<anyhow::Result<Vec<_>>>()?;
        let build = if cfg!(debug_assertions) { "Debug" } else { "Release" };
        let caption = format!("{build} build, {} s per load.", self.seconds);
        if let Some(file) = &self.plot {
            std::fs::write(file, plot::svg(&points, self.mib, &caption)?)
                .with_context(|| format!("writing {}", file.display()))?;
        }
        if json {
            println!("{}", serde_json::to_string(&points)?);
        } else {
            println!("{}\n{caption}", table(&points)?);
        }
        Ok(())
    }

    /// Offers one load to a new node.
    fn measure(&self, offered: u32) -> anyhow::Result<Point> {
        let node = Process::start(
            rust_driver()?.arg("sized").args([free_ports(1)?[0].to_string(), self.mib.to_string()]),
        )?;
        let address = node.ready.data[0];
        let length = Duration::from_secs(self.seconds.into());
        let (flood, bystanders) = tokio::runtime::Runtime::new()?.block_on(async {
            tokio::try_join!(
                Clients::new(address, large(self.mib), Some(READ_RATE)).offer(offered, length),
                Clients::new(address, SMALL, None).offer(BYSTANDER_RATE, length)
            )
        })?;
        eprintln!("measured: {offered} Gets per second");
        Ok(Point { offered, goodput: f64::from(flood.in_time) / length.as_secs_f64(), flood, bystanders })
    }
}

fn table(points: &[Point]) -> Result<String, std::fmt::Error> {
    let mut text = "| offered/s | in time/s | rejected |   failed | other group in time |\n".to_owned();
    text.push_str("| --------: | --------: | -------: | -------: | ------------------: |\n");
    for Point { offered, goodput, flood, bystanders } in points {
        let rejected = flood.percent(flood.rejected);
        let failed = flood.percent(flood.failed);
        let others = bystanders.percent(bystanders.in_time);
        writeln!(
            text,
            "| {offered:>9} | {goodput:>9.0} | {rejected:>7.1}% | {failed:>7.1}% | {others:>18.1}% |"
        )?;
    }
    Ok(text)
}
