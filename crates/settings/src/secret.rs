//! References to the Secrets that databases and loaders need. Settings contain only names, never secret values.

use crate::validation::{ValidationErrors, is_plain};

/// Maximum length of a Secret name, in bytes. Name and key are joined into a key of the operator's own Secret, which is
/// limited to 253 characters.
pub const MAX_NAME_BYTES: usize = 189;
/// See [`MAX_NAME_BYTES`].
pub const MAX_KEY_BYTES: usize = 63;

/// A reference from one field to keys of a Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretUse<'a> {
    /// The path of the field, such as `databases[shop].secretName`.
    pub field: String,
    /// The name of the Secret.
    pub secret: &'a str,
    /// The keys of the values.
    pub keys: Vec<&'a str>,
    /// What the values must be.
    pub kind: SecretKind,
}

/// What the values of a Secret are used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretKind {
    /// A database username and password.
    Login,
    /// A header, or a token in one.
    Header,
    /// A certificate and its key.
    Certificate,
    /// The connection URL of a database.
    DatabaseUrl,
    /// The certificates that a database's server is verified with.
    Authorities,
}

impl SecretUse<'_> {
    /// The names of the files that nodes read the values from.
    pub fn files(&self) -> impl Iterator<Item = String> {
        self.keys.iter().map(|key| file_name(self.secret, key))
    }
}

/// The name of the file that holds one Secret value. Secret names cannot contain `_`, so file names never collide.
#[must_use]
pub fn file_name(secret: &str, key: &str) -> String {
    format!("{secret}_{key}")
}

/// Validates a Secret name. Nodes use it as part of a file name.
pub(crate) fn check_name(path: &str, name: &str, errors: &mut ValidationErrors) {
    let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'-' | b'.');
    let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len())
        && !name.starts_with(['-', '.'])
        && name.bytes().all(is_allowed);
    errors.require(is_valid, || {
        format!("{path} must be the name of a Secret: 1 to {MAX_NAME_BYTES} of [a-z0-9.-]")
    });
}

/// Validates a Secret key.
pub(crate) fn check_key(path: &str, key: &str, errors: &mut ValidationErrors) {
    errors.require((1..=MAX_KEY_BYTES).contains(&key.len()) && is_plain(key), || {
        format!("{path} must be the key of a Secret: 1 to {MAX_KEY_BYTES} of [A-Za-z0-9._-]")
    });
}
