//! Flushes the groups whose values may have changed without a change in the WAL stream.
//!
//! Every node compares the database with what it has itself seen before, so nothing has to be handed over. After a
//! change of the catalog, the reader flushes the whole cluster. Each other node does too, unless it learns in time that
//! this has been done.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_postgres::feed::changes::Outdated;
use groupcache_postgres::feed::flush_marks::{FlushMarks, Observation};
use groupcache_postgres::feed::history::History;
use groupcache_postgres::feed::observer::Observer;
use groupcache_postgres::feed::setup::Setup;
use groupcache_postgres::identity::Identity;
use tokio::time::{Instant, sleep, sleep_until};

use crate::feeds::Feed;
use crate::feeds::removing::remove;
use crate::feeds::state::{Failures, MAX_LAG};

/// How often a node reads the catalog, and asks which server its loads reach.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How long a node waits for the reader's Flush, whose next check may be a whole interval away. Together with an
/// interval, it must stay below [`MAX_LAG`].
const READER_TIMEOUT: Duration = Duration::from_millis(2500);

/// How often it looks for the mark of that Flush.
const MARK_INTERVAL: Duration = Duration::from_millis(250);

/// How often the reader checks where the feed's address leads. Each check opens a connection.
const ADDRESS_INTERVAL: Duration = Duration::from_secs(5);

/// After this many checks of the address have failed in a row, the feed counts as behind.
const ADDRESS_ATTEMPTS: usize = 3;

/// What a node has seen of a feed's database. It outlasts connections, and changes of the database's settings.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) history: History,
    catalog: Option<Arc<Observation>>,
    /// When this node set the oldest of its flush marks.
    marked: Option<Instant>,
    /// The servers that loads have reached, and that were not the feed's at the time.
    strangers: Vec<Identity>,
    /// The groups that still have to be flushed.
    outdated: BTreeSet<Arc<str>>,
    /// The start of the last comparison whose Flushes have succeeded.
    compared: Option<Instant>,
    created: Instant,
    /// True once an attempt to follow the feed has failed.
    pub(super) has_failed: bool,
}

impl Seen {
    pub(super) fn new() -> Self {
        Seen {
            history: History::default(),
            catalog: None,
            marked: None,
            strangers: Vec::new(),
            outdated: BTreeSet::new(),
            compared: None,
            created: Instant::now(),
            has_failed: false,
        }
    }

    /// True if everything older than [`MAX_LAG`] has been dealt with.
    pub(super) fn is_current(&self) -> bool {
        self.compared.is_some_and(|compared| compared.elapsed() <= MAX_LAG)
    }
}

/// Compares the server of a new connection with the previous one. Returns its identity.
///
/// Each of these sequences leaves a cached value that no change in the stream removes, so the groups are flushed:
///
/// * A load caches a row. The server crashes or is restored, and loses the transaction that wrote it. The feed connects
///   again, and the server does not continue the history that this node knows.
/// * This node starts, and cannot connect. The server is restored. This node takes over older entries from a node that
///   then leaves. It connects at last, and has no history to compare (`was_blind`).
/// * The address of the loads leads to another server. A load caches a row from there. The address leads back before
///   the feed connects, so only the pool's record of the servers that it reached shows it (`has_strayed`).
pub(super) async fn compare_server(feed: &Feed, observer: &Observer) -> Result<Identity, Failures> {
    let run = observer.run().await?;
    let slot = observer.slot(&feed.slot).await?;
    let loads = feed.loads.load();
    let mut seen = feed.seen.lock();
    let former = seen.history.identity();
    let was_blind = former.is_none() && seen.has_failed && seen.created.elapsed() > MAX_LAG;
    let continues = seen.history.continue_with(run, slot);
    let mut reached = std::mem::take(&mut seen.strangers);
    if let Some(pool) = &loads.pool {
        if former.is_some_and(|former| former != run.identity) || !reached.is_empty() {
            pool.reconnect();
        }
        reached.extend(pool.take_reached());
    }
    // While a mismatch lasts, values expire within seconds, and one Flush is enough.
    let has_strayed = !feed.state.is_suspended()
        && reached
            .into_iter()
            .any(|server| Some(server) != former && mismatch(feed, server, run.identity).is_some());
    if was_blind || !continues || has_strayed {
        tracing::warn!(
            database = feed.database.name,
            "the server may have crashed, or been replaced or restored; flushing"
        );
        seen.outdated.extend(feed.settings.groups().into_iter().map(Arc::from));
    }
    Ok(run.identity)
}

/// Compares the catalog with its last state, and flushes the outdated groups. Returns the faults that keep the database
/// from publishing all changes. Waits up to `wait` for another node to flush instead.
pub(super) async fn compare_catalog(
    feed: &Feed,
    observer: &Observer,
    groups: &Arc<Groups>,
    wait: Duration,
) -> Result<Vec<String>, Failures> {
    let began = Instant::now();
    let loads = feed.loads.load_full();
    let Setup { findings, fingerprint, sources, templates } =
        Setup::read(observer, &feed.settings, &feed.own_slots, &loads.queries).await?;
    feed.state.set_advice(findings.advice);
    feed.templates.store(Arc::new(templates));
    // Before the Flush: a transaction that is invalidated by the old sources must be visible by then.
    if **feed.sources.load() != sources {
        feed.sources.store(Arc::new(sources));
    }
    let marks = FlushMarks::new(observer, &feed.slot);
    let catalog = Arc::new(Observation::new(fingerprint, observer).await?);
    let earlier = feed.seen.lock().catalog.clone().unwrap_or_else(|| Arc::clone(&catalog));
    let mut changed = catalog.fingerprint.changed_since(&earlier.fingerprint, observer).await?;
    // The reader cannot rely on another node's Flush, which may have come before it had the new sources.
    let may_wait = findings.faults.is_empty() && !feed.is_reader.load(Ordering::Relaxed);
    while may_wait && !changed.is_empty() && began.elapsed() < wait {
        sleep(MARK_INTERVAL).await;
        marks.retain_unmarked(&mut changed, &earlier, &catalog).await?;
    }
    for group in &changed {
        tracing::info!(database = feed.database.name, group = &**group, "the schema has changed; flushing");
    }
    let outdated = {
        let mut seen = feed.seen.lock();
        seen.outdated.extend(changed.iter().cloned());
        seen.catalog = Some(Arc::clone(&catalog));
        seen.outdated.iter().map(|group| (Arc::clone(group), Outdated::All)).collect()
    };
    remove(feed, groups, outdated).await?;
    let has_old_marks = {
        let mut seen = feed.seen.lock();
        seen.outdated.clear();
        seen.compared = Some(began);
        seen.marked.take_if(|marked| marked.elapsed() > MAX_LAG).is_some()
    };
    if has_old_marks {
        marks.clear().await?;
    }
    if !changed.is_empty() {
        feed.seen.lock().marked.get_or_insert(began);
        marks.set(&changed, &catalog).await?;
    }
    Ok(findings.faults)
}

/// Compares the catalog regularly. Returns when it has faults.
pub(super) async fn watch_catalog(
    feed: &Feed,
    observer: &Observer,
    groups: &Arc<Groups>,
) -> Result<Infallible, Failures> {
    let mut due = Instant::now() + CHECK_INTERVAL;
    loop {
        sleep_until(due).await;
        due = Instant::now() + CHECK_INTERVAL;
        let faults = compare_catalog(feed, observer, groups, READER_TIMEOUT).await?;
        if !faults.is_empty() {
            return Err(Failures(faults));
        }
    }
}

/// Returns a fault if loads do not reach the feed's server. Loads that fail or wait cache nothing, and are none.
pub(super) async fn compare_loads(feed: &Feed, server: Identity) -> Option<String> {
    let pool = feed.loads.load().pool.clone()?;
    let now = tokio::time::timeout(CHECK_INTERVAL, pool.identity()).await.ok().and_then(Result::ok);
    let mut reached = pool.take_reached();
    reached.extend(now);
    reached.retain(|reached| mismatch(feed, *reached, server).is_some());
    let fault = mismatch(feed, *reached.first()?, server);
    feed.seen.lock().strangers = reached;
    fault.map(str::to_owned)
}

/// Compares the server of the loads regularly. Returns when it is not the feed's.
pub(super) async fn watch_loads(feed: &Feed, server: Identity) -> Result<Infallible, Failures> {
    loop {
        sleep(CHECK_INTERVAL).await;
        if let Some(fault) = compare_loads(feed, server).await {
            return Err(Failures(vec![fault]));
        }
    }
}

/// Why the changes of the feed's `server` do not cover the loads from another.
fn mismatch(feed: &Feed, reached: Identity, server: Identity) -> Option<&'static str> {
    if reached.in_recovery && reached.system == server.system {
        let fault = "loads reach a standby, which can return a row after its change was invalidated: set sourceLagSeconds in the feed's groups, or point address to the primary";
        return (!feed.loads.load().allow_lag).then_some(fault);
    }
    (reached != server).then_some(
        "loads reach another server than the feed: address and feedAddress must lead to the same primary",
    )
}

/// Returns when new connections reach another server. The former primary may still run after a switchover, and its
/// feed would look healthy. The other nodes follow when they find its slot without a reader.
pub(super) async fn watch_address(feed: &Feed, server: Identity) -> Result<Infallible, Failures> {
    let mut failures = 0;
    loop {
        sleep(ADDRESS_INTERVAL).await;
        match async { Observer::open(&*feed.server).await?.identity().await }.await {
            Ok(reached) if reached != server => {
                return Err(Failures(vec!["the address leads to another server now".to_owned()]));
            }
            Ok(_) => {
                failures = 0;
                feed.state.set_failures(Vec::new());
            }
            Err(error) => {
                failures += 1;
                if failures >= ADDRESS_ATTEMPTS {
                    let doubt = format!(
                        "the address may lead to another server, because new connections fail: {error}"
                    );
                    feed.state.set_failures(vec![doubt]);
                }
            }
        }
    }
}
