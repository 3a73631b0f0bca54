//! Failures that concern all keys of a query.

use groupcache_process::causes::causes;
use thiserror::Error;
use tokio_postgres::error::Severity;

/// Longest text that is quoted from the server.
const MAX_QUOTE_CHARS: usize = 256;

/// The first characters of codes (SQLSTATE) that concern values, such as a key that is no number.
const VALUES: &str = "22";

/// The same of codes that concern the server or the connection, not the query: connections, logins, unknown databases,
/// conflicts with replication, exhausted resources, objects in use, shutdowns and failures of the system.
const SERVER: [&str; 8] = ["08", "28", "3D", "40", "53", "55", "57", "58"];

/// The code for the name of a database that the server does not have.
const NO_SUCH_DATABASE: &str = "3D000";

/// Why no key has an answer.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Error {
    /// The server cannot be reached, refuses the login, or cannot work at present.
    #[error("{0}")]
    Unavailable(String),
    /// The connection has ended. A new one may succeed.
    #[error("{0}")]
    Disconnected(String),
    /// The query fails for every key.
    #[error("{0}")]
    Query(String),
    /// The rows have more bytes than allowed.
    #[error("the rows are larger than {0} bytes")]
    TooLarge(usize),
}

/// The failure of one execution.
pub(crate) enum Failure {
    /// The server refuses a value that one of the keys leads to.
    Value(String),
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
            Failure::Value(text) => Error::Query(text),
            Failure::Other(error) => error,
        }
    }
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        let Some(answer) = error.as_db_error() else {
            return Failure::Other(Error::Disconnected(causes(&error)));
        };
        let is_fatal = matches!(answer.parsed_severity(), Some(Severity::Fatal | Severity::Panic));
        Failure::of(answer.code().code(), answer.message(), is_fatal)
    }
}

impl Failure {
    /// The failure that the server reports with this code and message. `is_fatal`: it ends the connection.
    pub(crate) fn of(code: &str, message: &str, is_fatal: bool) -> Self {
        // Only the message: the server's details can contain rows.
        let message: String = message.chars().take(MAX_QUOTE_CHARS).collect();
        let advice =
            if code == NO_SUCH_DATABASE { "; set `database` in the entry of `databases`" } else { "" };
        let text = format!("{message} (SQLSTATE {code}){advice}");
        let class = code.get(..2).unwrap_or_default();
        if is_fatal {
            Failure::Other(Error::Disconnected(text))
        } else if class == VALUES {
            Failure::Value(text)
        } else if SERVER.contains(&class) {
            Failure::Other(Error::Unavailable(text))
        } else {
            Failure::Other(Error::Query(text))
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Other(error)
    }
}
