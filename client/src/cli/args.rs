//! Command-line arguments and environment variables.

mod update;

use std::io::{Write, stderr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::{ArgGroup, Parser, Subcommand, ValueEnum};

pub use crate::cli::args::update::{ConditionArgs, KeyArgs, UpdateCommand};
use crate::cli::found::Found;
use crate::cli::inspect::args::InspectCommand;
use crate::cli::output::Output;
use crate::client::{Client, ETag};
use crate::config::Builder;
use crate::tls::Tls;
use crate::token::Token;

/// Follows the message of a node that has refused the token, or a call without one.
pub(crate) const TOKEN_HINT: &str = "; this command sends the token in --token-file or GROUPCACHE_TOKEN";

/// The groupcache command-line client: read and write keys, inspect a cluster, and generate load.
#[derive(Debug, Parser)]
#[command(
    name = "groupcachectl",
    version,
    after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 no such key, 4 condition not met, \
        5 not cached, 141 broken pipe.\n\n\
        Without --token-file, the token is read from the environment variable GROUPCACHE_TOKEN.\n\n\
        Examples:\n  \
        groupcachectl --address dns:///quickstart:8080 get unicode U+1F980\n  \
        groupcachectl remove unicode U+1F980 U+0041\n  \
        groupcachectl remove pages --tag product:42 --prefix search/\n  \
        groupcachectl set pages / - --ttl 10m < page.html\n  \
        groupcachectl keys pages --prefix search/\n  \
        groupcachectl load --group unicode --cold-key U+1F980 --concurrent 1000\n  \
        groupcachectl load --group unicode --keys-from unicode --callers 32 --duration 10s --output json"
)]
pub struct Args {
    /// Options shared by all commands.
    #[command(flatten)]
    pub shared: SharedArgs,
    /// The command.
    #[command(subcommand)]
    pub command: Command,
}

/// Options shared by all commands.
#[derive(Debug, clap::Args)]
pub struct SharedArgs {
    /// Comma-separated addresses of the cluster's data port: dns:///HOST:PORT, https://HOST:PORT or HOST:PORT. Every IP
    /// address that a name resolves to is used.
    #[arg(long, env = "GROUPCACHE_ADDRESS", default_value = "127.0.0.1:8080", global = true)]
    pub address: String,
    /// Timeout per call, including the retry. Defaults to 5s for reads and 10s for writes, which take longer while a
    /// node is unreachable.
    #[arg(long, value_parser = humantime::parse_duration, global = true)]
    pub deadline: Option<Duration>,
    /// PEM file with the CA certificates to trust. Enables TLS for all addresses. Without it, https:// addresses use
    /// the system's root certificates.
    #[arg(long, value_name = "FILE", env = "GROUPCACHE_CA_FILE", global = true)]
    pub ca_file: Option<PathBuf>,
    /// Name to verify the nodes' certificates against. Defaults to the host in --address.
    #[arg(long, value_name = "NAME", env = "GROUPCACHE_SERVER_NAME", global = true)]
    pub server_name: Option<String>,
    /// File containing the bearer token, if the cluster requires one.
    #[arg(long, value_name = "FILE", env = "GROUPCACHE_TOKEN_FILE", global = true)]
    pub token_file: Option<PathBuf>,
    /// The zone in which this command runs. Groups with a copy in each zone are read in this one.
    #[arg(long, value_name = "NAME", env = "GROUPCACHE_ZONE", global = true)]
    pub(crate) zone: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Text, global = true)]
    pub(crate) output: Output,
    /// Settings discovered by the kubectl plugin.
    #[arg(skip)]
    pub found: Found,
}

impl SharedArgs {
    /// Builds the client settings from these arguments.
    pub(crate) fn builder(&self) -> anyhow::Result<Builder> {
        let mut builder = match self.deadline {
            Some(deadline) => Client::builder().deadline(deadline).change_deadline(deadline),
            None => Client::builder(),
        };
        // A command reports its failure, and its user decides what follows.
        builder = builder.repeat_failed_removals(false);
        if let Some(zone) = &self.zone {
            builder = builder.zone(zone);
        }
        builder.zone.on_warning = Some(|warning| drop(writeln!(stderr(), "warning: {warning}")));
        if let Some(tls) = self.tls()? {
            builder = builder.tls(tls);
        }
        if let Some(file) = &self.token_file {
            builder = builder.token(Token::file(file).context("--token-file")?);
        } else if let Some(token) = &self.found.token {
            builder = builder.token(token.clone());
        } else if let Some(error) = builder.token_error {
            return Err(error.into());
        }
        Ok(builder)
    }

    /// Returns a hint if the error suggests missing TLS settings or the wrong port.
    pub(crate) fn hint(&self, error: &str) -> Option<&'static str> {
        let uses_tls = self.address.contains("https://")
            || self.ca_file.is_some()
            || self.server_name.is_some()
            || self.found.tls.is_some();
        let is_closed = error.contains("connection closed") || error.contains("Connection reset");
        let is_other_protocol =
            error.to_lowercase().contains("broken pipe") || error.contains("frame with invalid size");
        if is_closed && !uses_tls {
            Some("; if the nodes use TLS, use https:// in --address, or set --ca-file")
        } else {
            is_other_protocol.then_some("; check that --address has the data port, which is 8080 by default")
        }
    }

    fn tls(&self) -> anyhow::Result<Option<Tls>> {
        let tls = match &self.ca_file {
            Some(file) => {
                let pem = std::fs::read(file).with_context(|| format!("--ca-file {}", file.display()))?;
                Tls::authorities(&pem).with_context(|| format!("--ca-file {}", file.display()))?
            }
            None if self.found.tls.is_some() => return Ok(self.found.tls.clone()),
            None if self.server_name.is_some() => Tls::system()?,
            None => return Ok(None),
        };
        let Some(name) = &self.server_name else { return Ok(Some(tls)) };
        Ok(Some(tls.server_name(name).context("--server-name")?))
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print the value of one key. Exit code 3 if there is no such key.
    Get {
        /// The group's name.
        group: String,
        /// The key, as text.
        key: String,
        /// Never call the loader. Exit code 5 if the key is not cached.
        #[arg(long)]
        only_if_cached: bool,
        /// Interpret escape sequences in the key, such as \n or \xff, as printed by `hot` and `keys`.
        #[arg(long)]
        escaped: bool,
    },
    /// Print the values of several keys of one group, in one call.
    GetMany {
        /// The group's name.
        group: String,
        /// The keys, as text.
        #[arg(required = true, num_args = 1..=1024)]
        keys: Vec<String>,
    },
    /// Print the value of a key in a key-value group. If it is missing, run a command and store its output.
    ///
    /// Only one caller in the cluster runs its command; the others wait for the value. If the command fails, nothing is
    /// stored and the exit code is 1.
    Fill {
        /// The group's name.
        group: String,
        /// The key, as text.
        key: String,
        /// TTL of the value, such as 90s or 10m. Capped at the group's TTL.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
        /// The command, after --
        #[arg(required = true, last = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// Invalidate keys, tags or key prefixes on every node. Once this succeeds, no node serves the old values.
    Remove {
        /// The group's name.
        group: String,
        /// The keys, as text.
        #[arg(required_unless_present_any = ["tags", "prefixes"], num_args = 1..=1024)]
        keys: Vec<String>,
        /// Instead of keys: remove the entries that have this tag. May be repeated.
        #[arg(long = "tag", value_name = "TAG", conflicts_with_all = ["keys", "source_version", "if_match"])]
        tags: Vec<String>,
        /// Instead of keys: remove the entries whose keys start with this text. May be repeated.
        #[arg(long = "prefix", value_name = "PREFIX", conflicts_with_all = ["keys", "source_version", "if_match"])]
        prefixes: Vec<String>,
        /// Version of a single key in the data source. Values loaded with a lower version are not cached.
        #[arg(long)]
        source_version: Option<u64>,
        /// Remove a single key only if its value has this ETag. Requires a key-value group.
        #[arg(long, value_name = "ETAG", conflicts_with = "source_version")]
        if_match: Option<ETag>,
        /// Interpret escape sequences in keys and prefixes, such as \n or \xff, as printed by `hot` and `keys`.
        #[arg(long, conflicts_with = "if_match")]
        escaped: bool,
    },
    /// Store a value and invalidate the old one on every node. Update the data source first: the cache does not write
    /// through.
    Set {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// The value, as text. Without it, or with -, the value is read from standard input.
        value: Option<String>,
        /// TTL of the value, such as 90s or 10m. Capped at the group's TTL.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
        /// Version of the value in the data source.
        #[arg(long, conflicts_with = "condition")]
        source_version: Option<u64>,
        /// Media type of the value, such as application/json. HTTP callers get it as Content-Type.
        #[arg(long, value_name = "TYPE", conflicts_with = "condition")]
        content_type: Option<String>,
        /// A tag by which the value can be removed. May be repeated.
        #[arg(long = "tag", value_name = "TAG", conflicts_with = "condition")]
        tags: Vec<String>,
        /// The condition, if there is one.
        #[command(flatten)]
        condition: Option<ConditionArgs>,
    },
    /// The atomic operations.
    #[command(flatten)]
    Update(UpdateCommand),
    /// Invalidate every key of a group on every node. Asks for confirmation in a terminal.
    Flush {
        /// The group's name.
        group: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show the name, cache sizes and membership version of every node.
    ///
    /// Calls every IP address that --address resolves to. Use a headless Service to reach all pods.
    Describe,
    /// The inspection commands.
    #[command(flatten)]
    Inspect(InspectCommand),
    /// Generate load or warm a cache, and report throughput, latency, errors and where the values came from.
    ///
    /// Each caller sends a Get and waits for the response before sending the next. With --batch, each key of a call
    /// counts as one Get. SIGINT or SIGTERM stops the run early and prints the summary. Latencies cover successful
    /// Gets, including retries. The exit code is 1 if any Get failed after its retry, or if nothing could be
    /// loaded.
    Load(LoadArgs),
}

/// The arguments of the load generator.
#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("end").args(["duration", "gets", "until_signal", "warm", "cold_key"]))]
#[command(group = ArgGroup::new("source").args(["keys_file", "keys_from", "key_pattern", "cold_key"]))]
pub struct LoadArgs {
    /// The group's name.
    #[arg(long)]
    pub(crate) group: String,
    /// Number of concurrent callers.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) callers: u32,
    /// Duration of the run, such as 10s or 2m. Defaults to 10s unless another stop condition is set.
    #[arg(long, value_parser = humantime::parse_duration)]
    pub(crate) duration: Option<Duration>,
    /// Stop after this many Gets.
    #[arg(long)]
    pub(crate) gets: Option<u64>,
    /// Run until SIGINT or SIGTERM.
    #[arg(long)]
    pub(crate) until_signal: bool,
    /// Warm a cache: get each key once, then stop. The most popular key is loaded last, so that it is evicted last.
    #[arg(long, conflicts_with_all = ["zipf", "seed", "in_turn"])]
    pub(crate) warm: bool,
    /// Simulate a cache stampede: send --concurrent simultaneous Gets of this key, then stop.
    #[arg(long, value_name = "KEY")]
    pub(crate) cold_key: Option<String>,
    /// Number of Gets of the cold key.
    #[arg(long, default_value_t = 1_000, requires = "cold_key", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) concurrent: u32,
    /// Read the keys from a file, or with - from standard input: one per line, the most popular first. As in the
    /// output of `keys`, a tab ends the key, and escape sequences such as \n or \xff are interpreted.
    #[arg(long, value_name = "FILE")]
    pub(crate) keys_file: Option<PathBuf>,
    /// Use a built-in key set. unicode: all individually named characters, starting at U+0020.
    #[arg(long, value_enum)]
    pub(crate) keys_from: Option<KeysFrom>,
    /// Generate keys from a pattern in which {} is replaced by 0, 1, and so on. Defaults to key-{}.
    #[arg(long, value_name = "PATTERN")]
    pub(crate) key_pattern: Option<String>,
    /// Number of distinct keys. Defaults to 10000, or with --warm to all keys of the file.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub(crate) keys: Option<u32>,
    /// Exponent of the Zipf distribution that keys are drawn from. 0 gives a uniform distribution.
    #[arg(long, default_value_t = 0.99, value_parser = exponent)]
    pub(crate) zipf: f64,
    /// Use the keys sequentially across all callers instead of at random. No key repeats until all have been used.
    #[arg(long, conflicts_with_all = ["zipf", "seed", "cold_key"])]
    pub(crate) in_turn: bool,
    /// Number of keys in one call.
    #[arg(long, value_name = "KEYS", default_value_t = 1, conflicts_with = "cold_key", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub(crate) batch: u32,
    /// Maximum total throughput in Gets per second. After a stall, the callers burst to catch up.
    #[arg(long, value_name = "GETS", conflicts_with = "cold_key", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: Option<u32>,
    /// Seed for drawing keys. The same seed gives the same keys.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Number of connections to each node. The default is one per 100 callers.
    #[arg(long)]
    pub(crate) connections: Option<usize>,
    /// Add one entry per second to the summary.
    #[arg(long)]
    pub(crate) timeline: bool,
    /// Print no progress to standard error.
    #[arg(long)]
    pub(crate) quiet: bool,
}

/// Built-in sets of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum KeysFrom {
    Unicode,
}

fn exponent(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(exponent) if (0.0..=10.0).contains(&exponent) => Ok(exponent),
        _ => Err("the exponent must be a number from 0 to 10".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn valid_command_lines_are_accepted() {
        Args::command().debug_assert();
        assert!(
            Args::try_parse_from(["g", "load", "--group", "g", "--gets", "1", "--duration", "1s"]).is_err()
        );
        assert!(Args::try_parse_from(["g", "get", "unicode", "U+1F980", "--output", "json"]).is_ok());
        assert!(Args::try_parse_from(["g", "fill", "pages", "/", "--", "cat", "-", "x"]).is_ok());
    }
}
