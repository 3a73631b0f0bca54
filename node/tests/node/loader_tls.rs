//! Loaders with TLS: nodes call them only if their certificate is valid, and otherwise return the reason.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Path;
use axum::routing;
use groupcache_proto::cluster::ApplyResponse;
use groupcache_proto::loader::loader_service_server::LoaderServiceServer;
use groupcache_ring::Version;
use groupcache_settings::loader::LoaderTls;
use http::{HeaderMap, StatusCode, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tonic::service::Routes;
use tower::util::MapRequestLayer;

use crate::edit_settings::EditSettings;
use crate::support::{Cluster, Source, apply, client, configuration, get, text, users};

/// A server name that only occurs in certificates, not in DNS.
const NAME: &str = "users.example";

/// A certificate authority of a user.
pub(crate) struct Authority {
    pub(crate) pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Authority { pem, issuer: Issuer::new(params, key) }
    }

    /// The TLS settings of a server with a certificate for this name, which expires at the beginning of that year.
    fn server_config(&self, name: &str, until: i32) -> ServerConfig {
        self.server_config_for(WebPkiClientVerifier::no_client_auth(), name, until)
    }

    /// The TLS settings of a server that accepts only clients with a certificate of this CA, too.
    pub(crate) fn mutual_config(&self) -> ServerConfig {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.pem.as_bytes()).unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
        self.server_config_for(clients.unwrap(), "127.0.0.1", 2100)
    }

    /// A certificate for a client, and its key.
    pub(crate) fn client(&self) -> (String, String) {
        self.client_valid_in(2020..2200)
    }

    /// The same, valid in these years.
    pub(crate) fn client_valid_in(&self, years: std::ops::Range<i32>) -> (String, String) {
        let mut params = CertificateParams::default();
        params.not_before = date_time_ymd(years.start, 1, 1);
        params.not_after = date_time_ymd(years.end, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    fn server_config_for(
        &self,
        clients: Arc<dyn ClientCertVerifier>,
        name: &str,
        until: i32,
    ) -> ServerConfig {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let chain = vec![params.signed_by(&key, &self.issuer).unwrap().der().clone()];
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients)
            .with_single_cert(chain, PrivateKeyDer::try_from(key.serialize_der()).unwrap())
            .unwrap();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        config
    }

    /// The TLS settings of a loader that must have a certificate of this CA.
    fn trusted(&self, name: Option<&str>) -> Option<LoaderTls> {
        let ca_bundle = Some(self.pem.clone());
        let server_name = name.map(str::to_owned);
        Some(LoaderTls { ca_bundle, server_name })
    }
}

/// A gRPC and HTTP loader with TLS, whose values are the keys.
pub(crate) struct TlsLoader {
    pub(crate) address: SocketAddr,
    server_config: Arc<Mutex<Arc<ServerConfig>>>,
    pub(crate) calls: Arc<Mutex<Vec<Call>>>,
}

/// What the loader knows of a call.
#[derive(Clone)]
pub(crate) struct Call {
    /// Over HTTP/2 it includes the authority that the client sends.
    uri: Uri,
    pub(crate) headers: HeaderMap,
    /// The client's certificate.
    pub(crate) certificate: Option<CertificateDer<'static>>,
}

impl TlsLoader {
    pub(crate) async fn start(server_config: ServerConfig) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server_config = Arc::new(Mutex::new(Arc::new(server_config)));
        let calls = Arc::<Mutex<Vec<Call>>>::default();
        let current_config = Arc::clone(&server_config);
        let log = Arc::clone(&calls);
        let router = Routes::new(LoaderServiceServer::new(Source::start().await))
            .into_axum_router()
            .route("/users/{key}", routing::get(value));
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let acceptor = TlsAcceptor::from(Arc::clone(&*current_config.lock()));
                let router = router.clone();
                let log = Arc::clone(&log);
                tokio::spawn(async move {
                    let Ok(stream) = acceptor.accept(tcp).await else { return };
                    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
                    let certificate = certificates.first().map(|first| first.clone().into_owned());
                    let log_calls = MapRequestLayer::new(move |request: axum::extract::Request| {
                        let uri = request.uri().clone();
                        let headers = request.headers().clone();
                        log.lock().push(Call { uri, headers, certificate: certificate.clone() });
                        request
                    });
                    let service = TowerToHyperService::new(router.layer(log_calls));
                    let serve = auto::Builder::new(TokioExecutor::new());
                    let _ = serve.serve_connection(TokioIo::new(stream), service).await;
                });
            }
        });
        TlsLoader { address, server_config, calls }
    }

    fn grpc(&self) -> Value {
        self.grpc_for("")
    }

    fn grpc_for(&self, authority: &str) -> Value {
        let authority = (!authority.is_empty()).then_some(authority);
        json!({"grpc": {"target": self.address, "authority": authority}})
    }

    fn http(&self) -> Value {
        json!({"http": {"url": format!("https://{}/users/{{key}}", self.address)}})
    }
}

/// The answer to an HTTP load. A rejection quotes the token.
async fn value(Path(key): Path<String>, headers: HeaderMap) -> (StatusCode, String) {
    match key.as_str() {
        "refused" => (StatusCode::UNAUTHORIZED, format!("I do not know {:?}", headers["authorization"])),
        _ => (StatusCode::OK, key),
    }
}

/// A node whose loader is replaced while it runs.
struct TestNode {
    cluster: Cluster,
    /// The sequence of the newest snapshot.
    sequence: u64,
}

impl TestNode {
    async fn start() -> Self {
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 9));
        TestNode { cluster: Cluster::start(1, users(nowhere)).await, sequence: 1 }
    }

    /// Replaces the loader.
    async fn set_loader(&mut self, kind: Value, tls: Option<LoaderTls>) -> ApplyResponse {
        self.sequence += 1;
        self.cluster.configuration = configuration(kind);
        self.cluster.configuration.set_loader("tls", json!(tls));
        apply(&self.cluster.nodes[0], self.cluster.snapshot(Version::new(1, self.sequence))).await
    }

    /// Gets a key that is not cached. Returns the message if that fails.
    async fn get_new_key(&self) -> Result<(), String> {
        let key = format!("key-{}", self.sequence);
        let answer = client(&self.cluster.nodes[0]).await.get(get(key.clone())).await;
        let answer = answer.map_err(|status| status.message().to_owned())?;
        assert_eq!(text(answer.get_ref()), key);
        Ok(())
    }

    /// Replaces the loader, and gets a key from it.
    async fn get_from(&mut self, kind: Value, tls: Option<LoaderTls>) -> Result<(), String> {
        let answer = self.set_loader(kind, tls).await;
        assert_eq!(answer.faults, Vec::<String>::new());
        self.get_new_key().await
    }
}

#[tokio::test]
async fn loaders_with_a_valid_certificate_are_called() {
    let ours = Authority::new("ours");
    let by_address = TlsLoader::start(ours.server_config("127.0.0.1", 2100)).await;
    let by_name = TlsLoader::start(ours.server_config(NAME, 2100)).await;
    let mut node = TestNode::start().await;
    assert_eq!(node.get_from(by_address.grpc(), ours.trusted(None)).await, Ok(()));
    assert_eq!(node.get_from(by_address.http(), ours.trusted(None)).await, Ok(()));
    assert_eq!(node.get_from(by_name.grpc(), ours.trusted(Some(NAME))).await, Ok(()));
    assert_eq!(node.get_from(by_name.http(), ours.trusted(Some(NAME))).await, Ok(()));
    assert_eq!(node.get_from(by_name.grpc_for("users.example:443"), ours.trusted(None)).await, Ok(()));
    // The bundle may have several CAs.
    let several = format!("{}# and ours\n{}", Authority::new("theirs").pem, ours.pem);
    let several = LoaderTls { ca_bundle: Some(several), ..LoaderTls::default() };
    assert_eq!(node.get_from(by_address.grpc(), Some(several)).await, Ok(()));

    let calls: Vec<String> = by_name.calls.lock().iter().map(|call| call.uri.to_string()).collect();
    let target = by_name.address;
    let path = "groupcache.loader.v1.LoaderService/Load";
    let expected = [format!("https://{target}/{path}"), format!("https://users.example:443/{path}")];
    assert_eq!((&calls[0], &calls[2]), (&expected[0], &expected[1]), "{calls:?}");
}

#[tokio::test]
async fn loaders_with_an_invalid_certificate_are_not_called_and_the_error_says_why() {
    let ours = Authority::new("ours");
    let theirs = Authority::new("theirs");
    let again = Authority::new("ours");
    let good = TlsLoader::start(ours.server_config("127.0.0.1", 2100)).await;
    let other = TlsLoader::start(ours.server_config(NAME, 2100)).await;
    let old = TlsLoader::start(ours.server_config("127.0.0.1", 2020)).await;
    let public = || Some(LoaderTls::default());
    let mut node = TestNode::start().await;
    for (loader, tls, reason) in [
        (&good, theirs.trusted(None), "UnknownIssuer"),
        (&good, public(), "UnknownIssuer"),
        (&good, again.trusted(None), "BadSignature"),
        (&good, ours.trusted(Some(NAME)), "not valid for name \"users.example\""),
        (&other, ours.trusted(None), "not valid for name \"127.0.0.1\""),
        (&old, ours.trusted(None), "certificate expired"),
    ] {
        for kind in [loader.grpc(), loader.http()] {
            let failure = node.get_from(kind.clone(), tls.clone()).await.unwrap_err();
            let has_prefix =
                failure.contains("loader source: ") && failure.contains("invalid peer certificate: ");
            assert!(has_prefix && failure.contains(reason), "{kind:?}, {reason}: {failure}");
        }
    }
    // Without TLS settings, an https URL still needs a certificate of a public CA.
    let failure = node.get_from(good.http(), None).await.unwrap_err();
    assert!(failure.contains("UnknownIssuer"), "{failure}");
    for loader in [&good, &other, &old] {
        assert!(loader.calls.lock().is_empty(), "the loader must not get a key");
    }
}

#[tokio::test]
async fn a_loader_with_tls_settings_is_never_called_without_tls() {
    let ours = Authority::new("ours");
    let plain = Source::start().await;
    let mut node = TestNode::start().await;
    let target = plain.address.to_string();
    let grpc = json!({"grpc": {"target": target}});
    let failure = node.get_from(grpc, ours.trusted(None)).await.unwrap_err();
    assert!(failure.contains("InvalidContentType"), "{failure}");
    assert_eq!(plain.loads_of("key-2"), 0);

    let mut without_alpn = ours.server_config("127.0.0.1", 2100);
    without_alpn.alpn_protocols.clear();
    let without_alpn = TlsLoader::start(without_alpn).await;
    let failure = node.get_from(without_alpn.grpc(), ours.trusted(None)).await.unwrap_err();
    assert!(failure.contains("negotiates no HTTP/2 (ALPN h2)"), "{failure}");
    assert_eq!(node.get_from(without_alpn.http(), ours.trusted(None)).await, Ok(()));
    // Without TLS settings, a gRPC loader is called without TLS.
    let with_tls = TlsLoader::start(ours.server_config("127.0.0.1", 2100)).await;
    node.get_from(with_tls.grpc(), None).await.unwrap_err();
    assert!(with_tls.calls.lock().is_empty());
}

#[tokio::test]
async fn certificate_authorities_can_be_replaced_while_the_node_runs() {
    let old = Authority::new("old");
    let new = Authority::new("new");
    let loader = TlsLoader::start(old.server_config("127.0.0.1", 2100)).await;
    let mut node = TestNode::start().await;
    for kind in [loader.grpc(), loader.http()] {
        *loader.server_config.lock() = Arc::new(old.server_config("127.0.0.1", 2100));
        assert_eq!(node.get_from(kind.clone(), old.trusted(None)).await, Ok(()));
        // The open connection was trusted under the old settings, and is no longer used.
        let failure = node.get_from(kind.clone(), new.trusted(None)).await.unwrap_err();
        assert!(failure.contains("UnknownIssuer"), "{failure}");
        let both = LoaderTls { ca_bundle: Some(format!("{}{}", old.pem, new.pem)), ..LoaderTls::default() };
        assert_eq!(node.get_from(kind.clone(), Some(both)).await, Ok(()));
        *loader.server_config.lock() = Arc::new(new.server_config("127.0.0.1", 2100));
        assert_eq!(node.get_from(kind, new.trusted(None)).await, Ok(()));
    }
}

#[tokio::test]
async fn a_snapshot_with_an_invalid_ca_bundle_is_rejected() {
    let ours = Authority::new("ours");
    let loader = TlsLoader::start(ours.server_config("127.0.0.1", 2100)).await;
    let mut node = TestNode::start().await;
    assert_eq!(node.get_from(loader.grpc(), ours.trusted(None)).await, Ok(()));
    let truncated =
        LoaderTls { ca_bundle: Some(ours.pem[..ours.pem.len() / 2].to_owned()), ..LoaderTls::default() };
    let answer = node.set_loader(loader.grpc(), Some(truncated)).await;
    let fault = "loaders[source].tls.caBundle cannot be read as PEM text: the line -----END CERTIFICATE----- is missing";
    assert!(answer.faults.len() == 1 && answer.faults[0].contains(fault), "{:?}", answer.faults);
    assert_eq!(node.get_new_key().await, Ok(()));
}
