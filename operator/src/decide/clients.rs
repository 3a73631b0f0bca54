//! Decides which tokens the nodes accept: those of `spec.access`, the generated one, or any client. Pure.

use groupcache_control::ledger::Ledger;
use groupcache_crds::CacheCluster;
use groupcache_crds::clients::{AnonymousClients, SECOND_TOKEN_KEY, TOKEN_KEY};
use groupcache_settings::access::{Access, MAX_TOKENS, Token};

use crate::decide::plan::mounts::TokenSecret;
use crate::names;
use crate::observe::pods::PodFacts;

/// The state of the Secret with the generated token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClientSecret {
    /// It has a token, or the cluster needs none.
    #[default]
    Usable,
    /// A user has replaced the token with something that is none. Holds the message.
    Invalid(String),
    /// Another Secret has its name. Holds the message.
    Foreign(String),
}

/// Whether the spec lets clients in without a token. The cluster must have the platform's defaults filled in.
#[must_use]
pub fn allows_anonymous(cluster: &CacheCluster) -> bool {
    cluster.spec.access.is_none() && cluster.spec.anonymous_clients == Some(AnonymousClients::Allowed)
}

/// Whether the nodes have been told to serve clients without a token.
#[must_use]
pub fn is_open(ledger: &Ledger) -> bool {
    ledger.configuration.access.as_ref().is_some_and(|access| access.open)
}

/// The rules for the nodes; `None` lets every client in. The cluster must have the platform's defaults filled in.
#[must_use]
pub fn access(
    cluster: &CacheCluster,
    secret: &ClientSecret,
    pods: &[PodFacts],
    ledger: Option<&Ledger>,
) -> Option<Access> {
    if allows_anonymous(cluster) {
        return None;
    }
    let Some(mut access) = cluster.spec.access.clone() else {
        // Running pods mount whichever Secret has the name.
        let tokens = if matches!(secret, ClientSecret::Foreign(_)) { Vec::new() } else { generated_rules() };
        return Some(Access { secret_name: names::client_secret(cluster), tokens });
    };
    // Pods from before `spec.access` was set do not have its tokens. Until they are replaced, they go on serving the
    // clients that they have served.
    if pods.iter().any(|pod| matches!(pod.tokens, Some(TokenSecret::Generated(_)))) {
        if ledger.is_some_and(is_open) {
            return None;
        }
        for rule in generated_rules() {
            if access.tokens.len() < MAX_TOKENS && access.tokens.iter().all(|own| own.name != rule.name) {
                access.tokens.push(rule);
            }
        }
    }
    Some(access)
}

fn generated_rules() -> Vec<Token> {
    [TOKEN_KEY, SECOND_TOKEN_KEY].map(str::to_owned).map(Token::with_full_access).into()
}
