//! Callers that read rows at all nodes, and compare them with what the database had some time ago; and writers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::program;
use groupcache_e2e::scenario::format_count;
use groupcache_e2e::wait;
use groupcache_postgres_server::client::Client;

use super::{LIMIT, ROWS};

/// How old a row may be: a frozen reader loses its slot after 5 s, the next one begins within 1 s, and its first Remove
/// waits until the frozen node's read lease has expired. The database is down for some seconds, too.
pub(super) const MAX_LAG: Duration = Duration::from_secs(12);

const READERS: usize = 64;
const GET_TIMEOUT: Duration = Duration::from_secs(2);

/// The script of a writer.
const CHANGE: &str = "\\set id random(0, 999)\nupdate items set version = version + 1 where id = :id;\n";

/// Between two Gets of a reader, and between two samples of the database.
const PAUSE: Duration = Duration::from_millis(10);
const FOLLOW_PAUSE: Duration = Duration::from_millis(500);

/// Threads that read until the end.
pub(super) struct Readers {
    shared: Arc<ReadersState>,
    threads: Vec<JoinHandle<()>>,
}

struct ReadersState {
    stopped: AtomicBool,
    gets: AtomicU64,
    old: AtomicU64,
    /// The lowest version of each row that a Get may return.
    floors: Vec<AtomicU64>,
}

impl Readers {
    /// Starts the readers, spread over these nodes.
    pub(super) fn begin(nodes: &[SocketAddr]) -> Self {
        let floors = (0..ROWS).map(|_| AtomicU64::new(0)).collect();
        let stopped = AtomicBool::new(false);
        let gets = AtomicU64::new(0);
        let old = AtomicU64::new(0);
        let shared = Arc::new(ReadersState { stopped, gets, old, floors });
        let reader = |number: usize| {
            let shared = Arc::clone(&shared);
            let node = nodes[number % nodes.len()];
            thread::spawn(move || shared.read(node, number))
        };
        let threads = (0..READERS).map(reader).collect();
        Self { shared, threads }
    }

    /// From now on, no Get may return a row that was changed in this database before [`MAX_LAG`].
    pub(super) fn follow(&mut self, server: &Client) {
        let shared = Arc::clone(&self.shared);
        let client = server.clone();
        self.threads.push(thread::spawn(move || shared.follow(&client)));
    }

    /// Stops the readers and returns a summary.
    pub(super) fn end(mut self) -> Result<String> {
        self.stop();
        let [gets, old] = [&self.shared.gets, &self.shared.old].map(|count| count.load(Ordering::Relaxed));
        ensure!(gets > 0 && old == 0, "{old} of {gets} Gets returned a row that was changed long ago");
        Ok(format!("{} Gets of {READERS} callers", format_count(gets)))
    }

    fn stop(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Drop for Readers {
    /// The readers of a scenario that has failed would slow down the next ones.
    fn drop(&mut self) {
        self.stop();
    }
}

impl ReadersState {
    fn read(&self, node: SocketAddr, number: usize) {
        let mut caller = Caller::of(node);
        let mut key = number;
        while !self.stopped.load(Ordering::Relaxed) {
            key = (key * 31 + 17) % ROWS;
            let floor = self.floors[key].load(Ordering::Relaxed);
            // It fails while the node is down.
            if let Ok(version) = get(&mut caller, key) {
                self.gets.fetch_add(1, Ordering::Relaxed);
                self.old.fetch_add(u64::from(version < floor), Ordering::Relaxed);
            }
            thread::sleep(PAUSE);
        }
    }

    fn follow(&self, server: &Client) {
        let mut samples = Vec::new();
        while !self.stopped.load(Ordering::Relaxed) {
            // It fails while the database is down.
            if let Ok(versions) = versions(server) {
                samples.push((Instant::now(), versions));
            }
            while samples.first().is_some_and(|(at, _)| at.elapsed() > MAX_LAG) {
                let (_, versions) = samples.remove(0);
                self.floors
                    .iter()
                    .zip(versions)
                    .for_each(|(floor, version)| floor.store(version, Ordering::Relaxed));
            }
            thread::sleep(FOLLOW_PAUSE);
        }
    }
}

/// Reads a row from a node.
pub(super) fn get(caller: &mut Caller, key: usize) -> Result<u64> {
    let (status, version) = caller.call("GET", &format!("/v1/groups/items/keys/{key}"), GET_TIMEOUT)?;
    ensure!(status == 200, "status {status}: {version}");
    version.parse().with_context(|| format!("the value is {version:?}"))
}

/// The version of each row in the database.
pub(super) fn versions(server: &Client) -> Result<Vec<u64>> {
    let rows = server.run("select version from items order by id limit 1000")?;
    rows.lines().map(|version| version.parse().context("a version")).collect()
}

/// Changes rows, one in each transaction, until the end.
pub(super) struct Writers {
    server: Client,
    /// The writers end when this is dropped.
    running: Arc<()>,
    thread: JoinHandle<()>,
}

impl Writers {
    /// Starts them.
    pub(super) fn begin(server: &Client) -> Self {
        let running = Arc::new(());
        let client = server.clone();
        let is_running = Arc::downgrade(&running);
        let thread = thread::spawn(move || {
            while is_running.strong_count() > 0 {
                let mut bench = client.command("pgbench");
                bench.args(["--no-vacuum", "--client=4", "--time=2", "--rate=3000", "--file=-", "postgres"]);
                // It fails while the database is down.
                program::run(&mut bench, Some(CHANGE)).ok();
            }
        });
        Self { server: server.clone(), running, thread }
    }

    /// Ends them once they have made this many changes; returns the number.
    pub(super) fn end(self, least: u64) -> Result<u64> {
        let changes =
            || Ok::<u64, anyhow::Error>(self.server.run("select sum(version) from items")?.parse()?);
        let mut made = 0;
        // The limit is for each step, because a synchronous standby on a busy machine slows the writers down.
        while made < least {
            made = wait::until("more changes", LIMIT, || {
                let changes = changes()?;
                ensure!(changes > made, "there are {changes}");
                Ok(changes)
            })?;
            thread::sleep(FOLLOW_PAUSE);
        }
        drop(self.running);
        self.thread.join().ok().context("a writer has panicked")?;
        changes()
    }
}
