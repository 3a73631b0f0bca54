//! CAs whose keys are encoded as cert-manager, openssl and Java write them.
//!
//! Each file has a certificate and its key, and was made with openssl for these tests.

use std::time::SystemTime;

use groupcache_tls::authority::{Authority, AuthorityError};
use groupcache_tls::credentials::Credentials;
use groupcache_tls::identity::{Identity, Role};

use crate::cluster::DAY;

/// Catches: a library that reads only PKCS #8, or elliptic keys only with the public key.
#[test]
fn an_authority_works_with_every_usual_encoding_of_its_key() {
    for (name, text) in [
        ("rsa-pkcs1", include_str!("authorities/rsa-pkcs1.pem")),
        ("rsa-pkcs8", include_str!("authorities/rsa-pkcs8.pem")),
        ("p256-sec1", include_str!("authorities/p256-sec1.pem")),
        ("p256-sec1-compressed", include_str!("authorities/p256-sec1-compressed.pem")),
        ("p256-pkcs8-without-public", include_str!("authorities/p256-pkcs8-without-public.pem")),
        ("p384-sec1", include_str!("authorities/p384-sec1.pem")),
        ("ed25519-pkcs8", include_str!("authorities/ed25519-pkcs8.pem")),
    ] {
        let authority = Authority::from_pem(text, text).unwrap_or_else(|error| panic!("{name}: {error}"));
        let issued = authority.issue(&Identity::new("uid-1", Role::Node), SystemTime::now(), DAY);
        let issued = issued.unwrap_or_else(|error| panic!("{name}: {error}"));
        let chain = issued.chain_pem.as_bytes();
        let key = issued.key_pem.as_bytes();
        let credentials = Credentials::from_pem(chain, key, authority.certificate_pem().as_bytes());
        let credentials = credentials.unwrap_or_else(|error| panic!("{name}: nodes refuse it: {error}"));

        let signature = authority.sign(b"a ring").expect("a signature");
        assert_eq!(credentials.verify(&authority.fingerprint(), b"a ring", &signature), Ok(()), "{name}");

        // The key is stored as PKCS #8, whatever its original format.
        assert!(authority.key_pem().contains("-----BEGIN PRIVATE KEY-----"), "{name}");
        let again = Authority::from_pem(authority.certificate_pem(), authority.key_pem());
        assert_eq!(again.expect("it can be read").key_pem(), authority.key_pem(), "{name}");
    }
}

#[test]
fn an_unusable_key_has_a_message() {
    let rsa = include_str!("authorities/rsa-pkcs1.pem");
    let sec1 = include_str!("authorities/p256-sec1.pem");
    let error = |certificate, key| Authority::from_pem(certificate, key).expect_err("a fault");
    let encrypted = include_str!("authorities/rsa-locked.pem");
    assert!(matches!(error(rsa, encrypted), AuthorityError::Encrypted));
    let large = include_str!("authorities/p521-sec1.pem");
    assert!(matches!(error(large, large), AuthorityError::CannotSign));
    let other = include_str!("authorities/p384-sec1.pem");
    for (certificate, key) in [(rsa, sec1), (sec1, rsa), (sec1, other)] {
        assert!(matches!(error(certificate, key), AuthorityError::OtherKey), "{}", error(certificate, key));
    }
    assert!(matches!(error(rsa, "no key"), AuthorityError::Unreadable(_)));
}
