//! Tests the inspection commands against nodes that return canned responses or do not respond.

use std::process::Command;
use std::time::{Duration, Instant};

use groupcache_proto::inspect::inspect_service_server::{InspectService, InspectServiceServer};
use groupcache_proto::inspect::*;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

use crate::stub::{Reply, Stub};

/// A key that would clear a terminal.
const HOSTILE: &str = "\x1b[2Jcart:\n0123456789012345678901234567890123456789";

const NAMES: [&str; 3] = ["a", "b", "c"];

/// One of the nodes a, b and c. The node b owns every key.
struct Prepared {
    name: &'static str,
    members: Vec<Member>,
    groups: Vec<GroupStatus>,
}

#[tonic::async_trait]
impl InspectService for Prepared {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let members = self.members.clone();
        let node = self.name.into();
        let groups = self.groups.clone();
        Ok(Response::new(StatusResponse { node, members, groups, serves_copies: true, ..Default::default() }))
    }

    async fn hot_keys(&self, _: Request<HotKeysRequest>) -> Result<Response<HotKeysResponse>, Status> {
        let key = |key: &'static str, gets, loads| HotKey {
            group: "g".into(),
            key: key.into(),
            gets,
            loads,
            ..Default::default()
        };
        let keys = vec![key("everywhere", 2.0, 0.0), key(self.name, 5.0, 0.0), key(HOSTILE, 1.0, 1.0)];
        Ok(Response::new(HotKeysResponse { node: self.name.into(), keys }))
    }

    async fn explain(&self, _: Request<ExplainRequest>) -> Result<Response<ExplainResponse>, Status> {
        let code = if self.name == "b" { "too_large" } else { "not_owner" };
        let not_cached = Some(NotCached { code: code.into(), message: format!("{code} \x1b[2J") });
        let node = self.name.into();
        let owners = vec!["b".into(), "c".into()];
        Ok(Response::new(ExplainResponse { node, owners, not_cached, ..Default::default() }))
    }
}

fn group(name: &str, load_micros: u64) -> GroupStatus {
    let recent_loads = vec![LoadTime { micros: load_micros, loads: 10 }];
    let loader = LoaderStatus {
        name: format!("{name}-db"),
        failure: None,
        timeout_ms: 1_000,
        findings: Vec::new(),
        recent_loads,
    };
    GroupStatus {
        name: name.into(),
        gets: 100,
        hits: 90,
        loads: 10,
        loader: Some(loader),
        ..Default::default()
    }
}

/// Starts the three nodes, which report no data ports, and returns their addresses.
async fn cluster(groups: &[GroupStatus]) -> Vec<String> {
    cluster_reporting(groups, |_| [0; 3]).await
}

/// `reported` maps the nodes' real ports to those that they report.
async fn cluster_reporting(groups: &[GroupStatus], reported: fn([u16; 3]) -> [u16; 3]) -> Vec<String> {
    let mut listeners = Vec::new();
    for _ in NAMES {
        listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
    }
    let ports = std::array::from_fn(|index| listeners[index].local_addr().unwrap().port());
    let member = |(name, port): (&str, u16)| Member {
        name: name.into(),
        state: "Active".into(),
        data_host: "127.0.0.1".into(),
        data_port: port.into(),
        ..Member::default()
    };
    let members: Vec<Member> = NAMES.into_iter().zip(reported(ports)).map(member).collect();
    for (name, listener) in NAMES.into_iter().zip(listeners) {
        let node =
            InspectServiceServer::new(Prepared { name, members: members.clone(), groups: groups.to_vec() });
        tokio::spawn(
            tonic::transport::Server::builder().serve_with_incoming(node, TcpListenerStream::new(listener)),
        );
    }
    ports.map(|port| format!("127.0.0.1:{port}")).to_vec()
}

/// The exit code, and both outputs.
fn run(addresses: &[String], columns: &str, arguments: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_groupcachectl"));
    command.env("GROUPCACHE_ADDRESS", addresses.join(",")).env("COLUMNS", columns).args(arguments.split(' '));
    let output = command.env_remove("GROUPCACHE_TOKEN").output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn report(addresses: &[String], arguments: &str) -> Value {
    serde_json::from_str(&run(addresses, "", &format!("{arguments} --deadline 60s --output json")).1).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_answers_of_all_nodes_are_summed_and_the_owner_gives_the_reason() {
    let nodes = cluster(&[group("fast", 2_000), group("slow", 90_000)]).await;
    let hot = report(&nodes, "hot --limit 1");
    assert_eq!(
        (&hot["by_gets"][0]["key"], &hot["by_gets"][0]["gets_per_second"]),
        (&json!("everywhere"), &json!(6.0))
    );
    assert_eq!((&hot["by_loads"][0]["key"], &hot["by_waits"]), (&json!(HOSTILE), &json!([])));
    assert_eq!(report(&nodes, "explain g k")["reason"]["code"], "too_large");
    assert_eq!(report(&nodes[..1], "explain g k")["reason"]["code"], "owner_unknown");
    let status = report(&nodes, "status");
    assert_eq!((&status["problems"], &status["groups"][1]["hit_ratio"]), (&json!([]), &json!(0.9)));
    assert_eq!(report(&nodes, "top --sort p99 --interval 100ms")["groups"][0]["load_p99_ms"], 90.0);
    assert!(run(&nodes[..1], "", "hot").1.starts_with("! the stats exclude b, c"));
}

/// The names of the nodes that `status` shows.
fn shown(addresses: &[String], flags: &str) -> String {
    let status = report(addresses, format!("status {flags}").trim_end());
    assert_eq!(status["unanswered"], json!([]));
    status["nodes"].as_array().unwrap().iter().map(|node| node["node"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn one_address_leads_to_the_members_that_answer_with_their_names() {
    let nodes = cluster_reporting(&[group("g", 1)], |ports| ports).await;
    assert_eq!(shown(&nodes[1..2], ""), "abc");
    assert_eq!(report(&nodes[..1], "explain g k")["reason"]["code"], "too_large");
    assert_eq!(shown(&nodes[..2], ""), "ab", "a list is taken as given");

    let swapped = cluster_reporting(&[group("g", 1)], |[a, b, c]| [a, c, b]).await;
    assert_eq!(shown(&swapped[..1], ""), "a");
    let closed = cluster_reporting(&[group("g", 1)], |[a, b, _]| [a, b, 1]).await;
    let (code, text) = run(&closed[..1], "", "check --deadline 60s");
    assert!(code == 0 && text.contains("the stats exclude c\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_plaintext_token_goes_to_other_members_only_if_the_first_is_reached_at_its_own_address() {
    let token = concat!(env!("CARGO_TARGET_TMPDIR"), "/inspect-token");
    std::fs::write(token, "reader-0123456789abcdef").unwrap();
    let flag = format!("--token-file={token}");
    let direct = cluster_reporting(&[], |ports| ports).await;
    assert_eq!(shown(&direct[..1], &flag), "abc");

    let forwarded = cluster_reporting(&[], |[_, b, c]| [1, b, c]).await;
    assert_eq!(shown(&forwarded[..1], &flag), "a");
    assert_eq!(shown(&forwarded[..1], ""), "abc");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn check_fails_for_a_failing_loader_and_warns_of_a_slow_one_and_of_a_failed_remove() {
    let failed = FailedRemove { age_ms: 3_000, key: Some("k".into()), reason: "c: no answer".into() };
    let mut troubled = GroupStatus { last_failed_remove: Some(failed), ..group("g", 600_000) };
    let (code, text) = run(&cluster(&[troubled.clone()]).await, "", "check");
    assert!(code == 0 && text.contains("- Remove of k in group g, 3s ago at a: c: no answer"), "{text}");
    assert!(text.contains("- loader g-db of group g: p99 is 600ms, timeout is 1s"), "{text}");
    troubled.loader.as_mut().unwrap().failure = Some("connection refused".into());
    let (code, text) = run(&cluster(&[troubled]).await, "", "check");
    assert!(
        code == 1 && text.contains("FAIL  a loader fails\n      - group g at c: connection refused"),
        "{text}"
    );
}

/// Catches: all checks pass although no change of the database reaches the cache.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn check_fails_for_a_lagging_feed_and_warns_of_advice() {
    for (whole, finding, expected_code, expected) in [
        (
            false,
            Some("no log"),
            1,
            "FAIL  the changes of a database are not followed\n      - database shop: no log\n      >",
        ),
        (false, None, 1, "- database shop: the feed is starting, or is more than 5 s behind"),
        (
            true,
            Some("no limit"),
            0,
            "WARN  a change feed has a dangerous setting\n      - database shop: no limit",
        ),
        (true, None, 0, "14 ok, 0 with a warning, 0 failed"),
    ] {
        let findings = finding.into_iter().map(str::to_owned).collect();
        let feeds = vec![FeedStatus { database: "shop".into(), whole, findings }];
        let nodes = cluster(&[GroupStatus { feeds, ..group("g", 1) }]).await;
        let (code, text) = run(&nodes, "", "check --deadline 60s");
        assert!(code == expected_code && text.contains(expected), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn unresponsive_nodes_and_addresses_without_the_service_are_listed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stub = Stub::start(Reply::Value);
    let unresponsive = [listener.local_addr().unwrap().to_string()];
    let other = [stub.address().to_string()];
    let nodes = [&cluster(&[group("g", 1)]).await[..2], &other].concat();
    for command in ["status", "check", "top --interval 100ms", "hot", "explain g k"] {
        let (code, text) = run(&unresponsive, "", &format!("{command} --deadline 100ms"));
        assert!(
            code == 1 && text.contains(&format!("{}: no answer within 100ms", unresponsive[0])),
            "{text}"
        );
        let (code, text) = run(&nodes, "", &format!("{command} --deadline 60s"));
        assert!(text.contains(&other[0]) && text.contains("a proxy does not allow the call"), "{text}");
        assert_eq!(code, 1, "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn ten_thousand_groups_and_hostile_keys_fit_forty_columns() {
    let nodes = cluster(&(0..10_000).map(|n| group(&format!("{n:063}"), 900_000)).collect::<Vec<_>>()).await;
    for command in ["status", "check", "top --interval 100ms", "hot", &format!("explain g {HOSTILE}")] {
        let (code, text) = run(&nodes, "40", &format!("{command} --deadline 60s"));
        assert!(code == 0 && !text.contains('\x1b'), "{command}: {text}");
        assert_eq!(text.lines().find(|line| line.chars().count() > 40), None);
        assert!(command.starts_with("top") || text.lines().count() < 100, "{text}");
    }
    assert!(run(&nodes, "", "hot --by loads --deadline 60s").1.contains(r"\u{1b}[2Jcart:\n0123"));
}

/// Catches: commands that fail in a new pod, whose first connections a network plugin refuses.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_refused_connection_is_retried_until_the_deadline() {
    let node = cluster(&[group("g", 1)]).await.remove(0);
    // It refuses connections until it listens.
    let port = TcpSocket::new_v4().unwrap();
    port.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = [port.local_addr().unwrap().to_string()];
    for command in ["describe", "check"] {
        let began = Instant::now();
        let (code, text) = run(&address, "", &format!("{command} --deadline 1s"));
        assert!(code == 1 && text.contains("refused"), "{text}");
        assert!(began.elapsed() >= Duration::from_millis(800), "{command} gave up early");
    }

    tokio::spawn(async move {
        // The delay is what is tested: a refused connection leaves nothing to wait for.
        tokio::time::sleep(Duration::from_millis(500)).await;
        let (mut client, _) = port.listen(1).unwrap().accept().await.unwrap();
        let mut node = TcpStream::connect(node).await.unwrap();
        tokio::io::copy_bidirectional(&mut client, &mut node).await
    });
    let (code, text) = run(&address, "", "hot --deadline 60s");
    assert_eq!(code, 0, "{text}");
}
