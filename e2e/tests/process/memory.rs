//! Large values wait for a slow key, or for a client that does not read: the node stays within its memory limit.
//!
//! Guarantee: P6.

mod calls;
mod mixed;

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::program;
use groupcache_e2e::resident_memory::{ResidentMemory, relocated_code_kib};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_e2e::sized::{self, SLOW_PREFIX};
use groupcache_e2e::wait;
use serde_json::json;

const LIMIT: &str = "256Mi";
/// Nine tenths of the limit, in KiB.
const MAX_KIB: u64 = 256 * 1024 * 9 / 10;
/// A release build has 19.5 MiB of its code in memory, of which 0.9 are relocated.
const RELEASE_CODE_KIB: u64 = 20 * 1024;
const MIB: usize = 1 << 20;
const GET_TIMEOUT: Duration = Duration::from_secs(10);
/// How `groupcachectl` reports the two rejections of a GetMany: a memory budget is exhausted, or the values exceed the
/// size limit of one response.
const REJECTIONS: [&str; 2] = ["the cache is overloaded", "3932160 bytes"];

/// One node whose group has the largest possible budget.
fn start_node(scenario: &str) -> Result<Nodes> {
    let source = sized::start()?;
    let configuration = json!({
        "groups": [{"name": "sized", "loader": "sized", "maxBytes": "176Mi", "maxValueBytes": "8Mi"}],
        "loaders": [{"name": "sized", "http": {"url": format!("http://{source}/{{key}}")}, "timeout": "10s"}],
    });
    let nodes = Nodes::start_as(&["--memory-limit", LIMIT], scenario, 1, &configuration)?;
    nodes.wait_serving()?;
    Ok(nodes)
}

/// The peak memory of the first node, in KiB, without the code that only a debug build has.
pub(crate) fn peak(nodes: &mut Nodes) -> Result<u64> {
    let pid = nodes.nodes[0].process()?.id();
    let memory = ResidentMemory::of(pid)?;
    let code = memory.file_kib + relocated_code_kib(pid)?;
    Ok(memory.peak_kib - code.saturating_sub(RELEASE_CODE_KIB))
}

/// Gets several keys in one call. Returns the number of values; the node has rejected the other keys.
///
/// # Errors
/// When a key or the call fails for any reason other than a rejection by the node.
fn get_many(node: SocketAddr, keys: &[String]) -> Result<usize> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.args(["--address", &node.to_string(), "--deadline", "20s", "get-many", "sized"]).args(keys);
    let output = program::run(&mut command, None)?;
    let is_rejection = |error: &str| REJECTIONS.iter().any(|text| error.contains(text));
    if output.stdout.is_empty() && is_rejection(&output.stderr) {
        return Ok(0);
    }
    let lines: Vec<&str> = output.stdout.lines().collect();
    ensure!(lines.len() == keys.len(), "get-many failed: {:.1000}{:.1000}", output.stdout, output.stderr);
    let mut values = 0;
    for (line, key) in lines.into_iter().zip(keys) {
        let result = line.strip_prefix(&format!("{key}\t")).unwrap_or_default();
        // A value repeats its key, and is cut off at the size that the key asks for.
        if !result.is_empty() && (result.starts_with(key) || key.starts_with(result)) {
            values += 1;
        } else {
            ensure!(is_rejection(result), "get-many failed for {key}: {line:.1000}");
        }
    }
    Ok(values)
}

/// Opens a connection that sends a Get and does not read the response.
fn request_without_reading(node: SocketAddr, key: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(node)?;
    write!(stream, "GET /v1/groups/sized/keys/{key} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n")?;
    Ok(stream)
}

/// Catches: values that stay in memory until the slow key of their call has arrived, or while their client does not
/// read.
#[test]
fn a_node_stays_within_its_memory() {
    let scenario = Scenario::begin("memory");
    let mut nodes = start_node("memory").unwrap();
    let address = nodes.nodes[0].addresses()[0];

    let keys: Vec<_> =
        [format!("{SLOW_PREFIX}{MIB}")].into_iter().chain((1..1000).map(|n| format!("{MIB}-{n}"))).collect();
    let answered = get_many(address, &keys).unwrap();
    assert!(answered > 0, "the node rejected all keys of the GetMany");
    let many = peak(&mut nodes).unwrap();
    assert!(many <= MAX_KIB, "{many} KiB after a GetMany");

    let unread: Vec<_> = (0..800)
        .map(|n| thread::spawn(move || request_without_reading(address, &format!("{MIB}-unread{n}"))))
        .map(|thread| thread.join().unwrap().unwrap())
        .collect();
    // A client that reads its response is served meanwhile, and also after the other connections were closed.
    let read = || -> Result<()> {
        let key = format!("/v1/groups/sized/keys/{MIB}-read");
        let (status, value) = Caller::of(address).call("GET", &key, GET_TIMEOUT)?;
        ensure!(status == 503 || (status, value.len()) == (200, MIB), "{status}: {value:.200}");
        ensure!(status == 200, "{value}");
        Ok(())
    };
    wait::until("a value while 800 others are not read", GET_TIMEOUT * 3, read).unwrap();
    drop(unread);
    wait::until("a value after the other connections were closed", GET_TIMEOUT, read).unwrap();
    let most = peak(&mut nodes).unwrap();
    assert!(most <= MAX_KIB, "{most} KiB after responses that were not read");
    scenario.end(&format!(
        "of {LIMIT}: at most {} MiB with a GetMany of 1,000 cold values of 1 MiB whose first took 4 s ({answered} answered), {} MiB with 800 more whose clients did not read them",
        many / 1024,
        most / 1024
    ));
}
