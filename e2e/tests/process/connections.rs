//! No call is lost when connections close, with clients and loaders in Go, Python and Java, and behind nginx.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::lan::{ALL_NODES, Lan};
use groupcache_e2e::languages::{Clients, Language, Protocol};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::ports;
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::service::Service;
use serde_json::{Value, json};

const NODES: usize = 3;
/// The number of restarts of each node.
const ROUNDS: usize = 2;
/// The number of keys that are loaded through each loader.
const LOADS: usize = 10_000;
/// Loads before an address of a loader stops responding, so that the nodes have connections to it.
const WARM_UP_LOADS: usize = 300;
const CALLERS: usize = 32;
/// The deadline of a Get.
const GET_TIMEOUT: Duration = Duration::from_secs(5);
/// The ports of loaders with an address of their own.
const PORTS: [u16; 2] = [9000, 9001];
const PROTOCOLS: [Protocol; 2] = [Protocol::Http, Protocol::Grpc];

fn clients() -> Result<String> {
    let source = CountingSource::start(Duration::from_millis(1))?;
    let configuration = json!({
        "groups": [{"name": "counters", "loader": "source", "maxBytes": "32Mi", "ttl": "5s"}],
        "loaders": [{"name": "source", "http": {"url": source.url()}}],
    });
    let flags = ["--memory-limit", "512Mi", "--max-connection-age", "1s"];
    let mut nodes = Nodes::start_as(&flags, "connections", NODES, &configuration)?;
    nodes.wait_serving()?;
    let addresses: Vec<_> = nodes.nodes.iter().map(groupcache_e2e::node::Node::addresses).collect();
    let service = Service::start(&addresses)?.address.to_string();
    let mut clients = Vec::new();
    for language in Language::ALL {
        clients.push(language.clients("connections", Protocol::Http, &service)?);
        clients.push(language.clients("connections", Protocol::Grpc, &nodes.addresses())?);
    }
    for node in (0..NODES).cycle().take(NODES * ROUNDS) {
        nodes.stop(node)?;
        nodes.launch(node)?;
        nodes.nodes[node].wait_ready()?;
        nodes.wait_serving()?;
    }
    let reports: Vec<_> = clients.into_iter().map(Clients::end).collect::<Result<_>>()?;
    let lost: Vec<_> = reports.iter().filter(|report| report.failed > 0 || report.calls == 0).collect();
    ensure!(lost.is_empty(), "calls were lost: {lost:#?}");
    let calls: Vec<String> =
        reports.iter().map(|report| format!("{} {}", report.name, format_count(report.calls))).collect();
    Ok(format!(
        "each of {NODES} nodes restarted {ROUNDS} times, connections ended after 1 s: 0 calls failed of {}",
        calls.join(", ")
    ))
}

/// Gets each of these missing keys once, at the nodes in turn; returns the errors.
fn load(nodes: &Nodes, group: &str, keys: std::ops::Range<usize>) -> Result<Vec<String>> {
    let data: Vec<SocketAddr> = nodes.data();
    let callers: Vec<_> = (0..CALLERS)
        .map(|caller| {
            let node = data[caller % data.len()];
            let group = group.to_owned();
            let keys: Vec<usize> = keys.clone().skip(caller).step_by(CALLERS).collect();
            thread::spawn(move || {
                let mut caller = Caller::of(node);
                let get = |key: usize| {
                    let target = format!("/v1/groups/{group}/keys/key-{key}");
                    match caller.call("GET", &target, GET_TIMEOUT) {
                        Ok((200, value)) if value.trim_start_matches('/') == format!("key-{key}") => None,
                        other => Some(format!("key-{key} of {group}: {other:?}")),
                    }
                };
                keys.into_iter().filter_map(get).collect::<Vec<String>>()
            })
        })
        .collect();
    let failures = callers.into_iter().map(|caller| caller.join().ok().context("a caller panicked"));
    Ok(failures.collect::<Result<Vec<_>>>()?.concat())
}

/// Fails if a load through one of these groups fails.
fn load_all(nodes: &Nodes, groups: &[String]) -> Result<()> {
    for group in groups {
        let failures = load(nodes, group, WARM_UP_LOADS..WARM_UP_LOADS + LOADS)?;
        let first = &failures[..failures.len().min(5)];
        ensure!(failures.is_empty(), "{} of {LOADS} loads failed: {first:#?}", failures.len());
    }
    Ok(())
}

/// A configuration with these loaders, and a group of the same name for each.
fn configuration(loaders: &[(String, Protocol, String)]) -> Value {
    let group = |name: &String| json!({"name": name, "loader": name, "maxBytes": "16Mi"});
    let loader = |(name, protocol, address): &(String, Protocol, String)| match protocol {
        Protocol::Http => json!({"name": name, "http": {"url": format!("http://{address}/{{key}}")}}),
        Protocol::Grpc => json!({"name": name, "grpc": {"target": address}}),
    };
    let groups: Vec<Value> = loaders.iter().map(|(name, ..)| group(name)).collect();
    json!({"groups": groups, "loaders": loaders.iter().map(loader).collect::<Vec<_>>()})
}

/// nginx as an HTTP loader, and in front of a gRPC loader. Each connection ends after a hundred requests. It is one
/// process, which ends with the scenario.
fn nginx(folder: &Path, [http, grpc]: [SocketAddr; 2], backend: SocketAddr) -> Result<ChildProcess> {
    let folder = folder.display();
    let file = format!("{folder}/nginx.conf");
    let text = format!(
        "daemon off; master_process off; pid {folder}/pid; error_log stderr;\n\
         events {{}}\n\
         http {{\n\
             access_log off; keepalive_requests 100;\n\
             client_body_temp_path {folder}/body; proxy_temp_path {folder}/proxy; fastcgi_temp_path {folder}/fastcgi;\n\
             uwsgi_temp_path {folder}/uwsgi; scgi_temp_path {folder}/scgi;\n\
             server {{ listen {http}; location / {{ return 200 $uri; }} }}\n\
             server {{ listen {grpc} http2; location / {{ grpc_pass grpc://{backend}; }} }}\n\
         }}\n"
    );
    fs::write(&file, text)?;
    ChildProcess::start(
        "connections-nginx",
        Command::new("nginx").args(["-c", &file, "-p", &folder.to_string()]),
    )
}

fn loaders() -> Result<String> {
    let folder = tempfile::tempdir()?;
    let mut running = Vec::new();
    let mut loaders = Vec::new();
    for language in Language::ALL {
        for protocol in PROTOCOLS {
            let address = ports::free(1)?[0];
            running.push(language.loader("connections", protocol, None, address)?);
            loaders.push((
                format!("{language:?}-{protocol:?}").to_lowercase(),
                protocol,
                address.to_string(),
            ));
        }
    }
    let backend: SocketAddr = loaders[1].2.parse()?;
    let ports = ports::free(2)?;
    running.push(nginx(folder.path(), [ports[0], ports[1]], backend)?);
    for (protocol, port) in PROTOCOLS.into_iter().zip(ports) {
        loaders.push((format!("nginx-{protocol:?}").to_lowercase(), protocol, port.to_string()));
    }
    let nodes = Nodes::start_with("connections-loaders", NODES, &configuration(&loaders))?;
    let names: Vec<String> = loaders.into_iter().map(|(name, ..)| name).collect();
    load_all(&nodes, &names)?;
    Ok(format!(
        "0 of {} loads failed through each of {}, which end connections after 1 s or 100 requests",
        format_count(LOADS as u64),
        names.join(", ")
    ))
}

fn unresponsive_address() -> Result<String> {
    let lan = Lan::create("unresponsive", 3)?;
    lan.enter()?;
    // The third address is that of a cache node: without a loader it refuses connections.
    let (node, loader_hosts) = lan.nodes.split_at(1);
    let mut running = Vec::new();
    for host in loader_hosts {
        for (protocol, port) in PROTOCOLS.into_iter().zip(PORTS) {
            let name = format!("unresponsive-{}", host.name);
            let address = SocketAddr::new(host.address, port);
            running.push(Language::Go.loader(&name, protocol, Some(host), address)?);
        }
    }
    let loader = |(protocol, port): (Protocol, u16)| {
        (format!("{protocol:?}").to_lowercase(), protocol, format!("{ALL_NODES}:{port}"))
    };
    let loaders: Vec<_> = PROTOCOLS.into_iter().zip(PORTS).map(loader).collect();
    let nodes = Nodes::start_at(node, "unresponsive", &configuration(&loaders))?;
    let names: Vec<String> = loaders.into_iter().map(|(name, ..)| name).collect();
    for name in &names {
        let failures = load(&nodes, name, 0..WARM_UP_LOADS)?;
        ensure!(failures.is_empty(), "before: {failures:#?}");
    }
    lan.cut_off(2, &PORTS)?;
    load_all(&nodes, &names)?;
    Ok(format!(
        "one of a loader's three addresses refuses connections and one stops responding: 0 of {} loads failed over each of {}",
        format_count(LOADS as u64),
        names.join(", ")
    ))
}

/// Catches: a response without `Connection: close` before a connection ends; a node that stops before its clients have
/// moved to other nodes.
#[test]
fn clients_in_three_languages_lose_no_call_while_nodes_end_connections_and_restart() {
    let scenario = Scenario::begin("connections");
    scenario.end(&clients().unwrap());
}

/// Catches: a call that the loader has not processed and that is not sent again.
#[test]
fn loaders_that_end_their_connections_fail_no_load() {
    let scenario = Scenario::begin("connections_loaders");
    scenario.end(&loaders().unwrap());
}

/// Catches: loads that wait for a connection to an address that does not respond.
#[test]
fn no_load_fails_when_a_loader_host_stops_responding() {
    let scenario = Scenario::begin("unresponsive_loader");
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    scenario
        .end(&thread::spawn(unresponsive_address).join().expect("the scenario's thread panicked").unwrap());
}
