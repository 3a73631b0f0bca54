//! The plugin as a process, with a mock of the API server and a real node that requires TLS and a token.
#![allow(clippy::unwrap_used, reason = "a test should stop at the first unexpected result")]

mod api_server;

use std::fs;
use std::process::Command;
use std::time::Duration;

use clap::Parser;
use groupcache_node::node::Node;
use groupcache_node::start::flags::Args;
use groupcache_process::shutdown::Shutdown;
use k8s_openapi::ByteString;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::api_server::{Answers, failure};

const CLUSTERS: &str = "/apis/groupcache.dev/v1alpha1/namespaces/shop/cacheclusters";
const PODS: &str = "/api/v1/namespaces/shop/pods";
const TOKENS: &str = "/api/v1/namespaces/shop/secrets/tokens";
const CERTIFICATE: &str = "/api/v1/namespaces/shop/secrets/certificate";
const OPERATORS: &str = "/apis/apps/v1/deployments";
const REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

const READER: &str = "reader-0123456789abcdef";
const WRITER: &str = "writer-0123456789abcdef";

/// A node, and the API server's responses that describe it.
struct Installation {
    node: Node,
    folder: TempDir,
    answers: Answers,
}

fn list(items: &[Value]) -> Value {
    json!({"metadata": {}, "items": items})
}

fn secret(files: &[(&str, &str)]) -> Value {
    let data =
        files.iter().map(|(name, text)| ((*name).to_owned(), json!(ByteString(text.as_bytes().to_vec()))));
    json!({"metadata": {}, "data": serde_json::Map::from_iter(data)})
}

fn certificate() -> (String, String) {
    let made = rcgen::generate_simple_self_signed(["orders.example".to_owned()]).unwrap();
    (made.cert.pem(), made.signing_key.serialize_pem())
}

async fn start_node(folder: &TempDir, name: &str, members: &str) -> Node {
    let flags = format!(
        "node --name={name} --members={members} --config={0}/spec --data-tls-dir={0} --token-dir={0}/tokens \
         --data-address=127.0.0.1:0 --cluster-address=127.0.0.1:0 --admin-address=127.0.0.1:0",
        folder.path().display()
    );
    Node::start(Args::parse_from(flags.split(' ')).into_config().unwrap(), Shutdown::new(), None)
        .await
        .unwrap()
}

impl Installation {
    async fn start() -> Self {
        let spec = json!({
            "resources": {"limits": {"memory": "1Gi"}},
            "groups": [{"name": "carts", "mode": "Replicated", "eviction": "Allowed", "maxBytes": "16Mi"}],
            "invalidation": {"stalenessBoundSeconds": 2},
            "tls": {"data": {"secretName": "certificate"}},
            "access": {"secretName": "tokens", "tokens": [{"name": "writer", "verbs": ["Set"]}, {"name": "reader", "verbs": ["Get"]}]},
        });
        let folder = tempfile::tempdir().unwrap();
        let (shown, key) = certificate();
        let tokens = folder.path().join("tokens");
        fs::create_dir(&tokens).unwrap();
        for (name, text) in [
            ("spec", &*spec.to_string()),
            ("tls.crt", &shown),
            ("tls.key", &key),
            ("tokens/reader", READER),
            ("tokens/writer", WRITER),
        ] {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let node = start_node(&folder, "orders-0", "orders-0=127.0.0.1:1").await;
        while !node.readiness().is_ready() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let cluster = json!({"metadata": {"name": "orders", "namespace": "shop"}, "spec": spec, "status": {"selector": "of=orders"}});
        let version =
            k8s_openapi::apimachinery::pkg::version::Info { minor: "35+".into(), ..Default::default() };
        let answers = [
            ("/version", json!(version)),
            (
                "/apis/groupcache.dev/v1alpha1",
                json!({"groupVersion": "groupcache.dev/v1alpha1", "resources": []}),
            ),
            (
                OPERATORS,
                list(&[
                    json!({"metadata": {"name": "operator", "namespace": "system"}, "status": {"availableReplicas": 1}}),
                ]),
            ),
            (REVIEWS, json!({"metadata": {}, "spec": {}, "status": {"allowed": true}})),
            (&format!("{CLUSTERS}/orders"), cluster.clone()),
            (CLUSTERS, list(&[cluster])),
            (PODS, list(&[json!({"metadata": {"name": "orders-0"}, "status": {"phase": "Running"}})])),
            (TOKENS, secret(&[("reader", READER), ("writer", WRITER)])),
            (CERTIFICATE, secret(&[("tls.crt", &shown)])),
        ];
        Installation { node, folder, answers: answers.map(|(path, answer)| (path.to_owned(), answer)).into() }
    }

    /// Runs the plugin with these responses overridden, and checks its exit code and part of its output.
    async fn expect(&self, changes: &[(&str, Value)], arguments: &str, code: i32, wanted: &str) {
        let mut answers = self.answers.clone();
        answers.extend(changes.iter().map(|(path, answer)| ((*path).to_owned(), answer.clone())));
        let server = format!("http://{}", api_server::start(answers, self.node.data).await);
        self.expect_with(&json!({"server": server}), &[], arguments, code, wanted).await;
    }

    /// The same with this cluster in the kubeconfig, and these environment variables.
    async fn expect_with(
        &self,
        cluster: &Value,
        variables: &[(&str, &str)],
        arguments: &str,
        code: i32,
        wanted: &str,
    ) {
        let kubeconfig = json!({
            "current-context": "mock",
            "contexts": [{"name": "mock", "context": {"cluster": "mock", "namespace": "shop"}}],
            "clusters": [{"name": "mock", "cluster": cluster}],
        });
        fs::write(self.folder.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kubectl-groupcache"));
        command
            .env_clear()
            .envs(variables.iter().copied())
            .current_dir(self.folder.path())
            .args(["--kubeconfig=kubeconfig", "--deadline=60s"])
            .args(arguments.split(' '));
        let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(code) && text.contains(wanted),
            "{arguments}: {}: {text}",
            output.status
        );
    }
}

#[tokio::test]
async fn commands_reach_the_nodes_with_the_token_and_the_certificate_of_the_secrets() {
    let shop = Installation::start().await;
    shop.expect(&[], "set carts 7 apples", 0, "set in group carts").await;
    shop.expect(&[], "get carts 7 --cache orders -n shop", 0, "apples").await;
    shop.expect(&[], "explain carts 7", 0, "Cached:     yes").await;
    shop.expect(&[], "keys carts", 0, "7\t6B\tnever\n").await;
    shop.expect(&[], "hot --output json", 0, r#""key":"7""#).await;
    shop.expect(&[], "check", 0, "ok    the operator is running").await;
    shop.expect(&[], "check", 0, "ok    every key-value group has all of its replicas").await;
    let direct = format!(
        "--address={} --ca-file=tls.crt --server-name=orders.example --token-file=tokens/reader",
        shop.node.data
    );
    shop.expect(&[(CLUSTERS, failure(500, "it is not asked"))], &format!("status {direct}"), 0, "orders-0")
        .await;
}

#[tokio::test]
async fn keys_reaches_a_member_whose_pod_starts_later() {
    let shop = Installation::start().await;
    // The two need not reach each other to name their members.
    let unused = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [first, second] = unused.each_ref().map(|listener| listener.local_addr().unwrap());
    let members = format!("first={first},second={second}");
    let first = start_node(&shop.folder, "first", &members).await;
    let second = start_node(&shop.folder, "second", &members).await;
    let pod = |name| json!({"metadata": {"name": name}, "status": {"phase": "Running"}});
    let mut pods = list(&[pod("first")]);
    pods["later"] = list(&[pod("first"), pod("second")]);
    let answers = [
        (PODS, pods),
        (&format!("{PODS}/first/portforward"), json!({"node": first.data})),
        (&format!("{PODS}/second/portforward"), json!({"node": second.data})),
    ];
    shop.expect(&answers, "keys carts", 0, "no key is cached in group carts").await;
}

#[tokio::test]
async fn the_generated_token_is_read_from_the_clusters_own_secret() {
    const GENERATED: &str = "/api/v1/namespaces/shop/secrets/orders-client";
    let mut shop = Installation::start().await;
    let cluster = &mut shop.answers.get_mut(CLUSTERS).unwrap()["items"][0];
    cluster["metadata"]["uid"] = json!("ours");
    cluster["spec"]["access"] = Value::Null;
    cluster["status"]["conditions"] = json!([{
        "type": "ClientsRestricted", "status": "True", "reason": "TokensRequired",
        "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z",
    }]);
    let owned_by = |uid: &str| {
        let mut secret = secret(&[("GROUPCACHE_TOKEN", READER)]);
        let owner = json!({"apiVersion": "v1", "kind": "CacheCluster", "name": "orders", "uid": uid});
        secret["metadata"]["ownerReferences"] = json!([owner]);
        [(GENERATED, secret)]
    };
    shop.expect(&owned_by("ours"), "hot", 0, "Most loaded").await;
    shop.expect(&owned_by("another"), "hot", 1, "it does not belong to this CacheCluster").await;

    // A user who may not read Secrets.
    shop.answers.insert(GENERATED.to_owned(), failure(403, "forbidden"));
    shop.expect(&[], "hot", 1, "no token from the Secret orders-client").await;
    let server = format!("http://{}", api_server::start(shop.answers.clone(), shop.node.data).await);
    shop.expect_with(&json!({"server": server}), &[("GROUPCACHE_TOKEN", READER)], "hot", 0, "Most loaded")
        .await;
}

#[tokio::test]
async fn requests_and_port_forwards_take_the_proxy_that_kubectl_would() {
    let shop = Installation::start().await;
    let mock = api_server::start(shop.answers.clone(), shop.node.data).await.to_string();
    let url = format!("http://{mock}");
    let closed = "http://127.0.0.1:1";
    let only_by_proxy = "http://api.invalid";
    for (cluster, variables) in [
        (json!({"server": only_by_proxy}), [("HTTP_PROXY", &*mock), ("NO_PROXY", "127.0.0.1")]),
        (json!({"server": only_by_proxy, "proxy-url": url}), [("HTTP_PROXY", closed), ("NO_PROXY", "*")]),
        (json!({"server": url}), [("HTTP_PROXY", closed), ("HTTPS_PROXY", closed)]),
    ] {
        shop.expect_with(&cluster, &variables, "status", 0, "orders-0").await;
    }
    let invalid = [("HTTPS_PROXY", closed), ("NO_PROXY", "a,,b")];
    shop.expect_with(&json!({"server": url}), &invalid, "hot", 1, "NO_PROXY cannot be used").await;
}

#[tokio::test]
async fn each_obstacle_on_the_way_to_the_nodes_is_named() {
    let shop = Installation::start().await;
    let forbidden = [(TOKENS, failure(403, "forbidden")), (CERTIFICATE, failure(403, "forbidden"))];
    let advice = "the Secret tokens; give one with GROUPCACHE_TOKEN or --token-file: forbidden";
    shop.expect(&forbidden, "hot", 1, advice).await;
    shop.expect(&forbidden, "hot --token-file=tokens/reader", 1, "pass its CA with --ca-file").await;
    shop.expect(
        &forbidden,
        "hot --token-file=tokens/reader --ca-file=tls.crt --server-name=orders.example",
        0,
        "Most loaded",
    )
    .await;
    shop.expect(
        &[(CERTIFICATE, secret(&[("tls.crt", &certificate().0)]))],
        "hot",
        1,
        "the node presented a different certificate",
    )
    .await;
    let named = |name| json!({"metadata": {"name": name}, "spec": {}});
    shop.expect(&[(CLUSTERS, list(&["a", "b"].map(named)))], "hot", 1, "a, b: choose one with --cache").await;
    shop.expect(&[], "hot --cache other", 1, "the namespace shop has no CacheCluster other").await;
    shop.expect(&[], "hot --cache ../other", 2, "a name has only").await;
    let refused = json!({"metadata": {}, "spec": {}, "status": {"allowed": false}});
    shop.expect(&[(REVIEWS, refused.clone())], "hot", 1, "you may not create pods/portforward").await;
    shop.expect(
        &[(&format!("{PODS}/orders-0/portforward"), failure(502, "no kubelet"))],
        "hot",
        1,
        "the port-forward to orders-0 failed",
    )
    .await;
    let pending = json!({"metadata": {"name": "orders-0"}, "status": {"phase": "Pending"}});
    shop.expect(
        &[(PODS, list(&[pending]))],
        "status",
        1,
        "FAIL  a pod is not running\n      - orders-0: Pending",
    )
    .await;

    let not_installed = [
        (OPERATORS, list(&[])),
        (CLUSTERS, failure(404, "")),
        ("/apis/groupcache.dev/v1alpha1", failure(404, "")),
    ];
    shop.expect(&not_installed, "check --pre", 0, "3 ok, 0 with a warning, 0 failed").await;
    shop.expect(&not_installed, "check", 1, "1 ok, 1 with a warning, 2 failed").await;
    shop.expect(&[(REVIEWS, refused)], "check --pre", 1, "you may not create namespaces").await;
}
