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

/// The condition of a conditional set.
#[derive(Debug, Args)]
#[group(id = "condition", multiple = false)]
pub struct ConditionArgs {
    /// Store the value only if the key does not exist. Conditions require a key-value group.
    #[arg(long)]
    pub(crate) if_missing: bool,
    /// Store the value only if the key exists.
    #[arg(long)]
    pub(crate) if_present: bool,
    /// Store the value only if the current one has this ETag, as shown by `get --output json` or the HTTP API.
    #[arg(long, value_name = "ETAG")]
    pub(crate) if_match: Option<ETag>,
}

/// The atomic read-modify-write commands.
#[derive(Debug, Subcommand)]
pub enum UpdateCommand {
    /// Atomically store a value and print the previous one. Requires a key-value group.
    Swap {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// The value, as text. Without it, or with -, the value is read from standard input.
        value: Option<String>,
        /// TTL of the value, such as 90s or 10m. Capped at the group's TTL.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
    },
    /// Atomically remove a key and print its value. Requires a key-value group.
    Take {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
    },
    /// Atomically add to a counter and print the result. A missing key counts as 0. Requires a key-value group.
    Add {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// The integer to add, which may be negative.
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        amount: i64,
        /// TTL for a new key. An existing key keeps its expiry.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
    },
    /// Reset the TTL of a key. Requires a key-value group.
    Expire {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// The new TTL, such as 90s or 10m; 0s removes the key. Defaults to the group's TTL.
        #[arg(value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
    },
}
