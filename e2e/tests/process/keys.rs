//! `groupcachectl keys` lists what is cached, also during a rollout, and `load` warms another cache from that list.
//!
//! `explain`, `remove`, `load` and `check` say when a key is not found, or cannot be cached.

mod large;
mod rollout;
mod warming;

use std::io::{Write, read_to_string};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::program::{self, ProgramOutput};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, settings, sized, wait};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);

/// Runs `groupcachectl`. Spaces separate the arguments.
fn ctl(address: &str, arguments: &str, input: Option<&str>) -> Result<ProgramOutput> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.args(["--address", address, "--deadline=30s"]).args(arguments.split(' '));
    program::run(command.env_remove("COLUMNS"), input)
}

/// The standard output of a command that must succeed.
fn output(address: &str, arguments: &str, input: Option<&str>) -> Result<String> {
    let output = ctl(address, arguments, input)?;
    ensure!(output.success, "{arguments}: {}", output.stderr);
    Ok(output.stdout)
}

/// The first column of a listing.
fn keys_in(listing: &str) -> Vec<&str> {
    listing.lines().filter_map(|line| line.split('\t').next()).collect()
}

fn check_any_bytes_survive(nodes: &Nodes) -> Result<()> {
    let address = &nodes.addresses();
    let all_bytes: String = (0..=u8::MAX).map(|byte| format!("%{byte:02X}")).collect();
    let keys =
        ["3-%1B%5B2J%0D%0A%09", "3-%5Cxff%20", "3-%FF", "3-%E2%80%AE%C3%9F", &format!("3-{all_bytes}")];
    let path = |group: &str, key: &str| format!("/v1/groups/{group}/keys/{key}");
    for key in keys {
        let response = http::send("GET", nodes.data()[0], &path("old", key))?;
        ensure!(response.status == 200, "{key}: {response:?}");
    }
    let listing = output(address, "keys old --prefix 3-", None)?;
    ensure!(listing.chars().all(|c| !c.is_control() || c == '\t' || c == '\n'), "{listing:?}");
    let listed = keys_in(&listing);
    let expected = [r"3-\u{1b}[2J\r\n\t", r"3-\\xff ", r"3-\xff", r"3-\u{202e}ß"];
    ensure!(listed.len() == keys.len() && expected.iter().all(|key| listed.contains(key)), "{listing}");
    let one = output(address, r"keys old --prefix 3-\xff --escaped", None)?;
    ensure!(one.starts_with("3-\\xff\t3B\t") && one.ends_with("min\n") && one.lines().count() == 1, "{one}");

    let saved_on_windows = format!("\u{feff}{}", listing.replace('\n', "\r\n"));
    output(address, "load --group new --keys-file - --warm", Some(&saved_on_windows))?;
    for key in keys {
        let cached_only = "Cache-Control: only-if-cached\r\n";
        let response = http::Call::begin("GET", nodes.data()[0], &path("new", key), cached_only)?.finish()?;
        ensure!(response.status == 200, "{key} was not loaded: {response:?}");
    }

    ensure!(!output(address, r"get old 3-\xff --escaped --only-if-cached", None)?.is_empty());
    output(address, r"remove old 3-\xff --escaped", None)?;
    output(address, r"remove old --prefix 3-\\ --escaped", None)?;
    let removed = output(address, "remove old 3-\u{1b}[2J\r\n\t", None)?;
    ensure!(!removed.trim_end().contains(char::is_control), "{removed:?}");
    let listing = output(address, "keys old --prefix 3-", None)?;
    ensure!(listing.lines().count() == keys.len() - 3, "{listing}");
    Ok(())
}

fn check_order_and_sums(address: &str) -> Result<()> {
    output(address, "load --group old --key-pattern 900-user:{} --keys 30 --warm", None)?;
    output(address, "load --group old --key-pattern 900-item:{} --keys 10 --warm", None)?;
    output(address, "load --group old --key-pattern 900-user:7 --keys 1 --gets 50 --callers 1", None)?;
    let report: Value =
        serde_json::from_str(&output(address, "keys old --prefix 900- --output json", None)?)?;
    let first = &report["keys"][0];
    ensure!(first["key"] == "900-user:7" && first["value_bytes"] == 900, "{report}");
    ensure!(report["keys"].as_array().map(Vec::len) == Some(40), "{report}");

    let sums: Value =
        serde_json::from_str(&output(address, "keys old --prefix 900- --sum --output json", None)?)?;
    let largest = &sums["prefixes"][0];
    ensure!(largest["prefix"] == "900-user:" && largest["entries"] == 30, "{sums}");
    ensure!(
        largest["memory_bytes"].as_u64().is_some_and(|bytes| (27_000..36_000).contains(&bytes)),
        "{sums}"
    );
    let table = output(address, "keys old --prefix 900- --sum", None)?;
    ensure!(table.contains("900-item:*") && table.ends_with("25%\n"), "{table}");

    output(address, "remove old --prefix 900-user:", None)?;
    let listing = output(address, "keys old --prefix 900-", None)?;
    ensure!(listing.lines().count() == 10 && !listing.contains("user"), "{listing}");
    Ok(())
}

fn check_hints(address: &str, group: &str) -> Result<()> {
    let hint = format!("`keys {group}` lists");
    output(address, &format!("set {group} cache:user:7 Ada"), None)?;
    let explained = output(address, &format!("explain {group} user:7"), None)?;
    ensure!(explained.contains("no node knows this key") && explained.contains(&hint), "{explained}");
    // On a busy machine, the command goes on without the hint.
    wait::until("the hint of remove", LIMIT, || {
        let removed = ctl(address, &format!("remove {group} user:7"), None)?;
        let has_hint = removed.stderr.contains("no node had user:7 cached") && removed.stderr.contains(&hint);
        ensure!(removed.success && has_hint, "{removed:?}");
        Ok(())
    })?;
    let listing = output(address, &format!("keys {group}"), None)?;
    ensure!(listing == "cache:user:7\t3B\tnever\n", "{listing}");

    for flag in ["--warm", "--gets=3"] {
        let loaded = ctl(address, &format!("load --group {group} --keys-file - {flag}"), Some("user:7"))?;
        ensure!(!loaded.success && loaded.stderr.contains("cannot load keys into group"), "{loaded:?}");
    }
    output(address, &format!("load --group {group} --keys-file - --gets=3"), Some(&listing))?;

    let explained = output(address, &format!("explain {group} cache:user:7"), None)?;
    ensure!(!explained.contains(&hint), "{explained}");
    let removed = ctl(address, &format!("remove {group} cache:user:7"), None)?;
    ensure!(removed.success && removed.stderr.is_empty(), "{removed:?}");
    ensure!(output(address, &format!("keys {group}"), None)?.is_empty(), "a removed key is listed");
    Ok(())
}

/// Sends a request that closes its connection, and returns the response with its headers.
fn exchange(address: SocketAddr, request: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(request.as_bytes())?;
    Ok(read_to_string(stream)?)
}

/// Returns a value of this size as a caller's getter does.
fn load_by_caller(nodes: &Nodes, key: &str, bytes: usize) -> Result<()> {
    let path = format!("/v1/groups/functions/keys/{key}");
    let head = "HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n";
    let offer = format!("GET {path} {head}groupcache-load-ms: 30000\r\n\r\n");
    let response = exchange(nodes.data()[0], &offer)?;
    let token = response.lines().find(|line| line.starts_with("groupcache-load-token"));
    let token = token.with_context(|| format!("no token: {response}"))?;
    let value = "v".repeat(bytes);
    let result = format!(
        "POST {path} {head}{token}\r\ngroupcache-operation: loaded\r\nContent-Length: {bytes}\r\n\r\n{value}"
    );
    let response = exchange(nodes.data()[0], &result)?;
    ensure!(response.starts_with("HTTP/1.1 2"), "{response}");
    Ok(())
}

fn check_large_values(nodes: &Nodes) -> Result<()> {
    let address = &nodes.addresses();
    let report = || Ok::<_, anyhow::Error>(ctl(address, "check", None)?.stdout);
    load_by_caller(nodes, "fits", 1 << 10)?;
    output(address, "get old 1024-fits", None)?;
    ensure!(!report()?.contains("too large"), "{}", report()?);

    load_by_caller(nodes, "report", 2 << 10)?;
    output(address, "get old 3072-picture", None)?;
    wait::until("the findings of check", LIMIT, || {
        let report = report()?;
        let expected = [
            "WARN  values were too large to cache",
            "group functions: key report, 2KiB",
            "group old: key 3072-picture, 3KiB",
        ];
        ensure!(
            expected.iter().all(|text| report.contains(text)) && !report.contains("group new: key"),
            "{report}"
        );
        Ok(())
    })
}

fn commands() -> Result<()> {
    let scenario = Scenario::begin("keys");
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            {"name": "old", "loaderName": "sized", "maxBytes": "8Mi", "maxValueBytes": "1Ki", "ttlSeconds": 3600},
            {"name": "new", "loaderName": "sized", "maxBytes": "8Mi"},
            {"name": "functions", "loader": "Caller", "maxBytes": "8Mi", "maxValueBytes": "1Ki"},
            {"name": "carts", "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "8Mi"},
        ],
        "loaders": [{"name": "sized", "timeoutMilliseconds": 20_000, "http": {"url": format!("http://{}/{{key}}", sized::start()?)}}],
    });
    let nodes = Nodes::start_with("keys", 3, &configuration)?;
    nodes.wait_serving()?;
    check_any_bytes_survive(&nodes)?;
    check_order_and_sums(&nodes.addresses())?;
    for group in ["functions", "carts"] {
        check_hints(&nodes.addresses(), group)?;
    }
    check_large_values(&nodes)?;
    scenario.end("keys with any bytes were listed and loaded again, and the hints were given");
    Ok(())
}

/// Catches: an escape that `load` reads differently; a backup or a removed entry in the listing; a silent no-op.
#[test]
fn the_commands_tell_what_is_cached_and_what_is_not() {
    commands().unwrap();
}

/// Catches: a listing that ends when a node leaves, or that skips the entries that move.
#[test]
fn every_key_is_listed_once_during_a_rollout() {
    rollout::run("keys_rollout", settings::number("KEYS").unwrap_or(10_000)).unwrap();
}

/// Catches: warming in an order in which the most used keys are evicted first.
#[test]
fn a_warmed_cluster_starts_with_the_hit_ratio_of_the_old_one() {
    warming::run("keys_warming", 1).unwrap();
}
