//! Connections between nodes and the operator of a cluster are accepted, and all others are rejected.

use std::sync::Arc;
use std::time::SystemTime;

use groupcache_tls::authority::{self, Authority};
use groupcache_tls::credentials::{Credentials, CredentialsError, certificates};
use groupcache_tls::handshake::{HandshakeError, accept};
use groupcache_tls::identity::{Identity, Role, server_name};
use groupcache_tls::reloader::Reloader;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncWriteExt, duplex};
use tokio_rustls::TlsConnector;

use crate::cluster::{DAY, authority as new_authority, credentials, issue, meet, reloader};

#[tokio::test]
async fn nodes_and_the_operator_of_a_cluster_can_connect() {
    let ours = new_authority("ours");
    let node = reloader(&ours, "uid-1", Role::Node);
    for role in [Role::Node, Role::Operator] {
        let (seen, answered) = meet(&node, &reloader(&ours, "uid-1", role)).await;
        assert_eq!(seen.expect("a caller"), Identity::new("uid-1", role));
        assert!(answered);
    }
}

#[tokio::test]
async fn a_client_with_another_authority_is_rejected() {
    let ours = new_authority("ours");
    let theirs = new_authority("theirs");
    let called = reloader(&ours, "uid-1", Role::Node);
    // It trusts our CA, so that the server rejects and not the client.
    let caller = Reloader::new(credentials(&theirs, "uid-1", Role::Node, &[&theirs, &ours]));
    let (seen, answered) = meet(&called, &caller).await;
    assert!(matches!(seen, Err(HandshakeError::Tls(_))), "{seen:?}");
    assert!(!answered);
}

#[tokio::test]
async fn a_node_of_another_cluster_with_the_same_authority_is_rejected() {
    let shared = new_authority("shared");
    let called = reloader(&shared, "uid-1", Role::Node);
    let caller = reloader(&shared, "uid-2", Role::Node);
    let (_, answered) = meet(&called, &caller).await;
    assert!(!answered, "the client wants a node of its own cluster");

    // A client that accepts our name still has the certificate of another cluster.
    let (near, far) = duplex(16 << 10);
    let impostor = async {
        let name = server_name("uid-1").expect("a name");
        let _ = TlsConnector::from(impostor_config(&shared)).connect(name, near).await;
    };
    let (seen, ()) = tokio::join!(accept(&called, far), impostor);
    let refused = seen.expect_err("a refusal");
    assert!(matches!(refused, HandshakeError::OtherCluster { .. }), "{refused}");
}

/// Credentials of the cluster `uid-2` without the client's check of the server's name.
fn impostor_config(shared: &Authority) -> Arc<ClientConfig> {
    let issued = issue(shared, "uid-2", Role::Node);
    let mut roots = RootCertStore::empty();
    roots
        .add(certificates(shared.certificate_pem().as_bytes(), "ca.crt").expect("it works").remove(0))
        .expect("it works");
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("it works")
        .with_root_certificates(roots)
        .with_client_auth_cert(
            certificates(issued.chain_pem.as_bytes(), "tls.crt").expect("it works"),
            PrivateKeyDer::from_pem_slice(issued.key_pem.as_bytes()).expect("it works"),
        )
        .expect("it works");
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

#[tokio::test]
async fn an_operator_cannot_act_as_a_server() {
    let ours = new_authority("ours");
    let operator = reloader(&ours, "uid-1", Role::Operator);
    let (_, answered) = meet(&operator, &reloader(&ours, "uid-1", Role::Node)).await;
    assert!(!answered);
}

#[tokio::test]
async fn plain_text_is_rejected() {
    let called = reloader(&new_authority("ours"), "uid-1", Role::Node);
    let (mut near, far) = duplex(16 << 10);
    near.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("it works");
    let refused = accept(&called, far).await.expect_err("a refusal");
    assert!(matches!(refused, HandshakeError::Tls(_)), "{refused}");
}

#[tokio::test]
async fn all_nodes_can_connect_during_a_change_of_the_authority() {
    let old = new_authority("old");
    let new = new_authority("new");
    let node = |by, trusted: &[_]| Reloader::new(credentials(by, "uid-1", Role::Node, trusted));
    // The order of steps: trust the new CA as well, use its certificates, stop trusting the old one.
    let steps =
        [node(&old, &[&old]), node(&old, &[&old, &new]), node(&new, &[&new, &old]), node(&new, &[&new])];
    for pair in steps.windows(2) {
        for (called, caller) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
            let (seen, answered) = meet(called, caller).await;
            assert!(answered, "{:?} calls {:?}: {seen:?}", caller.current(), called.current());
        }
    }
    let (_, answered) = meet(&steps[0], &steps[2]).await;
    assert!(!answered, "a node that skips a step is not trusted");
}

#[test]
fn credentials_that_peers_would_reject_are_rejected_when_read() {
    let ours = new_authority("ours");
    let theirs = new_authority("theirs");
    let one = issue(&ours, "uid-1", Role::Node);
    let other = issue(&ours, "uid-1", Role::Node);
    let check = |chain: &str, key: &str, roots: &str| {
        Credentials::from_pem(chain.as_bytes(), key.as_bytes(), roots.as_bytes()).expect_err("a fault")
    };
    let roots = ours.certificate_pem();
    assert!(matches!(check("", &one.key_pem, roots), CredentialsError::NoCertificate("tls.crt")));
    assert!(matches!(check(&one.chain_pem, "no key", roots), CredentialsError::NoKey));
    assert!(matches!(check(&one.chain_pem, &one.key_pem, "none"), CredentialsError::NoCertificate("ca.crt")));
    assert!(
        matches!(check(&one.chain_pem, &other.key_pem, roots), CredentialsError::Mismatch),
        "another's key"
    );
    let stranger = check(&one.chain_pem, &one.key_pem, theirs.certificate_pem());
    assert!(matches!(stranger, CredentialsError::Rustls(_)), "it is not trusted: {stranger}");
    assert!(
        matches!(check(roots, ours.key_pem(), roots), CredentialsError::Identity(_)),
        "an authority has no identity"
    );

    let past = SystemTime::now() - 50 * DAY;
    let ended = ours.issue(&Identity::new("uid-1", Role::Node), past, DAY).expect("it works");
    assert!(
        matches!(check(&ended.chain_pem, &ended.key_pem, roots), CredentialsError::Rustls(_)),
        "it has expired"
    );
}

#[test]
fn only_certificates_of_authorities_are_read_as_such() {
    let ours = new_authority("ours");
    let again = Authority::from_pem(ours.certificate_pem(), ours.key_pem()).expect("it works");
    assert_eq!((again.fingerprint(), again.not_after()), (ours.fingerprint(), ours.not_after()));
    assert_eq!(again.lifetime().as_secs() / DAY.as_secs(), 100, "{:?}", again.lifetime());
    let leaf = issue(&ours, "uid-1", Role::Node);
    let error = |certificate: &str, key: &str| Authority::from_pem(certificate, key).expect_err("a fault");
    assert!(matches!(error(&leaf.chain_pem, &leaf.key_pem), authority::AuthorityError::NoAuthority));
    assert!(matches!(error(ours.certificate_pem(), &leaf.key_pem), authority::AuthorityError::OtherKey));
    assert!(matches!(error("", ours.key_pem()), authority::AuthorityError::Unreadable(_)));
    let late = ours.issue(&Identity::new("uid-1", Role::Node), SystemTime::now() + 200 * DAY, DAY);
    assert!(matches!(late, Err(authority::AuthorityError::Expired)));
}
