//! Verifies the certificate of a database server in the ways that PostgreSQL's own clients offer.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::certificate::X509Certificate;

use crate::pem::read_certificates;

/// The certificates that a user has named: CAs, or the server's own certificate.
#[derive(Debug)]
pub struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Trusted {
    /// Reads the certificates in a PEM text.
    ///
    /// # Errors
    /// Returns what is wrong, as the predicate of a sentence about the text.
    pub fn from_pem(pem: &[u8]) -> Result<Self, &'static str> {
        let certificates = read_certificates(pem).map_err(|_| "is not PEM text")?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        if roots.is_empty() { Err("holds no certificate") } else { Ok(Trusted { certificates, roots }) }
    }

    /// Accepts these certificates, and those that they have signed. With `checks_name`, only for the server's name.
    #[must_use]
    pub fn client_config(self, checks_name: bool) -> ClientConfig {
        config(Some(self), checks_name)
    }
}

/// Encrypts without verifying the server, as `sslmode=require` does.
#[must_use]
pub fn unverified_config() -> ClientConfig {
    config(None, false)
}

fn config(trusted: Option<Trusted>, checks_name: bool) -> ClientConfig {
    let algorithms = ring::default_provider().signature_verification_algorithms;
    let verifier = Arc::new(Verifier { trusted, checks_name, algorithms });
    ClientConfig::builder().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts every certificate.
    trusted: Option<Trusted>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Verifies a certificate that the user has named. The command in PostgreSQL's manual makes one that rustls
    /// rejects, because it is marked as a CA and has the server's name only as its common name.
    fn verify_named(
        &self,
        der: &CertificateDer<'_>,
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = parse(der)?;
        let validity = certificate.validity();
        let now = now.as_secs().cast_signed();
        if now < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > validity.not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        if !self.checks_name {
            return Ok(());
        }
        if !matches!(certificate.subject_alternative_name(), Ok(None)) {
            return verify_server_name(&ParsedCertificate::try_from(der)?, name);
        }
        let mut names = certificate.subject().iter_common_name().filter_map(|common| common.as_str().ok());
        let has_name = names.any(|common| common.eq_ignore_ascii_case(&name.to_str()));
        if has_name { Ok(()) } else { Err(CertificateError::NotValidForName.into()) }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(Trusted { certificates, roots }) = &self.trusted else {
            return Ok(ServerCertVerified::assertion());
        };
        if certificates.iter().any(|named| named.as_ref() == certificate.as_ref()) {
            self.verify_named(certificate, name, now)?;
        } else {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // By the key alone, because rustls cannot parse the X.509 version 1 certificates that `openssl x509` makes.
        let parsed = parse(certificate)?;
        let key = SubjectPublicKeyInfoDer::from(parsed.public_key().raw);
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    let (_, certificate) =
        x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    Ok(certificate)
}
