//! The hit ratio that operators see is the one that the application counts itself.
//!
//! Each library reads through its near cache with a getter, and with `get` and `set`. The HTTP and the Redis port do
//! the latter at all nodes in turn. `status`, `sizing` and the metrics must be within 2 points: at 3 nodes, and with
//! `--all` also at 1 and 12.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{Feature, HIT_RATIO, Language};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Driver};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, program, redis, settings, wait};
use serde_json::{Value, json};

use crate::clients::{NEAR_BYTES, for_each_at_once};

const NAME: &str = "clients_hit_ratio";
const TOLERANCE: f64 = 0.02;

/// Each has new keys, and the same mix of reads, because `sizing` weights the recent ones more.
const ROUNDS: u32 = 30;
const READS_WITH_GETTER: u32 = 8;
const READS_WITH_SET: u32 = 3;

/// What an application has counted.
#[derive(Clone, Copy, Default)]
struct Counts {
    reads: u32,
    misses: u32,
}

impl Counts {
    fn hit_ratio(self) -> f64 {
        1.0 - f64::from(self.misses) / f64::from(self.reads)
    }

    /// Counts a read, and writes the key after a miss.
    fn get_and_set(&mut self, is_hit: bool, set: impl FnOnce() -> Result<()>) -> Result<()> {
        self.reads += 1;
        if is_hit {
            return Ok(());
        }
        self.misses += 1;
        set()
    }
}

fn group_of(language: Language) -> String {
    format!("{language:?}").to_lowercase()
}

fn caller_group(name: &str) -> Value {
    json!({"name": name, "loader": "Caller", "nearCache": "Leased", "maxBytes": "4Mi"})
}

fn start(count: usize, groups: &[Value]) -> Result<Nodes> {
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": groups,
        // Long, so that no node is fenced on a busy host.
        "invalidation": {"stalenessBoundSeconds": 10},
    });
    let nodes = Nodes::start_with(&format!("{NAME}_{count}"), count, &configuration)?;
    nodes.wait_serving()?;
    Ok(nodes)
}

/// A group's row in the output of a command.
fn row(nodes: &Nodes, subcommand: &str, group: &str) -> Result<Value> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.args(["--address", &nodes.addresses(), "--output", "json", subcommand]);
    let report: Value = serde_json::from_str(&program::output(&mut command, None)?)?;
    let rows = report["groups"].as_array().context("no groups")?;
    rows.iter().find(|row| row["name"] == group).cloned().context("no such group")
}

fn metric(nodes: &Nodes, name: &str, group: &str) -> Result<f64> {
    let series = format!("{name}{{group=\"{group}\"}}");
    nodes.nodes.iter().map(|node| node.metric(&series)?.context("no such metric")).sum()
}

fn ensure_close(what: &str, shown: Option<f64>, own: f64) -> Result<()> {
    let is_close = shown.is_some_and(|shown| (shown - own).abs() <= TOLERANCE);
    ensure!(is_close, "{what} is {shown:?} instead of {own:.3}");
    Ok(())
}

/// Near hits arrive with the next heartbeat.
fn wait_for_agreement(nodes: &Nodes, group: &str, own: Counts) -> Result<String> {
    let ratio = own.hit_ratio();
    wait::until("the application's figures", ANSWER_LIMIT, || {
        let status = row(nodes, "status", group)?;
        ensure_close(
            "the share of the reads",
            status["gets"].as_f64().map(|gets| gets / f64::from(own.reads)),
            1.0,
        )?;
        ensure_close("the ratio in status", status["hit_ratio"].as_f64(), ratio)?;
        let hits = metric(nodes, "groupcache_hits_total", group)?;
        let reads = metric(nodes, "groupcache_reads_total", group)?;
        ensure_close("the ratio in the metrics", Some(hits / reads), ratio)?;
        if !status["loader"].is_null() {
            ensure_close(
                "the ratio in sizing",
                row(nodes, "sizing", group)?["hit_ratios"]["1x"].as_f64(),
                ratio,
            )?;
        }
        Ok(format!("{:.1} % for {:.1} %", 100.0 * hits / reads, 100.0 * ratio))
    })
}

/// A driver, and the number of its getter's calls.
fn start_driver(language: Language, nodes: &Nodes, group: &str) -> Result<(Driver, Arc<AtomicU32>)> {
    let loads = Arc::new(AtomicU32::new(0));
    let counted = loads.clone();
    let source = driver::source(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        "=value".to_owned()
    });
    let driver = Driver::start_for(group, NAME, language, &nodes.addresses(), NEAR_BYTES, source)?;
    // The first Remove in a new cluster waits for the leases that earlier processes might have granted.
    driver.run("remove unused")?;
    Ok((driver, loads))
}

fn read_and_set(driver: &Driver, key: &str, own: &mut Counts) -> Result<()> {
    let is_hit = driver.run(&format!("read {key}"))? != "missing";
    own.get_and_set(is_hit, || driver.run(&format!("set {key} value")).map(drop))
}

fn check_library(language: Language, nodes: &Nodes) -> Result<String> {
    let group = group_of(language);
    let (driver, loads) = start_driver(language, nodes, &group)?;
    let mut own = Counts::default();
    for round in 0..ROUNDS {
        for _ in 0..READS_WITH_GETTER {
            driver.run(&format!("get loaded-{round}"))?;
            own.reads += 1;
        }
        for _ in 0..READS_WITH_SET {
            read_and_set(&driver, &format!("set-{round}"), &mut own)?;
        }
    }
    own.misses += loads.load(Ordering::Relaxed);
    if language.supports(Feature::NearCache) {
        ensure!(driver.hits()? > u64::from(ROUNDS), "the near cache has hardly been used");
    }
    wait_for_agreement(nodes, &group, own)
}

/// `get` returns whether it has found the key. Each call goes to the next node.
fn check_port(
    nodes: &Nodes,
    group: &str,
    get: impl Fn(usize, &str) -> Result<bool>,
    set: impl Fn(usize, &str) -> Result<()>,
) -> Result<String> {
    let mut own = Counts::default();
    for round in 0..ROUNDS {
        let key = format!("key-{round}");
        for _ in 0..=READS_WITH_SET + round % 2 {
            let at = own.reads as usize % nodes.nodes.len();
            own.get_and_set(get(at, &key)?, || set(at, &key))?;
        }
    }
    wait_for_agreement(nodes, group, own).context(group.to_owned())
}

fn check_http(nodes: &Nodes) -> Result<String> {
    let data = nodes.data();
    let path = |key: &str| format!("/v1/groups/http/keys/{key}");
    let get = |at: usize, key: &str| {
        let response =
            http::Call::begin("GET", data[at], &path(key), "Cache-Control: only-if-cached\r\n")?.finish()?;
        ensure!(matches!(response.status, 200 | 504), "{response:?}");
        Ok(response.status == 200)
    };
    let set = |at: usize, key: &str| {
        let response = http::send_body("PUT", data[at], &path(key), "value")?;
        ensure!(response.status == 204, "{response:?}");
        Ok(())
    };
    check_port(nodes, "http", get, set)
}

fn check_redis(nodes: &Nodes, group: &str) -> Result<String> {
    let send = |at: usize, words: &[&str]| redis::send_within(nodes.nodes[at].redis(), words, ANSWER_LIMIT);
    let get = |at, key: &str| Ok(send(at, &["GET", &format!("{group}:{key}")])?.contains("value"));
    let set = |at, key: &str| {
        let reply = send(at, &["SET", &format!("{group}:{key}"), "value"])?;
        ensure!(reply.contains("OK"), "{reply}");
        Ok(())
    };
    // A key-value group serves once it has a layout.
    wait::until("a first write", ANSWER_LIMIT, || set(0, "unused"))?;
    check_port(nodes, group, get, set)
}

fn check_cluster(count: usize) -> Result<String> {
    let languages = HIT_RATIO.selected();
    let mut groups: Vec<Value> =
        languages.iter().map(|language| caller_group(&group_of(*language))).collect();
    groups.extend([caller_group("http"), caller_group("redis")]);
    groups.push(
        json!({"name": "stored", "loader": "None", "maxBytes": "4Mi", "eviction": "Allowed", "copies": 1}),
    );
    let nodes = start(count, &groups)?;
    let libraries = for_each_at_once(&languages, |language| check_library(language, &nodes))?;
    let http = check_http(&nodes)?;
    let read_through = check_redis(&nodes, "redis")?;
    let key_value = check_redis(&nodes, "stored")?;
    Ok(format!("{count} nodes: {libraries}; HTTP: {http}; Redis: {read_through}, and {key_value}"))
}

/// Catches: near hits that no node hears of, a `set` that counts as a read, and reads that count at no node or at two.
#[test]
fn status_sizing_and_the_metrics_show_the_hit_ratio_of_the_application() {
    let scenario = Scenario::begin(NAME);
    // Twelve nodes take too long for CI, where this setting is absent.
    let counts: &[usize] = if settings::text("CLIENTS").is_ok() { &[1, 3, 12] } else { &[3] };
    let mut summaries = Vec::new();
    for &count in counts {
        summaries.push(check_cluster(count).context(format!("{count} nodes")).unwrap());
    }
    scenario.end(&summaries.join(". "));
}

/// Catches: a `set` of Node.js, or its checks, that count as uses of the new entry.
#[test]
fn a_full_cache_hits_as_often_with_get_and_set_as_with_a_getter() {
    const READS: u32 = 2_000;
    const KEYS: f64 = 1_000.0;
    let scenario = Scenario::begin("clients_hit_ratio_full");
    let group = |name| json!({"name": name, "loader": "Caller", "maxBytes": "4Mi", "maxKeys": 50});
    let nodes = start(3, &[group("wrapped"), group("written")]).unwrap();
    let (wrapping, loads) = start_driver(Language::Node, &nodes, "wrapped").unwrap();
    let (writing, _) = start_driver(Language::Node, &nodes, "written").unwrap();
    let mut written = Counts::default();
    let mut random = 1_u32;
    for _ in 0..READS {
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        // About the Zipf distribution of exponent 0.8.
        let key = ((f64::from(random) / f64::from(u32::MAX)).powi(5) * KEYS).floor().to_string();
        let get = wrapping.send(&format!("get {key}"));
        read_and_set(&writing, &key, &mut written).unwrap();
        get.wait().unwrap();
    }
    let wrapped = Counts { reads: READS, misses: loads.load(Ordering::Relaxed) }.hit_ratio();
    assert!(metric(&nodes, "groupcache_evictions_total", "written").unwrap() > 300.0);
    ensure_close("the ratio with get and set", Some(written.hit_ratio()), wrapped).unwrap();
    scenario.end(&format!("{:.1} % hits against {:.1} %", 100.0 * written.hit_ratio(), 100.0 * wrapped));
}
