//! The arguments of the atomic operations.

use std::time::Duration;

use clap::{Args, Subcommand};

use crate::client::ETag;

/// One key of a group.
#[derive(Debug, Args)]
pub struct KeyArgs {
    /// The group's name.
    pub(crate) group: String,
    /// The key, as text.
    pub(crate) key: String,
}

/// The condition of a set.
#[derive(Debug, Args)]
#[group(id = "condition", multiple = false)]
pub struct ConditionArgs {
    /// Store the value only if the key has none. Conditions need a group without a loader.
    #[arg(long)]
    pub(crate) if_missing: bool,
    /// Store the value only if the key has one.
    #[arg(long)]
    pub(crate) if_present: bool,
    /// Store the value only if the present one has this ETag, which HTTP and `get --output json` show.
    #[arg(long, value_name = "ETAG")]
    pub(crate) if_match: Option<ETag>,
}

/// The commands that read and change a key in one step.
#[derive(Debug, Subcommand)]
pub enum UpdateCommand {
    /// Store a value and print the former one, atomically. Needs a group without a loader.
    Swap {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// The value, as text. Without it, or with -, the value is read from standard input.
        value: Option<String>,
        /// How long the value may be used, such as 90s or 10m. It can only shorten the group's ttl.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
    },
    /// Remove a key and print its value, atomically. Needs a group without a loader.
    Take {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
    },
    /// Add to a number and print the sum, atomically. A missing key counts as 0. Needs a group without a loader.
    Add {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// A whole number, which may be negative.
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        amount: i64,
        /// The ttl if the key is missing. A present key keeps its expiry.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
    },
    /// Give a value a new ttl. Needs a group without a loader.
    Expire {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// The ttl from now on, such as 90s or 10m; 0s removes the key. Without it, the group's ttl.
        #[arg(value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
    },
}
