//! Getters and near caches work behind nginx with its default settings, which cut streams.
//!
//! Guarantee: P13.

mod traefik;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{Language, PROXIES};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Driver};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::wait;

use crate::clients::{NEAR_BYTES, configuration, ensure_all};
use crate::existing_api::servers::Server;

const NGINX: &str = "
daemon off; master_process off; pid pid; error_log stderr;
events {}
http {
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    log_format short '$request_uri'; access_log requests short;
    upstream cache { SERVERS }
    server { listen ADDRESS http2; location / { grpc_pass grpc://cache; } }
}
";

/// nginx ends a request after this many bytes.
const BODY_LIMIT: usize = 1 << 20;
const VALUE_BYTES: usize = 96 << 10;
const KEYS: usize = 7;
const REMOVE_LIMIT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(10);

fn start_nodes(name: &str, count: usize) -> Result<Nodes> {
    let nodes = Nodes::start_with(name, count, &configuration(5))?;
    nodes.wait_serving()?;
    Ok(nodes)
}

fn start_nginx(name: &str, nodes: &Nodes) -> Result<Server> {
    let servers: Vec<String> = nodes.data().iter().map(|address| format!("server {address};")).collect();
    Server::nginx_with(&format!("{name}-nginx"), &NGINX.replace("SERVERS", &servers.concat()))
}

fn value_of(version: usize) -> String {
    format!("={version}{}", "x".repeat(VALUE_BYTES))
}

/// Changes, removes and reads keys through a proxy, until it has ended this many streams of each client.
fn run_through(
    name: &str,
    languages: &[Language],
    nodes: &Nodes,
    proxy: SocketAddr,
    cuts: usize,
    ended_streams: impl Fn() -> usize,
) -> Result<String> {
    let version = Arc::new(AtomicUsize::new(0));
    let current = Arc::clone(&version);
    let source = driver::source(move |_| value_of(current.load(Ordering::SeqCst)));
    let mut drivers = Vec::new();
    for &language in languages {
        drivers.push(Driver::start(name, language, &proxy.to_string(), NEAR_BYTES, source.clone())?);
    }
    // The first Remove in a new cluster waits for the leases that earlier processes might have granted.
    drivers[0].run("remove unused")?;
    let mut slowest = Duration::ZERO;
    let deadline = Instant::now() + 5 * ANSWER_LIMIT;
    while ended_streams() < cuts * drivers.len() {
        ensure!(Instant::now() < deadline, "the proxy has ended only {} streams", ended_streams());
        let round = version.fetch_add(1, Ordering::SeqCst) + 1;
        let key = round % KEYS;
        // They take turns to remove and to load.
        drivers.rotate_left(1);
        let started = Instant::now();
        drivers[0].run(&format!("remove {key}"))?;
        slowest = slowest.max(started.elapsed());
        for driver in drivers.iter().chain(&drivers) {
            let value = driver.run(&format!("get {key}"))?;
            ensure!(value == value_of(round), "read {value:.10} after the Remove of round {round}");
        }
        thread::sleep(PAUSE);
    }
    ensure!(slowest < REMOVE_LIMIT, "a Remove took {slowest:?}");
    for node in &nodes.nodes {
        let expired = node.metric("groupcache_near_cache_timeouts_total")?;
        ensure!(expired == Some(0.0), "Removes have waited for the expiry of {expired:?} leases");
    }
    for driver in &drivers {
        ensure!(driver.hits()? > 0, "a near cache was not used");
    }
    let removes = version.load(Ordering::SeqCst);
    Ok(format!(
        "{} streams ended; the slowest of {removes} Removes took {}",
        ended_streams(),
        format_time(slowest)
    ))
}

/// Catches: Removes that wait for the lease of a cut stream; reads that fail with it, or are stale after it.
#[test]
fn streams_that_nginx_cuts_cost_no_read_and_delay_no_remove() {
    cut_streams(&PROXIES.selected()).unwrap();
}

fn cut_streams(languages: &[Language]) -> Result<()> {
    const NAME: &str = "clients_proxies_nginx";
    let scenario = Scenario::begin(NAME);
    let nodes = start_nodes(NAME, 2)?;
    let nginx = start_nginx(NAME, &nodes)?;
    let ended_streams = || nginx.count("/groupcache.v1.SessionService");
    scenario.end(&run_through(NAME, languages, &nodes, nginx.address, 3, ended_streams)?);
    Ok(())
}

fn check_large_value(driver: &Driver) -> Result<()> {
    for _ in 0..3 {
        ensure!(driver.run("get large")?.len() == 1 + BODY_LIMIT, "the value is incomplete");
    }
    ensure!(driver.log_text().contains("client_max_body_size"), "no warning names the limit");
    ensure_all([&driver.send("get small")], "=value")
}

/// Catches: a value above the proxy's limit that fails without a cause; probes that the proxy answers itself.
#[test]
fn nginx_hides_neither_its_limit_nor_a_hung_node() {
    exceed_limits(&PROXIES.selected()).unwrap();
}

fn exceed_limits(languages: &[Language]) -> Result<()> {
    const NAME: &str = "clients_proxies_limits";
    let scenario = Scenario::begin(NAME);
    let mut nodes = start_nodes(NAME, 1)?;
    let nginx = start_nginx(NAME, &nodes)?;
    let source = driver::source(|key| match key {
        "large" => format!("={}", "x".repeat(BODY_LIMIT)),
        _ => "=value".to_owned(),
    });
    let mut drivers = Vec::new();
    for &language in languages {
        let driver = Driver::start(NAME, language, &nginx.address.to_string(), 0, source.clone())?;
        check_large_value(&driver).context(format!("{language:?}"))?;
        drivers.push(driver);
    }

    let node = nodes.nodes[0].process()?;
    node.signal("STOP")?;
    let stopped = Instant::now();
    // A call that times out does not fall back.
    let calls: Vec<_> = drivers.iter().map(|driver| driver.send("get-or-fallback other")).collect();
    ensure_all(&calls, "=value")?;
    let detected = stopped.elapsed();
    node.signal("CONT")?;
    for driver in &drivers {
        wait::until("the node", ANSWER_LIMIT, || driver.run("get small"))?;
    }
    scenario
        .end(&format!("a value of 1 MiB is returned; a hung node is left after {}", format_time(detected)));
    Ok(())
}
