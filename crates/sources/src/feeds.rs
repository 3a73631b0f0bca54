//! Change feeds: invalidates cached entries when their rows change in a database.
//!
//! Every node follows every feed, and the replication slot acts as a lock: the node that reads it performs the
//! invalidations, and another takes over when it stops.
//!
//! * `following`: tracks a feed's progress on one node, and acquires the slot when it is free.
//! * `reading`: turns transactions into Removes, then confirms them to the database.
//! * `removing`: issues the Removes and Flushes. `early_flush` flushes for large transactions before all their rows
//!   arrive.
//! * `fingerprints`: flushes groups after what the WAL stream lacks, such as a migration or a restore.
//! * `standbys`: checks the lag of the standbys that loads read from.
//! * `key_check`: checks that the key templates fit the keys in use.
//! * `state`: whether a feed is caught up, for loaders, metrics and the operator.
//! * `loader`: shortens TTLs while a feed is not caught up, or misses a table.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwap;
use groupcache_cluster::loader::Loader;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_member::configuration::{Database, LoaderKind, LoaderSettings};
use groupcache_member::membership::FIXED_CLUSTER_UID;
use groupcache_postgres::database::Database as Pool;
use groupcache_postgres::feed::fingerprint::GroupQuery;
use groupcache_postgres::feed::setup::SLOT_PREFIX;
use groupcache_postgres::feed::sources::Sources;
use groupcache_postgres::feed::templates::Templates;
use groupcache_postgres::server::Server;
use groupcache_proto::cluster::FeedState;
use groupcache_ring::hash::xxh64;
use groupcache_settings::change_feed::ChangeFeed;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use crate::feeds::fingerprints::Seen;
use crate::feeds::loader::TtlCappingLoader;
use crate::feeds::metrics::FeedMetrics;
use crate::feeds::standbys::{GroupSource, Standbys};
use crate::feeds::state::FeedHealth;
use crate::loaders::databases::Databases;
use crate::queries::Queries;

mod early_flush;
mod fingerprints;
mod following;
mod key_check;
mod loader;
pub mod metrics;
mod reading;
mod removing;
mod standbys;
mod state;

/// The feeds in use.
#[derive(Debug)]
pub struct Feeds {
    databases: Databases,
    slots_stay: bool,
    metrics: FeedMetrics,
    in_use: watch::Sender<Vec<Arc<Feed>>>,
}

/// One feed.
#[derive(Debug)]
struct Feed {
    /// The database that the settings below are about.
    database: Database,
    server: Box<dyn Server>,
    settings: ChangeFeed,
    loads: ArcSwap<Loads>,
    standbys: Standbys,
    sources: ArcSwap<Sources>,
    templates: ArcSwap<Templates>,
    seen: Arc<Mutex<Seen>>,
    /// The prefix of this cluster's slot names for this database.
    own_slots: String,
    /// The slot name, which is derived from the settings. A feed with different tables has missed their changes and
    /// must start over.
    slot: String,
    /// If false, the slot is temporary and is dropped with its reader.
    slot_stays: bool,
    /// True if the database cannot resume from the slot's position, for example because the publication did not exist
    /// at that point.
    cannot_continue: AtomicBool,
    /// True if this node reads the slot.
    is_reader: AtomicBool,
    state: FeedHealth,
}

/// How the feed's groups load from its database.
#[derive(Debug, Default)]
struct Loads {
    queries: Vec<GroupQuery>,
    /// `None` if there are no queries.
    pool: Option<Pool>,
    /// True if all of these groups expect their source to lag.
    allow_lag: bool,
}

impl Feed {
    fn concerns(&self, group: &str) -> bool {
        self.settings.tables.iter().any(|table| table.groups.iter().any(|name| name == group))
    }

    fn note_loads(&self, groups: &[(Settings, Option<LoaderSettings>)], databases: &Databases) {
        let mut loads = Loads { allow_lag: true, ..Loads::default() };
        let mut sources = BTreeMap::new();
        for (group, loader) in groups.iter().filter(|(group, _)| self.concerns(&group.name)) {
            let Some(LoaderSettings { kind: LoaderKind::Sql { database, query, .. }, .. }) = loader else {
                continue;
            };
            let source = GroupSource { database: databases.get(database), allowed_lag: group.source_lag };
            sources.insert(Arc::clone(&group.name), source);
            if **database == self.database {
                loads.queries.push((Arc::clone(&group.name), Arc::clone(query)));
                loads.pool = Some(databases.get(database));
                loads.allow_lag &= !group.source_lag.is_zero();
            }
        }
        self.standbys.set_groups(sources);
        self.loads.store(Arc::new(loads));
    }

    fn report(&self) -> FeedState {
        let caught_up = self.state.is_caught_up();
        let mut findings = self.state.findings();
        if !caught_up {
            findings.extend(self.standbys.finding());
        }
        FeedState { database: self.database.name.clone(), caught_up, findings }
    }
}

impl Feeds {
    /// Creates an empty set. `databases` are those of the loaders. If `slots_stay` is false, slots are temporary.
    pub fn new(databases: Databases, slots_stay: bool, metrics: FeedMetrics) -> Self {
        Feeds { databases, slots_stay, metrics, in_use: watch::Sender::default() }
    }

    /// Applies a configuration. Unchanged feeds keep running.
    pub fn configure(
        &self,
        wanted: Vec<(Database, ChangeFeed)>,
        groups: &[(Settings, Option<LoaderSettings>)],
        view: &View,
    ) {
        let former = self.in_use.borrow().clone();
        let mut feeds: Vec<Arc<Feed>> = Vec::new();
        for (database, settings) in wanted {
            let new = self.feed(database, settings, view);
            feeds.push(match former.iter().find(|feed| feed.slot == new.slot) {
                Some(same) if same.database == new.database => Arc::clone(same),
                // A new address may lead to a server with another history.
                Some(moved) => Arc::new(Feed { seen: Arc::clone(&moved.seen), ..new }),
                None => Arc::new(new),
            });
        }
        for feed in &feeds {
            feed.note_loads(groups, &self.databases);
        }
        for removed in former.iter().filter(|feed| !feeds.iter().any(|new| new.own_slots == feed.own_slots)) {
            self.metrics.end(&[&removed.database.name]);
        }
        self.in_use.send_if_modified(|in_use| {
            let is_same =
                in_use.len() == feeds.len() && in_use.iter().zip(&feeds).all(|(a, b)| Arc::ptr_eq(a, b));
            *in_use = feeds;
            !is_same
        });
    }

    fn feed(&self, database: Database, settings: ChangeFeed, view: &View) -> Feed {
        let snapshot = view.snapshot();
        let mut cluster = vec![snapshot.cluster_uid(), &database.name];
        if snapshot.cluster_uid() == FIXED_CLUSTER_UID {
            // All clusters with a fixed list of members have this uid.
            let members = snapshot.members().iter();
            cluster.extend(members.flat_map(|member| [member.name.as_str(), member.address.as_str()]));
            cluster[2..].sort_unstable();
        }
        let own_slots = format!("{SLOT_PREFIX}{:016x}_", xxh64(json!(cluster).to_string().as_bytes()));
        let slot = format!("{own_slots}{:016x}", xxh64(json!(settings).to_string().as_bytes()));
        let state = FeedHealth::new(&database.name, &self.metrics);
        let server = self.databases.server(&database);
        Feed {
            database,
            server,
            settings,
            loads: ArcSwap::default(),
            standbys: Standbys::default(),
            sources: ArcSwap::default(),
            templates: ArcSwap::default(),
            seen: Arc::new(Mutex::new(Seen::new())),
            own_slots,
            slot,
            slot_stays: self.slots_stay,
            cannot_continue: AtomicBool::new(false),
            is_reader: AtomicBool::new(false),
            state,
        }
    }

    /// Wraps a group's loader to shorten TTLs while one of the group's feeds is not caught up, or `queries` has found a
    /// table that they miss.
    pub fn limit(&self, group: &str, loader: Arc<dyn Loader>, queries: &Queries) -> Arc<dyn Loader> {
        let feeds = self.of_group(group);
        if feeds.is_empty() {
            return loader;
        }
        Arc::new(TtlCappingLoader { loader, feeds, reads_unfollowed_table: queries.needs_short_ttl(group) })
    }

    /// The state of each feed, for the operator.
    pub fn states(&self) -> Vec<FeedState> {
        self.in_use.borrow().iter().map(|feed| feed.report()).collect()
    }

    /// The state of each feed that removes entries of this group.
    pub fn states_of(&self, group: &Group) -> Vec<FeedState> {
        let feeds = self.of_group(&group.settings().name);
        let finding = key_check::finding(group, &feeds);
        let mut states: Vec<FeedState> = feeds.iter().map(|feed| feed.report()).collect();
        for state in &mut states {
            state.findings.extend(finding.clone());
        }
        states
    }

    fn of_group(&self, group: &str) -> Vec<Arc<Feed>> {
        self.in_use.borrow().iter().filter(|feed| feed.concerns(group)).cloned().collect()
    }

    /// Follows the feeds in use, for as long as the node runs.
    pub async fn follow(&self, groups: Arc<Groups>) {
        let mut in_use = self.in_use.subscribe();
        let mut tasks = JoinSet::new();
        let mut running: HashMap<String, (Arc<Feed>, AbortHandle)> = HashMap::new();
        loop {
            let feeds = in_use.borrow_and_update().clone();
            running.retain(|_, (feed, task)| {
                let stays = feeds.iter().any(|other| Arc::ptr_eq(other, feed));
                if !stays {
                    task.abort();
                }
                // A modified feed has the same slot prefix, and drops the old slots itself.
                if !feeds.iter().any(|other| other.own_slots == feed.own_slots) {
                    tasks.spawn(Arc::clone(feed).retire());
                }
                stays
            });
            for feed in feeds {
                running.entry(feed.slot.clone()).or_insert_with(|| {
                    let task = tasks.spawn(Arc::clone(&feed).follow(Arc::clone(&groups)));
                    (feed, task)
                });
            }
            if in_use.changed().await.is_err() {
                return;
            }
        }
    }
}
