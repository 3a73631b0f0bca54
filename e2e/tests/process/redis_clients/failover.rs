//! With the settings of the manual, each Redis client counts exactly while a node hangs, and leaves that node.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::page::{self, workspace};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{redis, settings, wait};
use groupcache_proxy::Proxy;
use serde_json::json;

use super::program::Program;

/// Each client with the file in `e2e/redis-clients` that uses it.
const CLIENTS: [(&str, &str); 7] = [
    ("redis-py", "python/failover.py"),
    ("go-redis", "go/failover.go"),
    ("rueidis", "go/failover.go"),
    ("Jedis", "java/Failover.java"),
    ("Lettuce", "java/Failover.java"),
    ("ioredis", "node/failover.js"),
    ("node-redis", "node/failover.js"),
];

/// Two thirds of the keys have a replica on the hung node.
const COUNTERS: usize = 30;
const LIMIT: Duration = Duration::from_secs(180);

fn command(client: &str, file: &str, address: SocketAddr) -> Result<Command> {
    let libraries = settings::path("REDIS_CLIENTS")?;
    let source = workspace().join("e2e/redis-clients").join(file);
    let mut command;
    if file.ends_with(".py") {
        command = Command::new("python3");
        command.env("PYTHONPATH", libraries.join("python")).arg(source);
    } else if file.ends_with(".java") {
        command = Command::new("java");
        command.arg("--class-path").arg(libraries.join("java/*")).arg(source);
    } else if file.ends_with(".js") {
        command = Command::new("node");
        command.env("NODE_PATH", libraries.join("node/node_modules")).arg(source);
    } else {
        command = Command::new(libraries.join("go"));
    }
    command.args([&address.to_string(), client]);
    Ok(command)
}

/// Checks that the program has all code in the client's row of the manual.
fn check_settings(client: &str, file: &str) -> Result<()> {
    let page = page::file("docs/redis.md")?;
    let row =
        page.lines().find(|line| line.starts_with(&format!("| {client} |"))).context("it has no row")?;
    let source = page::file(&format!("e2e/redis-clients/{file}"))?;
    for code in row.split('`').skip(1).step_by(2) {
        ensure!(source.contains(code), "{file} does not test `{code}`");
    }
    Ok(())
}

fn connect(name: &str, command: Command) -> Result<Program> {
    let mut program = Program::start(&format!("redis_failover-{name}"), command)?;
    wait::until(&format!("{name} to connect"), LIMIT, || Ok(program.ask("first")?.parse::<u32>()?))?;
    Ok(program)
}

/// Two instances of an application.
struct Application {
    client: &'static str,
    at_healthy_node: Program,
    at_hung_node: Program,
}

impl Application {
    fn start(client: &'static str, file: &str, healthy: SocketAddr, hung: SocketAddr) -> Result<Self> {
        check_settings(client, file)?;
        let last_to_hung = Arc::new(AtomicUsize::new(usize::MAX));
        let last = Arc::clone(&last_to_hung);
        let service = Proxy::balancing(move |number| {
            Some(if number <= last.load(Ordering::Relaxed) { hung } else { healthy })
        })?;
        let at_healthy_node = connect(&format!("{client}-healthy"), command(client, file, healthy)?)?;
        let at_hung_node = connect(&format!("{client}-hung"), command(client, file, service.address)?)?;
        // A Service has the node until its probe fails, so the next connection goes there too.
        last_to_hung.store(service.connections(), Ordering::Relaxed);
        Ok(Application { client, at_healthy_node, at_hung_node })
    }

    fn run_while_hung(&mut self, healthy: SocketAddr) -> Result<()> {
        thread::scope(|scope| {
            let counted = scope.spawn(|| count(self.client, &mut self.at_healthy_node));
            leave(self.client, &mut self.at_hung_node, healthy)?;
            counted.join().expect("the thread does not panic")
        })
    }
}

/// The writes wait for the failover. None may time out, or be sent twice.
fn count(client: &str, program: &mut Program) -> Result<()> {
    for number in 0..COUNTERS {
        let answer = program.ask(&format!("{client}-counter-{number}"))?;
        ensure!(answer == "1", "the first INCR of a counter returned {answer}");
    }
    Ok(())
}

/// The first write fails, and is not sent again. A later one succeeds.
fn leave(client: &str, program: &mut Program, healthy: SocketAddr) -> Result<()> {
    let unanswered = format!("{client}-unanswered");
    let answer = program.ask(&unanswered)?;
    ensure!(answer.starts_with("error"), "a write to the hung node was sent again, and returned {answer}");
    wait::until("a write at another node", LIMIT, || {
        let answer = program.ask(&format!("{client}-later"))?;
        answer.parse::<u32>().context(answer)
    })?;
    let value = wait::until("a read", LIMIT, || {
        let reply = redis::send_within(healthy, &["GET", &unanswered], LIMIT)?;
        // A node that is short of CPU refuses reads.
        ensure!(!reply.starts_with('-'), "{reply}");
        Ok(reply)
    })?;
    ensure!(value == "$-1", "a write that had failed ({answer}) was sent again: its key is {value}");
    Ok(())
}

fn run() -> Result<()> {
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{"name": "app", "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "16Mi"}],
    });
    let mut nodes = Nodes::start_with("redis_failover", 3, &configuration)?;
    let healthy = nodes.nodes[0].redis();
    let hung = nodes.nodes[2].redis();
    let mut applications = Vec::new();
    for (client, file) in CLIENTS {
        applications.push(Application::start(client, file, healthy, hung).context(client)?);
    }
    nodes.nodes[2].process()?.signal("STOP")?;
    let failures: Vec<String> = thread::scope(|scope| {
        let mut threads = Vec::new();
        for application in &mut applications {
            threads.push(scope.spawn(|| application.run_while_hung(healthy).context(application.client)));
        }
        let results = threads.into_iter().map(|thread| thread.join().expect("the thread does not panic"));
        results.filter_map(Result::err).map(|error| format!("{error:#}")).collect()
    });
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn clients_with_the_recommended_settings_survive_a_hung_node() {
    let scenario = Scenario::begin("redis_clients::failover");
    run().unwrap();
    let clients = CLIENTS.map(|(client, _)| client).join(", ");
    scenario.end(&format!("{clients} send no write twice, and leave a node that hangs"));
}
