//! Redis read-modify-write and keyspace commands in a key-value group.

use std::collections::BTreeSet;

use groupcache_proto::cluster::Configuration;
use tokio::time::{Duration, sleep, timeout};

use crate::redis::Client;
use crate::support::{Cluster, Source, users};

/// Nodes with the group `sessions`, which every node holds.
pub(crate) async fn start_key_value(count: usize) -> Cluster {
    start_with(count, r#"{"groups":[{"name":"sessions","mode":"Replicated","maxBytes":"16Mi"}]}"#).await
}

/// The same group with `copies` nodes for each entry.
pub(crate) async fn start_owned(count: usize, copies: usize) -> Cluster {
    let group = format!(r#"{{"name":"sessions","loader":"None","copies":{copies},"maxBytes":"16Mi"}}"#);
    start_with(count, &format!(r#"{{"groups":[{group}]}}"#)).await
}

pub(crate) async fn start_with(count: usize, settings: &str) -> Cluster {
    let settings = settings.to_owned();
    let configuration = Configuration { settings, staleness_bound_ms: 2_000, ..Configuration::default() };
    let cluster = Cluster::start(count, configuration).await;
    for node in &cluster.nodes {
        while node.groups().waiting_for().is_some() {
            sleep(Duration::from_millis(10)).await;
        }
    }
    cluster
}

/// Commands in this order, with the beginning of each reply.
const REPLIES: [(&str, &str); 66] = [
    ("SET lock a NX PX 50000", "+OK"),
    ("SET lock b PX 50000 NX", "$-1"),
    ("SET lock b XX GET", "$1\r\na"),
    ("SET lock c NX GET", "$1\r\nb"),
    ("SETNX lock x", ":0"),
    ("GETSET lock c", "$1\r\nb"),
    ("GETDEL lock", "$1\r\nc"),
    ("GETDEL lock", "$-1"),
    ("SET lock x XX", "$-1"),
    ("SETNX lock x", ":1"),
    ("MSETNX lock y", ":0"),
    ("MSETNX n 0 lock y", "-ERR MSETNX may have only one key here, because keys have different owners"),
    ("MSETNX n 0", ":1"),
    ("INCR n", ":1"),
    ("INCRBY n 41", ":42"),
    ("DECR n", ":41"),
    ("DECRBY n 1", ":40"),
    ("INCRBYFLOAT n 0.5", "$4\r\n40.5"),
    ("INCR n", "-ERR value is not an integer or out of range"),
    ("SET n 9223372036854775807", "+OK"),
    ("INCR n", "-ERR increment or decrement would overflow"),
    ("SET n 1234567890123456\r\nINCRBYFLOAT n 1", "+OK\r\n$16\r\n1234567890123457"),
    ("EXPIRE n 9223372036854775", "-ERR invalid expire time in 'expire' command"),
    ("SET n 1 PX 9223372036854775807", "-ERR invalid expire time in 'set' command"),
    ("APPEND text ab", ":2"),
    ("APPEND text cd", ":4"),
    ("STRLEN text", ":4"),
    ("GETRANGE text 1 -2", "$2\r\nbc"),
    ("GETRANGE text -9 9223372036854775807", "$4\r\nabcd"),
    ("GETRANGE text 0 -9", "$1\r\na"),
    ("GETRANGE text -8 -9", "$0\r\n"),
    ("GETRANGE text 4 5", "$0\r\n"),
    ("GETRANGE none 0 -1", "$0\r\n"),
    ("TYPE text", "+string"),
    ("TYPE none", "+none"),
    ("EXPIRE text 100", ":1"),
    ("EXPIRE text 100 NX", ":0"),
    ("EXPIRE text 90 GT", ":0"),
    ("TTL text", ":100"),
    ("SET text new KEEPTTL", "+OK"),
    ("TTL text", ":100"),
    ("APPEND text er", ":5"),
    ("TTL text", ":100"),
    ("EXPIRE text 200 XX LT", ":0"),
    ("EXPIRE text 200 xx gt", ":1"),
    ("EXPIRE text 5 GT LT", "-ERR GT and LT options at the same time are not compatible"),
    ("SET text newer EX 10 EX 300", "+OK"),
    ("SET text x EX 10 PX 300", "-ERR syntax error"),
    ("FLUSHDB now", "-ERR syntax error"),
    ("TTL text", ":300"),
    ("PERSIST text", ":1"),
    ("EXPIRE text 200 XX LT", ":0"),
    ("PERSIST text", ":0"),
    ("TTL text", ":-1"),
    ("GETEX text EX 50", "$5\r\nnewer"),
    ("TTL text", ":50"),
    ("EXPIREAT text 1", ":1"),
    ("EXISTS text", ":0"),
    ("EXPIRE none 5", ":0"),
    ("MSET a 0 b 2 a 1", "+OK"),
    ("MSET a 1 b", "-ERR wrong number of arguments for 'mset' command"),
    ("MGET a b c", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$-1"),
    ("SET \"a b\" 'c d'", "+OK"),
    ("GET \"a b\"", "$3\r\nc d"),
    ("DBSIZE", ":5"),
    ("KEYS ?", "*3"),
];

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_depend_on_the_current_value_reply_as_redis_does() {
    check_replies(start_key_value(2).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_reply_the_same_if_each_node_holds_only_some_keys() {
    check_replies(start_owned(3, 1).await).await;
}

async fn check_replies(cluster: Cluster) {
    let mut client = Client::connect(&cluster, 0).await;
    for (command, expected) in REPLIES {
        client.call(command, &format!("{expected}\r\n")).await;
        if command.starts_with("KEYS") {
            for _ in 0..6 {
                client.read_line().await;
            }
        }
    }
    // The other node has the same values.
    let mut other = Client::connect(&cluster, 1).await;
    other.call("MGET a lock", "*2\r\n$1\r\n1\r\n$1\r\nx\r\n").await;
    other.call("SCAN 0 MATCH lo*", "*2\r\n$1\r\n0\r\n*1\r\n$4\r\nlock\r\n").await;
    other.call("DEL a b n none", ":3\r\n").await;
    other.call("FLUSHDB", "+OK\r\n").await;
    client.call("DBSIZE", ":0\r\n").await;
}

/// Catches: entries that have expired but still take memory, and count as keys.
#[tokio::test(flavor = "multi_thread")]
async fn expired_keys_are_not_counted() {
    for cluster in [start_key_value(2).await, start_owned(3, 2).await] {
        let mut client = Client::connect(&cluster, 0).await;
        client.call("SET stays 1\r\nSET goes 1 PX 300", "+OK\r\n+OK\r\n").await;
        // Each replica has its own expiry time.
        for expiring in ["EXISTS goes", "KEYS goes"] {
            loop {
                client.send_lines(expiring).await;
                match client.read_line().await.as_str() {
                    ":0\r\n" | "*0\r\n" => break,
                    "*1\r\n" => client.expect("$4\r\ngoes\r\n").await,
                    _ => sleep(Duration::from_millis(20)).await,
                }
            }
        }
        client.call("DBSIZE", ":1\r\n").await;
    }
}

/// Catches: the limit of a gRPC message at a port that has no such messages.
#[tokio::test(flavor = "multi_thread")]
async fn values_of_one_command_may_be_larger_than_those_of_a_get_many() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let values = ["a", "b"].map(|key| key.repeat(1_000_000));
    for value in &values {
        client.send(&["SET", &value[..1], value]).await;
        client.expect("+OK\r\n").await;
    }
    client.call(&format!("EXISTS{}", " a none b".repeat(100)), ":200\r\n").await;
    let [a, b] = values.map(|value| format!("$1000000\r\n{value}\r\n"));
    client.call("MGET a b a b none a", &format!("*6\r\n{a}{b}{a}{b}$-1\r\n{a}")).await;
}

/// Catches: commands that are dropped because the reply to an earlier one could not be written, or because the node
/// has stalled.
#[tokio::test]
async fn all_commands_of_a_client_that_closes_immediately_are_run() {
    let cluster = start_key_value(2).await;
    // The nodes run on this thread, so they stall, as on a busy host.
    std::thread::sleep(Duration::from_millis(300));
    Client::connect(&cluster, 0).await.send_lines(&["INCR n"; 30].join("\r\n")).await;
    let mut other = Client::connect(&cluster, 1).await;
    let all_ran = async {
        loop {
            other.send_lines("INCRBY n 0").await;
            if sum(&mut other).await == Some(30) {
                break;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(20), all_ran).await.expect("some additions were dropped");
}

/// Catches: an increment that is lost or applied twice, over one connection or several, on one node or several.
#[tokio::test(flavor = "multi_thread")]
async fn increments_through_all_nodes_add_up() {
    add_up(start_key_value(3).await).await;
    add_up(start_owned(3, 2).await).await;
}

async fn add_up(cluster: Cluster) {
    let mut clients = Vec::new();
    for at in 0..6 {
        clients.push(Client::connect(&cluster, at % 3).await);
    }
    for client in &mut clients {
        client.send_lines(&["INCR total"; 50].join("\r\n")).await;
    }
    let mut sums = Vec::new();
    for client in &mut clients {
        for _ in 0..50 {
            sums.extend(sum(client).await);
        }
    }
    // On a busy host a node may briefly lose its read lease. An increment that fails may have been applied.
    let acknowledged = sums.len();
    let distinct = sums.into_iter().collect::<BTreeSet<_>>();
    assert!(acknowledged > 0 && distinct.len() == acknowledged, "two additions had the same result");
    let total = loop {
        clients[0].send_lines("INCRBY total 0").await;
        match sum(&mut clients[0]).await {
            Some(total) => break total,
            None => sleep(Duration::from_millis(100)).await,
        }
    };
    assert!(
        (acknowledged..=300).contains(&total),
        "{acknowledged} were acknowledged, and the total is {total}"
    );
}

/// The result of an increment; `None` if it failed.
async fn sum(client: &mut Client) -> Option<usize> {
    client.read_line().await.strip_prefix(':')?.trim().parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_runs_in_order_or_not_at_all() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client
        .call(
            "SET a 1\r\nMULTI\r\nINCR a\r\nGET a\r\nEXISTS a\r\nPING\r\nSET a x\r\nINCR a\r\nEXEC\r\nGET a",
            "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n\
             *6\r\n:2\r\n$1\r\n2\r\n:1\r\n+PONG\r\n+OK\r\n-ERR value is not an integer or out of range\r\n$1\r\nx\r\n",
        )
        .await;
    client
        .call("MULTI\r\nSET a y\r\nLPUSH l 1\r\nEXEC", "+OK\r\n+QUEUED\r\n-ERR unknown command 'LPUSH'")
        .await;
    client.read_line().await;
    client.expect("-EXECABORT Transaction discarded because of previous errors.\r\n").await;
    client.call("MULTI\r\nSET a y\r\nDISCARD\r\nGET a", "+OK\r\n+QUEUED\r\n+OK\r\n$1\r\nx\r\n").await;
    client.call("EXEC", "-ERR EXEC without MULTI\r\n").await;
    client.call("MULTI\r\nEXEC", "+OK\r\n*0\r\n").await;
}

/// With a loader, a value that is changed atomically could be replaced by that of the source at any time.
#[tokio::test]
async fn a_read_through_group_rejects_commands_that_depend_on_the_current_value() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    for command in ["SET a b NX", "INCR a", "EXPIRE a 5", "GETDEL a"] {
        client.call(command, "-ERR the group users has a loader").await;
        client.read_line().await;
    }
    client.call("KEYS *", "-ERR only key-value groups can list their keys").await;
}

/// A web page can make a browser send such a request to any address.
#[tokio::test]
async fn nothing_that_follows_a_line_of_http_is_run() {
    let cluster = start_key_value(1).await;
    for line in ["POST / HTTP/1.1", "SET /a HTTP/1.1", "Host: node"] {
        let mut client = Client::connect(&cluster, 0).await;
        client.send_lines(&format!("{line}\r\nSET a 1")).await;
        assert!(client.read_to_end().await.starts_with("-ERR this port speaks the Redis protocol"));
    }
    let mut client = Client::connect(&cluster, 0).await;
    client.call("EXISTS a /a", ":0\r\n").await;
    client.send(&["SET", "/a", "HTTP/1.1"]).await;
    assert!(client.read_line().await.starts_with("+OK"));
}

/// Catches: another group that changes the meaning of keys without a prefix, or that FLUSHDB clears, too.
#[tokio::test(flavor = "multi_thread")]
async fn keys_without_a_prefix_belong_to_the_chosen_group() {
    let settings = r#"{"groups":[{"name":"sessions","mode":"Replicated","maxBytes":"16Mi"},
        {"name":"pages","mode":"Replicated","maxBytes":"16Mi"}],"redis":{"group":"pages"}}"#;
    let cluster = start_with(1, settings).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (command, reply) in [
        ("SET a:b 1", "+OK"),
        ("SET sessions:a 2", "+OK"),
        ("MGET a:b sessions:a", "*2\r\n$1\r\n1\r\n$1\r\n2"),
        ("MGET none sessions:a a:b", "*3\r\n$-1\r\n$1\r\n2\r\n$1\r\n1"),
        ("DBSIZE", ":1"),
        ("KEYS *", "*1\r\n$3\r\na:b"),
        ("FLUSHDB", "+OK"),
        ("GET a:b", "$-1"),
        ("GET sessions:a", "$1\r\n2"),
        ("FLUSHALL", "+OK"),
        ("GET sessions:a", "$-1"),
        // A listed name leads to its key.
        ("SET pages:sessions:a 3\r\nKEYS *", "+OK\r\n*1\r\n$16\r\npages:sessions:a"),
        ("KEYS sessions:*", "*0"),
        ("GET pages:sessions:a", "$1\r\n3"),
    ] {
        client.call(command, &format!("{reply}\r\n")).await;
    }
}

/// Catches: databases that share keys, or whose keys change their group with a prefix.
#[tokio::test(flavor = "multi_thread")]
async fn a_selected_database_has_only_the_keys_of_its_group() {
    let settings = r#"{"groups":[{"name":"app","mode":"Replicated","maxBytes":"16Mi"},
        {"name":"pages","mode":"Replicated","maxBytes":"16Mi"}],
        "redis":{"group":"app","databases":[{"number":3,"group":"pages"}]}}"#;
    let cluster = start_with(1, settings).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (command, reply) in [
        ("SELECT x", "-ERR value is not an integer or out of range"),
        ("SET a 0\r\nSELECT 3\r\nGET a\r\nSET a 3", "+OK\r\n+OK\r\n$-1\r\n+OK"),
        ("MGET a app:a pages:a", "*3\r\n$1\r\n3\r\n$-1\r\n$-1"),
        ("KEYS pages:*", "*0"),
        ("SET app:a 4\r\nDBSIZE", "+OK\r\n:2"),
        ("MGET a app:a\r\nRESET\r\nGET a", "*2\r\n$1\r\n3\r\n$1\r\n4\r\n+RESET\r\n$1\r\n0"),
        ("SELECT 3\r\nFLUSHDB\r\nDBSIZE\r\nSELECT 0\r\nDBSIZE", "+OK\r\n+OK\r\n:0\r\n+OK\r\n:1"),
    ] {
        client.call(command, &format!("{reply}\r\n")).await;
    }
    let mut tracking = Client::connect_tracking(&cluster, 0).await;
    tracking.call("SELECT 3\r\nGET b", "+OK\r\n_\r\n").await;
    client.call("SELECT 3\r\nSET b 1", "+OK\r\n+OK\r\n").await;
    tracking.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nb\r\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_may_have_more_keys_than_one_call_between_nodes() {
    let cluster = start_owned(2, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("MSET 0 a 1024 b 2999 c", "+OK\r\n").await;
    let keys: Vec<_> = (0..3000).map(|key| key.to_string()).collect();
    let values = format!(
        "*3000\r\n$1\r\na\r\n{0}$1\r\nb\r\n{1}$1\r\nc\r\n",
        "$-1\r\n".repeat(1023),
        "$-1\r\n".repeat(1974)
    );
    for (command, reply) in [("MGET", &*values), ("EXISTS", ":3\r\n"), ("UNLINK", ":3\r\n")] {
        client.send(&[command].into_iter().chain(keys.iter().map(String::as_str)).collect::<Vec<_>>()).await;
        client.expect(reply).await;
    }
    client.call("DBSIZE", ":0\r\n").await;
}

/// Catches: an old value that stays because a framework ignores the error of its SET.
#[tokio::test]
async fn a_value_that_is_too_large_removes_the_one_that_it_would_replace() {
    let settings = r#"{"groups":[{"name":"app","loader":"None","maxBytes":"16Mi","maxValueBytes":"1Ki"}]}"#;
    let cluster = start_with(1, settings).await;
    let mut client = Client::connect(&cluster, 0).await;
    let value = "x".repeat(2000);
    for (command, options, exists) in [("SET", "", 0), ("SET", "XX", 0), ("MSET", "", 0), ("APPEND", "", 1)] {
        client
            .call(&format!("SET a 1\r\n{command} a {value} {options}"), "+OK\r\n-ERR the value is 200")
            .await;
        assert_eq!(client.read_line().await.contains("The key was removed"), exists == 0);
        client.call("EXISTS a", &format!(":{exists}\r\n")).await;
    }
}

#[tokio::test]
async fn info_has_the_figures_that_monitoring_tools_read() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client
        .call(
            "SET a 1\r\nGET a\r\nGET b\r\nROLE",
            "+OK\r\n$1\r\n1\r\n$-1\r\n*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n",
        )
        .await;
    client.call("INFO KEYSPACE", "$44\r\n# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\n\r\n").await;
    client.send_lines("INFO\r\nTIME\r\nHELLO 2 AUTH default any\r\nQUIT").await;
    let replies = client.read_to_end().await;
    for line in [
        "connected_clients:1",
        "total_commands_processed:5",
        "keyspace_hits:1",
        "keyspace_misses:1",
        "maxmemory:16777216",
        "*2\r\n$10",
        "proto\r\n:2",
    ] {
        assert!(replies.contains(&format!("\n{line}\r\n")), "{line}: {replies}");
    }
}

#[tokio::test]
async fn with_noloop_a_client_learns_only_of_the_writes_of_others() {
    let cluster = start_key_value(2).await;
    let mut other = Client::connect(&cluster, 1).await;
    let invalidation = |key: &str| format!(">2\r\n$10\r\ninvalidate\r\n*1\r\n$3\r\n{key}\r\n");
    for (options, own, foreign) in [("", "k:a", "k:b"), ("BCAST PREFIX k:", "k:c", "k:d")] {
        let mut client = Client::connect_listening(&cluster, 0).await;
        client.call(&format!("CLIENT TRACKING ON NOLOOP {options}"), "+OK\r\n").await;
        client.call(&format!("MGET {own} {foreign}"), "*2\r\n_\r\n_\r\n").await;
        client.call(&format!("SET {own} 1\r\nINCR {own}\r\nDEL {own}"), "+OK\r\n:2\r\n:1\r\n").await;
        // A write without effect must not cancel the next invalidation.
        client.call(&format!("SET {foreign} 1 XX"), "_\r\n").await;
        other.call(&format!("SET {foreign} 1"), "+OK\r\n").await;
        client.expect(&invalidation(foreign)).await;
    }
}
