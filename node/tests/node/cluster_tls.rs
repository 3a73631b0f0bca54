//! The cluster port with TLS: which callers it accepts, what each role may call, and CA rotation.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use groupcache_node::node::Node;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::{ApplyRequest, ApplyResponse, DescribeRequest, PeekRequest};
use groupcache_proto::convert;
use groupcache_ring::Version;
use groupcache_tls::authority::{Authority, IssuedCertificate};
use groupcache_tls::credentials::Credentials;
use groupcache_tls::handshake::connect;
use groupcache_tls::identity::{Identity, Role};
use groupcache_tls::reloader::Reloader;
use hyper_util::rt::TokioIo;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::support::{Cluster, Source, changed, client, cluster_client, get, remove, send_raw, users, value};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The time between two checks of a condition that a test waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn authority(name: &str) -> Authority {
    Authority::generate(name, SystemTime::now(), 30 * DAY).unwrap()
}

fn issue(issuer: &Authority, role: Role) -> IssuedCertificate {
    issuer.issue(&Identity::new("uid", role), SystemTime::now(), DAY).unwrap()
}

fn bundle(trusted: &[&Authority]) -> String {
    trusted.iter().map(|authority| authority.certificate_pem()).collect()
}

fn write(folder: &Path, issued: &IssuedCertificate, trusted: &[&Authority]) {
    fs::write(folder.join("tls.crt"), &issued.chain_pem).unwrap();
    fs::write(folder.join("tls.key"), &issued.key_pem).unwrap();
    fs::write(folder.join("ca.crt"), bundle(trusted)).unwrap();
}

/// The credentials of a caller with this role.
fn credentials(issuer: &Authority, role: Role, trusted: &[&Authority]) -> Reloader {
    let issued = issue(issuer, role);
    let chain = issued.chain_pem;
    let key = issued.key_pem;
    let roots = bundle(trusted);
    Reloader::new(Credentials::from_pem(chain.as_bytes(), key.as_bytes(), roots.as_bytes()).unwrap())
}

/// A client for a node's cluster port that uses these credentials.
fn tls_client(node: &Node, credentials: &Reloader) -> ClusterServiceClient<Channel> {
    let credentials = credentials.clone();
    let address = node.cluster;
    let dial = move |_: http::Uri| {
        let credentials = credentials.clone();
        async move {
            let tcp = TcpStream::connect(address).await?;
            connect(&credentials, tcp).await.map(TokioIo::new).map_err(std::io::Error::other)
        }
    };
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    ClusterServiceClient::new(endpoint.connect_with_connector_lazy(tower::service_fn(dial)))
}

/// True if the connection failed, so that the node has not even seen the call.
fn is_connection_error(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
}

/// Three nodes whose certificates are from one CA.
struct TlsCluster {
    cluster: Cluster,
    /// The directory with the certificate of each node.
    folders: Vec<TempDir>,
    operator: Reloader,
    /// The CA that signs snapshots.
    signer: Authority,
}

impl TlsCluster {
    async fn start(source: &Source, authority: &Authority) -> Self {
        let mut nodes = Vec::new();
        let mut folders = Vec::new();
        for name in ["a", "b", "c"] {
            let folder = tempfile::tempdir().unwrap();
            write(folder.path(), &issue(authority, Role::Node), &[authority]);
            let config = changed(name, |member| member.tls_dir = Some(folder.path().to_owned()));
            nodes.push(Node::start(config, Shutdown::new(), None).await.unwrap());
            folders.push(folder);
        }
        let cluster = Cluster { nodes, configuration: users(source.address) };
        let operator = credentials(authority, Role::Operator, &[authority]);
        let tls_cluster = TlsCluster { cluster, folders, operator, signer: authority.clone() };
        for node in &tls_cluster.cluster.nodes {
            assert_eq!(tls_cluster.push(node).await.faults, Vec::<String>::new());
        }
        tls_cluster.cluster.wait_until_serving().await;
        tls_cluster
    }

    async fn push(&self, node: &Node) -> ApplyResponse {
        tls_client(node, &self.operator).apply(self.push_request()).await.unwrap().into_inner()
    }

    fn push_request(&self) -> ApplyRequest {
        self.signed_push_request(Version::new(1, 1), Some(&self.signer))
    }

    fn signed_push_request(&self, version: Version, signer: Option<&Authority>) -> ApplyRequest {
        let mut signed = convert::unsigned(&self.cluster.snapshot(version));
        if let Some(signer) = signer {
            signed.signature = signer.sign(&signed.snapshot).unwrap().into();
            signed.key_id = signer.fingerprint();
        }
        ApplyRequest { snapshot: Some(signed), ..Default::default() }
    }

    /// Replaces the certificate of every node, and waits until each uses the new one.
    async fn replace_certificates(&self, issuer: &Authority, trusted: &[&Authority]) {
        let issued = issue(issuer, Role::Node);
        let mut before = Vec::new();
        for (node, folder) in self.cluster.nodes.iter().zip(&self.folders) {
            before.push(self.push(node).await.certificate);
            write(folder.path(), &issued, trusted);
        }
        for (node, before) in self.cluster.nodes.iter().zip(before) {
            while self.push(node).await.certificate == before {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

/// Fails if a node accepts an unsigned snapshot because the caller has a valid certificate.
#[tokio::test]
async fn a_snapshot_without_a_trusted_signature_is_rejected() {
    let source = Source::start().await;
    let ours = authority("ours");
    let other = authority("other");
    let tls_cluster = TlsCluster::start(&source, &ours).await;
    let node = &tls_cluster.cluster.nodes[0];
    let newer = Version::new(1, 2);
    for (signer, fault) in [(None, "it is not signed"), (Some(&other), "that this node trusts")] {
        let mut client = tls_client(node, &tls_cluster.operator);
        let answer = client.apply(tls_cluster.signed_push_request(newer, signer)).await.unwrap().into_inner();
        assert!(answer.faults.len() == 1 && answer.faults[0].contains(fault), "{:?}", answer.faults);
        assert_eq!(convert::version(answer.version.as_ref()), Version::new(1, 1));
    }
    let mut client = tls_client(node, &tls_cluster.operator);
    let answer =
        client.apply(tls_cluster.signed_push_request(newer, Some(&ours))).await.unwrap().into_inner();
    assert_eq!((answer.faults.len(), convert::version(answer.version.as_ref())), (0, newer));
}

#[tokio::test]
async fn nodes_work_with_tls_as_they_do_without() {
    let source = Source::start().await;
    let tls_cluster = TlsCluster::start(&source, &authority("ours")).await;
    for round in 0..10 {
        let key = format!("key-{}", round % 3);
        source.put(&key, &format!("value-{round}"));
        client(&tls_cluster.cluster.nodes[round % 3]).await.remove(remove(&key)).await.unwrap();
        for node in &tls_cluster.cluster.nodes {
            assert_eq!(value(node, &key).await, format!("value-{round}"));
        }
    }
}

#[tokio::test]
async fn a_caller_without_a_certificate_of_this_cluster_cannot_connect() {
    let source = Source::start().await;
    let ours = authority("ours");
    let tls_cluster = TlsCluster::start(&source, &ours).await;
    let node = &tls_cluster.cluster.nodes[0];

    let plain = cluster_client(node).apply(tls_cluster.push_request()).await.unwrap_err();
    assert!(is_connection_error(&plain), "{plain:?}");
    assert_eq!(send_raw(node.cluster, b"GET / HTTP/1.1\r\n\r\n").await.first(), Some(&0x15), "a TLS alert");

    let other_authority = authority("theirs");
    let theirs = credentials(&other_authority, Role::Operator, &[&other_authority, &ours]);
    let stranger = tls_client(node, &theirs).apply(tls_cluster.push_request()).await.unwrap_err();
    assert!(is_connection_error(&stranger), "{stranger:?}");
}

/// Fails if the cluster port does not check the caller's role.
#[tokio::test]
async fn nodes_must_not_push_snapshots_and_the_operator_must_not_read_values() {
    let source = Source::start().await;
    let ours = authority("ours");
    let tls_cluster = TlsCluster::start(&source, &ours).await;
    let node = &tls_cluster.cluster.nodes[0];
    let peer = credentials(&ours, Role::Node, &[&ours]);

    let pushed = tls_client(node, &peer).apply(tls_cluster.push_request()).await.unwrap_err();
    assert_eq!(pushed.code(), Code::PermissionDenied, "{pushed}");
    assert!(pushed.message().contains("callers with the role node"), "{pushed}");
    let peek = || PeekRequest { group: "users".into(), key: "k".into(), ..Default::default() };
    let peeked = tls_client(node, &tls_cluster.operator).peek(peek()).await.unwrap_err();
    assert_eq!(peeked.code(), Code::PermissionDenied, "{peeked}");

    // The protocol without HTTP is only for nodes.
    let hello = b"groupcache streams 1\r\n\r\n";
    for (caller, expected) in [(&peer, &hello[..]), (&tls_cluster.operator, b"")] {
        let mut stream = connect(caller, TcpStream::connect(node.cluster).await.unwrap()).await.unwrap();
        stream.write_all(hello).await.unwrap();
        let mut answer = Vec::new();
        (&mut stream).take(hello.len() as u64).read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer, expected);
    }

    tls_client(node, &peer).peek(peek()).await.unwrap();
    for caller in [&peer, &tls_cluster.operator] {
        tls_client(node, caller).describe(DescribeRequest {}).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_fails_when_the_certificate_authority_is_replaced() {
    let source = Source::start().await;
    let old = authority("old");
    let new = authority("new");
    let mut tls_cluster = TlsCluster::start(&source, &old).await;
    let stop = Arc::new(AtomicBool::new(false));
    let answered = Arc::new(AtomicU64::new(0));
    let mut callers = Vec::new();
    for (n, node) in tls_cluster.cluster.nodes.iter().enumerate() {
        let mut client = client(node).await;
        let stop = Arc::clone(&stop);
        let answered = Arc::clone(&answered);
        callers.push(tokio::spawn(async move {
            for round in 0.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                // A new key each time, so that two of three Gets need another node.
                client.get(get(format!("{n}-{round}"))).await.unwrap();
                client.remove(remove(&format!("{n}-{round}"))).await.unwrap();
                answered.fetch_add(1, Ordering::Relaxed);
            }
        }));
    }
    tls_cluster.replace_certificates(&old, &[&old, &new]).await;
    tls_cluster.operator = credentials(&new, Role::Operator, &[&old, &new]);
    tls_cluster.replace_certificates(&new, &[&new, &old]).await;
    tls_cluster.operator = credentials(&new, Role::Operator, &[&new]);
    tls_cluster.replace_certificates(&new, &[&new]).await;
    stop.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.unwrap();
    }
    assert!(answered.load(Ordering::Relaxed) > 0);
    // No node accepts certificates of the old CA any more.
    let old_credentials = credentials(&old, Role::Operator, &[&old, &new]);
    let refused =
        tls_client(&tls_cluster.cluster.nodes[0], &old_credentials).apply(tls_cluster.push_request()).await;
    assert!(is_connection_error(&refused.unwrap_err()));
}

#[tokio::test]
async fn a_node_does_not_start_with_missing_or_wrong_certificates() {
    let ours = authority("ours");
    let folder = tempfile::tempdir().unwrap();
    let start = || {
        Node::start(
            changed("a", |member| member.tls_dir = Some(folder.path().to_owned())),
            Shutdown::new(),
            None,
        )
    };
    let missing = format!("{:#}", start().await.unwrap_err());
    assert!(missing.contains("--tls-dir") && missing.contains("tls.crt cannot be read"), "{missing}");
    write(folder.path(), &issue(&ours, Role::Operator), &[&ours]);
    let role = start().await.unwrap_err().to_string();
    assert!(role.contains("is for the operator, not for a node"), "{role}");
}
