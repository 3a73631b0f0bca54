//! Names the causes of TLS errors that the library reports with codes or raw identifiers.

use std::error::Error;
use std::io;

use rustls::{AlertDescription, CertificateError};

/// The cause of a failed handshake or verification, if the error's own message does not name it.
#[must_use]
pub fn obscure_cause(error: &(dyn Error + 'static)) -> Option<&'static str> {
    // `io::Error::source` skips the error that it wraps.
    if let Some(inner) = error.downcast_ref().and_then(io::Error::get_ref) {
        return obscure_cause(inner);
    }
    let Some(error) = error.downcast_ref() else { return obscure_cause(error.source()?) };
    match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => Some(
            "the certificate or its CA uses an unsupported algorithm, such as P-521, ECDSA with SHA-512, or SHA-1",
        ),
        rustls::Error::InvalidCertificate(CertificateError::Other(other))
            if matches!(other.0.downcast_ref(), Some(webpki::Error::UnsupportedCertVersion)) =>
        {
            Some("the certificate is X.509 version 1: issue it with a subjectAltName")
        }
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure) => Some(
            "the server refused the TLS handshake (HandshakeFailure): it has an unsupported key such as P-521, has no cipher suite in common with this node, or requires a client certificate",
        ),
        _ => None,
    }
}
