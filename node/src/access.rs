//! Access control for the data port: combines the configured rules with the tokens in a directory.
//!
//! A node with a token directory rejects all calls until it has the rules. Rules refer to tokens only by name, so
//! neither the ledger nor a snapshot on disk contains credentials.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use arc_swap::{ArcSwap, ArcSwapOption};
use groupcache_member::configuration::AccessPolicy;
use groupcache_tls::mounted;
use groupcache_tls::token::{MAX_BYTES, is_token};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use thiserror::Error;

use crate::access::metrics::AccessMetrics;
use crate::access::rules::{Token, Verb, allows};
use crate::access::tokens::{Digest, Tokens};
use crate::names::{group_list, shortened};

pub mod metrics;
pub mod rules;
pub mod tokens;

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

#[derive(Debug)]
struct TokenCheck {
    /// `None`: there is no configuration yet.
    policy: ArcSwapOption<AccessPolicy>,
    tokens: ArcSwap<Tokens>,
    metrics: AccessMetrics,
}

/// A caller, identified by its token. Permissions are checked per request, because a token may be revoked while a
/// stream is open.
#[derive(Clone, Copy)]
pub struct Caller(Digest);

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit the digest, which could be compared with the digests of known tokens.
        f.write_str("Caller")
    }
}

/// Why a call was denied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Denied {
    /// This node has no configuration yet; another one may have it.
    #[error("this node has not received its access rules yet")]
    NotReady,
    /// The call has no token.
    #[error("this port requires a token: send it as Authorization: Bearer TOKEN")]
    Missing,
    /// The token is malformed.
    #[error("invalid Authorization header: send exactly one, of the form Bearer TOKEN")]
    Malformed,
    /// The token is unknown.
    #[error("unknown token: the configuration does not name it, or it was replaced")]
    Unknown,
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
    const fn reason(&self) -> &'static str {
        match self {
            Denied::NotReady => "not_ready",
            Denied::Missing => "missing",
            Denied::Malformed => "malformed",
            Denied::Unknown => "unknown",
            Denied::NotAllowed { .. } => "not_allowed",
        }
    }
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

    /// Requires a token of the directory for each call. Until the rules are known, all calls are rejected.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn with_tokens(folder: &Path, metrics: AccessMetrics) -> anyhow::Result<Self> {
        let tokens = Tokens::read(folder)
            .with_context(|| format!("the folder of --token-dir {} cannot be read", folder.display()))?;
        let token_check =
            TokenCheck { policy: ArcSwapOption::empty(), tokens: ArcSwap::from_pointee(tokens), metrics };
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
        if token_check.policy.load().as_deref() != Some(&policy) {
            token_check.policy.store(Some(Arc::new(policy)));
            token_check.warn_of_unusable_rules();
        }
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
            let found = Tokens::read(folder)
                .map_err(|error| format!("cannot read the tokens; keeping the current ones: {error}"))?;
            if !found.is_same(&token_check.tokens.load()) {
                token_check.tokens.store(Arc::new(found));
                tracing::info!(folder = %folder.display(), "reloaded the tokens");
                token_check.warn_of_unusable_rules();
            }
            Ok(())
        };
        mounted::follow(folder, mounted::LOOK, reload).await;
    }

    /// Identifies the caller from the headers of a request; `None` if no token is required.
    ///
    /// # Errors
    /// If a token is required, and the headers have none that a rule names.
    pub fn identify(&self, headers: &HeaderMap) -> Result<Option<Caller>, Denied> {
        let Some(token_check) = &self.token_check else { return Ok(None) };
        token_check.count(token_check.identify(headers))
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
        let verbs = [Verb::Get, Verb::Set, Verb::Remove];
        self.token_check.as_ref().is_none_or(|check| check.permits(caller, &verbs, group))
    }

    /// Checks that the caller has a token that is still valid, if one is required.
    pub(crate) fn verify(&self, caller: Option<&Caller>) -> Result<(), Denied> {
        let Some(token_check) = &self.token_check else { return Ok(()) };
        token_check.count(token_check.verify(|| caller.copied().ok_or(Denied::Missing))).map(drop)
    }

    /// Identifies a caller by a password. While no token is required any is accepted, so that clients can start to send
    /// theirs first.
    pub(crate) fn log_in(&self, token: &[u8]) -> Result<Caller, Denied> {
        let caller = Caller(Digest::of(token.trim_ascii_start()));
        self.verify(Some(&caller)).map(|()| caller)
    }

    /// Like [`Access::identify`] and [`Access::allow`] together, but without counting a rejection.
    pub(crate) fn authorize_uncounted(
        &self,
        headers: &HeaderMap,
        verb: Verb,
        group: &str,
        main_name: impl FnOnce() -> Option<Arc<str>>,
    ) -> Result<Option<Caller>, Denied> {
        let Some(token_check) = &self.token_check else { return Ok(None) };
        let caller = token_check.identify(headers)?;
        token_check.allow(caller.as_ref(), verb, group, main_name)?;
        Ok(caller)
    }
}

impl TokenCheck {
    fn identify(&self, headers: &HeaderMap) -> Result<Option<Caller>, Denied> {
        self.verify(|| {
            let mut values = headers.get_all(AUTHORIZATION).iter();
            match (values.next(), values.next()) {
                (None, _) => Err(Denied::Missing),
                // With two headers it is ambiguous which one counts.
                (Some(_), Some(_)) => Err(Denied::Malformed),
                (Some(value), None) => {
                    Ok(Caller(Digest::of(bearer_token(value.as_bytes()).ok_or(Denied::Malformed)?)))
                }
            }
        })
    }

    /// The caller, if a rule names its token; `None` if no token is required.
    fn verify(&self, caller: impl FnOnce() -> Result<Caller, Denied>) -> Result<Option<Caller>, Denied> {
        let policy = self.policy.load();
        let rules: &[Token] = match policy.as_deref() {
            None => return Err(Denied::NotReady),
            Some(AccessPolicy::Open) => return Ok(None),
            Some(AccessPolicy::Unspecified) => &[],
            Some(AccessPolicy::Rules(rules)) => rules,
        };
        let caller = caller()?;
        let known = self.rules_of(rules, &caller).count() > 0;
        known.then_some(Some(caller)).ok_or(Denied::Unknown)
    }

    fn allow(
        &self,
        caller: Option<&Caller>,
        verb: Verb,
        group: &str,
        main_name: impl FnOnce() -> Option<Arc<str>>,
    ) -> Result<(), Denied> {
        let policy = self.policy.load();
        let rules = match policy.as_deref() {
            None => return Err(Denied::NotReady),
            Some(AccessPolicy::Open) => return Ok(()),
            Some(AccessPolicy::Unspecified) => return Err(Denied::Unknown),
            Some(AccessPolicy::Rules(rules)) => rules,
        };
        let caller = caller.ok_or(Denied::Missing)?;
        let main_name = main_name();
        // For an unknown group, only callers with access to all groups may learn that it does not exist.
        let name = main_name.as_deref().unwrap_or(group);
        let mut first_rule = None;
        let mut allowed = false;
        for rule in self.rules_of(rules, caller) {
            first_rule = first_rule.or(Some(rule));
            allowed |= allows(rule, verb, name);
        }
        match first_rule {
            Some(_) if allowed => Ok(()),
            Some(rule) => Err(Denied::NotAllowed {
                token: rule.name.as_str().into(),
                verb,
                group: shortened(group).into(),
                allowed: self.groups_of(rules, caller, verb),
            }),
            None => Err(Denied::Unknown),
        }
    }

    /// True if the caller may use one of the verbs in the group with this canonical name.
    fn permits(&self, caller: Option<&Caller>, verbs: &[Verb], group: &str) -> bool {
        let policy = self.policy.load();
        match (policy.as_deref(), caller) {
            (Some(AccessPolicy::Open), _) => true,
            (Some(AccessPolicy::Rules(rules)), Some(caller)) => {
                self.rules_of(rules, caller).any(|rule| verbs.iter().any(|verb| allows(rule, *verb, group)))
            }
            _ => false,
        }
    }

    /// Lists the groups that the caller's rules name for a verb.
    #[cold]
    fn groups_of(&self, rules: &[Token], caller: &Caller, verb: Verb) -> Box<str> {
        let mut names = Vec::new();
        for rule in self.rules_of(rules, caller).filter(|rule| rule.verbs.contains(&verb)) {
            names.extend(rule.groups.iter().flatten().map(String::as_str));
        }
        group_list(names)
    }

    /// The rules of the caller's token. Several names may have the same token.
    fn rules_of<'a>(&self, rules: &'a [Token], caller: &Caller) -> impl Iterator<Item = &'a Token> {
        let tokens = self.tokens.load_full();
        let caller = caller.0;
        rules.iter().filter(move |rule| {
            let is_equal = tokens.get(&rule.name).map(|digest| digest.equals(&caller));
            is_equal.is_some_and(bool::from)
        })
    }

    fn count<T>(&self, result: Result<T, Denied>) -> Result<T, Denied> {
        result.inspect_err(|denied| {
            self.metrics.refused.with([denied.reason()]).inc();
        })
    }

    /// Logs a warning about rules whose tokens are missing or invalid.
    fn warn_of_unusable_rules(&self) {
        let policy = self.policy.load();
        let tokens = self.tokens.load();
        match policy.as_deref() {
            None | Some(AccessPolicy::Open) => {}
            Some(AccessPolicy::Unspecified) => {
                tracing::warn!(
                    "rejecting all calls: --token-dir requires tokens, but the configuration has no access rules"
                );
            }
            Some(AccessPolicy::Rules(rules)) => {
                let missing: Vec<&str> =
                    rules.iter().map(|rule| &*rule.name).filter(|name| tokens.get(name).is_none()).collect();
                if !missing.is_empty() {
                    let missing = missing.join(", ");
                    let errors = tokens.errors().join("; ");
                    tracing::warn!(
                        missing,
                        faults = errors,
                        "these tokens are missing or invalid, so their rules have no effect"
                    );
                }
            }
        }
    }
}

/// The token of an `Authorization` header. The case of the scheme does not matter (RFC 9110, 11.1).
fn bearer_token(value: &[u8]) -> Option<&[u8]> {
    let (scheme, rest) = value.split_at_checked(6)?;
    let token = rest.trim_ascii_start();
    let is_valid = scheme.eq_ignore_ascii_case(b"bearer")
        && rest.first() == Some(&b' ')
        && token.len() <= MAX_BYTES
        && is_token(token);
    is_valid.then_some(token)
}

#[cfg(test)]
mod tests;
