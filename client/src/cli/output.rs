//! Exit codes and output formats.

use clap::ValueEnum;
use serde_json::{Value, json};

use crate::client::Source;

/// The exit code for "no such key". 0 is success, 1 failure and 2 a usage error.
pub(crate) const NO_SUCH_KEY: u8 = 3;

/// The exit code if the condition of a write is not met.
pub(crate) const CONDITION_FAILED: u8 = 4;

/// The exit code if a key that may not be loaded is not cached.
pub(crate) const NOT_CACHED: u8 = 5;

/// The exit code for a broken pipe, as if the process had been killed by SIGPIPE. The signal itself stays ignored,
/// because a node closing its connection would also raise it.
pub(crate) const BROKEN_PIPE: u8 = 141;

/// The result of a command that could run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command succeeded.
    Done,
    /// The command ran, and reports a failure.
    Failed,
    /// The key has no value.
    NoSuchKey,
    /// The condition of a write was not met.
    ConditionFailed,
    /// The key may not be loaded, and is not cached.
    NotCached,
}

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Text; values are printed unchanged.
    Text,
    /// One JSON document on standard output.
    Json,
}

/// Bytes as a JSON field: `{name: text}`, or `{name_hex: digits}` if they are not UTF-8.
pub(crate) fn bytes_field(name: &str, bytes: &[u8]) -> (String, Value) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (name.to_owned(), json!(text)),
        Err(_) => {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            (format!("{name}_hex"), json!(hex))
        }
    }
}

/// The name of a source in summaries.
pub(crate) fn source_name(source: Source) -> &'static str {
    match source {
        Source::Unspecified => "unspecified",
        Source::Main => "main",
        Source::Hot => "hot",
        Source::Peer => "peer",
        Source::Loader => "loader",
        Source::Stale => "stale",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_no_text_are_written_in_hex() {
        assert_eq!(bytes_field("value", b"CRAB"), ("value".to_owned(), json!("CRAB")));
        assert_eq!(bytes_field("value", b"\xff\x00"), ("value_hex".to_owned(), json!("ff00")));
    }
}
