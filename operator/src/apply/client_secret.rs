//! Writes the Secret from which applications get the generated token and the addresses of a cluster.

use groupcache_crds::CacheCluster;
use groupcache_crds::clients::{ADDRESS_KEY, REDIS_URL_KEY, TOKEN_KEY};
use groupcache_tls::token;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Client;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rand::distr::{Alphanumeric, SampleString};

use crate::certificates::secrets::put;
use crate::decide::clients::ClientSecret;
use crate::{names, ownership};

/// 190 random bits. Only letters and digits, which need no escaping in a URL, a shell or a properties file.
const TOKEN_LENGTH: usize = 32;

/// Generates the token if there is none, and updates the addresses. Other keys stay. A cluster with `spec.access` gets
/// no such Secret.
///
/// # Errors
/// If the API server does not respond, or on a write conflict.
pub async fn update(client: &Client, cluster: &CacheCluster) -> kube::Result<ClientSecret> {
    let api = names::api::<Secret>(client, cluster);
    let name = names::client_secret(cluster);
    if cluster.spec.access.is_some() {
        return Ok(ClientSecret::Usable);
    }
    let present = api.get_opt(&name).await?;
    if let Some(why) =
        present.as_ref().and_then(|present| ownership::foreign_reason(&present.metadata, cluster))
    {
        return Ok(ClientSecret::Foreign(format!("the Secret {name}, for the clients' token, {why}")));
    }
    let mut data = present.as_ref().and_then(|present| present.data.clone()).unwrap_or_default();
    let stored = data.entry(TOKEN_KEY.to_owned()).or_insert_with(new_token).clone();
    let token = match token::of(&stored.0) {
        Ok(token) => token,
        Err(why) => {
            return Ok(ClientSecret::Invalid(format!(
                "the Secret {name} has no valid token in {TOKEN_KEY} ({why}); remove that key to get a new one"
            )));
        }
    };
    data.insert(ADDRESS_KEY.to_owned(), ByteString(address(cluster).into_bytes()));
    if cluster.spec.redis.is_some() {
        data.insert(REDIS_URL_KEY.to_owned(), ByteString(redis_url(cluster, token).into_bytes()));
    } else {
        data.remove(REDIS_URL_KEY);
    }
    let wanted = Secret { metadata: names::child(cluster, name), data: Some(data), ..Secret::default() };
    put(&api, present.as_ref(), wanted).await?;
    Ok(ClientSecret::Usable)
}

fn new_token() -> ByteString {
    // The thread's generator is cryptographically secure.
    ByteString(Alphanumeric.sample_string(&mut rand::rng(), TOKEN_LENGTH).into_bytes())
}

/// The headless Service, in the form that every client library accepts.
fn address(cluster: &CacheCluster) -> String {
    let scheme = if cluster.spec.tls.data.is_some() { "https://" } else { "" };
    format!("{scheme}{}", names::address(cluster, &names::base(cluster), names::DATA_PORT))
}

/// The balanced Service, because a Redis client connects to only one address.
fn redis_url(cluster: &CacheCluster, token: &[u8]) -> String {
    let scheme = if cluster.spec.tls.data.is_some() { "rediss" } else { "redis" };
    let password = percent_encode(token, NON_ALPHANUMERIC);
    let address = names::address(cluster, &names::balanced(cluster), names::REDIS_PORT);
    format!("{scheme}://:{password}@{address}")
}
