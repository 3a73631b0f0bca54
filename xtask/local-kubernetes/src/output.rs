//! The output formats of commands.

use clap::ValueEnum;

/// The values of `--output`.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text
    Text,
    /// One JSON document
    Json,
}
