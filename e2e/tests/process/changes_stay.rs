//! Acknowledged writes survive while one node at a time is paused, killed or partitioned, and callers retry elsewhere.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::http;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Nodes, OWN_PORTS};
use groupcache_e2e::redis;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_e2e::wait;
use serde_json::json;

const NODES: usize = 3;
/// Callers of a round, half of them Redis clients. Each writes its own key.
const CALLERS: usize = 36;
/// How long a caller waits before it sends a newer write to another node.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long callers work before a fault begins.
const WARM_UP: Duration = Duration::from_millis(500);
/// How long a caller retries its last write: longer than a read lease.
const LIMIT: Duration = Duration::from_secs(60);
/// One read-through group and two key-value groups.
const GROUPS: [&str; 3] = ["counters", "sessions", "pages"];
/// How many results of a key's writes an error shows.
const SHOWN_RESULTS: usize = 5;
/// Every fifth write deletes the key.
const DELETES: u32 = 5;

/// What happens to one node, and for how long.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Pause(Duration),
    Kill,
    Cut(Duration),
}

pub(crate) const FAULTS: [Fault; 5] = [
    Fault::Pause(Duration::from_millis(1500)),
    Fault::Kill,
    Fault::Pause(Duration::from_millis(4000)),
    Fault::Cut(Duration::from_millis(3000)),
    Fault::Pause(Duration::from_millis(700)),
];

impl Fault {
    pub(crate) fn inject(self, lan: &Lan, nodes: &mut Nodes, at: usize) -> Result<()> {
        match self {
            Fault::Pause(time) => {
                nodes.nodes[at].process()?.signal("STOP")?;
                thread::sleep(time);
                nodes.nodes[at].process()?.signal("CONT")?;
            }
            Fault::Kill => {
                nodes.nodes[at].process()?.signal("KILL")?;
                nodes.launch(at)?;
            }
            Fault::Cut(time) => {
                lan.cut_off(at, &[OWN_PORTS[1]])?;
                thread::sleep(time);
                lan.restore(at)?;
            }
        }
        nodes.nodes.iter().try_for_each(groupcache_e2e::node::Node::wait_ready)
    }
}

/// A key of one caller.
struct Key {
    group: &'static str,
    name: String,
    /// Whether the caller is a Redis client.
    by_redis: bool,
}

impl Key {
    /// The target of HTTP requests.
    fn target(&self) -> String {
        format!("/v1/groups/{}/keys/{}", self.group, self.name)
    }

    /// Sets or deletes the key at a node; false if the node rejects that.
    fn write(&self, node: SocketAddr, value: Option<&str>) -> Result<bool> {
        if self.by_redis {
            let node = SocketAddr::new(node.ip(), OWN_PORTS[3]);
            let name = format!("{}:{}", self.group, self.name);
            let reply = match value {
                Some(value) => redis::send_within(node, &["SET", &name, value], WRITE_TIMEOUT)?,
                None => redis::send_within(node, &["DEL", &name], WRITE_TIMEOUT)?,
            };
            return Ok(matches!(&*reply, "+OK" | ":0" | ":1"));
        }
        let method = if value.is_some() { "PUT" } else { "DELETE" };
        let response =
            http::send_within(method, node, &self.target(), value.unwrap_or_default(), WRITE_TIMEOUT)?;
        Ok(response.status == 204)
    }
}

/// A key and its last write, which was acknowledged.
struct LastWrite {
    key: Key,
    number: u32,
    /// The results of its last writes.
    results: Vec<String>,
}

impl LastWrite {
    /// The value of a write; `None` if it deletes the key.
    fn value(number: u32) -> Option<String> {
        (!number.is_multiple_of(DELETES)).then(|| format!("set-{number}"))
    }

    /// Checks that all nodes return the last write. A read-through group may have loaded the key again.
    fn check(&self, nodes: &[SocketAddr]) -> Result<()> {
        let expected = Self::value(self.number);
        // A node on a busy machine may briefly lose its read lease, and then serves no Get.
        let read = |node: &SocketAddr| {
            wait::until(&format!("{} at {node}", self.key.target()), LIMIT, || {
                let response = http::send("GET", *node, &self.key.target())?;
                ensure!(matches!(response.status, 200 | 404), "{response:?}");
                Ok((response.status == 200).then_some(response.body))
            })
        };
        let values = nodes.iter().map(read).collect::<Result<Vec<_>>>()?;
        let is_loaded = |value: &Option<String>| {
            self.key.group == GROUPS[0] && value.as_ref().is_none_or(|value| !value.starts_with("set-"))
        };
        ensure!(
            values.iter().all(|value| *value == expected || is_loaded(value)),
            "{} is {values:?} at the nodes, but the last write set it to {expected:?}; the last results: {:?}",
            self.key.target(),
            self.results
        );
        Ok(())
    }
}

/// Writes a key at one node until the round is over or a write fails. After a failure, sends newer writes to the other
/// nodes until it succeeds.
fn write_key(data: &[SocketAddr], first: usize, key: Key, is_over: &AtomicBool) -> Result<LastWrite> {
    let started = Instant::now();
    let mut at = first;
    let mut results = Vec::new();
    for number in 1.. {
        let written = key.write(data[at], LastWrite::value(number).as_deref());
        results.push(format!("{number} at node {at} after {:?}: {written:?}", started.elapsed()));
        results.drain(..results.len().saturating_sub(SHOWN_RESULTS));
        if matches!(written, Ok(true)) {
            if at != first || is_over.load(Ordering::Relaxed) {
                return Ok(LastWrite { key, number, results });
            }
        } else {
            ensure!(started.elapsed() < LIMIT, "{} at {}: {written:?}", key.target(), data[at]);
            at = (at + 1) % data.len();
        }
    }
    unreachable!("the range is unbounded")
}

/// Lets callers write their keys during a fault of one node.
fn run_round(lan: &Lan, nodes: &mut Nodes, round: usize) -> Result<Vec<LastWrite>> {
    let data = nodes.data();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let call = |caller: usize| {
            let group = GROUPS[caller % 3];
            let by_redis = caller % 2 == 1;
            let key = Key { group, name: format!("{round}-{caller}"), by_redis };
            let data = &data;
            let is_over = &is_over;
            scope.spawn(move || write_key(data, caller / 6 % NODES, key, is_over))
        };
        let callers: Vec<_> = (0..CALLERS).map(call).collect();
        thread::sleep(WARM_UP);
        let fault = FAULTS[round % FAULTS.len()].inject(lan, nodes, round % NODES);
        is_over.store(true, Ordering::Relaxed);
        let written = callers.into_iter().map(|caller| caller.join().expect("a caller panicked")).collect();
        fault.and(written)
    })
}

fn write_and_check() -> Result<String> {
    let lan = Lan::create("changes-stay", NODES)?;
    lan.enter()?;
    let source = CountingSource::start_at(lan.clients.address, Duration::ZERO)?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            {"name": GROUPS[0], "loaderName": "source", "maxBytes": "64Mi"},
            {"name": GROUPS[1], "mode": "Replicated", "maxBytes": "64Mi"},
            {"name": GROUPS[2], "loader": "None", "copies": 2, "maxBytes": "64Mi"},
        ],
        "loaders": [{"name": "source", "http": {"url": source.url()}}],
        "invalidation": {"stalenessBoundSeconds": 2, "purgeTimeoutMilliseconds": 500},
    });
    let mut nodes = Nodes::start_at(&lan.nodes, "changes_stay", &configuration)?;
    let duration = settings::number("SECONDS").map_or(Duration::ZERO, Duration::from_secs);
    let started = Instant::now();
    let mut rounds = 0;
    let mut written = Vec::new();
    while rounds < FAULTS.len() || started.elapsed() < duration {
        let round = run_round(&lan, &mut nodes, rounds)?;
        round.iter().try_for_each(|written| written.check(&nodes.data()))?;
        written.extend(round);
        rounds += 1;
    }
    // Late effects of earlier rounds count, too.
    let data: Vec<SocketAddr> = nodes.data();
    written.iter().try_for_each(|written| written.check(&data))?;
    let writes: u32 = written.iter().map(|written| written.number).sum();
    Ok(format!(
        "{NODES} nodes, {rounds} pauses, kills and partitions, {writes} writes: every node returns the last acknowledged write of all {} keys",
        written.len()
    ))
}

/// Catches: a node that applies a write after its caller has given up, and overwrites a newer one; writes that are lost
/// with the node that accepted them.
#[test]
fn acknowledged_writes_survive_node_failures_and_retries_at_other_nodes() {
    let scenario = Scenario::begin("changes_stay");
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let line = thread::spawn(write_and_check).join().expect("the scenario's thread panicked").unwrap();
    scenario.end(&line);
}
