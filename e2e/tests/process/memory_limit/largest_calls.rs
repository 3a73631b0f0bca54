//! Full nodes with 128 MiB stay within their limit while all steps of their calls hold the largest values at once.
//!
//! Guarantee: P6.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cgroup::Cgroup;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;
use groupcache_e2e::resident_memory::ResidentMemory;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, sized};
use serde_json::json;

use super::{TIMEOUT, value};

const NAME: &str = "largest_calls";
const LIMIT_MIB: u64 = 128;
const CALLERS_PER_KIND: usize = 4;
const DURATION: Duration = Duration::from_secs(20);

/// A batch has this many values of a megabyte.
const BATCH_KEYS: usize = 9;
const LOADED_BYTES: usize = 8_000_000;

#[derive(Clone, Copy, Debug)]
enum Kind {
    BatchRead,
    BatchWrite,
    RedisLoad,
    HttpLoad,
}

const KINDS: [Kind; 4] = [Kind::BatchRead, Kind::BatchWrite, Kind::RedisLoad, Kind::HttpLoad];

/// A node that is short of memory or CPU may refuse a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Served,
    Refused,
}

impl Kind {
    fn call(self, node: &Node, number: usize) -> Result<Outcome> {
        let mut redis = Connection::open(node.redis(), TIMEOUT)?;
        let keys: Vec<_> = (0..BATCH_KEYS).map(|at| format!("g:1000000-{}", (number + at) % 27)).collect();
        let is_served = match self {
            Kind::BatchRead => {
                let mut words = vec!["MGET"];
                words.extend(keys.iter().map(String::as_str));
                let is_array = redis.call(&words)?.starts_with('*');
                if is_array {
                    for _ in &keys {
                        ensure!(redis.reply()?.len() == 1 + 1_000_000);
                    }
                }
                is_array
            }
            Kind::BatchWrite => {
                let mut words = vec!["MSET"];
                words.extend(keys.iter().flat_map(|key| [key.as_str(), value(number, 1_000_000)]));
                // A node closes the connection of a command that it refuses to read.
                redis.call(&words).is_ok_and(|reply| reply == "+OK")
            }
            Kind::RedisLoad => {
                redis.call(&["GET", &format!("g:{LOADED_BYTES}-{number}")])?.len() > LOADED_BYTES
            }
            Kind::HttpLoad => {
                let path = format!("/v1/groups/g/keys/{LOADED_BYTES}-{number}");
                http::send("GET", node.addresses()[0], &path)?.body.len() == LOADED_BYTES
            }
        };
        Ok(if is_served { Outcome::Served } else { Outcome::Refused })
    }
}

fn fill(node: &Node) -> Result<()> {
    let mut redis = Connection::open(node.redis(), TIMEOUT)?;
    for number in 0..LIMIT_MIB as usize * 30 {
        let reply = redis.call(&["SET", &format!("g:{}-{number}", node.redis()), value(number, 30_000)])?;
        ensure!(reply == "+OK", "{reply}");
    }
    Ok(())
}

/// Returns the numbers of all calls, and of those that were served.
fn call_at_once(node: &Node) -> Result<(usize, usize)> {
    let end = Instant::now() + DURATION;
    let next = AtomicUsize::new(0);
    let served = KINDS.map(|_| AtomicUsize::new(0));
    let repeat = |kind: Kind| {
        while Instant::now() < end {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if kind.call(node, number).with_context(|| format!("{kind:?}"))? == Outcome::Served {
                served[kind as usize].fetch_add(1, Ordering::Relaxed);
            }
        }
        anyhow::Ok(())
    };
    thread::scope(|scope| {
        let kinds = KINDS.repeat(CALLERS_PER_KIND);
        let callers: Vec<_> = kinds.into_iter().map(|kind| scope.spawn(move || repeat(kind))).collect();
        callers.into_iter().try_for_each(|caller| caller.join().expect("a caller has panicked"))
    })?;
    let served = served.map(AtomicUsize::into_inner);
    ensure!(
        served.iter().all(|calls| *calls >= CALLERS_PER_KIND),
        "of {KINDS:?}, only {served:?} are served"
    );
    Ok((next.into_inner(), served.iter().sum()))
}

fn run() -> Result<String> {
    let source = sized::start()?;
    let configuration = json!({
        "groups": [{"name": "g", "loader": "sized"}],
        "loaders": [{"name": "sized", "http": {"url": format!("http://{source}/{{key}}")}, "timeout": "30s"}],
    });
    let limit = |number| Cgroup::with_memory_limit(&format!("{NAME}-{number}"), LIMIT_MIB << 20);
    let cgroups: Vec<_> = (0..3).map(limit).collect::<Result<_>>()?;
    let mut nodes = Nodes::start_in_each(&cgroups, &["--memory-share", "70"], NAME, &configuration)?;
    nodes.wait_serving()?;
    nodes.nodes.iter().try_for_each(fill)?;
    for node in &nodes.nodes {
        let cached = node.metric(r#"groupcache_memory_bytes{use="entries"}"#)?;
        ensure!(cached > Some(0.6 * (LIMIT_MIB << 20) as f64), "a node is not full: {cached:?} bytes");
    }
    let (calls, served) = call_at_once(&nodes.nodes[0])?;
    let mut peak = 0;
    for node in &mut nodes.nodes {
        // This fails for a node that the kernel has killed.
        peak = peak.max(ResidentMemory::of(node.process()?.id())?.peak_anonymous_mib());
    }
    Ok(format!("{served} of {calls} calls of 8 and 9 MB were served, with at most {peak} of {LIMIT_MIB} MiB"))
}

/// Catches: an overdraft in each step of a call, for which nothing makes room.
#[test]
fn the_largest_calls_of_all_kinds_fit_at_once() {
    let scenario = Scenario::begin(NAME);
    scenario.end(&run().unwrap());
}
