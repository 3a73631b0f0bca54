//! The kernel does not kill a full node with up to 64 workers in a cgroup, and a Flush returns its memory.
//!
//! The size of its values shifts, and every port has thousands of idle, slow and waiting clients.
//!
//! Guarantee: P6.

mod large_pages;
mod largest_calls;
mod long;
mod mix;
mod slow_clients;

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cgroup::Cgroup;
use groupcache_e2e::node::{Node, Nodes};
use groupcache_e2e::redis::Connection;
use groupcache_e2e::resident_memory::ResidentMemory;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::sized::{self, SLOW_PREFIX};
use groupcache_e2e::{http, http2, noise, settings, wait};
use serde_json::{Value, json};

const LIMIT_MIB: u64 = 256;
/// 70% of the limit, the default of a CacheCluster.
const CACHE_BYTES: usize = 179 << 20;
/// One worker for each core of a large host, and the most that a node with this limit starts by default.
const MANY_WORKERS: usize = 64;
const DEFAULT_WORKERS: usize = 8;
/// The default of `--max-connections`.
const CONNECTIONS: usize = 4096;
const WRITERS: usize = 8;
const LARGE_WRITERS: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(60);
/// A value that is just too small to need a send permit.
const SMALL_KEY: &str = "3900-small";
const SMALL_BYTES: usize = 3_900;

/// Values are parts of this. It is so long that they rarely overlap, and so do not compress.
static NOISE: LazyLock<String> = LazyLock::new(|| noise::text(0, 16 << 20));

/// Clients that each send the same bytes, and read nothing.
struct Crowd {
    name: &'static str,
    port: SocketAddr,
    clients: usize,
    bytes: Vec<u8>,
}

struct LimitedNode {
    nodes: Nodes,
    next_key: AtomicUsize,
    _cgroup: Cgroup,
}

impl LimitedNode {
    fn start(scenario: &str, workers: usize) -> Result<Self> {
        Self::with_group(scenario, workers, &fixed_group())
    }

    fn with_group(scenario: &str, workers: usize, group: &Value) -> Result<Self> {
        Self::with_binary(&settings::path("GROUPCACHE_NODE")?, scenario, workers, group)
    }

    fn with_binary(binary: &Path, scenario: &str, workers: usize, group: &Value) -> Result<Self> {
        let source = sized::start()?;
        let configuration = json!({
            "groups": [group],
            "loaders": [{"name": "sized", "http": {"url": format!("http://{source}/{{key}}")}, "timeout": "30s"}],
        });
        let cgroup = Cgroup::with_memory_limit(scenario, LIMIT_MIB << 20)?;
        let nodes = Nodes::start_in(binary, &cgroup, workers, scenario, &configuration)?;
        nodes.wait_serving()?;
        Ok(LimitedNode { nodes, next_key: AtomicUsize::new(0), _cgroup: cgroup })
    }

    fn node(&self) -> &Node {
        &self.nodes.nodes[0]
    }

    /// Writes as much as the cache holds, in values of about this size.
    fn turn_over(&mut self, bytes: usize) -> Result<()> {
        let write =
            || self.write(&mut Connection::open(self.node().redis(), TIMEOUT)?, bytes, CACHE_BYTES / WRITERS);
        let written = thread::scope(|scope| {
            [(); WRITERS]
                .map(|()| scope.spawn(write))
                .into_iter()
                .try_for_each(|writer| writer.join().expect("a writer has panicked"))
        });
        self.survived(&format!("values of {bytes} bytes"), written)?;
        let cached = self.node().metric(r#"groupcache_cache_bytes{group="g",cache="main"}"#)?;
        ensure!(cached > Some(0.85 * CACHE_BYTES as f64), "the cache is not full: {cached:?} bytes");
        Ok(())
    }

    /// Writes new keys. It also reads some, which therefore outlive their neighbors.
    fn write(&self, redis: &mut Connection, bytes: usize, total: usize) -> Result<()> {
        for _ in 0..total / bytes {
            let number = self.next_key.fetch_add(1, Ordering::Relaxed);
            let key = format!("{bytes}-{number}");
            let value = value(number, bytes / 2 + number * 7_919 % bytes);
            let reply = redis.call(&["SET", &key, value])?;
            ensure!(reply == "+OK", "SET {key}: {reply}");
            if number.is_multiple_of(16) {
                let mut reply = redis.call(&["GET", &key])?;
                // To make room for growing tables, the cache evicts random unused entries, and may pick this one.
                let is_from_source = reply.starts_with(&format!("={key}"));
                if is_from_source {
                    ensure!(redis.call(&["SET", &key, value])? == "+OK");
                    reply = redis.call(&["GET", &key])?;
                }
                ensure!(reply.strip_prefix('=') == Some(value), "GET {key}: {reply:.200}");
            }
        }
        Ok(())
    }

    /// Opens the default number of connections. Each is served once, and stays open.
    fn serve_idle_pools(&mut self) -> Result<()> {
        self.wait_until_recovered()?;
        let many = format!("MGET{}\r\n", format!(" {SMALL_KEY}").repeat(13));
        let connect = |number: usize| {
            let (port, request, values) = match number % 2 {
                0 => (self.node().redis(), many.clone(), 13),
                _ => (self.node().addresses()[0], http_get(SMALL_KEY), 1),
            };
            let mut stream = TcpStream::connect(port)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.write_all(request.as_bytes())?;
            let mut response = vec![0; values * SMALL_BYTES];
            stream.read_exact(&mut response).with_context(|| format!("connection {number} is not served"))?;
            Ok(stream)
        };
        let pool: Result<Vec<_>> = (0..CONNECTIONS).map(connect).collect();
        self.survived("idle connections", pool).map(drop)
    }

    /// Connects gRPC clients, which try again while the cache makes room. Each is served once, and stays connected.
    fn serve_grpc_clients(&mut self, clients: usize, request: &[u8]) -> Result<()> {
        self.wait_until_recovered()?;
        let connect = || self.connect_grpc(request);
        let pool: Result<Vec<_>> =
            (0..clients).map(|_| wait::until("a response", TIMEOUT, connect)).collect();
        let _pool = self.survived("gRPC clients", pool)?;
        let charged = self.node().metric("groupcache_connections_bytes")?;
        ensure!(
            charged > Some(clients as f64 * 40_000.0),
            "connections were closed: {charged:?} bytes are charged"
        );
        Ok(())
    }

    /// Opens streams whose clients stop reading but keep sending, in all about the node's memory limit.
    fn serve_paused_streams(&mut self) -> Result<()> {
        self.wait_until_recovered()?;
        let gets = |count| http2::batch("g", SMALL_KEY, count);
        let connect = |_| self.connect_grpc(&http2::open_stream("Batch", &gets(1)));
        let streams: Vec<TcpStream> = (0..280).map(connect).collect::<Result<_>>()?;
        let input = http2::fill_windows("Batch", &gets(64), 15);
        for mut stream in &streams {
            stream.set_nonblocking(true)?;
            // The node may have stopped reading.
            stream.write_all(&input).ok();
        }
        self.survived("paused streams", Ok(()))
    }

    /// Asks for as many large values as the limit holds, and reads none. What the kernel keeps of them must fit beside
    /// the process. cgroup v2 enforces that, but v1 does not.
    fn serve_unread_values(&mut self) -> Result<()> {
        self.wait_until_recovered()?;
        let port = self.node().addresses()[0];
        let response = http::send("GET", port, "/v1/groups/g/keys/1000000-large")?;
        ensure!(response.status == 200, "{}", response.status);
        let crowd =
            Crowd { name: "unread values", port, clients: 256, bytes: http_get("1000000-large").into() };
        let _clients = self.survived(crowd.name, crowd.connect(crowd.clients))?;
        let mut last = 0;
        wait::until("the sockets to stop growing", TIMEOUT, || {
            let now = socket_bytes(port)? >> 20;
            ensure!(now <= std::mem::replace(&mut last, now) && now > 0, "{now} MiB");
            Ok(())
        })?;
        let process = self.anonymous_mib()?;
        ensure!(process + last < LIMIT_MIB, "{process} MiB in the process, and {last} MiB in sockets");
        Ok(())
    }

    /// Lets many clients write large values, most of which wait in their sockets. Those must fit beside the process.
    fn serve_large_writers(&mut self) -> Result<()> {
        self.wait_until_recovered()?;
        let pid = self.nodes.nodes[0].process()?.id();
        let port = self.node().redis();
        let mut peak = 0;
        thread::scope(|scope| -> Result<()> {
            let mut writers = Vec::new();
            for _ in 0..LARGE_WRITERS {
                let mut redis = Connection::open(port, TIMEOUT)?;
                // Alone, so that the kernel finds the client fast, and grows its buffer.
                self.write_large(&mut redis, 1)?;
                writers.push(redis);
            }
            let node = &*self;
            let writers: Vec<_> = writers
                .into_iter()
                .map(|mut redis| scope.spawn(move || node.write_large(&mut redis, 2)))
                .collect();
            wait::until("the writers to finish", TIMEOUT, || {
                peak = peak.max(ResidentMemory::of(pid)?.anonymous_kib * 1024 + socket_bytes(port)?);
                ensure!(writers.iter().all(ScopedJoinHandle::is_finished), "some are writing");
                Ok(())
            })?;
            writers.into_iter().try_for_each(|writer| writer.join().expect("a writer has panicked"))
        })?;
        ensure!(peak >> 20 < LIMIT_MIB, "{} MiB in the process and its sockets", peak >> 20);
        Ok(())
    }

    fn write_large(&self, redis: &mut Connection, count: usize) -> Result<()> {
        for _ in 0..count {
            let key = self.next_key.fetch_add(1, Ordering::Relaxed);
            let reply = redis.call(&["SET", &key.to_string(), value(key, 1_000_000)])?;
            ensure!(reply == "+OK", "a large SET: {reply}");
        }
        Ok(())
    }

    /// Connects, and waits for one value.
    fn connect_grpc(&self, request: &[u8]) -> Result<TcpStream> {
        let mut stream = TcpStream::connect(self.node().addresses()[0])?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(request)?;
        stream.read_exact(&mut [0; SMALL_BYTES])?;
        Ok(stream)
    }

    /// Overwrites large values, and fails unless their memory is reused.
    fn overwrite_without_page_faults(&mut self) -> Result<()> {
        let path = format!("/proc/{}/stat", self.nodes.nodes[0].process()?.id());
        let faults = || -> Result<u64> {
            Ok(fs::read_to_string(&path)?.split(' ').nth(9).context("no count of minor faults")?.parse()?)
        };
        let mut redis = Connection::open(self.node().redis(), TIMEOUT)?;
        let value = value(0, 100_000);
        let before = faults()?;
        for _ in 0..500 {
            ensure!(redis.call(&["SET", "overwritten", value])? == "+OK");
        }
        let per_write = (faults()? - before) / 500;
        ensure!(per_write < 12, "{per_write} page faults for a value of 25 pages");
        Ok(())
    }

    fn crowds(&self) -> Vec<Crowd> {
        let [data, cluster, admin] = self.node().addresses();
        let redis = self.node().redis();
        let slow_key = || format!("{SLOW_PREFIX}100-{}", self.next_key.fetch_add(1, Ordering::Relaxed));
        let grpc_gets = |key: &str, count| http2::calls("Get", &http2::get("g", key), count);
        let half_head = format!("GET / HTTP/1.1\r\nx: {}", "y".repeat(15_000));
        let half_command = format!("*2\r\n$3\r\nGET\r\n$4000\r\n{}", "k".repeat(3_000));
        let crowd = |name, port, clients, bytes| Crowd { name, port, clients, bytes };
        vec![
            crowd("idle gRPC clients", data, CONNECTIONS, grpc_gets(SMALL_KEY, 1)),
            crowd("waiting HTTP clients", data, CONNECTIONS, http_get(&slow_key()).into()),
            crowd(
                "waiting Redis clients",
                redis,
                CONNECTIONS,
                format!("GET {}\r\n", slow_key()).repeat(8).into(),
            ),
            crowd("waiting gRPC clients", data, 1_000, grpc_gets(&slow_key(), 8)),
            crowd(
                "waiting streams",
                data,
                200,
                http2::calls("Batch", &http2::batch("g", &slow_key(), 256), 2),
            ),
            crowd("unread streams", data, 400, http2::calls("Batch", &http2::batch("g", SMALL_KEY, 64), 4)),
            crowd("unread gRPC responses", data, 400, grpc_gets("1000000-large", 2)),
            crowd("unread HTTP responses", data, 8, http_get("1000000-large").repeat(8).into()),
            crowd("unread Redis replies", redis, 8, format!("GET {SMALL_KEY}\r\n").repeat(2_000).into()),
            crowd("slow HTTP senders", data, CONNECTIONS, half_head.clone().into()),
            crowd("slow Redis senders", redis, CONNECTIONS, half_command.into()),
            crowd("idle peers", cluster, CONNECTIONS, grpc_gets(SMALL_KEY, 0)),
            crowd("slow probes", admin, 200, half_head.into()),
        ]
    }

    /// Lets each kind of client take all that it can, and then all kinds together, beside writes of this size.
    fn serve_crowds(&mut self, bytes: usize) -> Result<()> {
        for crowd in self.crowds() {
            self.wait_until_recovered()?;
            let clients = crowd.connect(crowd.clients);
            self.survived(crowd.name, clients)?;
        }
        self.wait_until_recovered()?;
        let mut redis = Connection::open(self.node().redis(), TIMEOUT)?;
        redis.call(&["PING"])?;
        let mut together = || {
            let crowds = self.crowds();
            let mut clients = Vec::new();
            for crowd in crowds.iter().cycle().take(4 * crowds.len()) {
                clients.push(crowd.connect(crowd.clients.div_ceil(32))?);
                let key = self.next_key.fetch_add(1, Ordering::Relaxed);
                let reply = redis.call(&["SET", &key.to_string(), value(key, bytes)])?;
                ensure!(reply == "+OK", "an open connection is not served: {reply}");
            }
            Ok(clients)
        };
        let clients = together();
        self.survived("all kinds of clients", clients).map(drop)
    }

    /// Waits until the node has released the memory of closed connections, and serves a new one.
    fn wait_until_recovered(&self) -> Result<()> {
        wait::until("the node to recover", TIMEOUT, || {
            let charged = self.node().metric("groupcache_connections_bytes")?;
            ensure!(charged < Some(100_000.0), "{charged:?} bytes are charged");
            let response =
                http::send("GET", self.node().addresses()[0], &format!("/v1/groups/g/keys/{SMALL_KEY}"))?;
            ensure!(response.body.len() == SMALL_BYTES, "{response:?}");
            Ok(())
        })
    }

    /// Passes on the result of a step once the node's memory has stopped growing, unless the node was killed.
    fn survived<T>(&mut self, step: &str, result: Result<T>) -> Result<T> {
        let mut last = 0;
        wait::until("the memory to stop growing", TIMEOUT, || {
            let now = self.anonymous_mib().unwrap_or_default();
            ensure!(now <= std::mem::replace(&mut last, now), "{now} MiB");
            Ok(())
        })?;
        // A process that is being killed has no memory.
        ensure!(last > 0, "the node was killed with {step}");
        result.with_context(|| format!("with {step}"))
    }

    fn memory(&mut self) -> Result<ResidentMemory> {
        ResidentMemory::of(self.nodes.nodes[0].process()?.id())
    }

    fn anonymous_mib(&mut self) -> Result<u64> {
        Ok(self.memory()?.anonymous_kib / 1024)
    }

    /// Flushes the group, and waits until its memory is returned. Returns the summary of the scenario.
    fn flush(&mut self) -> Result<String> {
        self.wait_until_recovered()?;
        let response = http::send("DELETE", self.node().addresses()[0], "/v1/groups/g/all-keys")?;
        ensure!(response.status == 204, "{response:?}");
        let mut redis = Connection::open(self.node().redis(), TIMEOUT)?;
        let flushed = wait::until("memory to be returned", TIMEOUT, || {
            // jemalloc has no timer: it returns the pages of a burst's last millisecond with the next large block.
            ensure!(redis.call(&["SET", "overwritten", value(0, 100_000)])? == "+OK");
            let used = self.anonymous_mib()?;
            ensure!(used < LIMIT_MIB / 3, "{used} MiB");
            Ok(used)
        })?;
        let peak = self.memory()?.peak_anonymous_mib();
        Ok(format!(
            "not killed at {LIMIT_MIB} MiB: at most {peak} MiB without code, {flushed} MiB after a Flush"
        ))
    }
}

impl Crowd {
    fn connect(&self, clients: usize) -> Result<Vec<TcpStream>> {
        let connect = |_| {
            let mut stream = connect_eagerly(self.port)?;
            stream.set_write_timeout(Some(TIMEOUT))?;
            // The node may have refused this client already.
            stream.write_all(&self.bytes).ok();
            Ok(stream)
        };
        (0..clients).map(connect).collect()
    }
}

/// Connects. If the node's listen backlog is full, it retries sooner than the kernel would.
fn connect_eagerly(port: SocketAddr) -> io::Result<TcpStream> {
    let start = Instant::now();
    loop {
        match TcpStream::connect_timeout(&port, Duration::from_millis(10)) {
            Err(error) if error.kind() == io::ErrorKind::TimedOut && start.elapsed() < TIMEOUT => {}
            result => return result,
        }
    }
}

/// What the kernel holds for the clients of a port, in both directions.
fn socket_bytes(port: SocketAddr) -> Result<u64> {
    let suffix = format!(":{:04X}", port.port());
    let mut bytes = 0;
    for line in fs::read_to_string("/proc/net/tcp")?.lines() {
        if let [_, local, _, _, queues, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            && local.ends_with(&suffix)
            && let Some((unsent, unread)) = queues.split_once(':')
        {
            bytes += u64::from_str_radix(unsent, 16)? + u64::from_str_radix(unread, 16)?;
        }
    }
    Ok(bytes)
}

fn value(number: usize, bytes: usize) -> &'static str {
    let start = noise::number(number as u64) as usize % (NOISE.len() - bytes);
    &NOISE[start..start + bytes]
}

fn fixed_group() -> Value {
    json!({"name": "g", "loader": "sized", "maxBytes": CACHE_BYTES.to_string()})
}

fn http_get(key: &str) -> String {
    format!("GET /v1/groups/g/keys/{key} HTTP/1.1\r\nhost: node\r\n\r\n")
}

/// Catches: buffers and calls in no budget, and an allocator that keeps freed memory.
#[test]
fn a_full_node_is_not_killed_at_its_memory_limit() {
    let scenario = Scenario::begin("memory_limit");
    let mut node = LimitedNode::start("memory_limit", DEFAULT_WORKERS).unwrap();
    node.turn_over(400_000).unwrap();
    node.overwrite_without_page_faults().unwrap();
    node.serve_idle_pools().unwrap();
    node.serve_unread_values().unwrap();
    node.serve_large_writers().unwrap();
    node.serve_paused_streams().unwrap();
    drop(node);

    let mut node = LimitedNode::start("memory_limit", MANY_WORKERS).unwrap();
    for bytes in [24_000, 400_000] {
        node.turn_over(bytes).unwrap();
    }
    node.serve_crowds(32_000).unwrap();
    scenario.end(&node.flush().unwrap());
}

/// Catches: connections that are refused although the pool could make room, or that take its memory before it is free.
#[test]
fn a_pooled_group_makes_room_for_thousands_of_grpc_clients() {
    let scenario = Scenario::begin("memory_limit_pooled");
    let group = json!({"name": "g", "loader": "sized"});
    let mut node = LimitedNode::with_group("memory_limit_pooled", DEFAULT_WORKERS, &group).unwrap();
    node.turn_over(400_000).unwrap();
    node.serve_grpc_clients(2_000, &http2::open_stream("Batch", &http2::batch("g", SMALL_KEY, 1))).unwrap();
    scenario.end(&node.flush().unwrap());
}
