//! Issues and rotates the certificates of the cluster port.
//!
//! They are stored in two Secrets. `<name>-peer-ca` holds the certificate authority (CA), which only the operator
//! reads. `<name>-peer-tls` holds the node certificate and the CA bundle. [`rotation`] decides the next step, and
//! [`secrets`] reads and writes the Secrets.

pub mod rotation;
pub mod secrets;

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use groupcache_control::endpoint::Endpoint;
use groupcache_control::report::Report;
use groupcache_crds::CacheCluster;
use groupcache_crds::tls::PeerTlsMode;
use groupcache_tls::authority::{self, Authority};
use groupcache_tls::credentials::{self, Credentials};
use groupcache_tls::identity::{Identity, Role};
use groupcache_tls::reloader::{Reloader, Renewable as _};
use kube::{Client, ResourceExt};
use thiserror::Error;

use crate::certificates::rotation::{Node, Phase, Request, Rotation};
use crate::certificates::secrets::{StoredSecrets, UserAuthority};
use crate::names;

/// The lifetime of the operator's client certificate. It is renewed halfway through.
const OPERATOR_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);
/// A certificate that expires within this margin of its CA is not renewed, because a new one could not last longer.
const MARGIN: Duration = Duration::from_secs(24 * 3600);

/// The state of a cluster's certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateState {
    /// TLS is disabled.
    Disabled,
    /// The certificates are in use.
    Ready {
        /// The progress of the current rotation, if any.
        phase: Phase,
        /// The expiry of the nodes' certificate.
        leaf_until: SystemTime,
        /// The expiry of the CA.
        authority_until: SystemTime,
        /// Why the user's CA is not in use.
        error: Option<CertificateError>,
    },
    /// There are no certificates.
    Missing(CertificateError),
}

/// Why there are no certificates, or not those that the spec asks for.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CertificateError {
    /// The user's Secret does not exist.
    #[error("the Secret {0} in spec.tls.peer.secretName does not exist")]
    SecretMissing(String),
    /// The user's Secret has no CA.
    #[error("the Secret {name} has no valid certificate authority: {why}")]
    NotAnAuthority {
        /// The name of the Secret.
        name: String,
        /// What is wrong with it.
        why: String,
    },
    /// A Secret with that name belongs to something else.
    #[error("Secret {0}")]
    NameTaken(String),
    /// The Secrets could not be read or written.
    #[error("the Secrets with the certificates could not be read or written")]
    SecretsUnavailable,
    /// A certificate could not be issued.
    #[error("no certificate could be issued: {0}")]
    NotIssued(String),
}

impl CertificateState {
    /// Whether there is neither a rotation in progress nor an error.
    #[must_use]
    pub fn is_steady(&self) -> bool {
        matches!(
            self,
            CertificateState::Disabled | CertificateState::Ready { phase: Phase::Steady, error: None, .. }
        )
    }
}

impl From<authority::AuthorityError> for CertificateError {
    fn from(error: authority::AuthorityError) -> Self {
        CertificateError::NotIssued(error.to_string())
    }
}

impl From<credentials::CredentialsError> for CertificateError {
    fn from(error: credentials::CredentialsError) -> Self {
        CertificateError::NotIssued(error.to_string())
    }
}

/// The operator's client certificate for a cluster, cached between reconciles.
#[derive(Clone, Debug)]
pub struct OperatorCredentials {
    reloader: Reloader,
    issuer: String,
    signer: Authority,
}

/// Reads the Secrets, takes the next step of a rotation, and writes changes. With `nodes: None`, before the nodes are
/// known, only missing certificates are issued.
///
/// # Errors
/// If the API server does not respond, or on a write conflict.
pub async fn update(
    client: &Client,
    cluster: &CacheCluster,
    nodes: Option<&[Node]>,
    credentials: &mut Option<OperatorCredentials>,
) -> kube::Result<CertificateState> {
    let peer = &cluster.spec.tls.peer;
    if peer.mode == PeerTlsMode::Disabled {
        *credentials = None;
        return Ok(CertificateState::Disabled);
    }
    let user_authority = match &peer.secret_name {
        Some(name) if peer.mode == PeerTlsMode::CaSecret => {
            secrets::user_authority(client, cluster, name).await?
        }
        _ => UserAuthority::NotConfigured,
    };
    let stored = secrets::read(client, cluster).await?;
    if let Some(why) = &stored.foreign {
        return Ok(CertificateState::Missing(CertificateError::NameTaken(why.clone())));
    }
    match next(cluster, &stored, user_authority, nodes) {
        Err(error) => Ok(CertificateState::Missing(error)),
        Ok((rotation, state)) => {
            secrets::write(client, cluster, &stored, &rotation).await?;
            match operator_credentials(cluster, &rotation, credentials.as_ref()) {
                Ok(new) => {
                    *credentials = Some(new);
                    Ok(state)
                }
                Err(error) => Ok(CertificateState::Missing(error)),
            }
        }
    }
}

fn next(
    cluster: &CacheCluster,
    stored: &StoredSecrets,
    user_authority: UserAuthority,
    nodes: Option<&[Node]>,
) -> Result<(Rotation, CertificateState), CertificateError> {
    let now = SystemTime::now();
    let (user_authority, error) = match user_authority {
        UserAuthority::NotConfigured => (None, None),
        UserAuthority::Valid(authority) => (Some(authority), None),
        // The CA in use stays. Without one, no certificate can be issued.
        UserAuthority::Unusable(error) if stored.rotation.is_none() => return Err(error),
        UserAuthority::Unusable(error) => (None, Some(error)),
    };
    let request = Request {
        cluster_uid: &cluster.uid().unwrap_or_default(),
        // If the user's Secret is invalid, the operator does not fall back to generating its own CA.
        keep: error.is_some(),
        user_authority,
        lifetime: node_lifetime(cluster),
        rotate: cluster.annotations().get(names::ROTATE_CA).map(String::as_str).unwrap_or_default(),
        now,
    };
    let (rotation, phase) =
        rotation::next(stored.rotation.clone(), stored.orphan.as_deref(), &request, nodes)?;
    let state = CertificateState::Ready {
        phase,
        leaf_until: rotation.leaf_until()?,
        authority_until: rotation.signer.not_after(),
        error,
    };
    Ok((rotation, state))
}

/// The lifetime of the nodes' certificate.
fn node_lifetime(cluster: &CacheCluster) -> Duration {
    let days = u64::try_from(cluster.spec.tls.peer.certificate_days).unwrap_or_default().max(1);
    Duration::from_secs(days * 24 * 3600)
}

/// The lifetimes of a cluster's certificates; none outlives its CA.
#[must_use]
pub fn lifetimes(
    cluster: &CacheCluster,
    credentials: Option<&OperatorCredentials>,
) -> Vec<(&'static str, Duration)> {
    let Some(authority) = credentials.map(|credentials| credentials.signer.lifetime()) else {
        return Vec::new();
    };
    vec![("node", node_lifetime(cluster).min(authority)), ("authority", authority)]
}

/// The operator's own certificate: the current one, unless it is too old or the CAs have changed.
fn operator_credentials(
    cluster: &CacheCluster,
    rotation: &Rotation,
    before: Option<&OperatorCredentials>,
) -> Result<OperatorCredentials, CertificateError> {
    let issuer = rotation.signer.fingerprint();
    let trust = rotation.trust()?;
    if let Some(before) = before {
        let current = before.reloader.current();
        // If the CA expires soon, so does every certificate. Do not reissue them on every reconcile.
        let left = rotation.signer.not_after().duration_since(SystemTime::now()).unwrap_or_default();
        let is_old = current.remaining() <= (OPERATOR_LIFETIME / 2).min(left.saturating_sub(MARGIN));
        if before.issuer == issuer && current.trust == trust && !is_old {
            return Ok(before.clone());
        }
    }
    let identity = Identity::new(&cluster.uid().unwrap_or_default(), Role::Operator);
    let issued = rotation.signer.issue(&identity, SystemTime::now(), OPERATOR_LIFETIME)?;
    let credentials = Credentials::from_pem(
        issued.chain_pem.as_bytes(),
        issued.key_pem.as_bytes(),
        rotation.bundle().as_bytes(),
    )?;
    let signer = rotation.signer.clone();
    Ok(match before {
        // The push tasks hold this reloader, and use the new certificate for their next connection.
        Some(before) => {
            before.reloader.replace(credentials);
            OperatorCredentials { reloader: before.reloader.clone(), issuer, signer }
        }
        None => OperatorCredentials { reloader: Reloader::new(credentials), issuer, signer },
    })
}

impl OperatorCredentials {
    /// The CA that signs memberships.
    #[must_use]
    pub fn signer(&self) -> &Authority {
        &self.signer
    }

    /// The certificate for connections to nodes.
    #[must_use]
    pub fn reloader(&self) -> &Reloader {
        &self.reloader
    }
}

/// The current nodes, each with the certificate and the CAs that it reported.
#[must_use]
pub fn nodes(endpoints: &[Endpoint], reports: &HashMap<String, Report>) -> Vec<Node> {
    let node = |endpoint: &Endpoint| Node {
        name: endpoint.name.clone(),
        fingerprints: reports.get(&endpoint.pod_uid).and_then(|report| report.fingerprints.clone()),
    };
    endpoints.iter().filter(|endpoint| !endpoint.terminating).map(node).collect()
}
