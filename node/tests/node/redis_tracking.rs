//! Client-side caching over one shared connection, with the commands that rueidis sends.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::edit_settings::EditSettings;
use crate::redis::Client;
use crate::redis_commands::start_key_value;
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
    // This adds a prefix, and keeps the first.
    follower.call("CLIENT TRACKING ON BCAST PREFIX users:other", "+OK\r\n").await;
    for path in ["/v1/groups/pages/tags/t", "/v1/groups/users/keys/a"] {
        assert!(http(cluster.nodes[0].data, "DELETE", path, "").await.starts_with("HTTP/1.1 204 "));
    }
    reader.expect(&invalidation("users:a")).await;
    follower.expect(&invalidation("users:a")).await;
}

/// The options of CLIENT TRACKING, commands that are separated by commas, and the keys that are then tracked.
const SELECTIONS: [(&str, &str, &str); 15] = [
    ("OPTIN", "GET a, MGET b c, MULTI, PTTL d, GET d, EXEC", ""),
    ("OPTIN", "GET a, CLIENT CACHING YES, GET b, GET c", "b"),
    ("OPTIN", "CLIENT CACHING yes, CLIENT ID, MGET a b, GET c", "ab"),
    ("OPTIN", "CLIENT CACHING YES, PING, GET a, CLIENT CACHING NO, GET b", ""),
    ("OPTIN", "CLIENT CACHING YES, MULTI, PTTL a, GET a, EXEC, GET b", "a"),
    ("OPTIN", "CLIENT CACHING YES, MULTI, GET a, GET b, EXEC, GET c", "ab"),
    ("OPTIN", "MULTI, GET a, CLIENT CACHING YES, GET b, GET c, EXEC, GET d", "bc"),
    ("OPTIN", "DEL other, CLIENT CACHING YES, GET a", "a"),
    ("OPTOUT", "GET a, CLIENT CACHING NO, GET b, GET c, CLIENT CACHING YES, GET d", "acd"),
    ("OPTOUT", "CLIENT CACHING NO, MULTI, PTTL a, GET a, EXEC, ECHO x, MULTI, PTTL b, GET b, EXEC", "b"),
    (
        "OPTOUT",
        "MULTI, GET a, CLIENT CACHING NO, EXEC, GET b, CLIENT CACHING NO, MULTI, DISCARD, GET c",
        "abc",
    ),
    ("", "CLIENT CACHING NO, GET a", "a"),
    ("", "GET a, CLIENT TRACKING ON OPTIN, GET b", "a"),
    ("OPTIN OPTOUT", "GET a, CLIENT CACHING NO, GET b", "ab"),
    ("BCAST OPTIN", "PING", "abcd"),
];

/// Runs the commands of each selection, and compares the keys whose changes the client then learns of.
async fn check_selections(cluster: &Cluster) {
    let mut writer = Client::connect(cluster, 0).await;
    for (number, (options, commands, expected)) in SELECTIONS.into_iter().enumerate() {
        // Each selection has its own keys, because an invalidation may be repeated later.
        let name = |key: &str| format!("{number}-{key}");
        let keys = ["a", "b", "c", "d"];
        let mut client = Client::connect_tracking_with(cluster, 0, options).await;
        for command in commands.split(", ") {
            let words =
                command.split(' ').map(|word| if keys.contains(&word) { name(word) } else { word.into() });
            client.send_lines(&words.collect::<Vec<_>>().join(" ")).await;
        }
        let last = name("last");
        client.send_lines(&format!("CLIENT CACHING YES\r\nGET {last}\r\nECHO done")).await;
        while client.read_line().await != "done\r\n" {}

        for key in keys.into_iter().chain(["last"]) {
            writer.call(&format!("SET {} new", name(key)), "+OK\r\n").await;
        }
        let mut invalidated = BTreeSet::new();
        while !invalidated.contains(&last) {
            let line = timeout(Duration::from_secs(60), client.read_line()).await.expect(commands);
            invalidated.insert(line.trim_end().to_owned());
        }
        let found: String = keys.into_iter().filter(|key| invalidated.contains(&name(key))).collect();
        assert_eq!(found, expected, "{options}: {commands}");
    }
}

/// Catches: tracked keys of a client that caches nothing, which turn direct writes off; a cached key that is untracked.
#[tokio::test]
async fn only_the_reads_that_a_client_may_cache_are_tracked() {
    let source = Source::start().await;
    check_selections(&Cluster::start(1, users(source.address)).await).await;
}

/// There, a transaction on one key is atomic, and takes another path.
#[tokio::test]
async fn the_same_reads_are_tracked_in_a_key_value_group() {
    let cluster = start_key_value(1).await;
    let _listening = Client::connect_listening(&cluster, 0).await;
    check_selections(&cluster).await;
}
