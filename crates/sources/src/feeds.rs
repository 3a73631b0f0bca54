//! Change feeds: invalidates cached entries when their rows change in a database.
//!
//! Every node follows every feed, and the replication slot acts as a lock: the node that reads it performs the
//! invalidations, and another takes over when it stops.
//!
//! * `following`: tracks a feed's progress on one node, and acquires the slot when it is free.
//! * `reading`: turns transactions into Removes, then confirms them to the database.
//! * `removing`: issues the Removes and Flushes. `early_flush` flushes for large transactions before all their rows
//!   arrive.
//! * `state`: whether a feed is caught up, for loaders, metrics and the operator.
//! * `loader`: shortens TTLs while a feed is not caught up.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use groupcache_group::groups::Groups;
use groupcache_group::loader::Loader;
use groupcache_group::view::View;
use groupcache_member::configuration::Database;
use groupcache_member::membership::FIXED_CLUSTER_UID;
use groupcache_postgres::feed::setup::SLOT_PREFIX;
use groupcache_postgres::server::Server;
use groupcache_proto::cluster::FeedState;
use groupcache_ring::hash::xxh64;
use groupcache_settings::change_feed::ChangeFeed;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use crate::feeds::loader::TtlCappingLoader;
use crate::feeds::metrics::FeedMetrics;
use crate::feeds::state::FeedHealth;
use crate::loaders::databases::Databases;
use crate::secrets::Secrets;

mod early_flush;
mod following;
mod loader;
pub mod metrics;
mod reading;
mod removing;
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
    /// True if this node has flushed the groups since it last saw the slot.
    is_flushed: AtomicBool,
    state: FeedHealth,
}

impl Feed {
    fn concerns(&self, group: &str) -> bool {
        self.settings.tables.iter().any(|table| table.groups.iter().any(|name| name == group))
    }

    fn report(&self) -> FeedState {
        let (caught_up, findings) = (self.state.is_caught_up(), self.state.findings());
        FeedState { database: self.database.name.clone(), whole: caught_up, findings }
    }
}

impl Feeds {
    /// Creates an empty set. `secrets` provides the database credentials. If `slots_stay` is false, slots are
    /// temporary.
    pub fn new(secrets: Secrets, slots_stay: bool, metrics: FeedMetrics) -> Self {
        Feeds { databases: Databases::new(secrets), slots_stay, metrics, in_use: watch::Sender::default() }
    }

    /// Applies a configuration. Unchanged feeds keep running.
    pub fn configure(&self, wanted: Vec<(Database, ChangeFeed)>, view: &View) {
        let former = self.in_use.borrow().clone();
        let feed = |(database, settings): (Database, ChangeFeed)| {
            let new = self.feed(database, settings, view);
            let same = former.iter().find(|feed| feed.slot == new.slot && feed.database == new.database);
            same.cloned().unwrap_or_else(|| Arc::new(new))
        };
        let feeds: Vec<Arc<Feed>> = wanted.into_iter().map(feed).collect();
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
            own_slots,
            slot,
            slot_stays: self.slots_stay,
            cannot_continue: AtomicBool::new(false),
            is_flushed: AtomicBool::new(false),
            state,
        }
    }

    /// Wraps a group's loader to shorten TTLs while one of the group's feeds is not caught up.
    pub fn limit(&self, group: &str, loader: Arc<dyn Loader>) -> Arc<dyn Loader> {
        let feeds = self.of_group(group);
        if feeds.is_empty() { loader } else { Arc::new(TtlCappingLoader { loader, feeds }) }
    }

    /// The state of each feed, for the operator.
    pub fn states(&self) -> Vec<FeedState> {
        self.in_use.borrow().iter().map(|feed| feed.report()).collect()
    }

    /// The state of each feed that removes entries of this group.
    pub fn states_of(&self, group: &str) -> Vec<FeedState> {
        self.of_group(group).iter().map(|feed| feed.report()).collect()
    }

    fn of_group(&self, group: &str) -> Vec<Arc<Feed>> {
        self.in_use.borrow().iter().filter(|feed| feed.concerns(group)).cloned().collect()
    }

    /// Follows the feeds in use, for as long as the node runs.
    pub async fn follow(&self, groups: Arc<Groups>) {
        let (mut in_use, mut tasks) = (self.in_use.subscribe(), JoinSet::new());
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
