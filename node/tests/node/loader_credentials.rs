//! Loader authentication: headers, tokens and certificates from Secrets, including their rotation.

use std::fs;
use std::sync::Arc;

use futures::future::join_all;
use groupcache_cluster::loader::{LoadError, Loader};
use groupcache_member::configuration::{LoaderKind, LoaderSettings, UrlTemplate};
use groupcache_settings::credentials::Credentials;
use groupcache_sources::loaders::Loaders;
use groupcache_sources::loaders::budget::LoadMemory;
use groupcache_sources::loaders::metrics::LoadMetrics;
use groupcache_sources::secrets::Secrets;
use groupcache_tls::expected::ServerRequirements;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tempfile::TempDir;

use crate::fixtures::{key, load, make_loader, settings};
use crate::loader_tls::{Authority, Call, TlsLoader};

const UNAVAILABLE: i32 = 14;

/// A loader with TLS, and a directory with the Secrets that nodes present to it.
struct Fixture {
    authority: Authority,
    server: TlsLoader,
    folder: TempDir,
    secrets: Secrets,
}

impl Fixture {
    async fn start() -> Self {
        let authority = Authority::new("ours");
        let folder = tempfile::tempdir().unwrap();
        let server = TlsLoader::start(authority.mutual_config()).await;
        let secrets = Secrets::new(folder.path().to_owned());
        let fixture = Fixture { authority, server, folder, secrets };
        fixture.write_certificate(&fixture.authority.client());
        fixture
    }

    fn write(&self, file: &str, content: &str) {
        fs::write(self.folder.path().join(file), content).unwrap();
        self.secrets.reload().unwrap();
    }

    fn write_certificate(&self, (chain, key): &(String, String)) {
        self.write("mine_tls.crt", chain);
        self.write("mine_tls.key", key);
    }

    /// A gRPC and an HTTP loader with these credentials.
    fn loaders(&self, credentials: &str) -> Vec<Arc<dyn Loader>> {
        let credentials: Credentials = serde_yaml::from_str(credentials).unwrap();
        let target = self.server.address.to_string();
        let url = UrlTemplate::parse(&format!("https://{target}/users/{{key}}")).unwrap();
        let tls = ServerRequirements::parse(Some(&self.authority.pem), None, &target).unwrap();
        let with = |kind| {
            let settings =
                LoaderSettings { credentials: credentials.clone(), tls: Some(tls.clone()), ..settings(kind) };
            let loaders =
                Loaders::new(LoadMemory::new(8 << 20), LoadMetrics::default(), self.secrets.clone());
            make_loader(&loaders, settings)
        };
        vec![with(LoaderKind::Grpc { target, authority: None }), with(LoaderKind::Http(url))]
    }

    fn last_call(&self) -> Call {
        self.server.calls.lock().last().unwrap().clone()
    }
}

async fn failure(loader: &Arc<dyn Loader>, name: &str) -> (i32, String) {
    match load(loader, "users", key(&name)).await {
        Err(LoadError::Failed { code, message }) => (code, message.to_string()),
        other => panic!("{other:?}"),
    }
}

/// Catches: a token that is used until a restart, or that is in a message.
#[tokio::test]
async fn every_load_has_the_current_headers_and_no_message_has_a_secret() {
    let fixture = Fixture::start().await;
    fixture.write("keys_api", "first-api-key\n");
    fixture.write("keys_token", "first-token");
    let loaders = fixture.loaders(
        "{ headers: [{ name: X-Api-Key, valueFrom: { secretName: keys, key: api } }, { name: Team, value: our shop }],
           bearerToken: { secretName: keys, key: token }, clientCertificate: { secretName: mine } }",
    );
    for loader in &loaders {
        for (api_key, token) in [("first-api-key", "first-token"), ("other-api-key", "other-token")] {
            fixture.write("keys_api", api_key);
            fixture.write("keys_token", token);
            load(loader, "users", key(&"ada")).await.unwrap();
            let headers = fixture.last_call().headers;
            let sent = ["x-api-key", "authorization", "team"].map(|name| headers[name].to_str().unwrap());
            assert_eq!(sent, [api_key, &format!("Bearer {token}"), "our shop"]);
        }
    }
    let (_, message) = failure(&loaders[1], "refused").await;
    assert!(message.contains("401") && message.contains("[hidden]"), "{message}");
    assert!(!message.contains("other-token"), "{message}");

    fixture.write("keys_api", "two\nlines");
    for loader in &loaders {
        let (code, message) = failure(loader, "ada").await;
        let expected = "the api of the Secret keys must be printable ASCII";
        assert!(code == UNAVAILABLE && message.contains(expected) && !message.contains("lines"), "{message}");
    }
    fs::remove_file(fixture.folder.path().join("keys_api")).unwrap();
    fixture.secrets.reload().unwrap();
    let (_, message) = failure(&loaders[0], "ada").await;
    assert!(message.contains("the api of the Secret keys is missing: this node has no file keys_api"));
}

/// Catches: connections that keep presenting a replaced certificate, and loads that fail while it is replaced.
#[tokio::test]
async fn a_renewed_certificate_is_presented_immediately_and_no_load_fails() {
    let fixture = Fixture::start().await;
    for loader in &fixture.loaders("{}") {
        let (_, message) = failure(loader, "ada").await;
        assert!(message.contains("CertificateRequired"), "{message}");
    }
    let loaders = fixture.loaders("{ clientCertificate: { secretName: mine } }");
    let mut former = fixture.authority.client();
    fixture.write_certificate(&former);
    for loader in loaders.iter().cycle().take(6) {
        let all_presented = async |expected: &(String, String)| {
            fixture.server.calls.lock().clear();
            let loads = (0..16).map(|name| load(loader, "users", key(&name)));
            assert!(join_all(loads).await.iter().all(Result::is_ok));
            let expected = CertificateDer::from_pem_slice(expected.0.as_bytes()).unwrap();
            let calls = fixture.server.calls.lock();
            assert!(
                calls.len() == 16 && calls.iter().all(|call| call.certificate.as_ref() == Some(&expected))
            );
        };
        all_presented(&former).await;
        let renewed = fixture.authority.client();
        fixture.write("mine_tls.crt", &renewed.0);
        // The new certificate does not belong to the previous key.
        all_presented(&former).await;
        fixture.write("mine_tls.key", &renewed.1);
        all_presented(&renewed).await;
        former = renewed;
    }
}

#[tokio::test]
async fn a_certificate_that_is_not_valid_replaces_no_working_one_and_its_expiry_is_named() {
    let fixture = Fixture::start().await;
    let settings = "{ clientCertificate: { secretName: mine } }";
    let loaders = fixture.loaders(settings);
    for years in [2020..2200, 2199..2200, 2020..2021] {
        fixture.write_certificate(&fixture.authority.client_valid_in(years));
        for loader in &loaders {
            load(loader, "users", key(&"ada")).await.unwrap();
        }
    }
    for loader in &fixture.loaders(settings) {
        let (_, message) = failure(loader, "ada").await;
        assert!(message.contains("client certificate") && message.contains("has expired"), "{message}");
    }
}
