//! Removals that fail during a cut between a writer and healthy nodes take effect after it, without a further call.
//!
//! The links are closed, and then silent. No old value remains, also in another client's near cache, and nothing else
//! is removed. A failed delete of a lock in a key-value group does not release it once another caller has taken it.
//!
//! Guarantees: P9, P13.

mod long;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Barrier};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{FAILED_REMOVALS, Feature, Language};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Call, Driver};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};
use groupcache_e2e::{http, wait};
use groupcache_proxy::Proxy;
use serde_json::{Value, json};

use crate::clients::{NEAR_BYTES, ensure_all, for_each_at_once};

const NODES: usize = 3;
const KEYS: usize = 20;
const LOCKS: &str = "locks";
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
struct Cut {
    /// It also lasts until all writes have failed.
    at_least: Duration,
    /// How long after its end an old value may be read.
    recovery: Duration,
}

#[derive(Clone, Copy, Debug)]
enum Link {
    /// Connections end, and new ones end at once.
    Closed,
    /// Nothing arrives, and no connection ends. What was sent is lost.
    Silent,
}

/// The routes of one application to all nodes.
struct Routes {
    proxies: Vec<Proxy>,
    is_closed: Arc<AtomicBool>,
}

impl Routes {
    fn to(nodes: &Nodes) -> Result<Self> {
        let is_closed = Arc::new(AtomicBool::new(false));
        let mut proxies = Vec::new();
        for node in nodes.data() {
            let is_closed = is_closed.clone();
            proxies.push(Proxy::balancing(move |_| (!is_closed.load(Ordering::SeqCst)).then_some(node))?);
        }
        Ok(Routes { proxies, is_closed })
    }

    fn addresses(&self) -> String {
        let addresses: Vec<String> = self.proxies.iter().map(|proxy| proxy.address.to_string()).collect();
        addresses.join(",")
    }

    fn cut(&self, link: Link) {
        match link {
            Link::Closed => {
                self.is_closed.store(true, Ordering::SeqCst);
                self.proxies.iter().for_each(Proxy::close_all);
            }
            Link::Silent => self.proxies.iter().for_each(Proxy::cut),
        }
    }

    fn restore(&self) {
        self.proxies.iter().for_each(Proxy::restore);
        self.is_closed.store(false, Ordering::SeqCst);
    }
}

/// The processes that check one language. Each language has its own read-through group.
struct Application {
    language: Language,
    routes: Routes,
    writer: Driver,
    /// Deletes locks. It is cut off with the writer.
    unlocker: Driver,
    /// Is never cut off, and has a near cache.
    reader: Driver,
    /// The value of every key in the source.
    version: Arc<AtomicU64>,
    node: SocketAddr,
}

impl Application {
    fn start(name: &str, language: Language, nodes: &Nodes) -> Result<Self> {
        let version = Arc::new(AtomicU64::new(0));
        let current = version.clone();
        let source = driver::source(move |_| format!("={}", current.load(Ordering::SeqCst)));
        let group = group_of(language);
        let routes = Routes::to(nodes)?;
        let writer = Driver::start_writer(&group, name, language, &routes.addresses(), WRITE_TIMEOUT)?;
        let unlocker = Driver::start_writer(LOCKS, name, language, &routes.addresses(), WRITE_TIMEOUT)?;
        let reader = Driver::start_for(&group, name, Language::Go, &nodes.addresses(), NEAR_BYTES, source)?;
        Ok(Application { language, routes, writer, unlocker, reader, version, node: nodes.data()[0] })
    }

    /// Returns a summary, and the lock that another caller now holds.
    fn cut_off(&self, link: Link, cut: Cut) -> Result<(String, String)> {
        let version = self.version.load(Ordering::SeqCst);
        let old = format!("={version}");
        let keys: Vec<String> = (0..KEYS).map(|index| format!("{version}-{index:02}")).collect();
        let unrelated = [format!("{version}-unrelated")];
        let lock = format!("{:?}-{version}", self.language);
        self.take(&lock)?;
        wait::until("a delete of the lock", ANSWER_LIMIT, || self.unlocker.run(&format!("remove {lock}")))?;
        ensure!(self.call_lock("GET", &lock, "")?.status == 404, "the delete has missed the lock");
        wait::until("a removal", ANSWER_LIMIT, || self.writer.run("remove unused"))?;
        self.borrow(&keys, &old)?;
        self.borrow(&unrelated, &old)?;

        self.routes.cut(link);
        let started = Instant::now();
        self.version.fetch_add(1, Ordering::SeqCst);
        let mut writes = vec![self.unlocker.send(&format!("remove {lock}"))];
        writes.extend(keys.iter().enumerate().map(|(index, key)| self.invalidate(index, key)));
        ensure!(writes.iter().all(|write| write.wait().is_err()), "a write has succeeded during the cut");
        ensure!(started.elapsed() < ANSWER_LIMIT, "a write has not ended");
        self.take(&lock)?;
        thread::sleep(cut.at_least.saturating_sub(started.elapsed()));
        self.borrow(&keys, &old).context("during the cut")?;

        self.routes.restore();
        let length = format_time(started.elapsed());
        let restored = Instant::now();
        let new = format!("={}", version + 1);
        wait::until("the new values", cut.recovery, || ensure_all(&self.read(&keys), &new))?;
        let recovery = restored.elapsed();
        ensure!(recovery < cut.recovery, "old values were read for {recovery:?}");
        self.borrow(&unrelated, &old).context("a key that was not removed")?;
        Ok((format!("{} after {link:?} for {length}", format_time(recovery)), lock))
    }

    /// Uses each kind of write that the client has for some keys.
    fn invalidate(&self, index: usize, key: &str) -> Call {
        let has_tags = self.language.supports(Feature::Tags);
        self.writer.send(&match index % 4 {
            0 => format!("set {key} never-stored"),
            1 if has_tags => format!("remove-tag tag-{key}"),
            2 if has_tags => format!("remove-prefix {key}"),
            _ => format!("remove {key}"),
        })
    }

    fn read(&self, keys: &[String]) -> Vec<Call> {
        keys.iter().map(|key| self.reader.send(&format!("get {}", self.language.stored_key(key)))).collect()
    }

    /// Reads the keys until all of them come from the near cache.
    fn borrow(&self, keys: &[String], expected: &str) -> Result<()> {
        wait::until("hits in the near cache", ANSWER_LIMIT, || {
            let before = self.reader.hits()?;
            ensure_all(&self.read(keys), expected)?;
            let hits = self.reader.hits()? - before;
            ensure!(hits == keys.len() as u64, "{hits} hits");
            Ok(())
        })
    }

    fn call_lock(&self, method: &str, lock: &str, body: &str) -> Result<http::Response> {
        let key = self.language.stored_key(lock).replace('"', "%22");
        http::send_body(method, self.node, &format!("/v1/groups/{LOCKS}/keys/{key}"), body)
    }

    fn take(&self, lock: &str) -> Result<()> {
        wait::until("the lock", ANSWER_LIMIT, || {
            let response = self.call_lock("PUT", lock, "taken")?;
            ensure!(response.status < 300, "{response:?}");
            Ok(())
        })
    }
}

fn check(application: &Application, cuts: &[Cut]) -> Result<String> {
    let mut summaries = Vec::new();
    let mut locks = Vec::new();
    for &cut in cuts {
        for link in [Link::Closed, Link::Silent] {
            let (summary, lock) = application.cut_off(link, cut).context(format!("{link:?}, {cut:?}"))?;
            summaries.push(summary);
            locks.push(lock);
        }
    }
    // A connected client sends its remaining repeats when it is closed, so none can come after the check.
    wait::until("a connection", ANSWER_LIMIT, || application.unlocker.run("remove unused"))?;
    application.unlocker.stop()?;
    for lock in locks {
        let response = application.call_lock("GET", &lock, "")?;
        ensure!(response.body == "taken", "the lock {lock} was released: {response:?}");
    }
    Ok(summaries.join(", "))
}

fn group_of(language: Language) -> String {
    format!("{language:?}").to_lowercase()
}

/// No value expires, so only a repeat can remove one.
fn start_nodes(name: &str) -> Result<Nodes> {
    let mut groups: Vec<Value> =
        vec![json!({"name": LOCKS, "loader": "None", "copies": 2, "eviction": "Allowed", "maxBytes": "8Mi"})];
    for name in FAILED_REMOVALS.supported().into_iter().map(group_of) {
        groups.push(json!({"name": name, "loader": "Caller", "nearCache": "Leased", "maxBytes": "8Mi"}));
    }
    Nodes::start_with(name, NODES, &json!({"resources": {"limits": {"memory": "512Mi"}}, "groups": groups}))
}

fn run(name: &str, languages: &[Language], nodes: &Nodes, cuts: &[Cut]) -> Result<String> {
    nodes.wait_serving()?;
    let started = Barrier::new(languages.len());
    let times = for_each_at_once(languages, |language| {
        let application = Application::start(name, language, nodes);
        // JVMs that are starting would take the CPU from the repeats of the others.
        started.wait();
        check(&application?, cuts)
    })?;
    Ok(format!("0 of {KEYS} old values, and no lock released. {times}"))
}

/// Catches: a failed write that is forgotten, or repeated with its value, as a Flush, or in a key-value group.
#[test]
fn no_old_value_outlives_a_short_cut_and_no_lock_is_released() {
    const NAME: &str = "clients_failed_removals";
    let scenario = Scenario::begin(NAME);
    let nodes = start_nodes(NAME).unwrap();
    // The long runs limit the time. This one shares a busy machine.
    let cut = Cut { at_least: Duration::ZERO, recovery: ANSWER_LIMIT };
    scenario.end(&run(NAME, &FAILED_REMOVALS.selected(), &nodes, &[cut]).unwrap());
}
