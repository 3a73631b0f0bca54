//! The Secrets of the data port that the pods mount: its certificate, and the tokens of its callers.

use groupcache_crds::CacheCluster;
use groupcache_crds::clients::{SECOND_TOKEN_KEY, TOKEN_KEY};
use groupcache_tls::credentials::{CHAIN_FILE, KEY_FILE};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{EnvVar, KeyToPath, PodSpec, SecretVolumeSource, Volume, VolumeMount};

use crate::names;

/// Name of the volume with the data port's certificate.
const CERTIFICATE: &str = "data-certificate";
/// Name of the volume with the user's tokens.
const TOKENS: &str = "tokens";
/// Name of the volume with the generated token.
const GENERATED_TOKEN: &str = "generated-token";
/// Where the data port's certificate is mounted.
const CERTIFICATE_DIR: &str = "/var/run/groupcache/data-certificate";
/// Where the tokens are mounted.
const TOKENS_DIR: &str = "/var/run/groupcache/tokens";

/// The Secrets, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mounts {
    /// The Secret with the data port's certificate; `None` if the port does not use TLS.
    pub certificate: Option<String>,
    /// The Secret with the tokens. A pod without one accepts every client.
    pub tokens: Option<TokenSecret>,
}

/// A Secret with tokens, by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenSecret {
    /// The one that the operator writes.
    Generated(String),
    /// The one in `spec.access`.
    Provided(String),
}

impl Mounts {
    /// The Secrets that the spec asks for.
    #[must_use]
    pub fn in_spec(cluster: &CacheCluster) -> Self {
        let spec = &cluster.spec;
        // Also with anonymous clients, so that the cluster can be closed without a restart.
        let tokens = match &spec.access {
            Some(access) => TokenSecret::Provided(access.secret_name.clone()),
            None => TokenSecret::Generated(names::client_secret(cluster)),
        };
        Mounts {
            certificate: spec.tls.data.as_ref().map(|data| data.secret_name.clone()),
            tokens: Some(tokens),
        }
    }

    /// The Secrets that the pods of this StatefulSet mount.
    #[must_use]
    pub fn in_statefulset(statefulset: &StatefulSet) -> Self {
        let pods = statefulset.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
        pods.map(Mounts::in_pod).unwrap_or_default()
    }

    /// The Secrets that this pod mounts.
    #[must_use]
    pub fn in_pod(pod: &PodSpec) -> Self {
        let secret_name = |name: &str| {
            let volume = pod.volumes.iter().flatten().find(|volume| volume.name == name)?;
            volume.secret.as_ref()?.secret_name.clone()
        };
        let generated = secret_name(GENERATED_TOKEN).map(TokenSecret::Generated);
        let provided = secret_name(TOKENS).map(TokenSecret::Provided);
        Mounts { certificate: secret_name(CERTIFICATE), tokens: generated.or(provided) }
    }

    pub(super) fn volumes(&self) -> Vec<Volume> {
        let mut volumes = Vec::new();
        if let Some(secret) = &self.certificate {
            let source = SecretVolumeSource { items: Some(items([CHAIN_FILE, KEY_FILE])), ..source(secret) };
            volumes.push(volume(CERTIFICATE, source));
        }
        match &self.tokens {
            // All keys, because each is the name of a token.
            Some(TokenSecret::Provided(secret)) => volumes.push(volume(TOKENS, source(secret))),
            Some(TokenSecret::Generated(secret)) => {
                let source = SecretVolumeSource {
                    items: Some(items([TOKEN_KEY, SECOND_TOKEN_KEY])),
                    // The second key exists only during a rotation. A node without any token refuses every client.
                    optional: Some(true),
                    ..source(secret)
                };
                volumes.push(volume(GENERATED_TOKEN, source));
            }
            None => {}
        }
        volumes
    }

    pub(super) fn mounts(&self) -> impl Iterator<Item = VolumeMount> {
        self.folders().map(|(name, folder, _)| VolumeMount {
            name: name.to_owned(),
            mount_path: folder.to_owned(),
            read_only: Some(true),
            ..VolumeMount::default()
        })
    }

    pub(super) fn args(&self) -> impl Iterator<Item = String> {
        self.folders().map(|(_, folder, flag)| format!("{flag}={folder}"))
    }

    /// Tells the node which Secret to name when it refuses a client. An older image would reject a flag.
    pub(super) fn variable(&self) -> Option<EnvVar> {
        let Some(TokenSecret::Generated(secret)) = &self.tokens else { return None };
        Some(EnvVar {
            name: "GROUPCACHE_CLIENT_SECRET".to_owned(),
            value: Some(secret.clone()),
            ..EnvVar::default()
        })
    }

    fn folders(&self) -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
        let certificate = self.certificate.as_ref().map(|_| (CERTIFICATE, CERTIFICATE_DIR, "--data-tls-dir"));
        let tokens = self.tokens.as_ref().map(|tokens| match tokens {
            TokenSecret::Generated(_) => (GENERATED_TOKEN, TOKENS_DIR, "--token-dir"),
            TokenSecret::Provided(_) => (TOKENS, TOKENS_DIR, "--token-dir"),
        });
        certificate.into_iter().chain(tokens)
    }
}

fn items(keys: [&str; 2]) -> Vec<KeyToPath> {
    keys.map(|key| KeyToPath { key: key.to_owned(), path: key.to_owned(), mode: None }).into()
}

fn source(secret: &str) -> SecretVolumeSource {
    SecretVolumeSource { secret_name: Some(secret.to_owned()), ..SecretVolumeSource::default() }
}

fn volume(name: &str, source: SecretVolumeSource) -> Volume {
    Volume { name: name.to_owned(), secret: Some(source), ..Volume::default() }
}
