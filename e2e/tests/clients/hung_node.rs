//! Checks the keepalive settings of the gRPC examples, with each library, while one of three nodes hangs.
//!
//! The programs in `e2e/languages/calls` start a call for each line `METHOD KEY` of their input. When a call ends,
//! they print a line with its value or its error.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{panic, thread};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::server::{self, Node, curl};
use groupcache_e2e::settings;
use groupcache_launcher::metrics::Metrics;
use groupcache_launcher::process::Process;

use crate::built_examples::Examples;

const NODES: usize = 3;
const CONFIG: &str = "resources: { limits: { memory: 256Mi } }
groups: [{ name: files, loader: Caller, maxBytes: 16Mi, ttlSeconds: 3600, loadTimeoutMilliseconds: 60000 }]
invalidation: { stalenessBoundSeconds: 10 }
";
/// A key that is cached throughout.
const CACHED: &str = "cached";
/// A key whose load ends when the node hangs.
const LOADING: &str = "loading";
const VALUE: &str = "the value";

/// Each language, and the seconds within which `docs/grpc.md` says that it closes the connection.
const LIBRARIES: [(&str, u64); 4] = [("go", 12), ("python", 3), ("node", 4), ("java", 12)];
/// For a busy machine. The libraries' default timeouts for a ping would add 18 s or more.
const TOLERANCE: Duration = Duration::from_secs(8);
/// How long the clients are idle before `GetOrLoad`. With [`WAITING_TIME`], that is three pings from each library,
/// which a server that limits pings would reject.
const IDLE_TIME: Duration = Duration::from_secs(22);
/// How long `GetOrLoad` waits before the node hangs. By default, Python has stopped its pings by then.
const WAITING_TIME: Duration = Duration::from_secs(10);
/// How long Gets continue after the node has stopped. It covers the libraries' attempts to connect again.
const HUNG_TIME: Duration = Duration::from_secs(35);
const GET_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than every timeout of the service config.
const RESULT_TIMEOUT: Duration = Duration::from_secs(90);

#[test]
fn generated_grpc_clients_leave_a_node_that_hangs() -> Result<()> {
    let node = &settings::program("groupcache-node")?;
    let examples = Examples::find()?;
    let mut nodes = server::start_ring(&mut [node; NODES].map(Command::new), CONFIG)?;
    // What nodes do without a key's owner has its own tests.
    let owners = [store(&mut nodes[0], CACHED)?, store(&mut nodes[0], LOADING)?];
    let hung = (0..NODES).find(|index| !owners.contains(index)).context("every node owns a key")?;
    let addresses: Vec<String> = nodes.iter().map(|node| node.ports.data.to_string()).collect();
    let mut libraries = Vec::new();
    for (language, seconds) in LIBRARIES {
        let mut connect = || {
            Client::connect(examples.program(language, "calls").arg(addresses.join(",")), &mut nodes[hung])
        };
        let limit = Duration::from_secs(seconds) + TOLERANCE;
        libraries.push(Library { language, limit, reader: connect()?, waiter: connect()? });
    }

    let connections = data_connections(&nodes[hung])?;
    ensure!(connections > 0, "the node counts no connections");
    thread::sleep(IDLE_TIME);
    let loading = url(&nodes[owners[1]], LOADING);
    let token = take_token(&loading)?;
    for library in &mut libraries {
        library.waiter.call_each_node("GetOrLoad", LOADING)?;
    }
    thread::sleep(WAITING_TIME);
    ensure!(
        data_connections(&nodes[hung])? == connections,
        "a connection was closed while its node was well"
    );
    // Go and Java time their pings from the last response, so this is their worst case.
    for library in &mut libraries {
        library.reader.get_from_each_node()?;
    }

    nodes[hung].server.freeze()?;
    let frozen = Instant::now();
    curl(&["--header", &token, "--header", "groupcache-operation: loaded", "--data", VALUE, &loading])?;
    let mut failures = Vec::new();
    thread::scope(|scope| {
        let threads: Vec<_> =
            libraries.iter_mut().map(|library| scope.spawn(move || library.check_recovery(frozen))).collect();
        for thread in threads {
            if let Err(error) = thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload)) {
                failures.push(format!("{error:#}"));
            }
        }
    });
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn url(node: &Node, key: &str) -> String {
    format!("http://{}/v1/groups/files/keys/{key}", node.ports.data)
}

/// Caches a key through the first node, and returns the index of its owner.
fn store(first: &mut Node, key: &str) -> Result<usize> {
    let url = url(first, key);
    let owner = first.server.wait_until("the ring to cache a value", || {
        curl(&["--request", "PUT", "--data", VALUE, &url])?;
        curl(&["--output", "/dev/null", "--write-out", "%header{groupcache-owner}", &url])
    })?;
    // Only the response to a forwarded request names the owner.
    Ok(owner.strip_prefix("node-").unwrap_or("0").parse()?)
}

/// Removes a key and starts its load. Returns the header with the token.
fn take_token(url: &str) -> Result<String> {
    curl(&["--request", "DELETE", url])?;
    let header = "groupcache-load-token: %header{groupcache-load-token}";
    curl(&["--header", "groupcache-load-ms: 60000", "--write-out", header, url])
}

fn data_connections(node: &Node) -> Result<u64> {
    counter(node.ports.admin, "groupcache_connections_total", &["port=\"data\""])
}

fn counter(admin: SocketAddr, name: &str, labels: &[&str]) -> Result<u64> {
    Ok(Metrics::read([admin])?.sum(name, labels).unwrap_or_default() as u64)
}

/// The clients in one language.
struct Library {
    language: &'static str,
    /// How long the hung node may affect calls.
    limit: Duration,
    /// Makes Gets.
    reader: Client,
    /// Waits in `GetOrLoad`, and sends nothing else.
    waiter: Client,
}

impl Library {
    /// Checks that Gets stop failing in time, and that every waiting call gets its value in time.
    fn check_recovery(&mut self, frozen: Instant) -> Result<()> {
        let Self { language, limit, reader, waiter } = self;
        let mut last_failure = None;
        while frozen.elapsed() < HUNG_TIME {
            reader.call_each_node("Get", CACHED)?;
            for Reply { text, time } in reader.replies().context(*language)? {
                if text != VALUE {
                    last_failure = Some((time - frozen, text));
                }
            }
            thread::sleep(GET_INTERVAL);
        }
        let mut longest_wait = Duration::ZERO;
        for Reply { text, time } in waiter.replies().context(*language)? {
            longest_wait = longest_wait.max(time - frozen);
            ensure!(text == VALUE, "{language}: GetOrLoad returned {text:?} after {longest_wait:.1?}");
        }
        println!("{language}: GetOrLoad waited {longest_wait:.1?}; the last failed Get: {last_failure:.1?}");
        if let Some((after, error)) = last_failure {
            ensure!(
                after < *limit,
                "{language}: a Get failed {after:.1?} after the node had stopped: {error}"
            );
        }
        ensure!(longest_wait < *limit, "{language}: GetOrLoad waited {longest_wait:.1?} for the hung node");
        Ok(())
    }
}

/// The value or the error of a call, and when it ended.
struct Reply {
    text: String,
    time: Instant,
}

/// A running test program.
struct Client {
    process: Process,
    replies: Receiver<Reply>,
}

impl Client {
    /// Starts the program, and waits until it sends calls to this node.
    fn connect(command: &mut Command, node: &mut Node) -> Result<Self> {
        let admin = node.ports.admin;
        let gets = || counter(admin, "groupcache_gets_total", &[]);
        let before = gets()?;
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let output = process.child.stdout.take().context("the program has no output")?;
        let (sender, replies) = mpsc::channel();
        thread::spawn(move || {
            let mut lines = BufReader::new(output).lines().map_while(Result::ok);
            lines.try_for_each(|text| sender.send(Reply { text, time: Instant::now() }))
        });
        let mut client = Self { process, replies };
        node.server.wait_until("a client to call the node", || {
            client.get_from_each_node()?;
            ensure!(gets()? > before, "it has called only the other nodes");
            Ok(())
        })?;
        Ok(client)
    }

    /// Starts as many calls as there are nodes. The service config sends them to each node in turn.
    fn call_each_node(&mut self, method: &str, key: &str) -> Result<()> {
        let input = self.process.child.stdin.as_mut().context("the program has no input")?;
        Ok(input.write_all(format!("{method} {key}\n").repeat(NODES).as_bytes())?)
    }

    /// Waits for the calls of [`Self::call_each_node`].
    fn replies(&self) -> Result<Vec<Reply>> {
        (0..NODES)
            .map(|_| self.replies.recv_timeout(RESULT_TIMEOUT).context("a call has not ended"))
            .collect()
    }

    fn get_from_each_node(&mut self) -> Result<()> {
        self.call_each_node("Get", CACHED)?;
        for Reply { text, .. } in self.replies()? {
            ensure!(text == VALUE, "a Get returned {text:?}");
        }
        Ok(())
    }
}
