//! Every route, gRPC call, Redis command and push message, tried without rights to a group.
//!
//! The node supplies the lists: its router, the `.proto` files and `COMMAND`. So a new entry fails the test until it is
//! listed here or in `grpc_calls`.

use std::collections::BTreeSet;
use std::time::Duration;

use groupcache_control::configuration::to_wire;
use groupcache_node::http::request::{Target, parse};
use groupcache_proto::cache::BatchRequest;
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_ring::Version;
use prost::Message;
use regex::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use crate::grpc_calls::{Subject, every_call, fields, framed, send};
use crate::hits::endpoints_with;
use crate::redis::Client;
use crate::redis_tracking::invalidation;
use crate::support::{Cluster, Source, apply, client, http, send_raw};
use crate::tokens::{OTHER, READER as REVOKED, WRITER as OWNER, authorized, start_without_snapshot};

/// The names, keys and values of the protected groups contain this word. Requests use their aliases, so no response to
/// an outsider may contain it.
const SECRET: &str = "secret";
const ALIASES: [&str; 2] = ["stored", "loaded"];

const DROP_ALL: &str = ">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// The tokens of the outsiders: none, one for the group `own`, and one for all groups that is revoked.
const OUTSIDERS: [&str; 3] = ["", OTHER, REVOKED];

struct Fixture {
    cluster: Cluster,
    settings: Value,
    sequence: u64,
    _tokens: TempDir,
}

impl Fixture {
    async fn start(source: &Source) -> Self {
        let verbs = ["Get", "Set", "Remove"];
        let settings = json!({
            "groups": [
                { "name": "secret-1", "aliases": ["stored"], "loader": "None", "maxBytes": "8Mi" },
                { "name": "secret-2", "aliases": ["loaded"], "loaderName": "source", "maxBytes": "8Mi" },
                { "name": "own", "loader": "None", "maxBytes": "8Mi" },
            ],
            "loaders": [{ "name": "source", "grpc": { "target": source.address.to_string() } }],
            "access": { "secretName": "tokens", "tokens": [
                { "name": "writer", "verbs": verbs },
                { "name": "other", "verbs": verbs, "groups": ["own"] },
                { "name": "reader", "verbs": verbs },
            ] },
        });
        let (node, tokens) = start_without_snapshot().await;
        let cluster = Cluster { nodes: vec![node], configuration: Default::default() };
        let mut fixture = Fixture { cluster, settings, sequence: 0, _tokens: tokens };
        fixture.apply().await;
        fixture
    }

    async fn apply(&mut self) {
        self.sequence += 1;
        self.cluster.configuration = to_wire(&serde_json::from_value(self.settings.clone()).unwrap());
        let node = &self.cluster.nodes[0];
        assert_eq!(apply(node, self.cluster.snapshot(Version::new(1, self.sequence))).await.faults, [""; 0]);
        self.cluster.wait_until_serving().await;
        while node.groups().waiting_for().is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn set_revoked(&mut self, is_revoked: bool) {
        self.settings["access"]["tokens"][2]["name"] = json!(if is_revoked { "successor" } else { "reader" });
        self.apply().await;
    }

    async fn serve_go_library(&mut self, library: &str) {
        self.settings["goPeers"] = json!({ "library": library, "nodeUrl": "http://{name}:1" });
        self.apply().await;
    }

    /// Loads a new key, so that reports of recent keys have one to show.
    async fn load_secret_key(&self) {
        self.redis(OWNER).await.call(&format!("GET loaded:secret-key-{}", rand::random::<u32>()), "$").await;
    }

    async fn redis(&self, token: &str) -> Client {
        let mut client = Client::connect(&self.cluster, 0).await;
        if !token.is_empty() {
            assert!(reply(&mut client, &format!("HELLO 3 AUTH any {token}")).await.starts_with('%'));
        }
        client
    }
}

/// Sends a command, and returns its whole reply.
async fn reply(client: &mut Client, command: &str) -> String {
    client.send_lines(command).await;
    let mut reply = String::new();
    let mut missing = 1;
    while missing > 0 {
        let line = client.read_line().await;
        reply += &line;
        missing -= 1;
        match (&line[..1], line[1..].trim_end().parse::<usize>()) {
            ("*" | ">", Ok(items)) => missing += items,
            ("%", Ok(pairs)) => missing += 2 * pairs,
            ("$", Ok(length)) => {
                let end = reply.len() + length + 2;
                while reply.len() < end {
                    reply += &client.read_line().await;
                }
            }
            _ => {}
        }
    }
    reply
}

fn bearer(token: &str) -> String {
    if token.is_empty() { String::new() } else { format!("Bearer {token}") }
}

fn header(token: &str) -> String {
    if token.is_empty() { String::new() } else { format!("authorization: {}\r\n", bearer(token)) }
}

fn captures(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

#[tokio::test]
async fn nothing_of_a_group_reaches_a_caller_without_rights_to_it() {
    let source = Source::start().await;
    source.put("k", SECRET);
    let mut fixture = Fixture::start(&source).await;
    let mut owner = fixture.redis(OWNER).await;
    owner.call("MSET stored:k secret stored:secret-key secret", "+OK\r\n").await;
    let read = "MGET stored:k stored:secret-key loaded:k loaded:secret-key";
    let values = reply(&mut owner, read).await;
    assert_eq!(values.matches(SECRET).count(), 4);

    check_redis_commands(&mut fixture).await;
    check_batch_notices(&mut fixture).await;
    check_grpc_calls(&mut fixture).await;
    check_routes(&mut fixture).await;
    assert_eq!(reply(&mut owner, read).await, values);
    check_invalidations(&mut fixture).await;
}

async fn check_grpc_calls(fixture: &mut Fixture) {
    fixture.serve_go_library("Galaxycache").await;
    let data = fixture.cluster.nodes[0].data;
    for call in ALIASES.iter().flat_map(|group| every_call(group, "k")) {
        fixture.load_secret_key().await;
        let send = async |token| {
            send(data, &call.path, ("authorization", &bearer(token)), framed(false, &call.message)).await
        };
        for token in OUTSIDERS {
            let expected = match call.subject {
                _ if token != OTHER => Code::Unauthenticated,
                Subject::OneGroup => Code::PermissionDenied,
                Subject::AllGroups => Code::Ok,
                Subject::Nothing => Code::Unimplemented,
            };
            let received = send(token).await;
            assert!(
                received.code == expected && !format!("{received:?}").contains(SECRET),
                "{call:?}: {received:?}"
            );
        }
        if call.subject == Subject::AllGroups {
            assert!(format!("{:?}", send(OWNER).await).contains(SECRET), "{call:?}");
        }
    }
}

/// The methods and paths of a route.
fn requests_of(route: &str, group: &str) -> Vec<(&'static str, String)> {
    let all = ["GET", "HEAD", "PUT", "DELETE", "POST"];
    let paths = match route {
        "/v1/groups/{*rest}" => {
            ["keys/k", "all-keys", "tags/t", "prefixes/k"].map(|rest| format!("/v1/groups/{group}/{rest}"))
        }
        "/_groupcache/{*rest}" => {
            return all.map(|method| (method, format!("/_groupcache/{group}/_remove-keys/"))).into();
        }
        // These need no token, and know nothing of groups.
        _ if route.starts_with("/grpc.health.") || route.starts_with("/grpc.reflection.") => {
            return Vec::new();
        }
        _ => {
            let is_grpc = every_call(group, "k")
                .iter()
                .any(|call| call.path.starts_with(route.trim_end_matches("{*rest}")));
            assert!(is_grpc, "list the new route {route}");
            return Vec::new();
        }
    };
    let methods = |path: &str| match parse(&http::Request::delete(path).body(()).unwrap()).unwrap().target {
        Target::Key(_) => all.to_vec(),
        Target::All | Target::Matching { .. } => vec!["DELETE"],
    };
    paths.iter().flat_map(|path| methods(path).into_iter().map(|method| (method, path.clone()))).collect()
}

async fn check_routes(fixture: &mut Fixture) {
    fixture.serve_go_library("GroupcacheGo").await;
    let node = &fixture.cluster.nodes[0];
    // axum shows its routes in no other way.
    let router = format!("{:?}", endpoints_with(&[]).await.router);
    let routes = captures(r#""(/[^"]*)""#, router.split("fallback_router").next().unwrap());
    assert!(routes.contains("/v1/groups/{*rest}"), "{router}");
    for (method, path) in
        routes.iter().flat_map(|route| ALIASES.map(|group| requests_of(route, group)).concat())
    {
        for token in OUTSIDERS {
            let rest = match method {
                "POST" => "groupcache-operation: swap\r\ncontent-length: 14\r\n\r\n{\"keys\":[\"k\"]}",
                _ => "\r\n",
            };
            // The second request closes the connection. With `Connection: close`, a hit would skip the fast path.
            let requests = format!(
                "{method} {path} HTTP/1.1\r\nhost: x\r\n{}{rest}HEAD / HTTP/1.0\r\n\r\n",
                header(token)
            );
            let answer = String::from_utf8(send_raw(node.data, requests.as_bytes()).await).unwrap();
            let expected = if token == OTHER { "HTTP/1.1 403 " } else { "HTTP/1.1 401 " };
            assert!(answer.starts_with(expected) && !answer.contains(SECRET), "{method} {path}: {answer}");
        }
    }
    fixture.load_secret_key().await;
    // The admin port has the names and counts of all groups, but keys only with a token.
    for token in OUTSIDERS.into_iter().chain([OWNER]) {
        let page = http(node.admin, "GET", "/debug/state", &header(token)).await;
        assert_eq!(page.contains("secret-key"), token == OWNER, "{page}");
    }
}

/// What a Redis command needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    Nothing,
    ValidToken,
    Rights,
}

/// The arguments of a command. `KEY` and `HASH` are placeholders.
fn uses_of(command: &str) -> (Needs, &'static [&'static str]) {
    match command {
        "get" | "mget" | "strlen" | "exists" | "ttl" | "pttl" | "touch" | "type" | "del" | "unlink"
        | "getdel" | "getex" | "incr" | "decr" | "persist" => (Needs::Rights, &["KEY"]),
        "mset" | "setnx" | "msetnx" | "getset" | "append" | "incrby" | "decrby" | "incrbyfloat"
        | "expire" | "pexpire" | "expireat" | "pexpireat" => (Needs::Rights, &["KEY 1"]),
        "set" => (Needs::Rights, &["KEY 1", "KEY 1 GET"]),
        "setex" | "psetex" | "getrange" => (Needs::Rights, &["KEY 1 9"]),
        "eval" | "eval_ro" => (Needs::Rights, &["return 1 KEY"]),
        "evalsha" | "evalsha_ro" => (Needs::Rights, &["HASH 1 KEY"]),
        "flushdb" | "flushall" => (Needs::Rights, &[""]),
        "dbsize" | "info" | "ping" | "time" | "role" | "command" | "multi" | "exec" | "discard"
        | "unwatch" | "hello" => (Needs::ValidToken, &[""]),
        "echo" | "select" | "scan" => (Needs::ValidToken, &["0"]),
        "keys" => (Needs::ValidToken, &["*"]),
        "watch" => (Needs::ValidToken, &["KEY"]),
        "client" => (Needs::ValidToken, &["INFO", "TRACKING ON BCAST"]),
        "script" => (Needs::ValidToken, &["LOAD return", "EXISTS HASH", "FLUSH"]),
        "auth" => (Needs::Nothing, &["wrong"]),
        "reset" | "quit" => (Needs::Nothing, &[""]),
        _ => panic!("list the new command {command}"),
    }
}

async fn check_redis_commands(fixture: &mut Fixture) {
    let mut owner = fixture.redis(OWNER).await;
    let names = captures(r"\$\d+\r\n(\S+)\r\n", &reply(&mut owner, "COMMAND").await);
    owner.call("COMMAND COUNT", &format!(":{}\r\n", names.len())).await;
    let loaded = reply(&mut owner, "SCRIPT LOAD return").await;
    let hash = loaded.lines().nth(1).unwrap();
    let mut revoked = fixture.redis(REVOKED).await;
    fixture.set_revoked(true).await;
    for name in &names {
        let (needs, uses) = uses_of(name);
        for (arguments, group) in uses.iter().flat_map(|arguments| ALIASES.map(|group| (arguments, group))) {
            let command =
                format!("{name} {}", arguments.replace("KEY", &format!("{group}:k")).replace("HASH", hash));
            for token in OUTSIDERS {
                let reply = match token {
                    // These would end the session that began before the revocation.
                    REVOKED if needs == Needs::Nothing => continue,
                    REVOKED => reply(&mut revoked, &command).await,
                    _ => reply(&mut fixture.redis(token).await, &command).await,
                };
                let is_allowed = needs == Needs::Nothing || (needs == Needs::ValidToken && token == OTHER);
                let is_denied = reply.starts_with("-NOPERM") || reply.starts_with("-NOAUTH");
                assert!(
                    is_denied != is_allowed && !reply.contains(SECRET),
                    "{command} with {token:?}: {reply}"
                );
            }
        }
    }
    assert!(reply(&mut revoked, &format!("AUTH {REVOKED}")).await.starts_with("-WRONGPASS"));

    let mut other = fixture.redis(OTHER).await;
    other.call("DBSIZE", ":0\r\n").await;
    let info = reply(&mut other, "INFO").await;
    for line in
        ["used_memory:0", "maxmemory:8388608", "keyspace_hits:0", "keyspace_misses:0", "# Keyspace\r\n"]
    {
        assert!(info.contains(&format!("\n{line}\r\n")), "{line}: {info}");
    }
    fixture.settings["redis"] =
        json!({ "group": "own", "databases": [{ "number": 1, "group": "secret-1" }] });
    fixture.apply().await;
    other.call("SELECT 1\r\nWATCH k\r\nMULTI", "+OK\r\n+OK\r\n+OK\r\n").await;
    for command in ["EXEC", "GET k", "DBSIZE", "FLUSHDB"] {
        let reply = reply(&mut other, command).await;
        assert!(reply.contains("does not allow") && !reply.contains(SECRET), "{command}: {reply}");
    }
    fixture.settings["redis"] = Value::Null;
    fixture.apply().await;
}

async fn check_batch_notices(fixture: &mut Fixture) {
    assert_eq!(fields("BatchResponse"), ["owners", "answers", "closing"], "check the new notice");
    fixture.set_revoked(false).await;
    let (requests, sent) = mpsc::channel(1);
    let batch =
        client(&fixture.cluster.nodes[0]).await.batch(authorized(REVOKED, ReceiverStream::new(sent))).await;
    let mut responses = batch.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().owners.is_some());
    fixture.set_revoked(true).await;
    let call = every_call("stored", "k").into_iter().find(|call| call.path.ends_with("/Batch")).unwrap();
    requests.send(BatchRequest::decode(&*call.message).unwrap()).await.unwrap();
    let response = responses.message().await.unwrap().unwrap();
    assert_eq!(response.owners, None);
    assert!(
        matches!(&response.answers[0].answer, Some(Answer::Failure(failure)) if failure.code == Code::Unauthenticated as i32)
    );
}

/// Compares every byte that the outsiders receive, so that any further push message fails the test.
async fn check_invalidations(fixture: &mut Fixture) {
    fixture.settings["goPeers"] = Value::Null;
    fixture.set_revoked(false).await;
    let tracking = async |token, mode| {
        let mut client = fixture.redis(token).await;
        client.call(&format!("CLIENT TRACKING ON {mode}"), "+OK\r\n").await;
        for name in ["stored:k", "loaded:k", "own:k"] {
            reply(&mut client, &format!("GET {name}")).await;
        }
        client
    };
    // Beyond 64 clients, some share their mark in the table of tracked keys: the last of these with the owner.
    let mut owner = tracking(OWNER, "").await;
    let mut others = Vec::new();
    for mode in ["BCAST", ""].repeat(32) {
        others.push(tracking(OTHER, mode).await);
    }
    let mut revoked = [tracking(REVOKED, "").await, tracking(REVOKED, "BCAST").await];
    let mut switched = tracking(OWNER, "BCAST").await;
    switched.call(&format!("AUTH {OTHER}"), &format!("+OK\r\n{DROP_ALL}")).await;
    others.push(switched);
    fixture.set_revoked(true).await;
    for client in &mut revoked {
        client.expect(DROP_ALL).await;
    }

    let mut writer = fixture.redis(OWNER).await;
    writer.call("SET stored:expiring 1 PX 2000", "+OK\r\n").await;
    // The owner reads the key again after each invalidation, until it has expired.
    owner.send_lines("GET stored:expiring").await;
    loop {
        match &*owner.read_line().await {
            "stored:expiring\r\n" => owner.send_lines("GET stored:expiring").await,
            "_\r\n" => break,
            _ => {}
        }
    }
    writer.call("SET stored:k 1\r\nDEL loaded:k", "+OK\r\n:1\r\n").await;
    for path in ["loaded/tags/t", "loaded/prefixes/k", "loaded/all-keys", "stored/all-keys"] {
        let answer =
            http(fixture.cluster.nodes[0].data, "DELETE", &format!("/v1/groups/{path}"), &header(OWNER))
                .await;
        assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
    }
    writer.call("SET own:k 1", "+OK\r\n").await;
    for client in &mut others {
        client.expect(&invalidation("own:k")).await;
    }
    for client in &mut revoked {
        client.call("PING", "-NOPERM").await;
    }
}
