//! Access control for the data port: combines the configured rules with the tokens in a directory.
//!
//! A node with a token directory rejects all calls until it has the rules. Rules refer to tokens only by name, so
//! neither the ledger nor a snapshot on disk contains credentials.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use groupcache_member::configuration::AccessPolicy;
use groupcache_proto::inspect::AnonymousCalls;
use groupcache_tls::mounted;
use http::HeaderMap;

use crate::access::authorization::Authorization;
pub use crate::access::denied::Denied;
use crate::access::metrics::AccessMetrics;
use crate::access::rules::Verb;
use crate::access::token_check::TokenCheck;
pub use crate::access::tokens::Caller;

pub mod authorization;
mod denied;
pub mod metrics;
mod permissions;
pub mod rules;
mod token_check;
mod tokens;

/// Access control for the data port. Cheap to clone; clones share state.
#[derive(Clone, Debug)]
pub struct Access {
    /// `None`: no token is required.
    token_check: Option<Arc<TokenCheck>>,
    /// Whether the node has warned that the port is open although the configuration has rules.
    has_warned: Arc<AtomicBool>,
    /// The names of the groups that no caller may flush.
    flush_forbidden: Arc<ArcSwap<Vec<String>>>,
    /// The names of the groups that no caller can use yet, because they wait for a Secret.
    pending_groups: Arc<ArcSwap<Vec<String>>>,
}

impl Access {
    /// Requires no token.
    #[must_use]
    pub fn open() -> Self {
        Access {
            token_check: None,
            has_warned: Arc::default(),
            flush_forbidden: Arc::default(),
            pending_groups: Arc::default(),
        }
    }

    /// Requires a token of the directory for each call. Until the rules are known, all calls are rejected. `secret` is
    /// the Secret from which clients get the token, if the operator has generated it.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn with_tokens(folder: &Path, secret: Option<&str>, metrics: AccessMetrics) -> anyhow::Result<Self> {
        let token_check = TokenCheck::new(folder, secret, metrics)?;
        Ok(Access { token_check: Some(Arc::new(token_check)), ..Access::open() })
    }

    /// Replaces the rules.
    pub fn set_rules(&self, policy: AccessPolicy) {
        let Some(token_check) = &self.token_check else {
            // Do not close the port: when rules are added, the nodes restart one by one with `--token-dir`.
            if matches!(policy, AccessPolicy::Rules(_)) && !self.has_warned.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    "the data port accepts every caller although the configuration has access rules, because this node was started without --token-dir"
                );
            }
            return;
        };
        token_check.set_policy(policy);
    }

    /// Replaces the names of the groups that no caller may flush.
    pub(crate) fn forbid_flush(&self, groups: Vec<String>) {
        self.flush_forbidden.store(Arc::new(groups));
    }

    /// Whether no caller may flush the group with this canonical name.
    pub(crate) fn forbids_flush(&self, group: &str) -> bool {
        self.flush_forbidden.load().iter().any(|name| name == group)
    }

    /// Replaces the names of the groups that wait for a Secret.
    pub(crate) fn set_pending_groups(&self, groups: Vec<String>) {
        self.pending_groups.store(Arc::new(groups));
    }

    /// Whether the group with this name waits for a Secret.
    pub(crate) fn is_pending(&self, group: &str) -> bool {
        self.pending_groups.load().iter().any(|name| name == group)
    }

    /// Reloads the tokens whenever the directory changes.
    pub async fn watch(self, folder: PathBuf) {
        let Some(token_check) = self.token_check else { return };
        let reload = |folder: &Path| {
            token_check.note_anonymous_calls();
            token_check.reload(folder)
        };
        mounted::follow(folder, mounted::LOOK, reload).await;
    }

    /// Whether callers need no token.
    pub(crate) fn is_open(&self) -> bool {
        self.token_check.as_ref().is_none_or(|check| check.is_open())
    }

    /// Whether a header holds one of this cache's tokens. An open port also lets other credentials pass.
    pub(crate) fn is_valid_token(&self, authorization: Authorization<'_>) -> bool {
        self.token_check.as_ref().is_some_and(|check| check.is_valid_token(authorization))
    }

    /// The calls that were served without a valid token; `None` if this node has no tokens.
    pub(crate) fn anonymous_calls(&self) -> Option<AnonymousCalls> {
        self.token_check.as_ref().map(|check| check.anonymous_calls())
    }

    /// Identifies the caller from the headers of a request; `None` if it has no token, and needs none.
    ///
    /// # Errors
    /// If a token is required, and the headers have none that a rule names.
    pub fn identify(&self, headers: &HeaderMap) -> Result<Option<Caller>, Denied> {
        let Some(token_check) = &self.token_check else { return Ok(None) };
        token_check.count(token_check.identify(Authorization::of(headers)))
    }

    /// Checks whether the caller may use `verb` in a group. `group` is the requested name, which may be an alias;
    /// `main_name` returns the group's canonical name.
    ///
    /// # Errors
    /// If the caller lacks the permission.
    pub fn allow(
        &self,
        caller: Option<&Caller>,
        verb: Verb,
        group: &str,
        main_name: impl FnOnce() -> Option<Arc<str>>,
    ) -> Result<(), Denied> {
        let Some(token_check) = &self.token_check else { return Ok(()) };
        token_check.count(token_check.allow(caller, verb, group, main_name))
    }

    /// Like [`Access::allow`], for a canonical name and without counting a rejection. Selects what a caller is shown.
    pub(crate) fn permits(&self, caller: Option<&Caller>, verb: Verb, group: &str) -> bool {
        self.token_check.as_ref().is_none_or(|check| check.permits(caller, &[verb], group))
    }

    /// Like [`Access::permits`], for at least one verb.
    pub(crate) fn permits_any(&self, caller: Option<&Caller>, group: &str) -> bool {
        self.token_check.as_ref().is_none_or(|check| check.permits(caller, &Verb::ALL, group))
    }

    /// Checks that the caller has a token that is still valid, if one is required.
    pub(crate) fn verify(&self, caller: Option<&Caller>) -> Result<(), Denied> {
        let Some(token_check) = &self.token_check else { return Ok(()) };
        token_check.count(token_check.verify(caller))
    }

    /// Identifies a caller by a password. While no token is required any is accepted, so that clients can start to send
    /// theirs first.
    pub(crate) fn log_in(&self, token: &[u8]) -> Result<Caller, Denied> {
        let caller = Caller::with(token.trim_ascii_start());
        self.verify(Some(&caller)).map(|()| caller)
    }

    /// Like [`Access::identify`] and [`Access::allow`] together, but without counting a rejection.
    pub(crate) fn authorize_uncounted(
        &self,
        authorization: Authorization<'_>,
        verb: Verb,
        group: &str,
        main_name: impl FnOnce() -> Option<Arc<str>>,
    ) -> Result<Option<Caller>, Denied> {
        let Some(token_check) = &self.token_check else { return Ok(None) };
        token_check.authorize(authorization, verb, group, main_name)
    }
}

#[cfg(test)]
mod tests;
