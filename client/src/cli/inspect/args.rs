//! The arguments of the inspection commands.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use anyhow::Context;
use clap::{Subcommand, ValueEnum};
use groupcache_proto::inspection::from_printable;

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
    /// List the cached keys of a group, most used first, with the size of the value and the remaining TTL.
    ///
    /// Each key is on one line, with escape sequences for control characters, and tabs between the columns. `load
    /// --keys-file` reads this format. The exit code is 1 if a node's keys are missing.
    Keys(KeysArgs),
    /// Show the owners, copies and last load of a key, or why it is not cached. The key is not loaded.
    Explain {
        /// The group's name.
        group: String,
        /// The key.
        key: OsString,
        /// Interpret escape sequences in the key, such as \n or \xff, as printed by `hot` and `keys`.
        #[arg(long)]
        escaped: bool,
    },
    /// Show the predicted hit ratio of each read-through group with half, twice and four times its memory.
    Sizing,
    /// Run health checks and suggest fixes. The exit code is 1 if a check fails; warnings do not affect it.
    Check,
}

/// The arguments of `keys`.
#[derive(Debug, clap::Args)]
pub struct KeysArgs {
    /// The group's name.
    pub(crate) group: String,
    /// List only the keys that start with this text.
    #[arg(long)]
    pub(crate) prefix: Option<OsString>,
    /// Interpret escape sequences in the prefix, such as \n or \xff.
    #[arg(long, requires = "prefix")]
    pub(crate) escaped: bool,
    /// Instead of the keys, show the number of entries and their memory by prefix. Each key counts once.
    #[arg(long)]
    pub(crate) sum: bool,
    /// The ASCII characters that end a prefix in --sum.
    #[arg(long, value_name = "CHARACTERS", default_value = ":/", requires = "sum")]
    pub(crate) separators: String,
}

/// The bytes of a key or a prefix on the command line.
pub(crate) fn key_bytes(argument: impl AsRef<OsStr>, is_escaped: bool) -> anyhow::Result<Vec<u8>> {
    let argument = argument.as_ref();
    if !is_escaped {
        return Ok(argument.as_encoded_bytes().to_vec());
    }
    let bytes = argument.to_str().and_then(from_printable);
    bytes.context(r"the key has an invalid escape: write a backslash as \\")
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
