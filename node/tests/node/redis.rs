//! The Redis protocol over real sockets, as bytes on the wire.

use std::time::Duration;

use futures::future::{join, join_all};
use groupcache_launcher::redis::command;
use groupcache_proto::cache::GetManyRequest;
use groupcache_ring::Version;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::edit_settings::EditSettings;
use crate::large_values::start_nodes;
use crate::support::{Cluster, Source, apply, client, get, http_put, metric, users, value};
use crate::tokens::{READER, start_with_tokens};
use crate::unread::{outgoing_bytes, start_with_memory};

/// A client that sends commands as text and compares the exact responses.
pub(crate) struct Client(pub(crate) TcpStream);

impl Client {
    pub(crate) async fn connect(cluster: &Cluster, node: usize) -> Self {
        Client(TcpStream::connect(cluster.nodes[node].redis.unwrap()).await.unwrap())
    }

    /// Connects a client with tracking enabled.
    pub(crate) async fn connect_tracking(cluster: &Cluster, node: usize) -> Self {
        Client::connect_tracking_with(cluster, node, "").await
    }

    /// The same with options of CLIENT TRACKING.
    pub(crate) async fn connect_tracking_with(cluster: &Cluster, node: usize, options: &str) -> Self {
        let mut client = Client::connect(cluster, node).await;
        client.call("HELLO 3", "%7\r\n").await;
        while !client.read_line().await.starts_with("*0") {}
        client.call(&format!("CLIENT TRACKING ON {options}"), "+OK\r\n").await;
        client
    }

    /// Connects with tracking once the node listens to the writes of key-value groups. If that takes over a second, the
    /// node answers anyway, and invalidates all keys of that client later.
    pub(crate) async fn connect_listening(cluster: &Cluster, node: usize) -> Self {
        for _ in 0..30 {
            let started = tokio::time::Instant::now();
            let client = Client::connect_tracking(cluster, node).await;
            if started.elapsed() < Duration::from_secs(1) {
                return client;
            }
        }
        panic!("the node does not listen");
    }

    /// Sends a command as a RESP array, which may be longer than an inline command.
    pub(crate) async fn send(&mut self, words: &[&str]) {
        self.0.write_all(&command(words)).await.unwrap();
    }

    /// Sends commands as lines of text.
    pub(crate) async fn send_lines(&mut self, commands: &str) {
        self.0.write_all(format!("{commands}\r\n").as_bytes()).await.unwrap();
    }

    /// Sends commands as lines of text, and asserts that the response begins with `expected`.
    pub(crate) async fn call(&mut self, commands: &str, expected: &str) {
        self.send_lines(commands).await;
        self.expect(expected).await;
    }

    /// Reads as many bytes as `expected` has, and compares them.
    pub(crate) async fn expect(&mut self, expected: &str) {
        let mut answer = vec![0; expected.len()];
        let read = timeout(Duration::from_secs(20), self.0.read_exact(&mut answer)).await;
        assert_eq!(String::from_utf8_lossy(&answer), expected, "{read:?}");
    }

    pub(crate) async fn read_line(&mut self) -> String {
        let mut line = Vec::new();
        while !line.ends_with(b"\r\n") {
            line.push(self.0.read_u8().await.unwrap());
        }
        String::from_utf8_lossy(&line).into_owned()
    }

    /// Reads until the server closes the connection.
    pub(crate) async fn read_to_end(&mut self) -> String {
        let mut rest = String::new();
        timeout(Duration::from_secs(20), self.0.read_to_string(&mut rest)).await.unwrap().unwrap();
        rest
    }
}

#[tokio::test]
async fn commands_have_the_responses_that_redis_clients_expect() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    source.put("7", "seven");
    let mut client = Client::connect(&cluster, 0).await;
    client.call("GET users:7", "$5\r\nseven\r\n").await;
    client.call("get 7", "$5\r\nseven\r\n").await;
    assert_eq!(source.loads_of("7"), 1);
    client.call("GET old/users:none", "$-1\r\n").await;
    client.call("MGET users:7 none 8", "*3\r\n$5\r\nseven\r\n$-1\r\n$1\r\n8\r\n").await;
    client.call("EXISTS 7 none 7", ":2\r\n").await;
    client.call("TTL 7", ":-1\r\n").await;
    client.call("PTTL none", ":-2\r\n").await;
    client.call("SET 7 eight EX 100", "+OK\r\n").await;
    // The TTL is up to a tenth shorter, so that keys which were Set together do not expire together.
    client.0.write_all(b"TTL 7\r\n").await.unwrap();
    let ttl = client.read_line().await;
    assert!(ttl[1..].trim_end().parse().is_ok_and(|seconds| (89..=100).contains(&seconds)), "{ttl}");
    source.put("7", "nine");
    let mut other = Client::connect(&cluster, 1).await;
    other.call("GET 7", "$5\r\neight\r\n").await;
    client.call("DEL 7 8", ":2\r\n").await;
    other.call("GET 7", "$4\r\nnine\r\n").await;
    client.call("SELECT 0", "+OK\r\n").await;
    client.call("PING", "+PONG\r\n").await;
    client.call("ECHO hi", "$2\r\nhi\r\n").await;
    client.call("CLIENT SETINFO LIB-NAME x", "+OK\r\n").await;
    // Pipelined commands are answered in their order, and a GET sees the SET before it.
    client
        .call(
            "GET a\r\nSET a b\r\nGET a\r\nDEL a\r\nGET a\r\nPING",
            "$1\r\na\r\n+OK\r\n$1\r\nb\r\n:1\r\n$1\r\na\r\n+PONG\r\n",
        )
        .await;
    client.call("QUIT", "+OK\r\n").await;
    assert_eq!(client.read_to_end().await, "");
}

/// Fails if a failure of the loader looks like a missing key.
#[tokio::test]
async fn errors_are_worded_as_in_redis_and_do_not_affect_other_clients() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (command, expected) in [
        ("GET", "-ERR wrong number of arguments for 'get' command\r\n"),
        ("LPUSH a b", "-ERR unknown command 'LPUSH', with args beginning with: 'a' 'b' \r\n"),
        ("SET a b EX", "-ERR syntax error\r\n"),
        ("SET a b EX x", "-ERR value is not an integer or out of range\r\n"),
        ("SET a b PX 0", "-ERR invalid expire time in 'set' command\r\n"),
        ("SET a b NX XX", "-ERR syntax error\r\n"),
        ("HELLO 4", "-NOPROTO unsupported protocol version\r\n"),
        (
            "CLIENT TRACKING ON",
            "-ERR tracking needs RESP3 here: send HELLO 3 first; REDIRECT is not served\r\n",
        ),
    ] {
        client.call(command, expected).await;
    }
    client.0.write_all(b"GET fail\r\nMGET a fail\r\n").await.unwrap();
    for _ in 0..2 {
        client.expect("-ERR ").await;
        assert!(client.read_line().await.contains("the disk is gone"));
    }
    for (command, expected) in [
        ("*1\r\n$536870912\r\n", "-ERR Protocol error: invalid bulk length\r\n"),
        ("*2\r\n$3\r\nGET\r\n$-7\r\n", "-ERR Protocol error: invalid bulk length\r\n"),
    ] {
        let mut client = Client::connect(&cluster, 0).await;
        client.0.write_all(command.as_bytes()).await.unwrap();
        assert_eq!(client.read_to_end().await, expected);
    }
    // An incomplete command does not delay other clients.
    let mut half = Client::connect(&cluster, 0).await;
    half.0.write_all(b"*2\r\n$3\r\nGE").await.unwrap();
    Client::connect(&cluster, 0).await.call("GET b", "$1\r\nb\r\n").await;
    half.0.write_all(b"T\r\n$1\r\nc\r\n").await.unwrap();
    half.expect("$1\r\nc\r\n").await;
}

/// Fails if a client with a cached key gets no invalidation when the key is removed.
#[tokio::test]
async fn clients_with_tracking_get_invalidations_for_removes_at_any_node() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let mut tracking = Client::connect(&cluster, 0).await;
    let mut writer = Client::connect(&cluster, 1).await;
    let hello = "%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n7.4.0\r\n$5\r\nproto\r\n:3\r\n$2\r\nid\r\n:";
    let switch_to_resp3 = async |client: &mut Client| {
        client.call("HELLO 3", hello).await;
        while client.0.read_u8().await.unwrap() != b'\n' {}
        client
            .expect(
                "$4\r\nmode\r\n$10\r\nstandalone\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n",
            )
            .await;
    };
    switch_to_resp3(&mut tracking).await;
    tracking.call("CLIENT TRACKING ON", "+OK\r\n").await;
    tracking.call("GET users:a", "$1\r\na\r\n").await;
    writer.call("DEL b a", ":2\r\n").await;
    tracking.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$7\r\nusers:a\r\n").await;
    // A value that the client reads before the Remove has reached every node is invalidated again afterwards.
    tracking.call("GET users:a", "$1\r\na\r\n").await;
    tracking.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$7\r\nusers:a\r\n").await;
    writer.call("SET users:a x PX 1500", "+OK\r\n").await;
    tracking.call("GET none", "_\r\n").await;
    let mut broadcast = Client::connect(&cluster, 0).await;
    switch_to_resp3(&mut broadcast).await;
    broadcast.call("CLIENT TRACKING ON BCAST PREFIX users:c", "+OK\r\n").await;
    writer.call("SET d 1", "+OK\r\n").await;
    writer.call("SET cc 1", "+OK\r\n").await;
    broadcast.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$8\r\nusers:cc\r\n").await;
}

/// Fails if only keys that were read with GET are invalidated when they expire, and not those of an MGET.
#[tokio::test]
async fn clients_with_tracking_get_invalidations_when_keys_of_an_mget_expire() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut tracking = Client::connect_tracking(&cluster, 0).await;
    tracking.call("SET a x PX 4000", "+OK\r\n").await;
    tracking.call("MGET a b", "*2\r\n$1\r\nx\r\n$1\r\nb\r\n").await;
    tracking.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n").await;
}

/// Fails if each client may have many tracked keys, however many clients there are.
#[tokio::test]
async fn all_clients_with_tracking_share_a_limit_for_their_keys() {
    let source = Source::start().await;
    // 1/16 of the memory is for tracked keys: for about 4,500 of this length.
    let cluster = start_with_memory(&source, 64 << 20).await;
    let mut first = Client::connect_tracking(&cluster, 0).await;
    let mut second = Client::connect_tracking(&cluster, 0).await;
    first.call("GET a", "$1\r\na\r\n").await;
    let mut pushed = String::new();
    for batch in 0..5 {
        let keys: Vec<String> = (0..1000).map(|n| format!("{batch}-{n}-{}", "k".repeat(800))).collect();
        let words = ["EXISTS"].into_iter().chain(keys.iter().map(String::as_str));
        second.send(&words.collect::<Vec<_>>()).await;
        // A push may come before the reply.
        loop {
            let line = second.read_line().await;
            assert!(!line.starts_with('-'), "{line}");
            if line.trim_end() == ":1000" {
                break;
            }
            pushed.push_str(line.trim_end());
        }
    }
    // The oldest key is invalidated and no longer tracked.
    first.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n").await;
    // These keys are too long to invalidate one by one, so this client drops all of its keys.
    while !pushed.contains(">2$10invalidate_") {
        pushed.push_str(second.read_line().await.trim_end());
    }
}

/// Fails if a client that stops within a large command holds memory that all others need, and holds it for as long as
/// it is connected.
#[tokio::test]
async fn half_a_command_leaves_memory_to_others_and_times_out() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, 256 << 20).await;
    let node = &cluster.nodes[0];
    let mut half = Client::connect(&cluster, 0).await;
    half.0.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8388608\r\n").await.unwrap();
    half.0.write_all(&vec![b'x'; 8_300_000]).await.unwrap();
    while metric(node, "groupcache_incoming_bytes").await < 7 << 20 {
        tokio::task::yield_now().await;
    }
    let value = "v".repeat(100_000);
    let mut other = Client::connect(&cluster, 0).await;
    other.send(&["SET", "a", &value]).await;
    other.expect("+OK\r\n").await;
    let answer = http_put(node.data, "/v1/groups/users/keys/b", "", value.as_bytes()).await;
    assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
    tokio::time::pause();
    let mut error = String::new();
    timeout(Duration::from_secs(31), half.0.read_to_string(&mut error)).await.unwrap().unwrap();
    assert_eq!(error, "-ERR Protocol error: the command did not arrive completely within 30 s\r\n");
    tokio::time::resume();
    while metric(node, "groupcache_incoming_bytes").await > 0 {
        tokio::task::yield_now().await;
    }
}

/// Fails if commands are read ahead of those that run, which takes memory for nothing, or if they are not read ahead
/// while replies are blocked, so that a client that writes before it reads never gets them.
#[tokio::test]
async fn a_pipeline_stays_in_its_socket_unless_its_replies_are_blocked() {
    let source = Source::start().await;
    let cluster = start_with_memory(&source, 64 << 20).await;
    let node = &cluster.nodes[0];
    let mut client = Client::connect(&cluster, 0).await;
    let echo = format!("ECHO {}\r\n", "e".repeat(1_000));
    let reply = format!("$1000\r\n{}\r\n", "e".repeat(1_000));
    // The second command waits for the first.
    let pipeline = format!("GET slow\r\nDEL slow\r\n{}", echo.repeat(9_000));
    let send = client.0.write_all(pipeline.as_bytes());
    let release = async {
        source.wait_for_slow_loads(1).await;
        for _ in 0..20 {
            assert!(metric(node, "groupcache_incoming_bytes").await < 256 << 10);
        }
        source.release_slow_loads(1);
    };
    let (sent, ()) = timeout(Duration::from_secs(15), join(send, release)).await.expect("it is not read");
    sent.unwrap();
    client.expect(&format!("$4\r\nslow\r\n:1\r\n{}", reply.repeat(9_000))).await;
}

/// Fails if a batch is refused because others hold the memory, or if batches wait for the parts that the others hold.
#[tokio::test]
async fn batches_that_exceed_the_memory_together_wait_for_each_other() {
    let source = Source::start().await;
    let large = "v".repeat(500_000);
    source.put("large", &large);
    let cluster = start_with_memory(&source, 32 << 20).await;
    let node = &cluster.nodes[0];
    assert_eq!(value(node, "large").await, large);
    let reply = format!("*4\r\n{}", format!("$500000\r\n{large}\r\n").repeat(4));
    let over_redis = async |_| {
        let mut client = Client::connect(&cluster, 0).await;
        client.0.write_all("MGET large large large large\r\n".repeat(3).as_bytes()).await.unwrap();
        client.expect(&reply.repeat(3)).await;
    };
    let over_grpc = async |_| {
        let keys = vec!["large".into(); 4];
        let request = GetManyRequest { group: "users".into(), keys };
        let response = client(node).await.get_many(request).await.unwrap().into_inner();
        assert!(response.encoded_len() > 4 * large.len());
    };
    join(join_all((0..8).map(over_redis)), join_all((0..8).map(over_grpc))).await;
    assert_eq!(metric(node, r#"groupcache_refusals_total{reason="memory"}"#).await, 0);
}

/// Fails if later responses use the memory for which an earlier one waits. All then block until their deadline.
#[tokio::test]
async fn a_pipeline_can_exceed_the_memory_for_responses() {
    let source = Source::start().await;
    let large = "l".repeat(600 << 10);
    let medium = "m".repeat(16 << 10);
    source.put("large", &large);
    source.put("medium", &medium);
    // One connection may have 1 MiB of unsent responses.
    let mut cluster = start_with_memory(&source, 256 << 20).await;
    cluster.configuration.add_group("others");
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    let mut client = Client::connect(&cluster, 0).await;
    let large = format!("$614400\r\n{large}\r\n");
    let medium = format!("$16384\r\n{medium}\r\n");
    let both = format!("*2\r\n{large}{large}");
    let several = "MGET users:large others:large\r\nGET users:large\r\nTTL users:large\r\nGET others:large";
    client.call(several, &[&both, &large, ":-1\r\n", &large].concat()).await;
    client.call(&["GET users:medium"; 100].join("\r\n"), &medium.repeat(100)).await;
    client.call("MGET users:large others:large", &both).await;
}

/// Fails if a client can use the memory for responses for as long as it reads a little now and then.
#[tokio::test]
async fn clients_that_do_not_read_lose_their_memory_to_others() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(1 << 20));
    // Responses of this size may take the memory for two.
    let cluster = start_with_memory(&source, 32 << 20).await;
    let node = &cluster.nodes[0];
    let mut unread = Vec::new();
    for _ in 0..6 {
        let mut client = Client::connect(&cluster, 0).await;
        // More than the operating system buffers for a client that does not read.
        client.0.write_all("GET large\r\n".repeat(30).as_bytes()).await.unwrap();
        unread.push(client);
    }
    while outgoing_bytes(node).await < 2 << 20 {
        tokio::task::yield_now().await;
    }
    let answer = timeout(Duration::from_secs(7), client(node).await.get(get("large"))).await;
    assert!(answer.expect("the memory is not freed").is_ok());
}

/// Fails if the key `a:b` of the only group is treated as a key of another group `a`, and so rejected.
#[tokio::test]
async fn with_a_single_group_a_token_allows_keys_with_a_colon() {
    let source = Source::start().await;
    let (mut cluster, _folder) = start_with_tokens(&source).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call(&format!("AUTH {READER}"), "+OK\r\n").await;
    // The response does not reveal whether the group exists.
    for refused in ["GET orders:k", "GET none:k", "MGET none:k", "TTL none:k"] {
        client.call(refused, "-NOPERM ").await;
        client.read_line().await;
    }
    cluster.configuration.edit(|settings| settings["groups"].as_array_mut().unwrap().truncate(1));
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    client.call("GET a:b", "$3\r\na:b\r\n").await;
    client.call("MGET a:b users:c", "*2\r\n$3\r\na:b\r\n$1\r\nc\r\n").await;
}

/// Fails if clients cannot start to send their tokens before the nodes require them.
#[tokio::test]
async fn a_node_without_tokens_accepts_every_user_and_password() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    let commands = format!("AUTH {READER}\r\nAUTH shop {READER}\r\nGET a\r\nHELLO 3 AUTH shop {READER}");
    client.call(&commands, "+OK\r\n+OK\r\n$1\r\na\r\n%7\r\n").await;
}
