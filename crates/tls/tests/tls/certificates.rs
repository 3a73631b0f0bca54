//! Certificates and keys as users bring them: each works in a handshake, or its error names the cause.
//!
//! The files in `certificates/` were made with `openssl x509 -req` for these tests.

use std::fs;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use groupcache_tls::credentials::CertifiedChain;
use groupcache_tls::expected::ServerRequirements;
use groupcache_tls::explain::obscure_cause;
use groupcache_tls::reloader::Reloader;
use groupcache_tls::server_certificate::{ServerCertificate, accept};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::ClientConfig;
use tokio_rustls::TlsConnector;

const VALID: Range<i32> = 2020..2200;
const EXPIRED: Range<i32> = 2020..2021;
const FUTURE: Range<i32> = 2199..2200;

struct Issued {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate that is valid in these years: for a server if its name is `localhost`, otherwise for a CA.
fn issue(name: &str, years: Range<i32>, by: Option<&Issued>) -> Issued {
    let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
    params.distinguished_name.push(DnType::CommonName, name);
    if name != "localhost" {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params.not_before = date_time_ymd(years.start, 1, 1);
    params.not_after = date_time_ymd(years.end, 1, 1);
    let key = KeyPair::generate().expect("a key");
    let signed = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.issuer));
    Issued { pem: signed.expect("a certificate").pem(), issuer: Issuer::new(params, key) }
}

/// The certificate of a server, its issuer's and its key.
fn bundle(years: Range<i32>, by: &Issued) -> String {
    let leaf = issue("localhost", years, Some(by));
    leaf.pem + &by.pem + &leaf.issuer.key().serialize_pem()
}

fn server(bundle: &str) -> Reloader<ServerCertificate> {
    Reloader::new(ServerCertificate::from_pem(bundle.as_bytes(), bundle.as_bytes()).expect("it is usable"))
}

async fn handshake(server: &Reloader<ServerCertificate>, roots: &str) -> io::Result<()> {
    let expected = ServerRequirements::parse(Some(roots), None, "localhost").expect("a CA");
    let config =
        ClientConfig::builder().with_root_certificates(expected.roots().expect("a CA")).with_no_client_auth();
    let (near, far) = tokio::io::duplex(1 << 16);
    let connecting = TlsConnector::from(Arc::new(config)).connect(expected.name().clone(), near);
    tokio::join!(connecting, accept(server, far)).0.map(drop)
}

#[tokio::test]
async fn a_chain_that_clients_would_reject_does_not_replace_a_working_one() {
    let root = issue("root", VALID, None);
    let issuer = issue("issuer", VALID, Some(&root));
    let expired = issue("issuer", EXPIRED, Some(&root));
    let folder = tempfile::tempdir().unwrap();
    let rotate = |server: &Reloader<ServerCertificate>, bundle: &str| {
        for file in ["tls.crt", "tls.key"] {
            fs::write(folder.path().join(file), bundle).unwrap();
        }
        let before = server.current().chain.clone();
        let result = server.reload(folder.path());
        assert_eq!(server.current().chain != before, result.is_ok());
        result
    };
    let working = server(&bundle(VALID, &issuer));
    for (bundle, cause) in [
        (bundle(FUTURE, &issuer), "is not valid before Jan  1 00:00:00 2199"),
        (bundle(EXPIRED, &issuer), "has expired"),
        (bundle(VALID, &expired), "the intermediate certificate \"CN=issuer\""),
    ] {
        let error = rotate(&working, &bundle).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
        handshake(&working, &root.pem).await.unwrap();
    }
    for unused in [&expired, &issue("root", EXPIRED, None), &issue("other", EXPIRED, Some(&root))] {
        rotate(&working, &(bundle(VALID, &issuer) + &unused.pem)).unwrap();
        handshake(&working, &root.pem).await.unwrap();
    }
    // Clients that trust this issuer directly accept both, so renewals must go on.
    rotate(&server(&bundle(VALID, &expired)), &bundle(VALID, &expired)).unwrap();
}

#[tokio::test]
async fn byte_order_marks_and_a_chain_that_starts_with_its_ca_work() {
    let root = issue("root", VALID, None);
    let issuer = issue("issuer", VALID, Some(&root));
    let leaf = issue("localhost", VALID, Some(&issuer));
    let files = [root.pem, issuer.pem, leaf.pem, leaf.issuer.key().serialize_pem()];
    let files = files.map(|file| format!("\u{feff}{}", file.replace('\n', "\r\n")));
    handshake(&server(&files.concat()), &files[0]).await.unwrap();
}

#[test]
fn keys_without_their_public_part_and_client_certificates_of_version_1_are_read() {
    for text in [
        include_str!("authorities/p256-pkcs8-without-public.pem"),
        include_str!("authorities/p256-sec1-compressed.pem"),
        include_str!("authorities/p384-sec1.pem"),
        include_str!("authorities/rsa-pkcs1.pem"),
        include_str!("authorities/ed25519-pkcs8.pem"),
        include_str!("certificates/version-1.pem"),
    ] {
        let read = CertifiedChain::from_pem(text.as_bytes(), text.as_bytes());
        assert_eq!(read.err().map(|error| error.to_string()), None, "{text}");
    }
}

#[tokio::test]
async fn what_is_not_supported_is_named() {
    for (text, cause) in [
        (include_str!("authorities/p521-sec1.pem"), "not P-521"),
        (include_str!("authorities/rsa-locked.pem"), "encrypted with a passphrase"),
        (include_str!("certificates/version-1.pem"), "X.509 version 1"),
    ] {
        let error = ServerCertificate::from_pem(text.as_bytes(), text.as_bytes()).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    let text = include_str!("certificates/ecdsa-sha512.pem");
    let (certificates, _) = text.split_once("-----BEGIN PRIVATE").unwrap();
    let error = handshake(&server(text), certificates).await.unwrap_err();
    assert!(obscure_cause(&error).is_some_and(|cause| cause.contains("SHA-512")), "{error}");
}
