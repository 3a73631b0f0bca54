//! The identity in a certificate: the cluster and the role of its holder.
//!
//! It is a URI, `spiffe://groupcache.dev/cluster/<uid>/<role>`, in the form of SPIFFE ids (spiffe.io, "SPIFFE-ID", 2),
//! so that tools for these can read it. A node's certificate also has a DNS name of the cluster, because TLS clients
//! check one. The name is never resolved.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use thiserror::Error;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

const PREFIX: &str = "spiffe://groupcache.dev/cluster/";

/// The role of a certificate's holder on the cluster port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// May make all calls between nodes.
    Node,
    /// May push memberships.
    Operator,
}

impl Role {
    const fn as_str(self) -> &'static str {
        match self {
            Role::Node => "node",
            Role::Operator => "operator",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A cluster and a role.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    /// The uid of the cluster's object.
    pub cluster: Arc<str>,
    /// The role.
    pub role: Role,
}

/// Why a certificate has no identity.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum IdentityError {
    /// It is not a certificate.
    #[error("it cannot be read as an X.509 certificate: {0}")]
    Unreadable(String),
    /// None of its names has the expected form.
    #[error("none of its URI names is {PREFIX}<cluster uid>/node or {PREFIX}<cluster uid>/operator")]
    NoName,
    /// Several names have the expected form, so the role would be ambiguous.
    #[error("it has several names that begin with {PREFIX}; it must have one")]
    SeveralNames,
}

impl Identity {
    /// An identity with this uid and role.
    #[must_use]
    pub fn new(cluster: &str, role: Role) -> Self {
        Identity { cluster: cluster.into(), role }
    }

    /// The identity in a certificate.
    ///
    /// # Errors
    /// If it does not have exactly one.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let (_, certificate) = X509Certificate::from_der(certificate)
            .map_err(|error| IdentityError::Unreadable(error.to_string()))?;
        let names = certificate
            .subject_alternative_name()
            .map_err(|error| IdentityError::Unreadable(error.to_string()))?
            .map(|extension| extension.value.general_names.as_slice())
            .unwrap_or_default();
        let mut uris = names.iter().filter_map(|name| match name {
            GeneralName::URI(uri) if uri.starts_with(PREFIX) => Some(*uri),
            _ => None,
        });
        match (uris.next(), uris.next()) {
            (Some(uri), None) => Self::parse(uri).ok_or(IdentityError::NoName),
            (Some(_), Some(_)) => Err(IdentityError::SeveralNames),
            (None, _) => Err(IdentityError::NoName),
        }
    }

    /// The URI of this identity.
    #[must_use]
    pub fn uri(&self) -> String {
        format!("{PREFIX}{}/{}", self.cluster, self.role)
    }

    fn parse(uri: &str) -> Option<Self> {
        let (cluster, role) = uri.strip_prefix(PREFIX)?.split_once('/')?;
        let role = [Role::Node, Role::Operator].into_iter().find(|candidate| candidate.as_str() == role)?;
        if cluster.is_empty() { None } else { Some(Identity::new(cluster, role)) }
    }
}

/// The DNS name in the certificates of this cluster's nodes, which callers check.
///
/// # Errors
/// If the uid does not fit into a DNS name.
pub fn server_name(cluster: &str) -> Result<ServerName<'static>, rustls::pki_types::InvalidDnsNameError> {
    ServerName::try_from(dns_name(cluster))
}

pub(crate) fn dns_name(cluster: &str) -> String {
    // `.internal` is for private use and is never delegated (ICANN, 2024).
    format!("node.{cluster}.groupcache.internal")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_survives_its_uri_form() {
        let identity = Identity::new("0b9d4c6e-6f3c-4a7e-9f43-1a2b3c4d5e6f", Role::Operator);
        assert_eq!(Identity::parse(&identity.uri()), Some(identity));
    }

    #[test]
    fn similar_names_are_not_identities() {
        for uri in [
            "spiffe://groupcache.dev/cluster/u",
            "spiffe://groupcache.dev/cluster//node",
            "spiffe://groupcache.dev/cluster/u/node/operator",
            "spiffe://groupcache.dev/cluster/u/Node",
            "spiffe://elsewhere.dev/cluster/u/node",
        ] {
            assert_eq!(Identity::parse(uri), None, "{uri}");
        }
    }

    #[test]
    fn garbage_is_no_certificate() {
        let garbage = CertificateDer::from(b"garbage".to_vec());
        assert!(matches!(Identity::of(&garbage), Err(IdentityError::Unreadable(_))));
    }
}
