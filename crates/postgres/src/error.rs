//! Errors that affect all keys of a query.

use std::io;

use groupcache_process::causes::{causes, find_cause};
use thiserror::Error;
use tokio_postgres::error::Severity;

use crate::password_guard::CleartextRefused;

/// The maximum length of a quoted server message.
const MAX_QUOTE_CHARS: usize = 256;

/// The SQLSTATE class of data exceptions, such as a key that is not a number.
const VALUES: &str = "22";

/// The SQLSTATE classes that concern the server or connection rather than the query: connection, authorization, unknown
/// database, replication conflict, insufficient resources, object in use, shutdown and system errors.
const SERVER: [&str; 8] = ["08", "28", "3D", "40", "53", "55", "57", "58"];

/// The SQLSTATE for an unknown database.
const NO_SUCH_DATABASE: &str = "3D000";

/// The SQLSTATE for a login that `pg_hba.conf` or the role does not allow.
const NOT_AUTHORIZED: &str = "28000";

/// The SQLSTATE for a lock timeout.
const LOCK_NOT_AVAILABLE: &str = "55P03";

/// The SQLSTATE for a protocol violation, and the server's function that reports a wrong number of parameters with it.
const WRONG_PARAMETERS: (&str, Option<&str>) = ("08P01", Some("exec_bind_message"));

/// An error that fails the entire query.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Error {
    /// The server is unreachable, rejects the login, or is temporarily unavailable.
    #[error("{0}")]
    Unavailable(String),
    /// The connection has ended. A new one may succeed.
    #[error("{0}")]
    Disconnected(String),
    /// The query fails for every key.
    #[error("{0}")]
    Query(String),
    /// A statement has waited too long for a lock.
    #[error("a table is locked, for example by a migration")]
    Locked,
    /// The rows exceed the size limit.
    #[error("the rows are larger than {0} bytes")]
    TooLarge(usize),
}

/// The failure of one execution.
#[derive(Clone)]
pub(crate) enum Failure {
    /// The server rejected a value derived from one of the keys.
    Value(String),
    /// The statement has more parameters than were sent.
    Parameters(String),
    /// Everything else.
    Other(Error),
}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Self {
        Failure::from(error).into()
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Value(text) | Failure::Parameters(text) => Error::Query(text),
            Failure::Other(error) => error,
        }
    }
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        let cause = find_cause(&error).and_then(io::Error::get_ref);
        if let Some(refusal) = cause.filter(|cause| cause.is::<CleartextRefused>()) {
            return Failure::Other(Error::Disconnected(refusal.to_string()));
        }
        let Some(answer) = error.as_db_error() else {
            return Failure::Other(Error::Disconnected(causes(&error)));
        };
        if (answer.code().code(), answer.routine()) == WRONG_PARAMETERS {
            return Failure::Parameters(answer.message().to_owned());
        }
        let is_fatal = matches!(answer.parsed_severity(), Some(Severity::Fatal | Severity::Panic));
        Failure::of(answer.code().code(), answer.message(), is_fatal)
    }
}

impl Failure {
    /// Classifies a server error. `is_fatal` means that it closes the connection.
    pub(crate) fn of(code: &str, message: &str, is_fatal: bool) -> Self {
        // Only the message: the server's details can contain rows.
        let message: String = message.chars().take(MAX_QUOTE_CHARS).collect();
        let text = format!("{message} (SQLSTATE {code}){}", advice(code, &message));
        let class = code.get(..2).unwrap_or_default();
        if is_fatal {
            Failure::Other(Error::Disconnected(text))
        } else if code == LOCK_NOT_AVAILABLE {
            Failure::Other(Error::Locked)
        } else if class == VALUES {
            Failure::Value(text)
        } else if SERVER.contains(&class) {
            Failure::Other(Error::Unavailable(text))
        } else {
            Failure::Other(Error::Query(text))
        }
    }
}

/// The remedy for a server error, if the settings of the cache have one.
fn advice(code: &str, message: &str) -> &'static str {
    match code {
        NO_SUCH_DATABASE => "; set `database` in the entry of `databases`",
        // A server can offer TLS, and still admit a role only without it.
        NOT_AUTHORIZED if message.contains("SSL") || message.contains("certificate") => {
            "; allow the login in pg_hba.conf, or turn TLS off with sslmode=disable in `url`"
        }
        _ => "",
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Other(error)
    }
}
