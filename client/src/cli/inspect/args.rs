//! The command lines of the commands that look inside a cluster.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Subcommand, ValueEnum};

/// The commands that look inside a cluster.
#[derive(Debug, Subcommand)]
pub enum InspectCommand {
    /// Show what is wrong and what to do, then the nodes, groups and loaders.
    Status,
    /// Show Gets, hits, loads and the time of loads, live. In a pipe or as JSON: one sample.
    Top(TopArgs),
    /// Show the keys that were asked for, loaded and waited for most in the last 30 to 60 seconds.
    Hot {
        /// The group's name. The default is all groups that the token may read.
        group: Option<String>,
        /// Show only this list.
        #[arg(long, value_enum)]
        by: Option<Rate>,
        /// Keys in each list.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=32))]
        limit: u8,
    },
    /// Show the owners, copies and last load of a key, or why it is not cached. The key is not loaded.
    Explain {
        /// The group's name.
        group: String,
        /// The key.
        key: OsString,
        /// The key has escapes as `hot` shows them, such as \n or \xff.
        #[arg(long)]
        escaped: bool,
    },
    /// Run a list of checks, each with what to do. Exit code 1 if one fails; warnings do not count.
    Check,
}

/// A rate by which keys are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Rate {
    /// Gets of applications.
    Gets,
    /// Calls of the loader.
    Loads,
    /// Gets that had to wait for the loader or for another node.
    Waits,
}

/// The arguments of `top`.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct TopArgs {
    /// What a row stands for. The key v changes it.
    #[arg(long, value_enum, default_value_t = Rows::Group)]
    pub(crate) by: Rows,
    /// The order of the rows. The key with its first letter changes it.
    #[arg(long, value_enum, default_value_t = Order::Gets)]
    pub(crate) sort: Order,
    /// The time of one sample, at least 100ms.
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
