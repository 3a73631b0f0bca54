//! Requirements for the certificate of another server, such as a loader: its CAs and its name.
//!
//! The operator parses these settings to report errors early, and nodes parse them to connect. Both use this code, so
//! neither accepts what the other rejects.

use rustls::RootCertStore;
use rustls::pki_types::pem;
use rustls::pki_types::{ServerName, TrustAnchor};
use thiserror::Error;

use crate::pem::read_certificates;

/// Maximum size of a CA bundle, enough for about ten certificates. Every node and the ledger hold every loader's
/// bundle.
pub const MAX_BUNDLE_BYTES: usize = 16 << 10;

/// The end of the first line of any private key in PEM.
const PRIVATE_KEY: &str = "PRIVATE KEY-----";

/// The requirements for a server's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerRequirements {
    authorities: Option<Vec<TrustAnchor<'static>>>,
    name: ServerName<'static>,
}

/// Why the settings are invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RequirementsError {
    /// The CA bundle is too large.
    #[error("tls.caBundle has {0} bytes; it must have at most {MAX_BUNDLE_BYTES}")]
    TooLong(usize),
    /// There is a private key among the certificates.
    #[error(
        "tls.caBundle holds a private key; it must hold certificates only: remove the key, and replace it, because others may have read it"
    )]
    PrivateKey,
    /// The text has no certificate, or has something else in it.
    #[error("tls.caBundle holds no certificate; it must be PEM text with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    /// A certificate in the text is incomplete or damaged.
    #[error("tls.caBundle cannot be read as PEM text: {0}")]
    Damaged(&'static str),
    /// A certificate in the text is not a valid one.
    #[error("tls.caBundle cannot be used: certificate {number} in it is not an X.509 certificate ({reason})")]
    Unusable {
        /// Its number, from 1.
        number: usize,
        /// The error.
        reason: String,
    },
    /// No certificate can have this name.
    #[error("tls.serverName is {0:?}; it must be a DNS name or an IP address")]
    Name(String),
    /// No certificate can have the host in the address as its name.
    #[error(
        "tls.serverName must be set: its default {0:?}, the host of the address, is neither a DNS name nor an IP address"
    )]
    Host(String),
}

impl ServerRequirements {
    /// Requires a certificate signed by a CA in the PEM `bundle` (default: the public CAs) and valid for `name`
    /// (default: the host of `address`).
    ///
    /// # Errors
    /// All errors.
    pub fn parse(
        bundle: Option<&str>,
        name: Option<&str>,
        address: &str,
    ) -> Result<Self, Vec<RequirementsError>> {
        let authorities = bundle.map(authorities).transpose();
        let name = match name {
            Some(name) => {
                ServerName::try_from(name.to_owned()).map_err(|_| RequirementsError::Name(name.to_owned()))
            }
            None => {
                let host = host(address);
                ServerName::try_from(host.to_owned()).map_err(|_| RequirementsError::Host(host.to_owned()))
            }
        };
        match (authorities, name) {
            (Ok(authorities), Ok(name)) => Ok(ServerRequirements { authorities, name }),
            (authorities, name) => Err(authorities.err().into_iter().chain(name.err()).collect()),
        }
    }

    /// The CAs; `None`: the public ones.
    #[must_use]
    pub fn roots(&self) -> Option<RootCertStore> {
        self.authorities.clone().map(|roots| RootCertStore { roots })
    }

    /// The name.
    #[must_use]
    pub fn name(&self) -> &ServerName<'static> {
        &self.name
    }
}

fn authorities(bundle: &str) -> Result<Vec<TrustAnchor<'static>>, RequirementsError> {
    if bundle.len() > MAX_BUNDLE_BYTES {
        return Err(RequirementsError::TooLong(bundle.len()));
    }
    if bundle.contains(PRIVATE_KEY) {
        return Err(RequirementsError::PrivateKey);
    }
    let mut found = Vec::new();
    for certificate in
        read_certificates(bundle.as_bytes()).map_err(|error| RequirementsError::Damaged(damage(&error)))?
    {
        let anchor = webpki::anchor_from_trusted_cert(&certificate).map_err(|error| {
            RequirementsError::Unusable { number: found.len() + 1, reason: error.to_string() }
        })?;
        found.push(anchor.to_owned());
    }
    if found.is_empty() { Err(RequirementsError::NoCertificate) } else { Ok(found) }
}

/// Describes a PEM error, which itself only has byte positions.
fn damage(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::MissingSectionEnd { .. } => "the line -----END CERTIFICATE----- is missing",
        pem::Error::IllegalSectionStart { .. } => {
            "a line that begins with -----BEGIN does not end with -----"
        }
        pem::Error::Base64Decode(_) => "the text between BEGIN and END is not base64",
        _ => "it is not PEM text",
    }
}

/// The host in `host`, `host:port`, `[address]` or `[address]:port`.
fn host(address: &str) -> &str {
    match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => address.rsplit_once(':').map_or(address, |(host, _)| host),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::authority::Authority;

    fn pem(name: &str) -> String {
        let authority = Authority::generate(name, SystemTime::now(), Duration::from_secs(60));
        authority.expect("an authority").certificate_pem().to_owned()
    }

    fn errors(bundle: Option<&str>, name: Option<&str>, address: &str) -> Vec<String> {
        let result = ServerRequirements::parse(bundle, name, address);
        result.err().into_iter().flatten().map(|error| error.to_string()).collect()
    }

    #[test]
    fn a_text_may_have_several_authorities_and_other_lines_between_them() {
        let text = format!("# ours\n{}\nand the next one's\r\n{}", pem("a"), pem("b").replace('\n', "\r\n"));
        let expected = ServerRequirements::parse(Some(&text), None, "users:9000").expect("it is valid");
        assert_eq!(expected.roots().expect("of its own").len(), 2);
        assert!(ServerRequirements::parse(None, None, "users:9000").expect("it is valid").roots().is_none());
        assert_ne!(ServerRequirements::parse(Some(&pem("a")), None, "users:9000"), Ok(expected));
    }

    #[test]
    fn the_name_is_the_configured_one_or_the_host() {
        for (name, address, expected) in [
            (Some("users.example"), "people:9000", "users.example"),
            (Some("fd00::1"), "people:9000", "fd00::1"),
            (None, "people:9000", "people"),
            (None, "people", "people"),
            (None, "my_people.shop.svc.:9000", "my_people.shop.svc"),
            (None, "10.0.0.1:9000", "10.0.0.1"),
            (None, "[fd00::1]:9000", "fd00::1"),
            (None, "[fd00::1]", "fd00::1"),
        ] {
            let requirements = ServerRequirements::parse(None, name, address).expect("it is valid");
            assert_eq!(requirements.name().to_str(), expected, "{address}");
        }
    }

    #[test]
    fn every_error_has_a_message() {
        let valid = pem("a");
        let cut = &valid[..valid.len() - 30];
        let letters = valid.replace("MII", "M!!");
        let body = "-----BEGIN CERTIFICATE-----\naGVsbG8=\n-----END CERTIFICATE-----\n";
        let second = format!("{valid}{body}");
        let request = valid.replace("CERTIFICATE", "CERTIFICATE REQUEST");
        let key = format!("{valid}-----BEGIN EC PRIVATE KEY-----\naGVsbG8=\n-----END EC PRIVATE KEY-----\n");
        let long = valid.repeat(MAX_BUNDLE_BYTES / valid.len() + 1);
        for (bundle, message) in [
            ("", "tls.caBundle holds no certificate; it must be PEM text"),
            ("/etc/ssl/ca.pem", "tls.caBundle holds no certificate"),
            (&*request, "tls.caBundle holds no certificate"),
            (cut, "cannot be read as PEM text: the line -----END CERTIFICATE----- is missing"),
            (&letters, "cannot be read as PEM text: the text between"),
            (&second, "tls.caBundle cannot be used: certificate 2 in it is not an X.509 certificate"),
            (&key, "tls.caBundle holds a private key"),
            (&long, "it must have at most 16384"),
        ] {
            let errors = errors(Some(bundle), None, "people:9000");
            assert!(errors.len() == 1 && errors[0].contains(message), "{message}: {errors:?}");
        }
        for name in ["", "*.example", "users:443", "users.example/x", "-a", "10.0.0.256", "a b"] {
            assert_eq!(errors(None, Some(name), "people:9000").len(), 1, "{name}");
        }
        let host = errors(None, None, "-people:9000");
        assert!(host[0].starts_with("tls.serverName must be set: its default \"-people\""), "{host:?}");
        assert_eq!(errors(Some(""), Some(""), "people:9000").len(), 2);
    }
}
