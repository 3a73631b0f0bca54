//! Runs a command to completion and captures its output.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// The output of a program.
#[derive(Debug)]
pub struct ProgramOutput {
    /// Whether its exit code was 0.
    pub success: bool,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

/// Runs a program, whether it succeeds or not.
///
/// # Errors
/// When it cannot be started.
pub fn run(command: &mut Command, input: Option<&str>) -> Result<ProgramOutput> {
    let command_line = command_line(command);
    command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() });
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("could not start `{command_line}`"))?;
    if let (Some(input), Some(mut pipe)) = (input, child.stdin.take()) {
        // A program that does not read all of its input reports the reason itself.
        pipe.write_all(input.as_bytes()).ok();
    }
    let output = child.wait_with_output().with_context(|| format!("waiting for `{command_line}`"))?;
    Ok(ProgramOutput {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

/// Runs a program that must succeed; returns its standard output.
///
/// # Errors
/// When it fails; the error quotes the command and its output.
pub fn output(command: &mut Command, input: Option<&str>) -> Result<String> {
    let output = run(command, input)?;
    if !output.success {
        bail!("`{}` failed: {}{}", command_line(command), output.stdout, output.stderr);
    }
    Ok(output.stdout)
}

fn command_line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}
