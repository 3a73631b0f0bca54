//! Bearer tokens, which are fixed, reloaded from a file, or taken from the environment.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::Instant;
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};

/// How often the file is reloaded. It is short enough to pick up a rotated token as soon as the nodes accept it.
const REREAD_EVERY: Duration = Duration::from_secs(1);

const VARIABLE: &str = "GROUPCACHE_TOKEN";

/// A bearer token. Cheap to clone.
#[derive(Clone)]
pub struct Token {
    file: Option<PathBuf>,
    last: Arc<Mutex<(Instant, MetadataValue<Ascii>)>>,
}

/// An error creating a [`Token`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TokenError {
    /// The file cannot be read.
    #[error("cannot read token file {file}: {why}", file = file.display())]
    File {
        /// The path of the file.
        file: PathBuf,
        /// The I/O error message.
        why: String,
    },
    /// The token is empty, or contains spaces or characters other than printable ASCII. The error does not include the
    /// token.
    #[error("invalid token: must be non-empty printable ASCII without spaces")]
    Malformed,
}

/// The environment variable `GROUPCACHE_TOKEN` does not contain a valid token. The error does not include its value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid token in the environment variable {VARIABLE}: must be printable ASCII without spaces")]
#[non_exhaustive]
pub struct TokenVariableError;

impl Token {
    /// Creates a fixed token. Trailing whitespace is ignored.
    ///
    /// # Errors
    /// Returns [`TokenError::Malformed`] if `text` is not a valid token.
    pub fn new(text: &str) -> Result<Self, TokenError> {
        Ok(Token { file: None, last: Arc::new(Mutex::new((Instant::now(), header(text)?))) })
    }

    /// Reads the token from a file, and reloads it every second while in use so that it can be rotated.
    ///
    /// # Errors
    /// Fails if the file is unreadable or does not contain a valid token. If a later reload fails, the previous token
    /// stays in use.
    pub fn file(path: impl Into<PathBuf>) -> Result<Self, TokenError> {
        let path = path.into();
        let first = (Instant::now(), read(&path)?);
        Ok(Token { file: Some(path), last: Arc::new(Mutex::new(first)) })
    }

    /// Reads the environment variable `GROUPCACHE_TOKEN`, as a client does if it is given no token. Returns `None` if
    /// the variable is unset or empty. Surrounding whitespace is ignored.
    ///
    /// # Errors
    /// Fails if the value is not a valid token.
    pub fn from_environment() -> Result<Option<Self>, TokenVariableError> {
        let value = std::env::var_os(VARIABLE).unwrap_or_default();
        let text = value.to_str().ok_or(TokenVariableError)?.trim();
        if text.is_empty() {
            return Ok(None);
        }
        Token::new(text).map(Some).map_err(|_| TokenVariableError)
    }

    /// Sets the `authorization` header of `request` to this token.
    pub fn put_on<T>(&self, request: &mut Request<T>) {
        request.metadata_mut().insert("authorization", self.header());
    }

    /// The value of the `authorization` header.
    pub(crate) fn header(&self) -> MetadataValue<Ascii> {
        let mut last = self.last.lock();
        if let Some(path) = &self.file
            && last.0.elapsed() >= REREAD_EVERY
        {
            last.0 = Instant::now();
            match read(path) {
                Ok(read) => last.1 = read,
                Err(error) => tracing::warn!(%error, "failed to reload the token; keeping the previous one"),
            }
        }
        last.1.clone()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Never print the token itself.
        f.debug_struct("Token").field("file", &self.file).finish_non_exhaustive()
    }
}

fn read(path: &Path) -> Result<MetadataValue<Ascii>, TokenError> {
    let failed = |error: std::io::Error| TokenError::File { file: path.to_owned(), why: error.to_string() };
    // Editors on Windows add a byte order mark.
    header(std::fs::read_to_string(path).map_err(failed)?.trim_start_matches('\u{feff}'))
}

fn header(text: &str) -> Result<MetadataValue<Ascii>, TokenError> {
    let text = text.trim_end();
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(TokenError::Malformed);
    }
    let mut header: MetadataValue<Ascii> =
        format!("Bearer {text}").parse().map_err(|_| TokenError::Malformed)?;
    // Keep the token out of logged headers.
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_changed_file_is_read_again_and_an_unreadable_one_is_ignored() {
        let path = std::env::temp_dir().join(format!("groupcache-token-{}", std::process::id()));
        std::fs::write(&path, "\u{feff}first\r\n").unwrap();
        let token = Token::file(&path).unwrap();
        assert_eq!(token.header(), "Bearer first");
        std::fs::write(&path, "second").unwrap();
        assert_eq!(token.header(), "Bearer first");
        tokio::time::advance(REREAD_EVERY).await;
        assert_eq!(token.header(), "Bearer second");
        std::fs::remove_file(&path).unwrap();
        tokio::time::advance(REREAD_EVERY).await;
        assert_eq!(token.header(), "Bearer second");
        assert!(!format!("{token:?}").contains("second"));
        assert!(matches!(Token::file(&path), Err(TokenError::File { .. })));
    }

    #[test]
    fn an_invalid_token_is_rejected_and_not_included_in_the_error() {
        for text in ["", " \n", "two words", "line\nbreak", "\u{0}", "\u{1F980}"] {
            assert_eq!(Token::new(text).unwrap_err(), TokenError::Malformed);
        }
    }
}
