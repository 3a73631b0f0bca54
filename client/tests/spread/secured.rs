//! Tests TLS and tokens against stub nodes, with real handshakes.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use groupcache_client::client::Client;
use groupcache_client::error::{ConnectError, GetError};
use groupcache_client::tls::{Tls, TlsError};
use groupcache_client::token::Token;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tonic::Code;

use crate::stub::{Reply, Stub};

const NAME: &str = "cache.test";

/// Returns a new CA certificate, and a server configuration with a certificate issued by that CA.
fn issue_certificate() -> (String, Arc<ServerConfig>) {
    let authority_key = KeyPair::generate().unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = params.self_signed(&authority_key).unwrap();
    let issuer = Issuer::new(params, authority_key);
    let leaf = CertificateParams::new(vec![NAME.to_owned()]).unwrap().signed_by(&key, &issuer).unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![leaf.der().clone()], key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    (authority.pem(), Arc::new(config))
}

/// Starts a proxy that terminates TLS in front of a stub, and returns its address.
async fn start_tls_proxy(stub: &Stub, config: Arc<ServerConfig>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let backend = stub.address();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (tcp, _) = listener.accept().await.unwrap();
            let acceptor = TlsAcceptor::from(config.clone());
            tokio::spawn(async move {
                let Ok(mut near) = acceptor.accept(tcp).await else { return };
                let mut far = TcpStream::connect(backend).await.unwrap();
                // The connection ends when either side closes it.
                let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
            });
        }
    });
    address
}

#[tokio::test]
async fn only_a_trusted_node_with_the_right_name_gets_the_token() {
    let stub = Stub::start(Reply::Value);
    let (authority, config) = issue_certificate();
    let address = start_tls_proxy(&stub, config).await.to_string();
    let ours = || Tls::authorities(authority.as_bytes()).unwrap();
    let builder = || Client::builder().deadline(Duration::from_secs(5)).token(Token::new("secret").unwrap());

    let client = builder().tls(ours().server_name(NAME).unwrap()).connect(&address).await.unwrap();
    client.get("unicode", "U+1F980").await.unwrap();
    assert_eq!(stub.authorization().as_deref(), Some("Bearer secret"));
    stub.set_reply(Reply::Error(Code::Unauthenticated));
    assert_eq!(client.get("unicode", "a").await, Err(GetError::NotAllowed("simulated failure".into())));

    let (others, _) = issue_certificate();
    let theirs = Tls::authorities(others.as_bytes()).unwrap().server_name(NAME).unwrap();
    // Without a name, the certificate must be for the address's host, which it is not.
    for (tls, cause) in [(theirs, "invalid peer certificate"), (ours(), "not valid for name")] {
        let refused = builder().deadline(Duration::from_secs(1)).tls(tls).connect(&address).await;
        let Err(ConnectError::NoNode(error)) = refused else { panic!("it connected") };
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn invalid_tls_settings_fail_before_the_first_call() {
    assert!(matches!(Tls::authorities(b"no PEM"), Err(TlsError::Authorities(_))));
    assert!(matches!(
        Tls::authorities(issue_certificate().0.as_bytes()).unwrap().server_name("no name"),
        Err(TlsError::Name(_))
    ));
    let tls = Tls::authorities(issue_certificate().0.as_bytes()).unwrap();
    let several = Client::builder().tls(tls).connect("a:1,b:1").await.unwrap_err();
    assert!(several.to_string().contains("set the TLS server name"), "{several}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groupcachectl_uses_the_ca_file_server_name_and_token_file() {
    let stub = Stub::start(Reply::Value);
    let (authority, config) = issue_certificate();
    let address = start_tls_proxy(&stub, config).await.to_string();
    let file = |name: &str, text: &str| -> PathBuf {
        let path = std::env::temp_dir().join(format!("groupcachectl-{}-{name}", std::process::id()));
        std::fs::write(&path, text).unwrap();
        path
    };
    let ca = file("ca.pem", &authority);
    let token = file("token", "from-a-file\n");
    let run = async |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_groupcachectl"));
        command.args(["--address", &address, "--deadline", "5s", "get", "unicode", "a"]).args(args);
        tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
    };
    let ca = ca.to_str().unwrap();
    let token = token.to_str().unwrap();
    let right = run(&["--ca-file", ca, "--server-name", NAME, "--token-file", token]).await;
    assert_eq!(right.status.code(), Some(0), "{right:?}");
    assert_eq!(stub.authorization().as_deref(), Some("Bearer from-a-file"));
    let missing = run(&["--token-file", "/nowhere"]).await;
    let error = String::from_utf8_lossy(&missing.stderr).into_owned();
    assert!(missing.status.code() == Some(1) && error.contains("cannot read token file /nowhere"), "{error}");
    let plain = run(&[]).await;
    assert_eq!(plain.status.code(), Some(1), "a port that speaks TLS only");
    for file in [ca, token] {
        std::fs::remove_file(file).unwrap();
    }
}
