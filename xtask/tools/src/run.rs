//! Runs subprocesses. Errors include the command line and the tail of its output.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// How many bytes of a failed command's output an error quotes.
const QUOTED_BYTES: usize = 4096;

/// Runs a command and returns its standard output.
///
/// # Errors
/// When the command cannot start or fails; the message quotes the command and the end of its output.
pub fn output(command: &mut Command) -> Result<String> {
    let command_line = command_line(command);
    let output =
        command.stdin(Stdio::null()).output().with_context(|| format!("starting `{command_line}`"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        let ending = format!("{}\n{}", tail(&text), tail(&errors));
        bail!("`{command_line}` failed ({}): {}", output.status, ending.trim());
    }
    Ok(text)
}

/// Runs a command whose output goes to the user's terminal.
///
/// # Errors
/// When the command cannot start or fails.
pub fn inherit_output(command: &mut Command) -> Result<()> {
    inherit_terminal(command.stdin(Stdio::null()))
}

/// Runs a command whose input and output are the user's terminal.
///
/// # Errors
/// When the command cannot start or fails.
pub fn inherit_terminal(command: &mut Command) -> Result<()> {
    let command_line = command_line(command);
    let status = command.status().with_context(|| format!("starting `{command_line}`"))?;
    if !status.success() {
        bail!("`{command_line}` failed ({status}); its output is above");
    }
    Ok(())
}

/// The last lines of a log file, for an error message.
pub fn last_lines(path: &Path, count: usize) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

/// A command and its arguments as one line, for messages.
pub fn command_line(command: &Command) -> String {
    let words: Vec<_> = std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    words.join(" ")
}

fn tail(text: &str) -> &str {
    let mut start = text.len().saturating_sub(QUOTED_BYTES);
    while !text.is_char_boundary(start) {
        start += 1;
    }
    &text[start..]
}
