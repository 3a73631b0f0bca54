//! A cluster's certificate authority (CA): creates or loads it, and issues certificates for nodes and the operator.

mod shared;

use std::fmt;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, SanType, SigningKey,
};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use thiserror::Error;
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::credentials::{certificates, valid};
use crate::fingerprint::fingerprint;
use crate::identity::{Identity, Role, dns_name};
use crate::pem::{is_encrypted, read_key, without_byte_order_marks};
use crate::pkcs8::to_pkcs8;
use crate::signature::DOMAIN;

/// Certificates are backdated by this much, to tolerate clock skew.
const BACKDATED: Duration = Duration::from_secs(3600);

/// A certificate authority: its certificate and its key.
#[derive(Clone)]
pub struct Authority {
    certificate: CertificateDer<'static>,
    certificate_pem: String,
    key_pem: String,
    not_after: SystemTime,
    lifetime: Duration,
}

/// A certificate and its key, in PEM format.
#[derive(Clone)]
pub struct IssuedCertificate {
    /// The certificate.
    pub chain_pem: String,
    /// Its key.
    pub key_pem: String,
}

/// Why a CA cannot be loaded, or a certificate cannot be issued.
#[derive(Debug, Error)]
pub enum AuthorityError {
    /// The text has no certificate or no key.
    #[error("it holds no PEM certificate and key: {0}")]
    Unreadable(String),
    /// The certificate is not a CA certificate.
    #[error("its certificate is not a CA certificate: it must have basicConstraints CA:TRUE")]
    NoAuthority,
    /// The key belongs to another certificate.
    #[error("its key does not belong to its certificate")]
    OtherKey,
    /// The key needs a passphrase.
    #[error("its key is encrypted with a passphrase: remove it, for example with openssl pkey")]
    Encrypted,
    /// The key is of an unsupported kind, or does not belong to the certificate.
    #[error(
        "its key cannot sign for it: it must be the certificate's own, and RSA of 2048 to 4096 bits, ECDSA over P-256 or P-384, or Ed25519"
    )]
    CannotSign,
    /// The CA has expired.
    #[error("its certificate has expired")]
    Expired,
    /// A key or a certificate could not be created.
    #[error("a certificate could not be created: {0}")]
    Create(#[from] rcgen::Error),
}

impl Authority {
    /// Creates a CA with a new key.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub fn generate(name: &str, now: SystemTime, valid: Duration) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = distinguished_name(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        (params.not_before, params.not_after) = validity(now, valid);
        let certificate = params.self_signed(&key)?;
        Self::from_pem(&certificate.pem(), &key.serialize_pem())
    }

    /// Loads a CA that was generated earlier or supplied by the user.
    ///
    /// # Errors
    /// If the certificate and key do not form a usable CA.
    pub fn from_pem(certificate_pem: &str, key_pem: &str) -> Result<Self, AuthorityError> {
        let unreadable = |error: &dyn fmt::Display| AuthorityError::Unreadable(error.to_string());
        let chain =
            certificates(certificate_pem.as_bytes(), "tls.crt").map_err(|error| unreadable(&error))?;
        let certificate = chain.into_iter().next().ok_or(AuthorityError::NoAuthority)?;
        let (_, parsed) = X509Certificate::from_der(&certificate).map_err(|error| unreadable(&error))?;
        if !parsed.is_ca() {
            return Err(AuthorityError::NoAuthority);
        }
        let key = read_signing_key(key_pem, parsed.public_key().raw)?;
        if parsed.public_key().subject_public_key.data.as_ref() != key.public_key_raw() {
            return Err(AuthorityError::OtherKey);
        }
        let valid = valid(&certificate).map_err(|error| unreadable(&error))?;
        let lifetime = valid.end.duration_since(valid.start).unwrap_or_default();
        // The key is kept in its current encoding if it can sign, so that the Secret does not change.
        let is_usable = KeyPair::from_pem(key_pem).is_ok();
        let key_pem = if is_usable { key_pem.to_owned() } else { key.serialize_pem() };
        let certificate_pem = without_byte_order_marks(certificate_pem.as_bytes());
        Ok(Authority { certificate, certificate_pem, key_pem, not_after: valid.end, lifetime })
    }

    /// Its certificate, for nodes that should trust it.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Its key, which can issue any certificate.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// Its expiry.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.not_after
    }

    /// Its whole lifetime.
    #[must_use]
    pub fn lifetime(&self) -> Duration {
        self.lifetime
    }

    /// The fingerprint of its certificate.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        fingerprint([&self.certificate])
    }

    /// Signs a message that is not a certificate, for [`crate::signature::verify`].
    ///
    /// # Errors
    /// If the key cannot sign.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, AuthorityError> {
        let key = KeyPair::from_pem(&self.key_pem)?;
        Ok(key.sign(&[DOMAIN, message].concat())?)
    }

    /// Issues a certificate for `identity`. It is valid for `valid`, but not longer than the CA.
    ///
    /// # Errors
    /// If the CA has expired, or the key cannot sign.
    pub fn issue(
        &self,
        identity: &Identity,
        now: SystemTime,
        valid: Duration,
    ) -> Result<IssuedCertificate, AuthorityError> {
        let left = self.not_after.duration_since(now).map_err(|_| AuthorityError::Expired)?;
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = distinguished_name(&format!("groupcache {}", identity.role));
        params.subject_alt_names = vec![SanType::URI(identity.uri().try_into()?)];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if identity.role == Role::Node {
            params.subject_alt_names.push(SanType::DnsName(dns_name(&identity.cluster).try_into()?));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        (params.not_before, params.not_after) = validity(now, valid.min(left));
        let issuer = Issuer::from_ca_cert_der(&self.certificate, KeyPair::from_pem(&self.key_pem)?)?;
        let certificate = params.signed_by(&key, &issuer)?;
        Ok(IssuedCertificate { chain_pem: certificate.pem(), key_pem: key.serialize_pem() })
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The key is left out.
        f.debug_struct("Authority").field("fingerprint", &self.fingerprint()).finish_non_exhaustive()
    }
}

impl fmt::Debug for IssuedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedCertificate").finish_non_exhaustive()
    }
}

fn distinguished_name(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

fn validity(now: SystemTime, valid: Duration) -> (OffsetDateTime, OffsetDateTime) {
    ((now - BACKDATED).into(), (now + valid).into())
}

/// Reads the key in this PEM text. `public` is the `SubjectPublicKeyInfo` of its certificate.
fn read_signing_key(pem: &str, public: &[u8]) -> Result<KeyPair, AuthorityError> {
    if is_encrypted(pem.as_bytes()) {
        return Err(AuthorityError::Encrypted);
    }
    let unreadable = |error: &dyn fmt::Display| AuthorityError::Unreadable(format!("the key: {error}"));
    let key = read_key(pem.as_bytes()).map_err(|error| unreadable(&error))?;
    if let Ok(key) = KeyPair::try_from(&key) {
        return Ok(key);
    }
    let key = to_pkcs8(&key, public).map_err(|error| unreadable(&error))?;
    KeyPair::try_from(&PrivatePkcs8KeyDer::from(key)).map_err(|_| AuthorityError::CannotSign)
}
