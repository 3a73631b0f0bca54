//! The commands of `groupcachectl`, as a library that the kubectl plugin also uses.
//!
//! This module is internal to the project and has no stable API.

// `println!` panics on a broken pipe, as in `groupcachectl ... | head`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod args;
mod call;
pub mod check_list;
mod describe;
mod fanout;
mod fill;
pub mod found;
pub mod inspect;
mod load;
pub mod output;
mod platform;
mod screen;
mod update;
mod writes;

use std::io::{self, ErrorKind, Write, stderr};
use std::process::ExitCode;

use crate::cli::args::{Command, SharedArgs, TOKEN_HINT};
use crate::cli::output::Outcome;
use crate::cli::screen::without_controls;
use crate::client::{FillError, SetOptions, UpdateError};
use crate::error::{GetError, LookupError, RemoveError};

/// Runs one command.
///
/// # Errors
/// Fails if the command could not run, or failed without printing its own report.
pub async fn run(shared: &SharedArgs, command: &Command) -> anyhow::Result<Outcome> {
    match command {
        Command::Get { group, key, only_if_cached, escaped } => {
            call::get(shared, group, key, *escaped, *only_if_cached).await
        }
        Command::GetMany { group, keys } => call::get_many(shared, group, keys).await,
        Command::Fill { group, key, ttl, command } => fill::fill(shared, group, key, *ttl, command).await,
        Command::Remove { group, keys, tags, prefixes, escaped, .. } if keys.is_empty() => {
            writes::remove_matching(shared, group, tags, prefixes, *escaped).await
        }
        Command::Remove { group, keys, if_match: Some(etag), .. } => {
            update::remove_if(shared, group, keys, *etag).await
        }
        Command::Remove { group, keys, source_version, if_match: None, escaped, .. } => {
            writes::remove(shared, group, keys, *escaped, *source_version).await
        }
        Command::Set { of, value, ttl, condition: Some(condition), .. } => {
            update::set_if(shared, of, value.as_deref(), *ttl, condition).await
        }
        Command::Set { of, value, ttl, source_version, content_type, tags, condition: None } => {
            let options = SetOptions { ttl: *ttl, source_version: *source_version };
            writes::set(shared, &of.group, &of.key, value.as_deref(), content_type.as_deref(), tags, options)
                .await
        }
        Command::Update(command) => update::run(shared, command).await,
        Command::Flush { group, yes } => writes::flush(shared, group, *yes).await,
        Command::Describe => describe::describe(shared).await,
        Command::Inspect(command) => inspect::run(shared, command).await,
        Command::Load(load) => load::load(shared, load).await,
    }
}

/// Converts the result of a command to an exit code. An error is printed, prefixed with `program`.
#[must_use]
pub fn exit_code(program: &str, shared: &SharedArgs, result: anyhow::Result<Outcome>) -> ExitCode {
    match result {
        Ok(Outcome::Done) => ExitCode::SUCCESS,
        Ok(Outcome::Failed) => ExitCode::FAILURE,
        Ok(Outcome::NoSuchKey) => ExitCode::from(output::NO_SUCH_KEY),
        Ok(Outcome::ConditionFailed) => ExitCode::from(output::CONDITION_FAILED),
        Ok(Outcome::NotCached) => ExitCode::from(output::NOT_CACHED),
        Err(error) if is_broken_pipe(&error) => ExitCode::from(output::BROKEN_PIPE),
        Err(error) => {
            // A message may quote a loader.
            let message = format!("{error:#}").lines().map(without_controls).collect::<Vec<_>>().join("\n");
            let hint =
                if is_about_token(&error) { TOKEN_HINT } else { shared.hint(&message).unwrap_or_default() };
            // If stderr is closed, only the exit code remains.
            let _ = writeln!(stderr(), "{program}: {message}{hint}");
            ExitCode::FAILURE
        }
    }
}

/// No token changes a Flush that the group forbids, or the refusal of a node that has no tokens.
fn is_about_token(error: &anyhow::Error) -> bool {
    let Some(GetError::NotAllowed(message)) = call_error(error) else { return false };
    message.contains("token") && !message.contains("has no tokens")
}

/// Finds the failure of a call in the error type of any command.
fn call_error(error: &anyhow::Error) -> Option<&GetError> {
    if let Some(LookupError { error, .. }) = error.downcast_ref() {
        return Some(error);
    }
    if let Some(RemoveError::Call(error)) = error.downcast_ref() {
        return Some(error);
    }
    if let Some(UpdateError::Refused(error)) = error.downcast_ref() {
        return Some(error);
    }
    if let Some(FillError::<anyhow::Error>::Get(error)) = error.downcast_ref() {
        return Some(error);
    }
    error.downcast_ref()
}

/// True if the output pipe was closed. Network errors have a different type and do not match.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}
