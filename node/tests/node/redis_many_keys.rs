//! Reading, listing and removing very many keys with one command, which is how frameworks warm and clear a cache.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use groupcache_launcher::redis::command;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::redis::Client;
use crate::redis_commands::{start_key_value, start_with};
use crate::support::{Cluster, Source};
use crate::tokens::start_with_tokens;

const LIMIT: Duration = Duration::from_secs(150);

/// A client that buffers its input, and waits long for a reply.
struct BulkClient(Lines<BufReader<TcpStream>>);

impl BulkClient {
    async fn connect(cluster: &Cluster) -> Self {
        BulkClient(BufReader::new(Client::connect(cluster, 0).await.0).lines())
    }

    async fn send(&mut self, name: &str, arguments: &[String]) {
        let words = [&[name.to_owned()], arguments].concat();
        self.0.get_mut().write_all(&command(&words)).await.unwrap();
    }

    async fn line(&mut self) -> String {
        timeout(LIMIT, self.0.next_line()).await.unwrap().unwrap().unwrap()
    }

    /// Returns the first line of the reply.
    async fn call(&mut self, name: &str, arguments: &[String]) -> String {
        self.send(name, arguments).await;
        self.line().await
    }

    async fn store(&mut self, keys: &[String]) {
        for keys in keys.chunks(1_000) {
            let pairs: Vec<_> = keys.iter().flat_map(|key| [key.clone(), "v".to_owned()]).collect();
            assert_eq!(self.call("MSET", &pairs).await, "+OK");
        }
    }

    async fn string(&mut self) -> String {
        self.line().await;
        self.line().await
    }

    async fn array(&mut self) -> Vec<String> {
        let header = self.line().await;
        let mut items = Vec::new();
        for _ in 0..header[1..].parse().expect(&header) {
            items.push(self.string().await);
        }
        items
    }
}

fn names(prefix: &str, numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("{prefix}{number}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_lists_more_than_a_hundred_thousand_keys_once_each() {
    let cluster = start_with(1, r#"{"groups":[{"name":"app","loader":"None","maxBytes":"64Mi"}]}"#).await;
    let mut client = BulkClient::connect(&cluster).await;
    let keys = names("users::", 0..100_001);
    client.store(&keys).await;
    client.store(&names("pages::", 0..10)).await;

    client.send("KEYS", &["users::*".into()]).await;
    let listed = client.array().await;

    assert_eq!(listed.len(), keys.len());
    assert!(HashSet::<String>::from_iter(listed) == HashSet::from_iter(keys));
}

#[tokio::test]
async fn the_reply_to_keys_is_one_item_of_a_transaction() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("SET ab 1", "+OK\r\n").await;
    let queued = "+QUEUED\r\n".repeat(4);
    let replies = format!("+OK\r\n{queued}*4\r\n:1\r\n*1\r\n$2\r\nab\r\n*0\r\n*1\r\n$2\r\nab\r\n+PONG\r\n");
    client.call("MULTI\r\nEXISTS ab\r\nKEYS a*\r\nKEYS b*\r\nKEYS ab\r\nEXEC\r\nPING", &replies).await;
}

/// Catches: chunks of a reply that are out of order, or encoded for another version of the protocol.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_mget_returns_each_value_in_its_place() {
    let groups = ["a", "b"].map(|name| format!(r#"{{"name":"{name}","loader":"None","maxBytes":"4Mi"}}"#));
    let cluster = start_with(1, &format!(r#"{{"groups":[{}]}}"#, groups.join(","))).await;
    let mut client = BulkClient::connect(&cluster).await;
    let keys: Vec<String> = (0..2_049).map(|number| format!("{}:{number}", ["a", "b"][number % 2])).collect();
    let value = |number: usize| number.to_string().repeat(if number % 700 == 1 { 5_000 } else { 1 });
    for (number, key) in keys.iter().enumerate().filter(|(number, _)| number % 5 != 0) {
        assert_eq!(client.call("SET", &[key.clone(), value(number)]).await, "+OK");
    }

    for nil in ["$-1", "_"] {
        assert_eq!(client.call("MGET", &keys).await, "*2049");
        for number in 0..keys.len() {
            if number % 5 == 0 {
                assert_eq!(client.line().await, nil);
            } else {
                assert_eq!(client.string().await, value(number));
            }
        }
        client.send("HELLO", &["3".to_owned()]).await;
        client.send("PING", &[]).await;
        while client.line().await != "+PONG" {}
    }
}

/// Catches: a page that ends between keys with the same hash.
#[tokio::test(flavor = "multi_thread")]
async fn a_scan_lists_equal_keys_of_several_groups() {
    let groups =
        ["a", "b", "c"].map(|name| format!(r#"{{"name":"{name}","loader":"None","maxBytes":"4Mi"}}"#));
    let cluster = start_with(1, &format!(r#"{{"groups":[{}]}}"#, groups.join(","))).await;
    let mut client = BulkClient::connect(&cluster).await;
    let keys = ["a:", "b:", "c:"].map(|prefix| names(prefix, 0..400)).concat();
    client.store(&keys).await;

    let mut listed = 0;
    let mut cursor = "0".to_owned();
    while listed == 0 || cursor != "0" {
        assert_eq!(client.call("SCAN", &[cursor]).await, "*2");
        cursor = client.string().await;
        listed += client.array().await.len();
    }

    assert_eq!(listed, keys.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_del_may_exceed_the_limits_of_other_commands() {
    let cluster = start_key_value(1).await;
    let mut client = BulkClient::connect(&cluster).await;
    let too_many = names("", 0..250_001);
    let too_long = names(&"k".repeat(1_000), 0..11_000);
    for keys in [too_many, too_long] {
        let stored: Vec<_> = keys.iter().rev().step_by(500).cloned().collect();
        client.store(&stored).await;

        // The commands around it keep their order.
        client.send("SET", &[keys[1].clone(), "v".into()]).await;
        client.send("DEL", &keys).await;
        client.send("DBSIZE", &[]).await;

        assert_eq!(client.line().await, "+OK");
        assert_eq!(client.line().await, format!(":{}", stored.len() + 1));
        assert_eq!(client.line().await, ":0");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_del_that_fails_has_one_reply() {
    let cluster = start_key_value(1).await;
    let mut client = BulkClient::connect(&cluster).await;
    let mut keys = names("", 0..25_000);
    keys[15_000].clear();
    assert_eq!(client.call("DEL", &keys).await, "-ERR the key is empty");
    assert_eq!(client.call("DEL", &keys[..15_000]).await, ":0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_del_in_a_transaction_waits_for_exec() {
    let cluster = start_key_value(1).await;
    let mut client = BulkClient::connect(&cluster).await;
    let keys = names("", 0..15_000);
    client.store(&keys[..1]).await;
    assert_eq!(client.call("MULTI", &[]).await, "+OK");
    assert_eq!(client.call("DEL", &keys).await, "+QUEUED");
    assert_eq!(client.call("DISCARD", &[]).await, "+OK");
    assert_eq!(client.call("DBSIZE", &[]).await, ":1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_del_needs_a_token() {
    let source = Source::start().await;
    let (cluster, _folder) = start_with_tokens(&source).await;
    let mut client = BulkClient::connect(&cluster).await;
    assert!(client.call("DEL", &names("users:", 0..15_000)).await.starts_with("-NOAUTH"));
    assert_eq!(client.call("QUIT", &[]).await, "+OK");
}
