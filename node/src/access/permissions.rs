//! What each token may do: the rules joined with the tokens, so that a call needs one lookup.

use std::fmt;

use constant_time_eq::constant_time_eq;
use groupcache_member::configuration::AccessPolicy;

use crate::access::rules::{Token, Verb, allows};
use crate::access::tokens::{Caller, Tokens};
use crate::names::group_list;

/// Whom the port serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    /// Nobody, because there is no configuration yet.
    #[default]
    NotReady,
    /// Everyone.
    Open,
    /// The callers with a valid token.
    Closed,
}

/// The valid tokens.
#[derive(Debug, Default)]
pub(super) struct Permissions {
    pub(super) mode: Mode,
    valid: Vec<ValidToken>,
}

/// A token with its rules. Several names may have the same token.
pub(super) struct ValidToken {
    text: Box<[u8]>,
    pub(super) caller: Caller,
    rules: Vec<Token>,
    /// It may use every verb in every group, so that a call need not look up its group.
    pub(super) is_unrestricted: bool,
}

impl Permissions {
    pub(super) fn new(policy: Option<&AccessPolicy>, tokens: &Tokens) -> Self {
        let (mode, rules) = match policy {
            None => (Mode::NotReady, Vec::new()),
            Some(AccessPolicy::Unspecified) => (Mode::Closed, Vec::new()),
            Some(AccessPolicy::Rules(rules)) => (Mode::Closed, rules.clone()),
            // The tokens are still told from others, to count the calls that a closed port would refuse.
            Some(AccessPolicy::Open) => {
                (Mode::Open, tokens.by_name.keys().cloned().map(Token::with_full_access).collect())
            }
        };
        let mut valid: Vec<ValidToken> = Vec::new();
        for rule in rules {
            let Some(text) = tokens.by_name.get(&rule.name) else { continue };
            let is_unrestricted =
                rule.groups.is_none() && Verb::ALL.iter().all(|verb| rule.verbs.contains(verb));
            if let Some(known) = valid.iter_mut().find(|known| known.text == *text) {
                known.rules.push(rule);
                known.is_unrestricted |= is_unrestricted;
            } else {
                let caller = Caller::with(text);
                valid.push(ValidToken { text: text.clone(), caller, rules: vec![rule], is_unrestricted });
            }
        }
        Permissions { mode, valid }
    }

    /// Compares the text, because its digest would cost as much as the rest of a hit.
    pub(super) fn with_text(&self, text: &[u8]) -> Option<&ValidToken> {
        self.valid.iter().find(|token| constant_time_eq(&token.text, text))
    }

    pub(super) fn of(&self, caller: &Caller) -> Option<&ValidToken> {
        self.valid.iter().find(|token| token.caller == *caller)
    }
}

impl ValidToken {
    /// Whether it may use `verb` in the group with this canonical name.
    pub(super) fn allows(&self, verb: Verb, group: &str) -> bool {
        self.rules.iter().any(|rule| allows(rule, verb, group))
    }

    /// Its first name.
    pub(super) fn name(&self) -> &str {
        &self.rules[0].name
    }

    /// Lists the groups that its rules name for a verb.
    pub(super) fn groups(&self, verb: Verb) -> Box<str> {
        let mut names = Vec::new();
        for rule in self.rules.iter().filter(|rule| rule.verbs.contains(&verb)) {
            names.extend(rule.groups.iter().flatten().map(String::as_str));
        }
        group_list(names)
    }
}

impl fmt::Debug for ValidToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
