//! The command line, and the environment variables that it reads.

mod update;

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

/// A client of groupcache clusters: it reads and changes keys, looks inside a cluster, and generates load.
#[derive(Debug, Parser)]
#[command(
    name = "groupcachectl",
    version,
    after_help = "Exit codes: 0 success, 1 failure, 2 wrong usage, 3 no such key, 4 the condition does not hold, \
        141 the reader of the output has gone.\n\n\
        Examples:\n  \
        groupcachectl --address dns:///quickstart:8080 get unicode U+1F980\n  \
        groupcachectl remove unicode U+1F980 U+0041\n  \
        groupcachectl set pages / - --ttl 10m < page.html\n  \
        groupcachectl load --group unicode --cold-key U+1F980 --concurrent 1000\n  \
        groupcachectl load --group unicode --keys-from unicode --callers 32 --duration 10s --output json"
)]
pub struct Args {
    /// The arguments of every command.
    #[command(flatten)]
    pub shared: SharedArgs,
    /// The command.
    #[command(subcommand)]
    pub command: Command,
}

/// The arguments of every command.
#[derive(Debug, clap::Args)]
pub struct SharedArgs {
    /// Address of the cluster's data port: dns:///HOST:PORT, https://HOST:PORT or HOST:PORT; separate several with
    /// commas. All addresses of a name are used.
    #[arg(long, env = "GROUPCACHE_ADDRESS", default_value = "127.0.0.1:8080", global = true)]
    pub address: String,
    /// Time limit of a call, retry included. The default is 5s, and 10s for changes, which take longer
    /// while a node is away.
    #[arg(long, value_parser = humantime::parse_duration, global = true)]
    pub deadline: Option<Duration>,
    /// PEM file with the authorities to trust. It turns on TLS for every address. With https:// and without this
    /// option, the system's authorities are trusted.
    #[arg(long, value_name = "FILE", env = "GROUPCACHE_CA_FILE", global = true)]
    pub ca_file: Option<PathBuf>,
    /// Name in the nodes' certificates. The default is the host in --address.
    #[arg(long, value_name = "NAME", env = "GROUPCACHE_SERVER_NAME", global = true)]
    pub server_name: Option<String>,
    /// File with the token, if the nodes require one.
    #[arg(long, value_name = "FILE", env = "GROUPCACHE_TOKEN_FILE", global = true)]
    pub token_file: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Text, global = true)]
    pub(crate) output: Output,
    /// What another program has found out about the cluster.
    #[arg(skip)]
    pub found: Found,
}

impl SharedArgs {
    /// Client settings from these arguments.
    pub(crate) fn builder(&self) -> anyhow::Result<Builder> {
        let mut builder = match self.deadline {
            Some(deadline) => Client::builder().deadline(deadline).change_deadline(deadline),
            None => Client::builder(),
        };
        if let Some(tls) = self.tls()? {
            builder = builder.tls(tls);
        }
        if let Some(file) = &self.token_file {
            builder = builder.token(Token::file(file).context("--token-file")?);
        } else if let Some(token) = &self.found.token {
            builder = builder.token(token.clone());
        }
        Ok(builder)
    }

    /// A hint if the nodes probably use TLS and the client does not.
    pub(crate) fn hint(&self, error: &str) -> Option<&'static str> {
        let uses_tls = self.address.contains("https://")
            || self.ca_file.is_some()
            || self.server_name.is_some()
            || self.found.tls.is_some();
        let is_closed = error.contains("connection closed") || error.contains("Connection reset");
        let is_other_protocol =
            error.to_lowercase().contains("broken pipe") || error.contains("frame with invalid size");
        if is_closed && !uses_tls {
            Some("; if the nodes use TLS, write https:// in --address, or set --ca-file")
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
    },
    /// Print the values of several keys of one group, in one call.
    GetMany {
        /// The group's name.
        group: String,
        /// The keys, as text.
        #[arg(required = true, num_args = 1..=1024)]
        keys: Vec<String>,
    },
    /// Print the value of one key. If it is missing, and its group has no loader, run a command and store what it
    /// prints.
    ///
    /// Of all callers in the cluster one runs its command, and the others wait for the value. Exit code 1 if the
    /// command fails: nothing is stored then.
    Fill {
        /// The group's name.
        group: String,
        /// The key, as text.
        key: String,
        /// How long the value may be used, such as 90s or 10m. It can only shorten the group's ttl.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
        /// The command, after --
        #[arg(required = true, last = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// Remove keys from every node. After success no Get returns an older value.
    Remove {
        /// The group's name.
        group: String,
        /// The keys, as text.
        #[arg(required = true, num_args = 1..=1024)]
        keys: Vec<String>,
        /// Source version, for a single key: values that are loaded with a lower version are not kept.
        #[arg(long)]
        source_version: Option<u64>,
        /// Remove a single key only if its value has this ETag. Needs a group without a loader.
        #[arg(long, value_name = "ETAG", conflicts_with = "source_version")]
        if_match: Option<ETag>,
    },
    /// Store a value in the cache, and replace it at every node. Change the source first: the cache does not write to
    /// it.
    Set {
        /// The key.
        #[command(flatten)]
        of: KeyArgs,
        /// The value, as text. Without it, or with -, the value is read from standard input.
        value: Option<String>,
        /// How long the value may be used, such as 90s or 10m. It can only shorten the group's ttl.
        #[arg(long, value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
        /// Source version of the value.
        #[arg(long, conflicts_with = "condition")]
        source_version: Option<u64>,
        /// The condition, if there is one.
        #[command(flatten)]
        condition: Option<ConditionArgs>,
    },
    /// The atomic operations.
    #[command(flatten)]
    Update(UpdateCommand),
    /// Remove every key of a group from every node. Asks for confirmation in a terminal.
    Flush {
        /// The group's name.
        group: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show the name, the cache contents and the membership version of every node.
    ///
    /// It calls every address behind --address: a headless Service has those of all its pods.
    Describe,
    /// The commands that look inside a cluster.
    #[command(flatten)]
    Inspect(InspectCommand),
    /// Send Gets, and report counts, sources, failed attempts and latencies.
    ///
    /// Each caller sends a Get, waits for the answer and sends the next. With --batch a call asks for several keys, and
    /// each key counts as a Get. SIGINT or SIGTERM ends the load early, with its summary. Latencies are those of
    /// answered Gets, retries included. The exit code is 1 if a Get failed after its retry.
    Load(LoadArgs),
}

/// The arguments of the load generator.
#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("end").args(["duration", "gets", "until_signal", "cold_key"]))]
#[command(group = ArgGroup::new("source").args(["keys_file", "keys_from", "key_pattern", "cold_key"]))]
pub struct LoadArgs {
    /// The group's name.
    #[arg(long)]
    pub(crate) group: String,
    /// Number of callers that send Gets at the same time.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) callers: u32,
    /// Duration of the load, such as 10s or 2m. The default is 10s, unless another end is set.
    #[arg(long, value_parser = humantime::parse_duration)]
    pub(crate) duration: Option<Duration>,
    /// Number of Gets after which the load ends.
    #[arg(long)]
    pub(crate) gets: Option<u64>,
    /// Run until SIGINT or SIGTERM.
    #[arg(long)]
    pub(crate) until_signal: bool,
    /// Send --concurrent Gets of this one key at the same moment, and nothing else.
    #[arg(long, value_name = "KEY")]
    pub(crate) cold_key: Option<String>,
    /// Number of Gets of the cold key.
    #[arg(long, default_value_t = 1_000, requires = "cold_key", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) concurrent: u32,
    /// Read the keys from a file, one per line, the most popular first.
    #[arg(long, value_name = "FILE")]
    pub(crate) keys_file: Option<PathBuf>,
    /// Use a built-in set of keys. unicode: U+0020 and on, all assigned characters with a name of their own.
    #[arg(long, value_enum)]
    pub(crate) keys_from: Option<KeysFrom>,
    /// Make the keys from a pattern in which {} is replaced by 0, 1, and so on. The default is key-{}.
    #[arg(long, value_name = "PATTERN")]
    pub(crate) key_pattern: Option<String>,
    /// Number of different keys.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub(crate) keys: u32,
    /// Exponent of the Zipf distribution that keys are drawn from. With 0 all keys are equally likely.
    #[arg(long, default_value_t = 0.99, value_parser = exponent)]
    pub(crate) zipf: f64,
    /// Use the keys in order instead of drawing them, shared by all callers: a key is repeated only after all others.
    #[arg(long, conflicts_with_all = ["zipf", "seed", "cold_key"])]
    pub(crate) in_turn: bool,
    /// Number of keys in one call.
    #[arg(long, value_name = "KEYS", default_value_t = 1, conflicts_with = "cold_key", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub(crate) batch: u32,
    /// Most Gets per second of all callers together. After a delay they catch up.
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
