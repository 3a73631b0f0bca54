//! Keys and databases that Redis keeps apart stay apart, or the command fails.

use serde_json::{Value, json};

use crate::redis::Client;
use crate::redis_commands::start_with;
use crate::support::Cluster;

async fn start(groups: &[&str], redis: &Value) -> (Cluster, Client) {
    let group =
        |name| json!({"name": name, "aliases": [format!("old-{name}")], "loader": "None", "maxBytes": "4Mi"});
    let groups: Vec<_> = groups.iter().map(group).collect();
    let cluster = start_with(1, &json!({"groups": groups, "redis": redis}).to_string()).await;
    let client = Client::connect(&cluster, 0).await;
    (cluster, client)
}

async fn expect_error(client: &mut Client, command: &str, reason: &str) {
    client.send_lines(command).await;
    let reply = client.read_line().await;
    assert!(reply.starts_with("-ERR") && reply.contains(reason), "{command}: {reply}");
}

#[tokio::test]
async fn a_default_key_value_group_refuses_its_own_name_as_a_prefix() {
    for (groups, redis) in [(&["app"][..], json!({})), (&["app", "pages"], json!({"group": "app"}))] {
        let (_cluster, mut client) = start(groups, &redis).await;
        client.call("SET config 1\r\nSET apple:config 2", "+OK\r\n+OK\r\n").await;
        for command in [
            "SET app:config 3",
            "GET app:config",
            "INCR old-app:config",
            "MSET config 3 app:other 3",
            "DEL app:app:config app:config",
            "EVAL \"return redis.call('del', KEYS[1])\" 1 app:config",
        ] {
            expect_error(&mut client, command, "list database 0 in redis.databases").await;
        }
        client.call("KEYS app:*\r\nMGET config apple:config", "*0\r\n*2\r\n$1\r\n1\r\n$1\r\n2\r\n").await;
    }
}

#[tokio::test]
async fn no_prefix_reaches_the_keys_of_another_database() {
    let redis = json!({"group": "app", "databases": [{"number": 1, "group": "cache"}]});
    let (_cluster, mut client) = start(&["app", "cache", "pages"], &redis).await;
    for command in ["SET cache:a 1", "SET cache:pages:a 1"] {
        expect_error(&mut client, command, "would share its value").await;
    }
    client.call("SET pages:a 1\r\nSELECT 1\r\nDBSIZE", "+OK\r\n+OK\r\n:0\r\n").await;
}

#[tokio::test]
async fn in_a_listed_database_0_the_name_of_a_group_is_part_of_the_key() {
    let redis = json!({"databases": [{"number": 0, "group": "app"}, {"number": 1, "group": "cache"}]});
    let (_cluster, mut client) = start(&["app", "cache"], &redis).await;
    for (command, reply) in [
        ("MSET a 1 app:a 2 cache:a 3", "+OK"),
        ("MGET a app:a cache:a", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3"),
        ("KEYS app:*", "*1\r\n$5\r\napp:a"),
        ("SELECT 1\r\nGET a\r\nFLUSHDB", "+OK\r\n$-1\r\n+OK"),
        ("SELECT 0\r\nDBSIZE", "+OK\r\n:3"),
    ] {
        client.call(command, &format!("{reply}\r\n")).await;
    }
}

/// Catches: a client that ignores the error of SELECT, and then uses or empties database 0.
#[tokio::test]
async fn after_a_refused_select_no_command_reaches_the_former_database() {
    let (_cluster, mut client) = start(&["app"], &json!({})).await;
    client.call("SET a 1", "+OK\r\n").await;
    for command in ["SELECT 1", "FLUSHDB", "SET a 2", "DEL app:a", "GET a", "KEYS *", "SCAN 0", "DBSIZE"] {
        expect_error(&mut client, command, "DB index is out of range: add database 1 to redis.databases")
            .await;
    }
    client.call("PING\r\nSELECT 0\r\nGET a", "+PONG\r\n+OK\r\n$1\r\n1\r\n").await;
}
