//! Why a call was denied.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

use crate::access::rules::Verb;

/// Why a call was denied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Denied {
    /// This node has no configuration yet; another one may have it.
    #[error("this node has not received its access rules yet")]
    NotReady,
    /// The call has no token.
    #[error("this port requires a token: send it as Authorization: Bearer TOKEN{0}")]
    Missing(SecretHint),
    /// The token is malformed.
    #[error(
        "invalid Authorization header: send exactly one, as Bearer TOKEN or with the token as the password of Basic; \
         a token has no spaces, quotes or line endings{0}"
    )]
    Malformed(SecretHint),
    /// The token is unknown.
    #[error("unknown token: the configuration does not name it, or it was replaced{0}")]
    Unknown(SecretHint),
    /// The token does not allow this request.
    #[error(
        "the token {token:?} does not allow {verb} in the group {group:?}; it allows {verb} in {allowed}"
    )]
    NotAllowed {
        /// The token's name.
        token: Box<str>,
        /// The requested operation.
        verb: Verb,
        /// The requested group.
        group: Box<str>,
        /// The groups that the token's rules name for this verb. They do not show whether the requested one exists.
        allowed: Box<str>,
    },
}

impl Denied {
    /// The label for metrics.
    pub(super) const fn reason(&self) -> &'static str {
        match self {
            Denied::NotReady => "not_ready",
            Denied::Missing(_) => "missing",
            Denied::Malformed(_) => "malformed",
            Denied::Unknown(_) => "unknown",
            Denied::NotAllowed { .. } => "not_allowed",
        }
    }

    /// Where the caller finds a valid token.
    pub(crate) fn hint(&self) -> SecretHint {
        match self {
            Denied::Missing(hint) | Denied::Malformed(hint) | Denied::Unknown(hint) => hint.clone(),
            Denied::NotReady | Denied::NotAllowed { .. } => SecretHint::default(),
        }
    }
}

/// The end of a message that names the Secret with the generated token. Empty if there is no such Secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretHint(pub(super) Option<Arc<str>>);

impl fmt::Display for SecretHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(secret) => write!(f, " (the token is GROUPCACHE_TOKEN in the Secret {secret})"),
            None => Ok(()),
        }
    }
}
