//! A node with the token that the operator generates, while it is open and after it is closed.

use std::fs;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cluster::{Access, Verb};
use groupcache_ring::Version;

use crate::redis::Client;
use crate::support::{Cluster, Source, apply, client, config, get, http, metric, users};
use crate::tokens::{OTHER, WRITER, authorized, rule};

/// Fails if a port does not say where the token is, or does not count a call that closing it would refuse.
#[tokio::test]
async fn every_port_names_the_generated_secret_and_counts_anonymous_calls() {
    const PATH: &str = "/v1/groups/users/keys/k";
    const HINT: &str = "(the token is GROUPCACHE_TOKEN in the Secret shop-client)";
    let source = Source::start().await;
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("generated"), WRITER).unwrap();
    let client_secret = Some("shop-client".to_owned());
    let config = Config { token_dir: Some(folder.path().to_owned()), client_secret, ..config("a") };
    let nodes = vec![Node::start(config, Shutdown::new(), None).await.unwrap()];
    let mut cluster = Cluster { nodes, configuration: users(source.address) };
    cluster.configuration.access = Some(Access { open: true, tokens: Vec::new() });
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    cluster.wait_until_serving().await;

    // The replies to a Get over HTTP, gRPC and Redis, each with the number of calls that it has added to the metric.
    let replies = async |cluster: &Cluster, token: &str| {
        let node = &cluster.nodes[0];
        let count = || metric(node, "groupcache_access_anonymous_total");
        let mut counts = vec![count().await];
        let basic = format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!(":{token}")));
        let over_http = http(node.data, "GET", PATH, if token.is_empty() { "" } else { &basic }).await;
        counts.push(count().await);
        let over_grpc = format!("{:?}", client(node).await.get(authorized(token, get("k"))).await);
        counts.push(count().await);
        let mut redis = Client::connect(cluster, 0).await;
        redis.send_lines(&if token.is_empty() { "GET k".to_owned() } else { format!("AUTH {token}") }).await;
        let over_redis = redis.read_line().await;
        counts.push(count().await);
        let is_counted: Vec<bool> = counts.windows(2).map(|pair| pair[1] > pair[0]).collect();
        ([over_http, over_grpc, over_redis], is_counted)
    };
    let is_served = |replies: &[String; 3]| {
        replies[0].starts_with("HTTP/1.1 200") && replies[1].starts_with("Ok") && !replies[2].starts_with('-')
    };
    for token in ["", OTHER, WRITER] {
        let (replies, is_counted) = replies(&cluster, token).await;
        assert!(is_served(&replies), "{replies:?}");
        assert_eq!(is_counted, [token != WRITER; 3], "{token:?}");
    }

    let rules = vec![rule("generated", &[], &[Verb::Get, Verb::Set, Verb::Remove])];
    cluster.configuration.access = Some(Access { open: false, tokens: rules });
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    assert!(is_served(&replies(&cluster, WRITER).await.0));
    for token in ["", OTHER] {
        let (replies, is_counted) = replies(&cluster, token).await;
        assert!(replies.iter().all(|reply| reply.contains(HINT)), "{replies:?}");
        assert_eq!(is_counted, [false; 3]);
    }
}
