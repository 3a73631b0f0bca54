//! The arguments of the inspection commands.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Subcommand, ValueEnum};

/// The inspection commands.
#[derive(Debug, Subcommand)]
pub enum InspectCommand {
    /// Show problems with suggested fixes, then the nodes, groups and loaders.
    Status,
    /// Show live throughput, hit ratio and load latency. Prints one sample when piped or with --output json.
    Top(TopArgs),
    /// Show the most requested, loaded and waited-for keys of the last 30 to 60 seconds.
    Hot {
        /// The group's name. The default is all groups that the token may read.
        group: Option<String>,
        /// Show only this list.
        #[arg(long, value_enum)]
        by: Option<Rate>,
        /// Number of keys per list.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=32))]
        limit: u8,
    },
    /// Show the owners, copies and last load of a key, or why it is not cached. The key is not loaded.
    Explain {
        /// The group's name.
        group: String,
        /// The key.
        key: OsString,
        /// Interpret escape sequences in the key, such as \n or \xff, as printed by `hot`.
        #[arg(long)]
        escaped: bool,
    },
    /// Show the predicted hit ratio of each read-through group with half, twice and four times its memory.
    Sizing,
    /// Run health checks and suggest fixes. The exit code is 1 if a check fails; warnings do not affect it.
    Check,
}

/// A rate by which keys are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Rate {
    /// Gets from applications.
    Gets,
    /// Loader calls.
    Loads,
    /// Gets that had to wait for the loader or for another node.
    Waits,
}

/// The arguments of `top`.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct TopArgs {
    /// Show one row per group or per node. Press v to toggle.
    #[arg(long, value_enum, default_value_t = Rows::Group)]
    pub(crate) by: Rows,
    /// Sort order. Press the first letter of an order to select it.
    #[arg(long, value_enum, default_value_t = Order::Gets)]
    pub(crate) sort: Order,
    /// Sampling interval, at least 100ms.
    #[arg(long, default_value = "2s", value_parser = interval)]
    pub(crate) interval: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Rows {
    Group,
    Node,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Order {
    Gets,
    /// The lowest hit ratio first.
    Hits,
    Loads,
    Failures,
    P99,
    Bytes,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    let allowed = Duration::from_millis(100)..=Duration::from_secs(3600);
    if allowed.contains(&interval) { Ok(interval) } else { Err("it must be from 100ms to 1h".to_owned()) }
}
