//! Checks the token of a call, and counts the calls without a valid one.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use arc_swap::ArcSwap;
use groupcache_member::configuration::AccessPolicy;
use groupcache_proto::inspect::AnonymousCalls;
use groupcache_tls::token::{MAX_BYTES, is_token};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::access::authorization::Authorization;
use crate::access::denied::{Denied, SecretHint};
use crate::access::metrics::AccessMetrics;
use crate::access::permissions::{Mode, Permissions, ValidToken};
use crate::access::rules::Verb;
use crate::access::tokens::{Caller, Tokens};
use crate::names::shortened;

/// The access control of a node that has a directory with tokens.
#[derive(Debug)]
pub(super) struct TokenCheck {
    /// Locked while `permissions` is replaced, so that a reload cannot bring back an earlier policy.
    inputs: Mutex<Inputs>,
    permissions: ArcSwap<Permissions>,
    hint: SecretHint,
    metrics: AccessMetrics,
    anonymous_calls: Counter,
    /// A recent value of that counter, and when it was first seen.
    noted_calls: Mutex<(u64, Instant)>,
}

#[derive(Debug)]
struct Inputs {
    /// `None`: there is no configuration yet.
    policy: Option<AccessPolicy>,
    tokens: Tokens,
}

impl TokenCheck {
    pub(super) fn new(folder: &Path, secret: Option<&str>, metrics: AccessMetrics) -> anyhow::Result<Self> {
        let tokens = Tokens::read(folder)
            .with_context(|| format!("the folder of --token-dir {} cannot be read", folder.display()))?;
        Ok(TokenCheck {
            inputs: Mutex::new(Inputs { policy: None, tokens }),
            permissions: ArcSwap::default(),
            hint: SecretHint(secret.map(Arc::from)),
            anonymous_calls: metrics.anonymous.with([]),
            metrics,
            noted_calls: Mutex::new((0, Instant::now())),
        })
    }

    pub(super) fn set_policy(&self, policy: AccessPolicy) {
        let mut inputs = self.inputs.lock();
        if inputs.policy.as_ref() != Some(&policy) {
            inputs.policy = Some(policy);
            self.apply(&inputs);
        }
    }

    pub(super) fn reload(&self, folder: &Path) -> Result<(), String> {
        let tokens = Tokens::read(folder)
            .map_err(|error| format!("cannot read the tokens; keeping the current ones: {error}"))?;
        let mut inputs = self.inputs.lock();
        if inputs.tokens != tokens {
            inputs.tokens = tokens;
            tracing::info!(folder = %folder.display(), "reloaded the tokens");
            self.apply(&inputs);
        }
        Ok(())
    }

    fn apply(&self, Inputs { policy, tokens }: &Inputs) {
        self.permissions.store(Arc::new(Permissions::new(policy.as_ref(), tokens)));
        match policy {
            None | Some(AccessPolicy::Open) => {}
            Some(AccessPolicy::Unspecified) => {
                tracing::warn!(
                    "rejecting all calls: --token-dir requires tokens, but the configuration has no access rules"
                );
            }
            // The second token of the generated Secret exists only during a rotation.
            Some(_) if self.hint.0.is_some() && !tokens.by_name.is_empty() && tokens.errors.is_empty() => {}
            Some(AccessPolicy::Rules(rules)) => {
                let names = rules.iter().map(|rule| &*rule.name);
                let missing: Vec<&str> = names.filter(|name| !tokens.by_name.contains_key(*name)).collect();
                if !missing.is_empty() {
                    tracing::warn!(
                        missing = missing.join(", "),
                        found = ?tokens,
                        faults = tokens.errors.join("; "),
                        "these tokens are missing or invalid, so their rules have no effect"
                    );
                }
            }
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.permissions.load().mode == Mode::Open
    }

    pub(super) fn is_valid_token(&self, authorization: Authorization<'_>) -> bool {
        authorization.token().is_some_and(|text| self.permissions.load().with_text(&text).is_some())
    }

    pub(super) fn identify(&self, authorization: Authorization<'_>) -> Result<Option<Caller>, Denied> {
        let permissions = self.permissions.load();
        match authorization.token().and_then(|text| permissions.with_text(&text)) {
            Some(token) => Ok(Some(token.caller)),
            None => self.identify_without_valid_token(permissions.mode, authorization),
        }
    }

    /// [`Self::identify`] and [`Self::allow`] with one lookup.
    pub(super) fn authorize(
        &self,
        authorization: Authorization<'_>,
        verb: Verb,
        group: &str,
        main_name: impl FnOnce() -> Option<Arc<str>>,
    ) -> Result<Option<Caller>, Denied> {
        let permissions = self.permissions.load();
        if let Some(text) = authorization.token()
            && let Some(token) = permissions.with_text(&text)
        {
            if !token.is_unrestricted {
                check_rules(token, verb, group, main_name().as_deref())?;
            }
            return Ok(Some(token.caller));
        }
        self.identify_without_valid_token(permissions.mode, authorization)
    }

    /// On an open port, a caller keeps a token that is not valid, because it may become so while a stream is open.
    fn identify_without_valid_token(
        &self,
        mode: Mode,
        authorization: Authorization<'_>,
    ) -> Result<Option<Caller>, Denied> {
        if matches!(authorization, Authorization::Absent) {
            return self.admit_anonymous(mode, Denied::Missing).map(|()| None);
        }
        match authorization.token().filter(|text| text.len() <= MAX_BYTES && is_token(text)) {
            Some(text) => self.admit_anonymous(mode, Denied::Unknown).map(|()| Some(Caller::with(&text))),
            None => self.admit_anonymous(mode, Denied::Malformed).map(|()| None),
        }
    }

    pub(super) fn verify(&self, caller: Option<&Caller>) -> Result<(), Denied> {
        self.token_of(&self.permissions.load(), caller).map(drop)
    }

    pub(super) fn allow(
        &self,
        caller: Option<&Caller>,
        verb: Verb,
        group: &str,
        main_name: impl FnOnce() -> Option<Arc<str>>,
    ) -> Result<(), Denied> {
        match self.token_of(&self.permissions.load(), caller)? {
            Some(token) if !token.is_unrestricted => check_rules(token, verb, group, main_name().as_deref()),
            _ => Ok(()),
        }
    }

    /// The caller's token; `None` if it has no valid one, and needs none.
    fn token_of<'a>(
        &self,
        permissions: &'a Permissions,
        caller: Option<&Caller>,
    ) -> Result<Option<&'a ValidToken>, Denied> {
        let Some(caller) = caller else {
            return self.admit_anonymous(permissions.mode, Denied::Missing).map(|()| None);
        };
        match permissions.of(caller) {
            None => self.admit_anonymous(permissions.mode, Denied::Unknown).map(|()| None),
            token => Ok(token),
        }
    }

    /// Decides about a call without a valid token. `denial` is the error of a closed port.
    fn admit_anonymous(&self, mode: Mode, denial: fn(SecretHint) -> Denied) -> Result<(), Denied> {
        match mode {
            Mode::NotReady => Err(Denied::NotReady),
            Mode::Closed => Err(denial(self.hint.clone())),
            Mode::Open => {
                self.anonymous_calls.inc();
                Ok(())
            }
        }
    }

    /// True if the caller may use one of the verbs in the group with this canonical name.
    pub(super) fn permits(&self, caller: Option<&Caller>, verbs: &[Verb], group: &str) -> bool {
        let permissions = self.permissions.load();
        let token = caller.and_then(|caller| permissions.of(caller));
        permissions.mode == Mode::Open
            || token.is_some_and(|token| verbs.iter().any(|verb| token.allows(*verb, group)))
    }

    /// Counts a rejection.
    pub(super) fn count<T>(&self, result: Result<T, Denied>) -> Result<T, Denied> {
        if let Err(denied) = &result {
            self.metrics.refused.with([denied.reason()]).inc();
        }
        result
    }

    /// Records the time if there have been further anonymous calls. Otherwise each hit would have to read the clock.
    pub(super) fn note_anonymous_calls(&self) {
        let count = self.anonymous_calls.get();
        let mut seen = self.noted_calls.lock();
        if seen.0 != count {
            *seen = (count, Instant::now());
        }
    }

    pub(super) fn anonymous_calls(&self) -> AnonymousCalls {
        self.note_anonymous_calls();
        let (count, seen) = *self.noted_calls.lock();
        let age_ms = u64::try_from(seen.elapsed().as_millis()).unwrap_or(u64::MAX);
        AnonymousCalls { allowed: self.is_open(), count, age_ms }
    }
}

/// `main_name` is the canonical name of the requested group, if that exists.
fn check_rules(token: &ValidToken, verb: Verb, group: &str, main_name: Option<&str>) -> Result<(), Denied> {
    // For an unknown group, only callers with access to all groups may learn that it does not exist.
    if token.allows(verb, main_name.unwrap_or(group)) {
        return Ok(());
    }
    Err(Denied::NotAllowed {
        token: token.name().into(),
        verb,
        group: shortened(group).into(),
        allowed: token.groups(verb),
    })
}
