//! A full group compresses its JSON values, and callers notice only that it holds more.
//!
//! The gain returns after the values have changed, a joining node takes over 99% of its keys, removals hold, and it can
//! be turned off. The nodes run under `dev`, which applies a change without a restart.
//!
//! Guarantees: P1, P12.

mod long;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::documents::{self, Documents, KINDS};
use groupcache_e2e::metrics::Metrics;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{dev_cluster, http, ports, program, settings, wait};
use serde_json::{Value, json};

const NAME: &str = "compression";
const LIMIT: Duration = Duration::from_secs(120);

/// Two groups that differ only in `compression`.
const COMPRESSED: &str = "compressed";
const PLAIN: &str = "plain";
const MAX_BYTES: u64 = 2 << 20;

/// Documents of 3 KB.
const FIELDS: u64 = 120;
/// The keys that are loaded between two looks at the metrics.
const KEYS_PER_STEP: usize = 200;
/// A handoff sends the most used keys first. These are too few to build a dictionary from.
const HOT_KEYS: usize = 8;

/// Waits until a node has been offered entries, and has copied them.
fn wait_for_handoff(admin: SocketAddr, limit: Duration) -> Result<Metrics> {
    wait::until("the handoff", limit, || {
        let metrics = Metrics::at(admin)?;
        ensure!(metrics.total("offered_total")? > 0.0, "it has not started");
        let pending = metrics.total("handoff_pending_entries")?;
        ensure!(pending == 0.0, "{pending} entries are pending");
        Ok(metrics)
    })
}

/// Sends a DELETE for this path below a group, until it succeeds.
fn remove(node: SocketAddr, group: &str, path: &str) -> Result<()> {
    wait::until(&format!("the removal of {path}"), LIMIT, || {
        let response = http::send("DELETE", node, &format!("/v1/groups/{group}/{path}"))?;
        ensure!(response.status == 204, "{response:?}");
        Ok(())
    })
}

struct Cluster {
    source: Documents,
    file: PathBuf,
    dev: ChildProcess,
    /// The data ports.
    nodes: Vec<SocketAddr>,
    first_admin_port: u16,
}

impl Cluster {
    fn start() -> Result<Self> {
        let source = Documents::start(FIELDS)?;
        let folder = settings::path("LOGS")?;
        fs::create_dir_all(&folder)?;
        let file = folder.join("compression.json");
        fs::write(&file, specification(&source, 1, None))?;
        let first_port = ports::free(4)?[0].port();
        let first_admin_port = first_port + 2;
        let mut command = Command::new(settings::path("GROUPCACHE_NODE")?);
        command.args(["dev", "--output=json", &format!("--port={first_port}")]);
        command.arg(format!("--admin-port={first_admin_port}")).arg(&file);
        let dev = ChildProcess::start(NAME, &mut command)?;
        let nodes = dev_cluster::wait_serving(&dev, 1)?;
        Ok(Cluster { source, file, dev, nodes, first_admin_port })
    }

    fn admin(&self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first_admin_port + node).into()
    }

    /// Loads new keys of a kind until the metrics pass the check. Returns the keys.
    fn fill(&self, group: &str, kind: &str, check: impl Fn(&Metrics) -> Result<()>) -> Result<Vec<String>> {
        let mut keys = Vec::new();
        let mut wrong = Ok(());
        wait::until(&format!("{kind} to fill the group {group}"), LIMIT, || {
            let first = keys.len();
            keys.extend((first..first + KEYS_PER_STEP).map(|number| format!("{kind}-{number}")));
            // A wrong value ends the wait, which would retry after an error.
            wrong = self.read(0, group, &keys[first..]);
            if wrong.is_ok() { check(&Metrics::at(self.admin(0))?) } else { Ok(()) }
        })?;
        wrong.map(|()| keys)
    }

    fn read(&self, node: usize, group: &str, keys: &[String]) -> Result<()> {
        let mut reader = self.source.reader(self.nodes[node])?;
        keys.iter().try_for_each(|key| reader.read(group, key))
    }

    /// Those of the keys that the compressed group has. It checks their values.
    fn cached(&self, node: usize, keys: &[String]) -> Result<Vec<String>> {
        let mut reader = self.source.reader(self.nodes[node])?;
        let mut cached = Vec::new();
        for key in keys {
            if reader.is_cached(COMPRESSED, key)? {
                cached.push(key.clone());
            }
        }
        Ok(cached)
    }

    /// Checks that the ETag and a range are those of the plain value.
    fn check_etag_and_range(&self, node: usize, key: &str) -> Result<()> {
        let mut reader = self.source.reader(self.nodes[node])?;
        reader.read(PLAIN, key)?;
        let etag = reader.header("etag").context("there is no ETag")?.to_owned();
        reader.read(COMPRESSED, key)?;
        ensure!(reader.header("etag") == Some(&etag), "{:?} instead of {etag}", reader.header("etag"));
        let unchanged = reader.request(COMPRESSED, key, &format!("If-None-Match: {etag}\r\n"))?;
        ensure!(unchanged.status == 304, "{unchanged:?}");

        let value = self.source.value(key)?;
        let part = reader.request(COMPRESSED, key, "Range: bytes=900-999\r\n")?;
        ensure!(part.status == 206 && part.body == value[900..1000], "{part:?} is no part of {value}");
        let range = reader.header("content-range");
        ensure!(range == Some(&format!("bytes 900-999/{}", value.len())), "{range:?}");
        Ok(())
    }

    /// Checks that `groupcachectl status` and the metrics show the gain and its cost. Returns the ratio.
    fn check_reports(&self) -> Result<f64> {
        let metrics = Metrics::at(self.admin(0))?;
        ensure!(
            metrics.compression_ratio()? >= 2.0,
            "the metrics show a ratio of {}",
            metrics.compression_ratio()?
        );
        for work in ["compress", "decompress", "train"] {
            let labels = format!("group=\"{COMPRESSED}\",work=\"{work}\"");
            ensure!(metrics.sum("compression_seconds_total", &labels)? > 0.0, "no time to {work}");
        }
        ensure!(metrics.of_group("compression_seconds_total", PLAIN)? == 0.0, "{PLAIN} has taken time");

        let report: Value = serde_json::from_str(&self.status("json")?)?;
        let groups = report["groups"].as_array().context("the status has no groups")?;
        let ratio_of = |name: &str| {
            let group = groups.iter().find(|group| group["name"] == name);
            group.and_then(|group| group["compression_ratio"].as_f64()).context("the status has no ratio")
        };
        ensure!(ratio_of(COMPRESSED)? >= 2.0 && ratio_of(PLAIN)? == 1.0, "{report}");
        let text = self.status("text")?;
        let row = text.lines().skip_while(|line| !line.contains("COMPRESSION")).nth(1);
        ensure!(row.is_some_and(|row| row.contains(COMPRESSED) && row.contains("x ")), "{text}");
        ratio_of(COMPRESSED)
    }

    /// Its exit code is ignored, because a cache that evicts may count as a problem.
    fn status(&self, format: &str) -> Result<String> {
        let mut command = Command::new(settings::path("GROUPCACHECTL")?);
        command.args(["--address", &self.nodes[0].to_string(), "--deadline=30s", "--output", format]);
        Ok(program::run(command.arg("status"), None)?.stdout)
    }

    /// Adds a node, whose half of these cached keys fits only if it compresses them. Returns how many are lost.
    fn join(&mut self, keys: &[String]) -> Result<usize> {
        fs::write(&self.file, specification(&self.source, 2, None))?;
        self.nodes = dev_cluster::wait_serving(&self.dev, 2)?;
        // The node could also find a key at its previous owner, so these count what it holds itself.
        let metrics = wait::until("half of the entries to arrive", LIMIT, || {
            let metrics = wait_for_handoff(self.admin(1), LIMIT)?;
            let arrived = metrics.of_group("cache_entries", COMPRESSED)?;
            ensure!(arrived >= 0.45 * keys.len() as f64, "{arrived} of {} have", keys.len());
            Ok(metrics)
        })?;
        let left_behind = metrics.of_group("handoff_left_behind_total", COMPRESSED)?;
        ensure!(left_behind < 0.005 * keys.len() as f64, "{left_behind} of {} did not fit", keys.len());
        ensure!(
            metrics.compression_ratio()? >= 2.0,
            "the new node has a ratio of {}",
            metrics.compression_ratio()?
        );

        // A node on a busy machine may be without its lease for a moment, and then finds nothing.
        let mut lost = keys.to_vec();
        let mut found = Ok(Vec::new());
        wait::until("99% of the keys to be found", LIMIT, || {
            found = self.cached(1, &lost);
            let Ok(found) = &found else { return Ok(()) };
            let mut found = found.iter().peekable();
            lost.retain(|key| found.next_if(|found| *found == key).is_none());
            ensure!(lost.len() * 100 < keys.len(), "{} of {} are lost", lost.len(), keys.len());
            Ok(())
        })?;
        found.map(|_| lost.len())
    }

    /// Changes cached values, removes them by key and by tag, and reads them at both nodes.
    fn check_removals(&self, keys: &[String]) -> Result<()> {
        let mut changed = keys[..4].to_vec();
        for key in &changed {
            self.source.change(key);
            remove(self.nodes[0], COMPRESSED, &format!("keys/{key}"))?;
        }
        (0..2).try_for_each(|node| self.read(node, COMPRESSED, &changed))?;

        let tag = documents::tag(&keys[4]);
        changed = keys.iter().filter(|key| documents::tag(key) == tag).cloned().collect();
        changed.iter().for_each(|key| self.source.change(key));
        remove(self.nodes[1], COMPRESSED, &format!("tags/{tag}"))?;
        (0..2).try_for_each(|node| self.read(node, COMPRESSED, &changed))
    }

    /// Turns compression off, and checks the values meanwhile and afterwards. Returns how many are still cached.
    fn disable(&self, keys: &[String]) -> Result<usize> {
        fs::write(&self.file, specification(&self.source, 2, Some("Disabled")))?;
        let mut parts = keys.chunks(KEYS_PER_STEP).cycle();
        let mut wrong = Ok(());
        wait::until("all values to be plain", LIMIT, || {
            wrong = self.cached(0, parts.next().unwrap_or_default()).map(drop);
            for node in 0..2 {
                let bytes = Metrics::at(self.admin(node))?.total("compressed_stored_bytes")?;
                ensure!(bytes == 0.0 || wrong.is_err(), "{bytes} bytes are compressed");
            }
            Ok(())
        })?;
        wrong?;
        for node in 0..2 {
            let metrics = Metrics::at(self.admin(node))?;
            let failures = metrics.total("decompression_failures_total")?;
            ensure!(failures == 0.0, "{failures} values could not be decompressed");
            let bytes = metrics.of_group("cache_bytes", COMPRESSED)?;
            ensure!(bytes >= 0.8 * MAX_BYTES as f64, "only {bytes} bytes were kept");
        }
        Ok(self.cached(1, keys)?.len())
    }
}

fn specification(source: &Documents, replicas: u32, compression: Option<&str>) -> String {
    let group = |name, compression: Option<&str>| {
        let mut group = json!({
            "name": name, "maxBytes": MAX_BYTES.to_string(), "maxValueBytes": "16Ki", "hotCachePercent": 0,
        });
        if let Some(compression) = compression {
            group["compression"] = compression.into();
        }
        group
    };
    let spec = json!({
        "replicas": replicas,
        "resources": {"limits": {"memory": "256Mi"}},
        "invalidation": {"stalenessBoundSeconds": 3},
        "groups": [group(COMPRESSED, compression), group(PLAIN, Some("Disabled"))],
        "loaders": [{"name": "documents", "http": {"url": source.url()}, "timeoutMilliseconds": 20_000}],
    });
    let metadata = json!({"name": NAME});
    json!({"apiVersion": "groupcache.dev/v1alpha1", "kind": "CacheCluster", "metadata": metadata, "spec": spec})
        .to_string()
}

fn run() -> Result<String> {
    let mut cluster = Cluster::start()?;
    let [first_kind, second_kind] = KINDS;
    cluster.fill(PLAIN, first_kind, |metrics| {
        ensure!(metrics.of_group("evictions_total", PLAIN)? > 0.0, "it is not full");
        Ok(())
    })?;
    let plain = Metrics::at(cluster.admin(0))?.of_group("cache_entries", PLAIN)?;
    // Without a dictionary for their kind, these values shrink by less than half.
    let has_gain = |metrics: &Metrics| {
        let entries = metrics.of_group("cache_entries", COMPRESSED)?;
        ensure!(entries >= 2.6 * plain, "it has {entries} entries, and {PLAIN} has {plain}");
        Ok(())
    };

    let keys = cluster.fill(COMPRESSED, first_kind, has_gain)?;
    let keys = cluster.cached(0, &keys)?;
    ensure!(keys.len() as f64 >= 2.0 * plain, "{} keys are cached, and {PLAIN} has {plain}", keys.len());
    keys[..HOT_KEYS].iter().try_for_each(|key| cluster.check_etag_and_range(0, key))?;
    let ratio = cluster.check_reports()?;

    // Unlike a Flush, this keeps the dictionary.
    remove(cluster.nodes[0], COMPRESSED, &format!("prefixes/{first_kind}-"))?;
    wait::until("the removed entries to be freed", LIMIT, || {
        let entries = Metrics::at(cluster.admin(0))?.of_group("cache_entries", COMPRESSED)?;
        ensure!(entries == 0.0, "{entries} are left");
        Ok(())
    })?;
    let keys = cluster.fill(COMPRESSED, second_kind, has_gain)?;
    let keys = cluster.cached(0, &keys)?;
    (0..10).try_for_each(|_| cluster.read(0, COMPRESSED, &keys[..HOT_KEYS]))?;

    let lost = cluster.join(&keys)?;
    // Each node owns about half of them.
    keys[HOT_KEYS..][..16].iter().try_for_each(|key| cluster.check_etag_and_range(1, key))?;
    cluster.check_removals(&keys[keys.len() / 2..])?;
    let kept = cluster.disable(&keys)?;
    Ok(format!(
        "{} entries where {plain} plain ones fit, at a ratio of {ratio:.1}; a join lost {lost}; {kept} were kept when \
         it was turned off",
        keys.len()
    ))
}

/// Catches: compressed bytes that reach a caller or a peer; a dictionary that is not replaced; a joining node that
/// starts to compress too late, or never; a setting that needs a restart.
#[test]
fn a_full_group_holds_twice_the_entries_and_answers_as_before() {
    let scenario = Scenario::begin(NAME);
    scenario.end(&run().unwrap());
}
