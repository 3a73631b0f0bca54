//! Reads a token and the nodes' certificate from the cluster's Secrets, unless they are given on the command line.

use anyhow::{Context, ensure};
use groupcache_client::tls::Tls;
use groupcache_client::token::Token;
use groupcache_crds::conditions::CLIENTS_RESTRICTED;
use groupcache_crds::{CacheCluster, clients};
use groupcache_settings::access::{Access, Token as Rule, Verb};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt};

use crate::api::plain;
use crate::args::Args;

/// Adds to the arguments what the cluster's data port requires.
pub(crate) async fn add(client: &Client, cluster: &CacheCluster, args: &mut Args) -> anyhow::Result<()> {
    if args.shared.token_file.is_none() {
        match token(client, cluster, args).await {
            Ok(token) => args.shared.found.token = Some(token),
            Err(error) if requires_token(cluster) && Token::from_environment()?.is_none() => {
                return Err(error);
            }
            // The command then sends the token of the environment, if there is one.
            Err(_) => {}
        }
    }
    let Some(tls) = &cluster.spec.tls.data else { return Ok(()) };
    if args.shared.ca_file.is_some() || args.shared.server_name.is_some() {
        let service = format!("{}.{}.svc", cluster.name_any(), client.default_namespace());
        args.shared.server_name.get_or_insert(service);
        return Ok(());
    }
    let pinned = pinned_certificate(client, &tls.secret_name).await.with_context(|| {
        format!("no certificate from the Secret {}; pass its CA with --ca-file", tls.secret_name)
    })?;
    args.shared.found.tls = Some(pinned);
    Ok(())
}

fn requires_token(cluster: &CacheCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    cluster.spec.access.is_some()
        || conditions.any(|one| one.type_ == CLIENTS_RESTRICTED && one.reason == "TokensRequired")
}

async fn token(client: &Client, cluster: &CacheCluster, args: &Args) -> anyhow::Result<Token> {
    let advice = |secret: &str| {
        format!("no token from the Secret {secret}; give one with GROUPCACHE_TOKEN or --token-file")
    };
    let Some(access) = &cluster.spec.access else {
        let secret = clients::secret_name(&cluster.name_any());
        return generated_token(client, cluster, &secret).await.with_context(|| advice(&secret));
    };
    let group = args.group.as_ref().map(|name| group_name(cluster, name));
    listed_token(client, access, args.verbs(), group).await.with_context(|| advice(&access.secret_name))
}

async fn generated_token(client: &Client, cluster: &CacheCluster, name: &str) -> anyhow::Result<Token> {
    let secret = read(client, name).await?;
    let is_owned =
        secret.owner_references().iter().any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref());
    ensure!(is_owned, "it does not belong to this CacheCluster");
    let data = secret.data.unwrap_or_default();
    let token = data.get(clients::TOKEN_KEY).with_context(|| format!("it has no {}", clients::TOKEN_KEY))?;
    Ok(Token::new(&String::from_utf8_lossy(&token.0))?)
}

/// Access rules use group names, but the command may use an alias.
fn group_name<'a>(cluster: &'a CacheCluster, name: &'a String) -> &'a String {
    let aliased = cluster.spec.groups.iter().find(|group| group.aliases.contains(name));
    aliased.map_or(name, |group| &group.name)
}

async fn listed_token(
    client: &Client,
    access: &Access,
    verbs: &[Verb],
    group: Option<&String>,
) -> anyhow::Result<Token> {
    let tokens = read(client, &access.secret_name).await?.data.unwrap_or_default();
    let rules = access.tokens.iter().filter(|rule| tokens.contains_key(&rule.name));
    let rule = choose(rules, verbs, group).context("it has none of the tokens of spec.access")?;
    Ok(Token::new(&String::from_utf8_lossy(&tokens[&rule.name].0))?)
}

/// Pins the certificate, because such Secrets often lack the CA, and the certificate's names are unknown.
async fn pinned_certificate(client: &Client, secret: &str) -> anyhow::Result<Tls> {
    let files = read(client, secret).await?.data.unwrap_or_default();
    Ok(Tls::pinned(&files.get("tls.crt").context("it has no tls.crt")?.0)?)
}

async fn read(client: &Client, name: &str) -> anyhow::Result<Secret> {
    Api::default_namespaced(client.clone()).get(name).await.map_err(plain)
}

/// Picks the least privileged token that covers the most of what the command needs. If none covers everything, the
/// node's error says what is missing.
fn choose<'a>(
    rules: impl Iterator<Item = &'a Rule>,
    verbs: &[Verb],
    group: Option<&String>,
) -> Option<&'a Rule> {
    rules.min_by_key(|rule| {
        let lacks_verbs = verbs.iter().any(|verb| !rule.verbs.contains(verb));
        let lacks_groups = match (&rule.groups, group) {
            (None, _) => 0,
            (Some(groups), Some(group)) => usize::from(!groups.contains(group)),
            (Some(groups), None) => usize::MAX - groups.len(),
        };
        (lacks_verbs, lacks_groups, rule.verbs.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_weakest_token_that_suffices_is_chosen() {
        let rule = |name: &str, groups: Option<&str>, verbs: &[Verb]| Rule {
            name: name.to_owned(),
            groups: groups.map(|group| vec![group.to_owned()]),
            verbs: verbs.to_vec(),
        };
        let rules = [
            rule("all", None, &[Verb::Get, Verb::Set, Verb::Remove]),
            rule("reads-users", Some("users"), &[Verb::Get]),
            rule("removes", None, &[Verb::Remove]),
        ];
        let chosen = |verb, group: Option<&str>| {
            &*choose(rules.iter(), &[verb], group.map(str::to_owned).as_ref()).unwrap().name
        };
        assert_eq!(chosen(Verb::Get, Some("users")), "reads-users");
        assert_eq!([Some("orders"), None].map(|group| chosen(Verb::Get, group)), ["all"; 2]);
        assert_eq!(chosen(Verb::Remove, Some("users")), "removes");
    }
}
