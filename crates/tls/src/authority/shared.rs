//! A CA that processes derive deterministically from a shared key.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, IsCa, KeyPair, KeyUsagePurpose, PKCS_ED25519, SerialNumber,
};
use ring::hkdf::{HKDF_SHA256, Salt};
use rustls::pki_types::PrivatePkcs8KeyDer;
use time::OffsetDateTime;

use crate::authority::{Authority, AuthorityError, distinguished_name};

/// The structure around the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410, section 7).
const PKCS8: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// The CA is valid from the beginning of 2020.
const VALID_FROM: i64 = 1_577_836_800;
/// Effectively unlimited: a shared key is rotated, and does not expire.
const LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

impl Authority {
    /// The CA of this shared key. Every process derives exactly the same one, so processes with the key trust each
    /// other's certificates, and no others.
    ///
    /// # Errors
    /// If the certificate cannot be made.
    pub fn of_shared_key(shared_key: &[u8]) -> Result<Self, AuthorityError> {
        let mut pkcs8 = [0; 48];
        pkcs8[..16].copy_from_slice(&PKCS8);
        let derived = Salt::new(HKDF_SHA256, b"groupcache authority").extract(shared_key);
        let expanded = derived.expand(&[b"ed25519"], HKDF_SHA256);
        expanded
            .and_then(|expanded| expanded.fill(&mut pkcs8[16..]))
            .map_err(|_| AuthorityError::CannotSign)?;
        // Ed25519, because its signatures are deterministic.
        let pkcs8 = PrivatePkcs8KeyDer::from(&pkcs8[..]);
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ED25519)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = distinguished_name("groupcache shared key");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.serial_number = Some(SerialNumber::from(1));
        params.not_before =
            OffsetDateTime::from_unix_timestamp(VALID_FROM).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        params.not_after = params.not_before + LIFETIME;
        let certificate = params.self_signed(&key)?;
        Self::from_pem(&certificate.pem(), &key.serialize_pem())
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::credentials::Credentials;
    use crate::identity::{Identity, Role};

    #[test]
    fn processes_with_the_same_key_derive_the_same_authority() {
        let [one, same, other] =
            ["a key", "a key", "another key"].map(|key| Authority::of_shared_key(key.as_bytes()).unwrap());
        assert_eq!(one.certificate_pem(), same.certificate_pem());
        assert_ne!(one.fingerprint(), other.fingerprint());
        let issued =
            one.issue(&Identity::new("c", Role::Node), SystemTime::now(), Duration::from_secs(60)).unwrap();
        let credentials = |by: &Authority| {
            let chain = issued.chain_pem.as_bytes();
            let key = issued.key_pem.as_bytes();
            Credentials::from_pem(chain, key, by.certificate_pem().as_bytes())
        };
        let signature = one.sign(b"a ring").unwrap();
        credentials(&same).unwrap().verify(&one.fingerprint(), b"a ring", &signature).unwrap();
        assert!(credentials(&other).is_err(), "another key's authority did not issue it");
    }
}
