//! Logs as JSON or text, with a filter that can be changed while the process runs.

use std::io::IsTerminal;

use anyhow::{Context, bail};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

/// The log settings, to include in a program's flags.
#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
#[command(next_help_heading = "Logs")]
pub struct TelemetryArgs {
    /// Log filter: a level (error, warn, info, debug, trace), or a list such as `info,groupcache=debug`.
    /// `PUT /debug/log` on the admin port changes it while the process runs.
    #[arg(long = "log", value_name = "FILTER", default_value = "info", env = "GROUPCACHE_LOG")]
    pub filter: String,

    /// Log format. `auto` is text in a terminal and JSON otherwise.
    #[arg(long = "log-format", value_name = "FORMAT", default_value = "auto", env = "GROUPCACHE_LOG_FORMAT")]
    pub format: LogFormat,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Text in a terminal, JSON otherwise.
    Auto,
    /// One JSON object per line.
    Json,
    /// Text, with colors in a terminal.
    Text,
}

/// Changes the log filter while the process runs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LogFilter {
    handle: reload::Handle<EnvFilter, Registry>,
}

impl LogFilter {
    /// Sets another filter.
    ///
    /// # Errors
    /// If the text is not a valid filter. Then the current one is kept.
    pub fn set(&self, filter: &str) -> anyhow::Result<()> {
        self.handle.reload(parse(filter)?).context("the logs have been closed")
    }

    /// The current filter.
    #[must_use]
    pub fn current(&self) -> String {
        self.handle.with_current(ToString::to_string).unwrap_or_default()
    }
}

/// Starts logging to standard error. Call it once per process.
///
/// # Errors
/// If the filter is invalid, or logging was started before.
pub fn init(args: &TelemetryArgs) -> anyhow::Result<LogFilter> {
    let (filter, handle) = reload::Layer::new(parse(&args.filter)?);
    let terminal = std::io::stderr().is_terminal();
    let registry = tracing_subscriber::registry().with(filter);
    let json = match args.format {
        LogFormat::Auto => !terminal,
        LogFormat::Json => true,
        LogFormat::Text => false,
    };
    if json {
        registry.with(fmt::layer().json().flatten_event(true).with_writer(std::io::stderr)).try_init()
    } else {
        registry.with(fmt::layer().with_ansi(terminal).with_writer(std::io::stderr)).try_init()
    }
    .context("logging was already started in this process")?;
    Ok(LogFilter { handle })
}

/// The levels of a filter, and the word for none.
const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];

fn parse(filter: &str) -> anyhow::Result<EnvFilter> {
    if let Some(word) = misspelt_level(filter) {
        bail!(
            "{word:?} in the log filter is not a level; the levels are {}. For a module of this name write `{word}=info`",
            LEVELS.join(", ")
        );
    }
    // A space after a comma would become part of the next target.
    let directives: Vec<&str> = filter.split(',').map(str::trim).collect();
    EnvFilter::builder().parse(directives.join(",")).with_context(|| {
        format!("{filter:?} is not a log filter; write a level, or a list such as `info,groupcache=debug`")
    })
}

/// Finds a bare word that is not a level, in a filter without a global level. It would be parsed as a module name, and
/// the process would log nothing else.
fn misspelt_level(filter: &str) -> Option<&str> {
    let words: Vec<&str> = filter.split(',').map(str::trim).filter(|word| !word.is_empty()).collect();
    if words.iter().any(|word| LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word))) {
        return None;
    }
    words.into_iter().find(|word| word.bytes().all(|byte| byte.is_ascii_alphabetic()))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn a_filter_is_a_level_or_a_list() {
        assert!(parse("debug\n").is_ok());
        assert!(parse("info,groupcache_node=debug").is_ok());
        let error = parse("info,a=loud").unwrap_err().to_string();
        assert!(error.contains("is not a log filter"), "{error}");
    }

    /// The crates of a group whose debug events pass the filter.
    fn debugged_crates(filter: &str) -> Vec<&'static str> {
        let subscriber = tracing_subscriber::registry().with(parse(filter).unwrap());
        // The method of the same name also sets the global `log` logger, which would make `init` fail in another test.
        let _subscriber = tracing::subscriber::set_default(subscriber);
        let crates = [
            enabled!(target: "groupcache_cluster::leases", Level::DEBUG).then_some("cluster"),
            enabled!(target: "groupcache_key_value::engine", Level::DEBUG).then_some("key-value"),
            enabled!(target: "groupcache_read_through::miss", Level::DEBUG).then_some("read-through"),
            enabled!(target: "groupcache_store::cache", Level::DEBUG).then_some("store"),
        ];
        crates.into_iter().flatten().collect()
    }

    #[test]
    fn the_target_groupcache_covers_all_crates_unless_the_filter_names_them() {
        let all = ["cluster", "key-value", "read-through", "store"];
        assert_eq!(debugged_crates("info,groupcache=debug"), all);
        assert_eq!(debugged_crates("groupcache_store=warn, groupcache=debug\n"), all[..3]);
        assert!(debugged_crates("debug,groupcache=info").is_empty());
    }

    /// Catches: a process without a log because of a misspelt level.
    #[test]
    fn a_misspelt_level_is_rejected() {
        for wrong in ["inf", "warning", " Infoo ", "verbose,groupcache_node=debug"] {
            let error = parse(wrong).unwrap_err().to_string();
            assert!(error.contains("is not a level; the levels are error, warn, info"), "{error}");
        }
        for right in ["", "INFO", "off", "3", "info,hyper", "hyper=debug", "groupcache_node", "a[span]=warn"]
        {
            assert!(parse(right).is_ok(), "{right}");
        }
    }
}
