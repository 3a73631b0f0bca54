//! Converts the access rules of a spec to the wire format, and back. Rules carry token names, never the tokens.

use groupcache_proto::cluster;
use groupcache_settings::access::{Access, Token, Verb};

/// Converts the rules for nodes. A spec without rules is sent as explicitly open; otherwise a port that requires tokens
/// would reject every caller.
pub(super) fn rules(access: Option<&Access>) -> cluster::Access {
    let tokens = access.into_iter().flat_map(|access| &access.tokens);
    cluster::Access { open: access.is_none(), tokens: tokens.map(rule).collect() }
}

/// Converts the rules back; `None` if the port is open.
pub(super) fn settings(wire: &cluster::Access) -> Result<Option<Access>, Vec<String>> {
    if wire.open {
        return if wire.tokens.is_empty() {
            Ok(None)
        } else {
            Err(vec!["access: it must not be open and have tokens at the same time".to_owned()])
        };
    }
    let tokens = wire.tokens.iter().map(token).collect::<Result<_, String>>().map_err(|error| vec![error])?;
    Ok(Some(Access { secret_name: String::new(), tokens }))
}

fn rule(token: &Token) -> cluster::TokenRule {
    let verb = |verb: &Verb| match verb {
        Verb::Get => cluster::Verb::Get.into(),
        Verb::Set => cluster::Verb::Set.into(),
        Verb::Remove => cluster::Verb::Remove.into(),
    };
    cluster::TokenRule {
        name: token.name.clone(),
        groups: token.groups.clone().unwrap_or_default(),
        verbs: token.verbs.iter().map(verb).collect(),
    }
}

fn token(rule: &cluster::TokenRule) -> Result<Token, String> {
    let verb = |verb: &i32| match cluster::Verb::try_from(*verb) {
        Ok(cluster::Verb::Get) => Ok(Verb::Get),
        Ok(cluster::Verb::Set) => Ok(Verb::Set),
        Ok(cluster::Verb::Remove) => Ok(Verb::Remove),
        Ok(cluster::Verb::Unspecified) | Err(_) => {
            Err(format!("access.tokens[{:.63}] has the unknown verb {verb}", rule.name.escape_debug()))
        }
    };
    Ok(Token {
        name: rule.name.clone(),
        groups: (!rule.groups.is_empty()).then(|| rule.groups.clone()),
        verbs: rule.verbs.iter().map(verb).collect::<Result<_, _>>()?,
    })
}
