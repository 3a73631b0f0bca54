//! Client-side caching over one shared connection, with the commands that rueidis sends.

use std::time::Duration;

use tokio::time::timeout;

use crate::edit_settings::EditSettings;
use crate::redis::Client;
use crate::support::{Cluster, Source, http, users};

/// The replies before that of EXEC.
const QUEUED: &str = "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n";

pub(crate) fn invalidation(name: &str) -> String {
    format!(">2\r\n$10\r\ninvalidate\r\n*1\r\n${}\r\n{name}\r\n", name.len())
}

#[tokio::test]
async fn the_misses_of_a_client_side_cache_load_concurrently() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect_tracking(&cluster, 0).await;
    for n in 10..30 {
        client
            .send_lines(&format!(
                "CLIENT CACHING YES\r\nMULTI\r\nPTTL slow{n}\r\nGET slow{n}\r\nEXEC\r\nPING"
            ))
            .await;
    }
    timeout(Duration::from_secs(9), source.wait_for_slow_loads(20)).await.expect("all loads run at once");
    source.release_slow_loads(20);
    for n in 10..30 {
        client.expect(&format!("{QUEUED}*2\r\n:-1\r\n$6\r\nslow{n}\r\n+PONG\r\n")).await;
    }
}

#[tokio::test]
async fn an_invalidation_overtakes_a_load_and_also_follows_the_replies_with_the_old_value() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect_tracking(&cluster, 0).await;
    client.call("GET a", "$1\r\na\r\n").await;
    client.call("CLIENT CACHING YES\r\nMULTI\r\nGET a\r\nGET slow\r\nEXEC", QUEUED).await;
    source.wait_for_slow_loads(1).await;
    Client::connect(&cluster, 0).await.call("DEL a", ":1\r\n").await;
    client.expect(&invalidation("a")).await;
    source.release_slow_loads(1);
    client.expect(&format!("*2\r\n$1\r\na\r\n$4\r\nslow\r\n{}", invalidation("a"))).await;
}

#[tokio::test]
async fn no_invalidation_is_sent_inside_a_reply_that_has_begun() {
    let source = Source::start().await;
    let large = "v".repeat(10_000);
    source.put("a", &large);
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect_tracking(&cluster, 0).await;
    let beginning = format!("{QUEUED}*2\r\n$10000\r\n{large}\r\n");
    client.call("CLIENT CACHING YES\r\nMULTI\r\nGET a\r\nGET slow\r\nEXEC", &beginning).await;
    Client::connect(&cluster, 0).await.call("DEL a", ":1\r\n").await;
    source.release_slow_loads(1);
    client.expect(&format!("$4\r\nslow\r\n{}", invalidation("a"))).await;
}

#[tokio::test]
async fn a_removal_by_tag_does_not_affect_the_clients_of_another_group() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.add_group("pages");
    let cluster = Cluster::start(1, configuration).await;
    let mut reader = Client::connect_tracking(&cluster, 0).await;
    reader.call("GET users:a", "$1\r\na\r\n").await;
    let mut follower = Client::connect_tracking(&cluster, 0).await;
    follower.call("CLIENT TRACKING ON BCAST PREFIX users:", "+OK\r\n").await;
    for path in ["/v1/groups/pages/tags/t", "/v1/groups/users/keys/a"] {
        assert!(http(cluster.nodes[0].data, "DELETE", path, "").await.starts_with("HTTP/1.1 204 "));
    }
    reader.expect(&invalidation("users:a")).await;
    follower.expect(&invalidation("users:a")).await;
}
