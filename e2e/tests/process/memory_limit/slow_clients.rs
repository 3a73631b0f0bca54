//! Slow clients hold the memory of a node with 128 MiB in a cgroup, and the calls of all other clients still succeed.
//!
//! Each kind of holder meets all victims, in its own group and in another. The log names a holder that is cut off, and
//! one stays for as long as nobody else calls. CI runs three kinds, with deadlines for a busy host.
//!
//! Guarantee: P10.

mod holders;
mod long;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cgroup::Cgroup;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, settings, sized, wait};
use serde_json::json;

use super::{TIMEOUT, value};
use holders::{Holder, Holders};

/// The group of the holders comes first.
const GROUPS: [&str; 2] = ["slow", "other"];
const LARGE_BYTES: usize = 1_000_000;
const LARGE_KEY: &str = "1000000-large";
const SMALL_KEY: &str = "200-small";
const BATCH_KEYS: usize = 200;

/// How long the holders are alone. Those that are slow have then fallen more than a second behind.
const HEAD_START: Duration = Duration::from_secs(3);

/// The deadline of the victims in CI. The holders keep their memory for much longer.
const PATIENT: Duration = Duration::from_secs(15);

/// A healthy call, on a new connection.
#[derive(Clone, Copy, Debug)]
enum Victim {
    SmallGet,
    LargeGet,
    MediumSet,
    LargeSet,
    LongRemove,
    CachedBatch,
    /// It does not fit beside any holder of a large value.
    LargestSet,
}

const VICTIMS: [Victim; 6] = [
    Victim::SmallGet,
    Victim::LargeGet,
    Victim::MediumSet,
    Victim::LargeSet,
    Victim::LongRemove,
    Victim::CachedBatch,
];

impl Victim {
    fn call(self, node: &Node, group: &str, deadline: Duration) -> Result<()> {
        let redis = |words: &[&str], expected: &str| {
            let reply = Connection::open(node.redis(), deadline)?.call(words)?;
            ensure!(reply.starts_with(expected), "{reply:.200}");
            Ok(())
        };
        let batch = |command, key, expected: &str| {
            let name = format!("{group}:{key}");
            redis(&[vec![command], vec![name.as_str(); BATCH_KEYS]].concat(), expected)
        };
        let http = |method, key, body: &str| {
            let mut stream = TcpStream::connect(node.addresses()[0])?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            let head = format!(
                "{method} /v1/groups/{group}/keys/{key} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\
                 groupcache-timeout-ms: {}\r\nconnection: close\r\n\r\n",
                body.len(),
                deadline.as_millis()
            );
            stream.write_all((head + body).as_bytes())?;
            let lines: Vec<_> = BufReader::new(stream).split(b'\n').collect::<Result<_, _>>()?;
            let status = String::from_utf8_lossy(lines.first().context("no response")?);
            ensure!(status.starts_with("HTTP/1.1 20"), "{status}");
            Ok(lines.last().map_or(0, Vec::len))
        };
        match self {
            Victim::SmallGet => redis(&["GET", &format!("{group}:{SMALL_KEY}")], "=200-"),
            Victim::LargeGet => {
                let bytes = http("GET", LARGE_KEY, "")?;
                ensure!(bytes == LARGE_BYTES, "{bytes} bytes");
                Ok(())
            }
            Victim::MediumSet => redis(&["SET", &format!("{group}:medium"), value(0, 20_000)], "+OK"),
            Victim::LargeSet => http("PUT", "large", value(0, LARGE_BYTES)).map(drop),
            Victim::LargestSet => http("PUT", "largest", value(0, 8 * LARGE_BYTES)).map(drop),
            Victim::LongRemove => batch("DEL", "a-key-that-is-not-cached", ":"),
            Victim::CachedBatch => batch("MGET", SMALL_KEY, "*200"),
        }
    }
}

/// So many holders of one kind.
#[derive(Clone, Copy, Debug)]
struct Row(usize, Holder);

struct SmallNode {
    nodes: Nodes,
    _cgroup: Cgroup,
}

impl SmallNode {
    fn start(scenario: &str) -> Result<Self> {
        let source = sized::start()?;
        let configuration = json!({
            "groups": GROUPS.map(|name| json!({"name": name, "loader": "sized", "maxValueBytes": "8Mi"})),
            "loaders": [{"name": "sized", "http": {"url": format!("http://{source}/{{key}}")}, "timeout": "30s"}],
        });
        let cgroup = Cgroup::with_memory_limit(scenario, 128 << 20)?;
        let nodes =
            Nodes::start_in(&settings::path("GROUPCACHE_NODE")?, &cgroup, 2, scenario, &configuration)?;
        nodes.wait_serving()?;
        let node = SmallNode { nodes, _cgroup: cgroup };
        node.load(SMALL_KEY)?;
        node.load(LARGE_KEY)?;
        Ok(node)
    }

    fn node(&self) -> &Node {
        &self.nodes.nodes[0]
    }

    fn load(&self, key: &str) -> Result<()> {
        for group in GROUPS {
            let response =
                http::send("GET", self.node().addresses()[0], &format!("/v1/groups/{group}/keys/{key}"))?;
            ensure!(response.status == 200, "{response:?}");
        }
        Ok(())
    }

    fn sum(&self, name: &str, label: &str, values: &[&str]) -> Result<f64> {
        let mut sum = 0.0;
        for value in values {
            let series = format!(r#"{name}{{{label}="{value}"}}"#);
            sum += self.node().metric(&series)?.with_context(|| format!("no {series}"))?;
        }
        Ok(sum)
    }

    fn count_cut_off(&self) -> Result<f64> {
        self.sum("groupcache_refusals_total", "reason", &["slow_reader", "slow_sender"])
    }

    fn held_bytes(&self) -> Result<f64> {
        self.sum("groupcache_memory_bytes", "use", &["requests", "responses"])
    }

    fn wait_until_held(&self, bytes: f64) -> Result<()> {
        wait::until("the holders to take the memory", TIMEOUT, || {
            ensure!(self.held_bytes()? >= bytes, "they hold too little");
            Ok(())
        })
    }

    /// Starts the holders of a row, once those before have gone.
    fn hold(&self, Row(count, holder): Row) -> Result<Holders> {
        wait::until("the memory of earlier holders", TIMEOUT, || {
            ensure!(self.held_bytes()? < 100_000.0, "it is held");
            Ok(())
        })?;
        let holders = Holders::start(self.node(), holder, count)?;
        // This sleep makes them slow.
        thread::sleep(HEAD_START);
        Ok(holders)
    }

    /// Makes the calls of all victims at once. Returns those that failed.
    fn call_victims(&self, deadline: Duration) -> Vec<String> {
        let call = |victim: Victim, group| {
            let began = Instant::now();
            let result = victim.call(self.node(), group, deadline).and_then(|()| {
                ensure!(began.elapsed() < deadline, "it took {:?}", began.elapsed());
                Ok(())
            });
            result.err().map(|error| format!("{victim:?} in {group}: {error:#}"))
        };
        thread::scope(|scope| {
            let mut calls = Vec::new();
            for group in GROUPS {
                calls.extend(VICTIMS.map(|victim| scope.spawn(move || call(victim, group))));
            }
            calls.into_iter().filter_map(|call| call.join().expect("a victim has panicked")).collect()
        })
    }
}

/// Catches: a client that keeps memory while others wait, and one that is cut off although nobody does.
#[test]
fn a_slow_client_harms_only_itself() {
    let scenario = Scenario::begin("slow_clients");
    let mut node = SmallNode::start("slow_clients").unwrap();
    let pipeline = node.hold(Row(1, Holder::Pipeline)).unwrap();
    node.wait_until_held(10e6).unwrap();
    assert!(node.count_cut_off().unwrap() < 1.0, "a pipeline is cut off while nobody waits");
    assert_eq!(node.call_victims(PATIENT), Vec::<String>::new(), "beside a pipeline");
    Victim::LargestSet.call(node.node(), GROUPS[1], PATIENT).unwrap();
    let address = pipeline.stop()[0].to_string();
    for row in [Row(8, Holder::Transaction(3_000_000)), Row(3, Holder::RedisUpload(8_000_000))] {
        let holders = node.hold(row).unwrap();
        node.wait_until_held(3e6).unwrap();
        assert_eq!(node.call_victims(PATIENT), Vec::<String>::new(), "beside {row:?}");
        holders.stop();
    }
    let log = node.nodes.nodes[0].process().unwrap().log_text();
    assert!(log.lines().any(|line| line.contains("cut off a client") && line.contains(&address)), "{log}");
    scenario.end("no call failed beside a slow pipeline, open transactions and slow uploads");
}
