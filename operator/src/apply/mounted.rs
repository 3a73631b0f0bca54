//! Validates the data port's Secrets before the pod template references them, so that no pod hangs on a missing Secret.
//!
//! If a Secret is missing or invalid, the template keeps the previous one and running pods are not replaced. The check
//! is repeated every few seconds.

use groupcache_crds::CacheCluster;
use groupcache_settings::access::Access;
use groupcache_tls::credentials::{CHAIN_FILE, KEY_FILE};
use groupcache_tls::server_certificate::ServerCertificate;
use groupcache_tls::token;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Secret;
use kube::Client;

use crate::decide::clients::ClientSecret;
use crate::decide::plan::mounts::Mounts;
use crate::{apply, names};

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretCheck {
    /// The Secrets that the pods mount now.
    pub mounts: Mounts,
    /// Error messages for the other Secrets.
    pub pending: Vec<String>,
}

/// Checks the Secrets that the spec names. `generated` is the state of the Secret with the generated token.
///
/// # Errors
/// If the API server does not respond.
pub async fn check(
    client: &Client,
    cluster: &CacheCluster,
    generated: &ClientSecret,
) -> kube::Result<SecretCheck> {
    let api = names::api::<Secret>(client, cluster);
    let read = async |name: Option<&String>| match name {
        Some(name) => api.get_opt(name).await,
        None => Ok(None),
    };
    let certificate = read(cluster.spec.tls.data.as_ref().map(|data| &data.secret_name)).await?;
    let tokens = read(cluster.spec.access.as_ref().map(|access| &access.secret_name)).await?;
    let mut errors = SecretErrors::find(cluster, certificate.as_ref(), tokens.as_ref());
    match generated {
        ClientSecret::Usable => {}
        ClientSecret::Invalid(text) => errors.invalid_tokens = Some(text.clone()),
        ClientSecret::Foreign(text) => errors.tokens = Some(text.clone()),
    }
    let present = if errors.is_empty() { None } else { apply::present_statefulset(client, cluster).await? };
    Ok(choose_mounts(Mounts::in_spec(cluster), errors, present.as_ref()))
}

/// Error messages for the user's Secrets.
#[derive(Debug, Default)]
struct SecretErrors {
    certificate: Option<String>,
    tokens: Option<String>,
    /// Some tokens in the Secret are missing or invalid. Nodes reject these and accept the others.
    invalid_tokens: Option<String>,
}

impl SecretErrors {
    fn find(cluster: &CacheCluster, certificate: Option<&Secret>, tokens: Option<&Secret>) -> Self {
        let mut errors = SecretErrors::default();
        if let Some(data) = &cluster.spec.tls.data {
            errors.certificate = certificate_error(certificate)
                .map(|why| format!("the Secret {} in spec.tls.data.secretName {why}", data.secret_name));
        }
        if let Some(access) = &cluster.spec.access {
            let name = format!("the Secret {} in spec.access.secretName", access.secret_name);
            match tokens {
                None => errors.tokens = Some(format!("{name} does not exist")),
                Some(secret) => {
                    errors.invalid_tokens = invalid_tokens(access, secret).map(|names| {
                        format!("{name} has no valid token for {names}: these tokens are rejected")
                    });
                }
            }
        }
        errors
    }

    fn is_empty(&self) -> bool {
        self.certificate.is_none() && self.tokens.is_none() && self.invalid_tokens.is_none()
    }
}

/// Chooses the desired Secrets, falling back to the current ones for any that are invalid. The pods of a new cluster
/// wait for the desired Secrets, because without them they would accept any client.
fn choose_mounts(wanted: Mounts, errors: SecretErrors, present: Option<&StatefulSet>) -> SecretCheck {
    let mut mounts = wanted;
    if let Some(present) = present.map(Mounts::in_statefulset) {
        if errors.certificate.is_some() {
            mounts.certificate = present.certificate;
        }
        if errors.tokens.is_some() {
            mounts.tokens = present.tokens;
        }
    }
    let pending = [errors.certificate, errors.tokens, errors.invalid_tokens];
    SecretCheck { mounts, pending: pending.into_iter().flatten().collect() }
}

/// Why nodes cannot use the certificate in this Secret.
fn certificate_error(secret: Option<&Secret>) -> Option<String> {
    let Some(secret) = secret else { return Some("does not exist".to_owned()) };
    match ServerCertificate::from_pem(file(secret, CHAIN_FILE), file(secret, KEY_FILE)) {
        Ok(_) => None,
        Err(error) => Some(format!("has no usable certificate: {error}")),
    }
}

/// The names of the tokens that nodes would reject, each with the reason. The nodes report them only in their logs.
fn invalid_tokens(access: &Access, secret: &Secret) -> Option<String> {
    let error = |name: &str| token::of(file(secret, name)).err().map(|why| format!("{name} ({why})"));
    let errors: Vec<String> = access.tokens.iter().filter_map(|token| error(&token.name)).collect();
    (!errors.is_empty()).then(|| errors.join(", "))
}

fn file<'a>(secret: &'a Secret, key: &str) -> &'a [u8] {
    secret.data.as_ref().and_then(|data| data.get(key)).map(|bytes| bytes.0.as_slice()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use groupcache_tls::authority::Authority;
    use groupcache_tls::identity::{Identity, Role};
    use k8s_openapi::ByteString;

    use super::*;
    use crate::decide::plan::mounts::TokenSecret;
    use crate::decide::plan::{self, Defaults};

    fn cluster(spec: &str) -> CacheCluster {
        CacheCluster::new("c", serde_yaml::from_str(spec).expect("a spec"))
    }

    fn secret(data: &[(&str, &str)]) -> Secret {
        let data = data.iter().map(|(key, value)| ((*key).to_owned(), ByteString(value.as_bytes().to_vec())));
        Secret { data: Some(data.collect()), ..Secret::default() }
    }

    fn certificate() -> Secret {
        let day = Duration::from_secs(24 * 3600);
        let authority = Authority::generate("ours", SystemTime::now(), day).expect("an authority");
        let issued = authority.issue(&Identity::new("u", Role::Node), SystemTime::now(), day).expect("one");
        secret(&[("tls.crt", &issued.chain_pem), ("tls.key", &issued.key_pem)])
    }

    fn statefulset(mounts: &Mounts) -> StatefulSet {
        let defaults =
            Defaults { node_image: "node".into(), namespace: "operators".into(), ..Defaults::default() };
        plan::children(&cluster("{}"), &defaults, mounts).statefulset.expect("one")
    }

    const BOTH: &str = "
tls: { data: { secretName: shown } }
access: { secretName: tokens, tokens: [{ name: a, verbs: [Get] }, { name: b, verbs: [Set] }] }
";

    fn check(certificate: Option<&Secret>, tokens: Option<&Secret>, present: Option<&Mounts>) -> SecretCheck {
        let cluster = cluster(BOTH);
        let present = present.map(statefulset);
        let errors = SecretErrors::find(&cluster, certificate, tokens);
        choose_mounts(Mounts::in_spec(&cluster), errors, present.as_ref())
    }

    fn mounts(certificate: Option<&str>, tokens: Option<&str>) -> Mounts {
        let tokens = tokens.map(|name| TokenSecret::Provided(name.to_owned()));
        Mounts { certificate: certificate.map(ToOwned::to_owned), tokens }
    }

    #[test]
    fn valid_secrets_are_mounted_without_a_message() {
        let both = secret(&[("a", "0123456789abcdef"), ("b", "0123456789abcdef"), ("more", "")]);
        let result = check(Some(&certificate()), Some(&both), None);
        assert_eq!(result, SecretCheck { mounts: mounts(Some("shown"), Some("tokens")), pending: vec![] });
        assert_eq!(Mounts::in_statefulset(&statefulset(&result.mounts)), result.mounts);
    }

    #[test]
    fn running_pods_keep_their_mounts_until_each_secret_exists() {
        let both = secret(&[("a", "0123456789abcdef"), ("b", "0123456789abcdef")]);
        let before = mounts(None, Some("before"));
        let result = check(None, None, Some(&before));
        assert_eq!(result.mounts, before);
        assert_eq!(result.pending.len(), 2, "{result:?}");
        assert_eq!(result.pending[0], "the Secret shown in spec.tls.data.secretName does not exist");
        let result = check(None, Some(&both), Some(&before));
        assert_eq!((result.mounts, result.pending.len()), (mounts(None, Some("tokens")), 1));
        let garbled = secret(&[("tls.crt", "no certificate")]);
        let result = check(Some(&garbled), Some(&both), Some(&before));
        assert_eq!(result.mounts.certificate, None);
        assert!(result.pending[0].contains("has no usable certificate: tls.crt"), "{result:?}");
    }

    /// Catches: a first template without the configured Secrets, which would start pods that accept every client.
    #[test]
    fn a_new_clusters_pods_wait_for_their_secrets_and_never_start_open() {
        let result = check(None, None, None);
        assert_eq!((result.mounts, result.pending.len()), (mounts(Some("shown"), Some("tokens")), 2));
    }

    #[test]
    fn a_missing_or_empty_token_is_reported_and_the_others_work() {
        let result =
            check(Some(&certificate()), Some(&secret(&[("a", "0123456789abcdef"), ("b", "\n")])), None);
        assert_eq!(result.mounts, mounts(Some("shown"), Some("tokens")));
        assert_eq!(
            result.pending,
            [
                "the Secret tokens in spec.access.secretName has no valid token for b (it is empty): these tokens are rejected"
            ]
        );
    }
}
