//! Verifies CA signatures on messages, namely the memberships that nodes relay to each other.

use rustls::crypto::ring as provider;
use rustls::pki_types::CertificateDer;
use thiserror::Error;
use webpki::EndEntityCert;

use crate::fingerprint::fingerprint;

/// Domain separation prefix for signed messages. No certificate starts like this, so a message signature cannot be
/// reused for one.
pub(crate) const DOMAIN: &[u8] = b"groupcache membership\n";

/// Why a signature is not valid.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SignatureError {
    /// There is no signature.
    #[error("it is not signed")]
    Missing,
    /// The signer is not trusted.
    #[error("it is signed by {0}, which is not a CA that this node trusts")]
    UnknownSigner(String),
    /// The signature belongs to another message.
    #[error("its signature is invalid")]
    Invalid,
}

/// Checks that the CA with this fingerprint is among these and has signed the message.
///
/// # Errors
/// See [`SignatureError`].
pub fn verify(
    authorities: &[CertificateDer<'_>],
    signer: &str,
    message: &[u8],
    signature: &[u8],
) -> Result<(), SignatureError> {
    if signature.is_empty() {
        return Err(SignatureError::Missing);
    }
    let found = authorities.iter().find(|authority| fingerprint([*authority]) == signer);
    let authority = found.ok_or_else(|| SignatureError::UnknownSigner(shortened(signer)))?;
    let key = EndEntityCert::try_from(authority).map_err(|_| SignatureError::Invalid)?;
    let signed = [DOMAIN, message].concat();
    let is_valid = |algorithm| key.verify_signature(algorithm, &signed, signature).is_ok();
    let algorithms = provider::default_provider().signature_verification_algorithms.all;
    if algorithms.iter().any(|algorithm| is_valid(*algorithm)) {
        Ok(())
    } else {
        Err(SignatureError::Invalid)
    }
}

/// The signer's name for the error. It comes from the message, so its length is limited.
fn shortened(signer: &str) -> String {
    signer.chars().take(64).collect()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::authority::Authority;

    fn authority(name: &str) -> (Authority, CertificateDer<'static>) {
        let authority =
            Authority::generate(name, SystemTime::now(), Duration::from_secs(60)).expect("an authority");
        let der = CertificateDer::from_pem_slice(authority.certificate_pem().as_bytes());
        (authority, der.expect("a certificate"))
    }

    #[test]
    fn only_unchanged_messages_of_a_trusted_authority_are_accepted() {
        let (ours, ours_der) = authority("ours");
        let (other, other_der) = authority("other");
        let signature = ours.sign(b"a ring").expect("a signature");
        let verify_by =
            |trusted: &[CertificateDer<'_>], signer: &Authority, message: &[u8], signature: &[u8]| {
                verify(trusted, &signer.fingerprint(), message, signature)
            };
        let both = [other_der.clone(), ours_der.clone()];
        assert_eq!(verify_by(&both, &ours, b"a ring", &signature), Ok(()));
        assert_eq!(verify_by(&both, &ours, b"a ring", b""), Err(SignatureError::Missing));
        assert_eq!(verify_by(&both, &ours, b"another ring", &signature), Err(SignatureError::Invalid));
        assert_eq!(
            verify_by(&both, &other, b"a ring", &signature),
            Err(SignatureError::Invalid),
            "signed by one authority in the name of the other"
        );
        assert_eq!(
            verify_by(&[other_der], &ours, b"a ring", &signature),
            Err(SignatureError::UnknownSigner(ours.fingerprint()))
        );
        let forged = other.sign(b"a ring").expect("a signature");
        assert_eq!(verify_by(&[ours_der], &ours, b"a ring", &forged), Err(SignatureError::Invalid));
    }
}
