//! The audit finds the keys that change without a Remove, and no others.
//!
//! 1,000 keys of an HTTP source are read all the time through three nodes. Some change without a Remove, some are
//! removed late, and some have a timestamp. `groupcachectl` names the first kind, and every node then has the new
//! value. A source that fails in an audit fails no Get.

pub(crate) mod application;
mod postgres;

use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::counting::{CountingSource, SourceMode};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::redis::Connection;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{program, settings, wait};
use serde_json::{Value, json};

use self::application::{Application, FORGOTTEN, KEYS, find_forgotten, outcomes, total};

const NAME: &str = "missed_removes";
const GROUP: &str = "items";
const CALL_LIMIT: Duration = Duration::from_secs(20);

/// These keys have another value in each round of reads.
const WITH_TIMESTAMP: Range<usize> = 900..1_000;

/// A group with the keys [`FORGOTTEN`]. Its hot copies outlast the scenario, so only a Remove replaces them.
const LASTING: &str = "lasting";

/// A group whose source fails once the keys [`FORGOTTEN`] are cached.
const FAILING: &str = "failing";

/// Less than what is left of the TTL of [`LASTING`] at the end.
const REMOVE_LIMIT: Duration = Duration::from_secs(10);

/// With one key in each call, a round would outlast the TTL on a busy machine.
const KEYS_PER_CALL: usize = 25;

/// A connection to the Redis port of each node. The keys are numbers.
struct Callers(Vec<Connection>);

impl Callers {
    fn connect(nodes: &Nodes) -> Result<Self> {
        let connections = nodes.nodes.iter().map(|node| Connection::open(node.redis(), CALL_LIMIT));
        Ok(Self(connections.collect::<Result<_, _>>()?))
    }

    /// The values of a few keys at each node that is not short of CPU, each after a `=`.
    fn get(&mut self, group: &str, keys: Range<usize>) -> Result<Vec<String>> {
        for connection in &mut self.0 {
            send(connection, "MGET", group, keys.clone())?;
        }
        let mut values = Vec::new();
        for connection in &mut self.0 {
            let reply = connection.reply()?;
            if reply.contains("the node is overloaded") {
                continue;
            }
            ensure!(reply == format!("*{}", keys.len()), "a Get of {keys:?} in {group}: {reply}");
            for _ in keys.clone() {
                values.push(connection.reply()?);
            }
        }
        Ok(values)
    }

    fn read(&mut self, group: &str, keys: Range<usize>) -> Result<()> {
        for first in keys.step_by(KEYS_PER_CALL) {
            self.get(group, first..first + KEYS_PER_CALL)?;
        }
        Ok(())
    }

    fn remove(&mut self, group: &str, keys: Range<usize>) -> Result<()> {
        self.0.rotate_left(1);
        send(&mut self.0[0], "DEL", group, keys.clone())?;
        let reply = self.0[0].reply()?;
        ensure!(reply.starts_with(':'), "a Remove of {keys:?} in {group}: {reply}");
        Ok(())
    }
}

fn send(connection: &mut Connection, command: &str, group: &str, keys: Range<usize>) -> Result<()> {
    let keys: Vec<String> = keys.map(|key| format!("{group}:{key}")).collect();
    let mut words = vec![command];
    words.extend(keys.iter().map(String::as_str));
    Ok(connection.send(&words)?)
}

struct HttpApplication {
    source: CountingSource,
    callers: Callers,
}

impl Application for HttpApplication {
    const TTL: Duration = Duration::from_secs(12);

    fn read_all(&mut self) -> Result<()> {
        self.change(WITH_TIMESTAMP)?;
        self.callers.read(GROUP, KEYS)?;
        self.callers.read(LASTING, FORGOTTEN)?;
        self.callers.read(FAILING, FORGOTTEN)
    }

    fn change(&mut self, keys: Range<usize>) -> Result<()> {
        for key in keys {
            let _version = self.source.bump(&key.to_string());
        }
        Ok(())
    }

    fn remove(&mut self, keys: Range<usize>) -> Result<()> {
        self.callers.remove(GROUP, keys)
    }
}

fn groupcachectl(nodes: &Nodes, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    // The exit code of `check` also depends on how busy the machine is.
    Ok(program::run(command.args(["--address", &nodes.addresses()]).args(arguments), None)?.stdout)
}

fn explain(nodes: &Nodes, group: &str, key: usize) -> Result<String> {
    groupcachectl(nodes, &["explain", group, &key.to_string()])
}

fn is_missed(explanation: &str) -> bool {
    explanation.contains("it had changed without a Remove")
}

/// Checks that the keys [`FORGOTTEN`] account for all missed Removes of a group.
fn ensure_no_other_is_missed(nodes: &Nodes, group: &str) -> Result<()> {
    let missed = outcomes(nodes, group, "missed")?;
    let mut named = 0;
    for key in FORGOTTEN {
        named += usize::from(is_missed(&explain(nodes, group, key)?));
    }
    ensure!(named >= missed, "{missed} Removes count as missed, but only {named} of the forgotten ones");
    Ok(())
}

/// The newest key of a group that the JSON output of `check` names.
fn named_key(report: &str, group: &str) -> Result<usize> {
    let parsed: Value = serde_json::from_str(report)?;
    let checks = parsed["checks"].as_array().context("a list of checks")?;
    let findings = checks.iter().filter_map(|check| check["findings"].as_array()).flatten();
    let key = findings
        .filter_map(|finding| finding.as_str()?.strip_prefix(&format!("group {group}, ")))
        .find_map(|finding| finding.split_once(" ago: ")?.1.split(',').next());
    Ok(key.with_context(|| format!("`check` names no key of {group}: {report}"))?.parse()?)
}

/// Checks that a key which `groupcachectl` names has its new value at every node, and that the value is not shown.
fn ensure_named_and_removed(nodes: &Nodes, callers: &mut Callers) -> Result<()> {
    // With its longer TTL, this group's audits come later.
    wait::until("a missed Remove in the lasting group", CALL_LIMIT, || {
        callers.read(LASTING, FORGOTTEN)?;
        ensure!(outcomes(nodes, LASTING, "missed")? > 0, "there is none");
        Ok(())
    })?;
    let report = groupcachectl(nodes, &["--output=json", "check"])?;
    let key = named_key(&report, LASTING)?;
    let explanation = explain(nodes, LASTING, key)?;
    ensure!(is_missed(&explanation), "{explanation}");
    let text = wait::until("the new value at every node", REMOVE_LIMIT, || {
        let values = callers.get(LASTING, key..key + 1)?;
        let new = values.iter().filter(|value| value.starts_with("=1 ")).count();
        ensure!(new == nodes.nodes.len(), "{values:?}");
        Ok(values[0].trim_start_matches("=1 ").to_owned())
    })?;
    ensure!(
        !report.contains(&text) && !explanation.contains(&text),
        "a value is shown: {report}{explanation}"
    );
    Ok(())
}

fn audited_group(name: &str, loader: &str, ttl_seconds: u64) -> Value {
    json!({"name": name, "loaderName": loader, "maxBytes": "16Mi", "ttlSeconds": ttl_seconds, "auditPercent": 100})
}

fn run() -> Result<String> {
    let source = CountingSource::start(Duration::ZERO)?;
    // Each value is its version and some text.
    source.set_width(24);
    let failing = CountingSource::start(Duration::ZERO)?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            audited_group(GROUP, "source", HttpApplication::TTL.as_secs()),
            audited_group(LASTING, "source", 90),
            audited_group(FAILING, "failing", 300),
        ],
        "loaders": [
            {"name": "source", "http": {"url": source.url()}},
            {"name": "failing", "http": {"url": failing.url()}},
        ],
    });
    let nodes = Nodes::start_with(NAME, 3, &configuration)?;
    nodes.wait_serving()?;
    let mut application = HttpApplication { source, callers: Callers::connect(&nodes)? };
    application.callers.read(FAILING, FORGOTTEN)?;
    failing.set_mode(SourceMode::Down);

    let found = find_forgotten(&mut application, &nodes, GROUP)?;
    ensure_named_and_removed(&nodes, &mut application.callers)?;
    ensure_no_other_is_missed(&nodes, GROUP)?;
    let unstable = outcomes(&nodes, GROUP, "unstable")?;
    ensure!(unstable > 0, "no value with a timestamp has a verdict");
    let failed = total(&nodes, "refresh_failures_total", &format!("group=\"{FAILING}\""))?;
    ensure!(failed > 0, "no audit has met the failing source");
    Ok(format!(
        "{found}; {unstable} values with a timestamp are unstable; {failed} failed audits fail no Get"
    ))
}

/// Catches: a field that does not reach the group, a finding that does not reach `groupcachectl` or the metrics, and a
/// missed key that stays in hot caches.
#[test]
fn changes_without_a_remove_are_found_and_removed() {
    let scenario = Scenario::begin(NAME);
    scenario.end(&run().unwrap());
}
