//! All groups of a node, by name and alias. They can be reconfigured while serving.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;
use arc_swap::ArcSwap;
use groupcache_cluster::answer::{Answer, Origin};
use groupcache_cluster::direct::is_small_cluster;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::named::GroupRef;
use groupcache_cluster::peer::{HeartbeatOutcome, HeartbeatReply, HeartbeatRequest, Peers, Process};
use groupcache_cluster::purges::{Purge, PurgeNotifier};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_cluster::watch;
use groupcache_key_value::LeaseEnd;
use groupcache_key_value::health::Health;
use groupcache_memory::account::MemoryAccount;
use groupcache_read_through::{Lender, Replication, Throttle};
use groupcache_ring::Version;
use groupcache_store::scale::Scale;
use parking_lot::Mutex;
use tokio::sync::broadcast::Receiver;
use tokio::time::Instant;

use crate::direct::{DirectWrites, Restrictor, Tracked};
use crate::group::Group;
use crate::pool::Pool;
use crate::roles::Roles;

/// The groups of one node.
pub struct Groups {
    peers: Arc<dyn Peers>,
    leases: Arc<Leases>,
    lender: Arc<Lender>,
    adopted: watch::Sender<Version>,
    table: ArcSwap<GroupTable>,
    handoff_throttle: Arc<Throttle>,
    purges: PurgeNotifier,
    roles: Roles,
    pub(crate) restrictor: Restrictor,
    pool: Arc<Pool>,
    memory: MemoryAccount,
    /// Held while the groups or their view change.
    update_lock: Mutex<()>,
}

/// The current groups. They are replaced together.
#[derive(Default)]
struct GroupTable {
    /// All groups, in order of their names.
    all: BTreeMap<Arc<str>, Arc<Group>>,
    /// The groups by name and alias, each with its `GroupName::known_as`. If a name equals an alias of another group,
    /// the name counts.
    by_name: HashMap<String, (u64, Arc<Group>), RandomState>,
    view: Option<Arc<View>>,
}

impl GroupTable {
    fn find(&self, wanted: GroupRef<'_>) -> Option<&Arc<Group>> {
        let (known_as, group) = self.by_name.get(wanted.name)?;
        (wanted.known_as == 0 || wanted.known_as == *known_as).then_some(group)
    }
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Groups").field("names", &self.table.load().all.keys()).finish_non_exhaustive()
    }
}

impl Groups {
    /// Creates an empty set of groups. They reach other nodes through `peers`, and serve from their caches while
    /// `leases` holds a lease: see [`crate::leases::heartbeats::renew_forever`].
    #[must_use]
    pub fn new(peers: Arc<dyn Peers>, leases: Arc<Leases>) -> Self {
        let adopted = watch::Sender::new(Version::PROVISIONAL);
        Groups {
            peers,
            lender: Lender::new(leases.clone()),
            leases,
            adopted,
            table: ArcSwap::default(),
            handoff_throttle: Arc::default(),
            purges: PurgeNotifier::default(),
            roles: Roles::default(),
            restrictor: Restrictor::default(),
            pool: Arc::default(),
            memory: MemoryAccount::unlimited(),
            update_lock: Mutex::new(()),
        }
    }

    /// Makes the groups that are created later charge this account.
    #[must_use]
    pub fn with_memory(self, memory: MemoryAccount) -> Self {
        Groups { memory, ..self }
    }

    /// The account for the memory that the groups take beside their entries.
    #[must_use]
    pub fn memory(&self) -> &MemoryAccount {
        &self.memory
    }

    /// This node's lease state.
    #[must_use]
    pub fn leases(&self) -> &Arc<Leases> {
        &self.leases
    }

    /// The leases and copies of clients.
    #[must_use]
    pub fn lender(&self) -> &Arc<Lender> {
        &self.lender
    }

    /// The interface to the other nodes.
    #[must_use]
    pub fn peers(&self) -> &Arc<dyn Peers> {
        &self.peers
    }

    /// Watches the version of the current view.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Version> {
        self.adopted.subscribe()
    }

    /// The group with this name or alias. A name from another node matches only if the group is known here as it is
    /// there.
    #[must_use]
    pub fn get<'a>(&self, wanted: impl Into<GroupRef<'a>>) -> Option<Arc<Group>> {
        self.table.load().find(wanted.into()).cloned()
    }

    /// True if a group has this name or alias. Unlike [`Groups::get`], it writes to no memory that threads share.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.table.load().by_name.contains_key(name)
    }

    /// The name of the group, if there is exactly one.
    #[must_use]
    pub fn only_name(&self) -> Option<String> {
        let all = &self.table.load().all;
        all.keys().next().filter(|_| all.len() == 1).map(|name| String::from(&**name))
    }

    /// Looks up a key with [`Group::cached`]. This is the fastest path: it does not even touch the group's reference
    /// count.
    #[must_use]
    pub fn cached<'a>(&self, wanted: impl Into<GroupRef<'a>>, key: &[u8], origin: Origin) -> Option<Answer> {
        self.table.load().find(wanted.into())?.cached(key, origin)
    }

    /// The cached answer to a Get that was counted already, but whose value could not be sent then. It is stale if a
    /// new Get's would be.
    #[must_use]
    pub fn cached_again<'a>(
        &self,
        wanted: impl Into<GroupRef<'a>>,
        key: &[u8],
        origin: Origin,
    ) -> Option<Answer> {
        self.table.load().find(wanted.into())?.cached_again(key, origin)
    }

    /// All groups, in order of their names.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Group>> {
        self.table.load().all.values().cloned().collect()
    }

    /// True while any group has a [handoff](Group::is_taking_over) in progress.
    #[must_use]
    pub fn are_taking_over(&self) -> bool {
        self.table.load().all.values().any(|group| group.is_taking_over())
    }

    /// What the first key-value group that is not in sync waits for, as shown to users.
    #[must_use]
    pub fn waiting_for(&self) -> Option<String> {
        self.table.load().all.iter().find_map(|(name, group)| {
            Some(format!("group {name} is waiting for {}", group.key_value()?.waiting_for()?))
        })
    }

    /// The replicas and the memory of the key-value groups.
    #[must_use]
    pub fn key_value_health(&self) -> Vec<Health> {
        self.table.load().all.values().filter_map(|group| Some(group.key_value()?.health())).collect()
    }

    /// What the key-value groups know of this process.
    #[must_use]
    pub fn roles(&self) -> &Roles {
        &self.roles
    }

    /// The memory that the groups without a budget share.
    #[must_use]
    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    /// Ends direct writes for as long as the result exists. Until they have ended, listeners are flushed repeatedly.
    #[must_use]
    pub fn track(&self) -> Tracked {
        self.restrictor.track()
    }

    /// True while this node may send the writes of some group to only the replicas of their keys.
    #[must_use]
    pub fn allows_direct_writes(&self) -> bool {
        let table = self.table.load();
        if !table.view.as_deref().is_some_and(is_small_cluster) {
            return self.leases.allows_direct_writes(self.leases.clock().now());
        }
        let mut groups = table.all.values().filter_map(|group| group.read_through());
        self.leases.direct_timing().is_some()
            && groups.any(|group| group.replicas().replication() != Replication::Everywhere)
    }

    /// Whether this node may write directly, or why not.
    #[must_use]
    pub fn direct_writes(&self) -> DirectWrites {
        let table = self.table.load();
        let Some(view) = &table.view else { return DirectWrites::Irrelevant };
        let groups: Vec<_> = table.all.values().filter_map(|group| group.read_through()).collect();
        self.restrictor.describe(&self.leases, view, &groups)
    }

    /// The setting because of which all writes of this read-through group go to all members, if there is one.
    #[must_use]
    pub fn broadcast_setting(&self, name: &str) -> Option<&'static str> {
        self.table.load().all.get(name)?.read_through()?.replicas().broadcast_setting()
    }

    /// True if this group keeps a copy in each zone.
    #[must_use]
    pub fn has_zone_copies(&self, name: &str) -> bool {
        let table = self.table.load();
        table
            .all
            .get(name)
            .and_then(|group| group.read_through())
            .is_some_and(|group| group.replicas().has_zone_copies())
    }

    /// Begins or ends this node's restriction, as far as that is due.
    pub(crate) fn advance_restriction(&self) {
        // Heartbeats must not wait for a change of the groups, and the next one comes here again.
        let Some(_guard) = self.update_lock.try_lock() else { return };
        let table = self.table.load();
        if let Some(view) = &table.view {
            let groups: Vec<_> = table.all.values().filter_map(|group| group.read_through()).collect();
            self.restrictor.advance(&self.leases, view, &groups);
        }
    }

    /// Marks a key, before a peer that asks for a grant reads it (D2).
    pub fn mark<'a>(&self, wanted: impl Into<GroupRef<'a>>, key: &[u8]) {
        if let Some(group) = self.table.load().find(wanted.into()).and_then(|group| group.read_through()) {
            group.replicas().mark(key);
        }
    }

    /// The names and aliases of the groups that keep a copy in each zone, in order.
    #[must_use]
    pub fn names_with_zone_copies(&self) -> Vec<String> {
        let mut names = Vec::new();
        for (name, (_, group)) in &self.table.load().by_name {
            if group.read_through().is_some_and(|group| group.replicas().has_zone_copies()) {
                names.push(name.clone());
            }
        }
        names.sort();
        names
    }

    /// Receives every later purge on this node. To learn of all writes, also call [`Groups::track`] for read-through
    /// groups, and [`Roles::listen`] for key-value groups.
    #[must_use]
    pub fn purges(&self) -> Receiver<Arc<Purge>> {
        self.purges.subscribe()
    }

    /// Applies a configuration: creates new groups, changes existing ones, which keep their entries as far as
    /// they fit, and empties and drops the others.
    pub fn configure(&self, groups: Vec<(Settings, Loading)>) {
        let _guard = self.update_lock.lock();
        let previous = self.table.load_full();
        let mut table = GroupTable { view: previous.view.clone(), ..GroupTable::default() };
        let mut allocation = self.pool.lock();
        let scales = allocation.scales(groups.iter().map(|(settings, _)| settings));
        for ((mut settings, loading), scale) in groups.into_iter().zip(scales) {
            let name = settings.name.clone();
            // A group with another mode counts as a new one, because its entries are of another kind.
            let same = previous.all.get(&name).filter(|group| group.is_same_kind(&settings, &loading));
            settings.max_bytes = allocation.budget_of(&settings, same);
            let group = if let Some(group) = same {
                group.configure(settings, &loading);
                group.clone()
            } else {
                let group = self.create(settings, &loading, scale);
                if let Some(view) = &table.view {
                    group.adopt(view.clone());
                }
                group
            };
            table.all.insert(name, group);
        }
        allocation.assign(table.all.values());
        drop(allocation);
        for group in table.all.values() {
            for alias in &group.settings().aliases {
                table.by_name.insert(alias.clone(), (group.named().known_as(), group.clone()));
            }
        }
        for (name, group) in &table.all {
            table.by_name.insert(name.to_string(), (group.named().known_as(), group.clone()));
        }
        let table = Arc::new(table);
        self.table.store(table.clone());
        // This comes last, so that no call finds a group that was emptied already.
        for (name, group) in &previous.all {
            if !table.all.get(name).is_some_and(|present| Arc::ptr_eq(present, group)) {
                group.retire();
            }
        }
    }

    fn create(&self, settings: Settings, loading: &Loading, scale: Scale) -> Arc<Group> {
        let group =
            Group::new(settings, loading, self.peers.clone(), self.leases.clone(), scale, &self.memory);
        group.set_notifier(self.purges.clone());
        match &group {
            Group::ReadThrough(group) => {
                group.handoff().set_throttle(self.handoff_throttle.clone());
                group.set_lender(self.lender.clone());
                self.restrictor.add(group);
            }
            Group::KeyValue(group) => self.roles.add(group),
        }
        Arc::new(group)
    }

    /// Adopts a view for all groups, unless it is older than the current one.
    pub fn adopt(&self, view: Arc<View>) {
        let guard = self.update_lock.lock();
        let previous = self.table.load_full();
        if previous.view.as_ref().is_some_and(|present| view.version() < present.version()) {
            return;
        }
        let version = view.version();
        // The lease is updated first, so that no group serves under the new view with a lease from the previous one.
        self.leases.adopt(&view, || expire(&previous, LeaseEnd::Known));
        for group in previous.all.values() {
            group.adopt(view.clone());
        }
        let table =
            GroupTable { all: previous.all.clone(), by_name: previous.by_name.clone(), view: Some(view) };
        self.table.store(Arc::new(table));
        // The heartbeats that this wakes need the lock to lift a restriction.
        drop(guard);
        self.adopted.send_if_modified(|adopted| {
            let is_newer = version > *adopted;
            *adopted = version.max(*adopted);
            is_newer
        });
    }

    /// Records a lease renewal from a heartbeat reply; see [`Leases::add_lease`].
    pub fn granted(&self, by: &str, term: u64, sent: Instant, length: Duration) {
        let regain = |entries| self.table.load().all.values().for_each(|group| group.regain(entries));
        self.leases.add_lease(by, term, sent, length, || expire(&self.table.load(), LeaseEnd::Known), regain);
    }

    /// Suspends all groups if this node's clock was paused; see [`Leases::check_clock`].
    pub(crate) fn check_clock(&self, voter: &str, uptime: Duration, sent: Instant) {
        self.leases.check_clock(voter, uptime, sent, || expire(&self.table.load(), LeaseEnd::Unknown));
    }

    /// Gives up the lease for good, and drops all copies (G7). Call [`Lender::stop`] first.
    pub fn release_lease(&self) {
        self.leases.release(|| expire(&self.table.load(), LeaseEnd::Known));
    }

    /// Suspends all groups if the lease has expired (S1).
    pub fn expire_if_due(&self) {
        self.leases.expire_if_due(|| expire(&self.table.load(), LeaseEnd::Known));
    }

    /// As a voter: answers a heartbeat. This node has already adopted the sender's version if it could (G3).
    #[must_use]
    pub fn answer_heartbeat(
        &self,
        asker: Process<'_>,
        version: Version,
        request: HeartbeatRequest,
    ) -> HeartbeatReply {
        match self.view() {
            Some(view) => self.leases.answer_heartbeat(asker, version, request, &view),
            None => HeartbeatReply {
                outcome: HeartbeatOutcome::NotYet(Duration::ZERO),
                uptime: None,
                log: None,
                rules_out_predecessor: false,
                confirms_restriction: false,
            },
        }
    }

    /// True if this node has any group.
    pub(crate) fn has_groups(&self) -> bool {
        !self.table.load().all.is_empty()
    }

    /// The version of the current view.
    #[must_use]
    pub fn version(&self) -> Version {
        self.table.load().view.as_ref().map(|view| view.version()).unwrap_or_default()
    }

    /// The current view.
    #[must_use]
    pub fn view(&self) -> Option<Arc<View>> {
        self.table.load().view.clone()
    }
}

/// Suspends all groups because the lease has expired; see `Group::on_lease_expiry`.
fn expire(table: &GroupTable, end: LeaseEnd) {
    for group in table.all.values() {
        group.on_lease_expiry(end);
    }
}
