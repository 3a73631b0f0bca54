//! Nodes with static member lists in one process. As on the cluster port, those that differ reject each other's calls.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use groupcache_cluster::answer::Origin;
use groupcache_cluster::clock::Clock;
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::{Call, PeerError, Peers, Reply, with_deadline};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::leases::{Leases, heartbeats};
use groupcache_proto::cluster::ListReport;
use groupcache_ring::hash::xxh64;
use groupcache_ring::snapshot::MAX_VOTERS;
use groupcache_ring::{Member, Snapshot, Version};
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::member_lists::{ListAnswer, ListClient, MemberLists};

const GROUP: &str = "users";
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Comparison {
    On,
    Off,
}

/// The results of some Removes.
#[derive(Default)]
pub(super) struct Removed {
    pub(super) failed: usize,
    pub(super) stale_reads: usize,
}

impl AddAssign for Removed {
    fn add_assign(&mut self, other: Removed) {
        self.failed += other.failed;
        self.stale_reads += other.stale_reads;
    }
}

pub(super) struct Network {
    shared: Arc<Shared>,
    comparison: Comparison,
}

#[derive(Default)]
struct Shared {
    nodes: Mutex<BTreeMap<String, Node>>,
    cut_off: Mutex<BTreeSet<String>>,
    /// The value of every key at the source.
    version: AtomicU64,
}

struct Node {
    list: &'static str,
    groups: Arc<Groups>,
    lists: Option<Arc<MemberLists>>,
    _tasks: JoinSet<()>,
}

impl Network {
    pub(super) fn new(comparison: Comparison) -> Self {
        Network { shared: Arc::default(), comparison }
    }

    pub(super) fn start(&self, node: char, list: &'static str) {
        let link = Arc::new(Link { shared: Arc::clone(&self.shared), me: node.to_string(), list });
        let groups = Arc::new(Groups::new(link.clone(), Leases::new(Clock::runtime())));
        let shared = Arc::clone(&self.shared);
        let loader = FnLoader::new(GROUP, move |_| {
            let value = Bytes::from(shared.version.load(Ordering::SeqCst).to_string());
            async { Ok(Loaded::value(value)) }
        });
        groups.configure(vec![(Settings::new(GROUP, 1 << 20), Loading::ByLoader(Arc::new(loader)))]);
        let view = Arc::new(View::new(node.to_string(), Arc::new(snapshot(list))));
        groups.adopt(Arc::clone(&view));

        let mut tasks = JoinSet::new();
        tasks.spawn(heartbeats::renew_forever(Arc::clone(&groups)));
        let mut lists = None;
        if self.comparison == Comparison::On {
            let running =
                Arc::new(MemberLists::new(xxh64(list.as_bytes()), view, Arc::clone(groups.leases())));
            lists = Some(Arc::clone(&running));
            tasks.spawn(async move { running.compare_forever(&*link).await });
        }
        self.shared.nodes.lock().insert(node.to_string(), Node { list, groups, lists, _tasks: tasks });
    }

    pub(super) fn kill(&self, node: char) {
        self.shared.nodes.lock().remove(&node.to_string());
    }

    pub(super) fn cut_off(&self, node: char) {
        self.shared.cut_off.lock().insert(node.to_string());
    }

    pub(super) fn heal(&self) {
        self.shared.cut_off.lock().clear();
    }

    pub(super) fn change_source(&self) {
        self.shared.version.fetch_add(1, Ordering::SeqCst);
    }

    fn groups(&self) -> Vec<Arc<Group>> {
        self.shared.nodes.lock().values().map(|node| node.groups.get(GROUP).unwrap()).collect()
    }

    /// Reads new keys at all nodes: two for each, and for one more.
    pub(super) async fn cache_keys(&self) -> Vec<Key> {
        let groups = self.groups();
        let version = self.shared.version.load(Ordering::SeqCst);
        let keys: Vec<Key> =
            (0..2 * (groups.len() + 1)).map(|number| key(format!("{version}-{number}"))).collect();
        join_all(keys.iter().map(|key| self.stale_reads(key))).await;
        keys
    }

    /// Changes the source, and lets each node remove two of the keys.
    pub(super) async fn remove_everywhere(&self, keys: &[Key]) -> Removed {
        self.change_source();
        let groups = self.groups();
        let removes =
            groups.iter().zip(keys.chunks(2)).map(|(group, keys)| self.remove_and_read(group, keys));
        let mut total = Removed::default();
        for removed in join_all(removes).await {
            total += removed;
        }
        total
    }

    async fn remove_and_read(&self, group: &Arc<Group>, keys: &[Key]) -> Removed {
        if group.remove(keys.to_vec(), None, Instant::now() + TIMEOUT).await.is_err() {
            return Removed { failed: 1, stale_reads: 0 };
        }
        let stale_reads = join_all(keys.iter().map(|key| self.stale_reads(key))).await.into_iter().sum();
        Removed { failed: 0, stale_reads }
    }

    pub(super) async fn stale_reads(&self, key: &Key) -> usize {
        let current = self.shared.version.load(Ordering::SeqCst).to_string();
        let mut stale = 0;
        for group in self.groups() {
            let answer = group.get(key.clone(), Origin::Client, Instant::now() + TIMEOUT).await.unwrap();
            stale += usize::from(answer.entry.value() != Some(current.as_bytes()));
        }
        stale
    }

    pub(super) async fn time_of_remove(&self, node: char) -> Result<Duration, RemoveError> {
        self.remove(node, &[key("any".into())]).await
    }

    /// Returns how long it took.
    pub(super) async fn remove(&self, node: char, keys: &[Key]) -> Result<Duration, RemoveError> {
        let group = self.shared.nodes.lock()[&node.to_string()].groups.get(GROUP).unwrap();
        let started = Instant::now();
        group.remove(keys.to_vec(), None, started + TIMEOUT).await?;
        Ok(started.elapsed())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.shared.nodes.lock().clear();
    }
}

fn key(name: String) -> Key {
    Key::new(name, 100).unwrap()
}

fn snapshot(list: &str) -> Snapshot {
    let members = list.chars().map(|node| Member::active(node, format!("{node}:1"))).collect();
    let voters = (list.len().min(MAX_VOTERS) - 1) | 1;
    let voters = list.chars().take(voters).map(String::from).collect();
    let version = Version::new(1, 1);
    Snapshot::new("fixed", version, version, voters, members).unwrap()
}

/// The calls of one process.
struct Link {
    shared: Arc<Shared>,
    me: String,
    list: &'static str,
}

impl Link {
    fn is_cut(&self, node: &Member) -> bool {
        let cut_off = self.shared.cut_off.lock();
        cut_off.contains(&self.me) || cut_off.contains(&node.name)
    }
}

impl Peers for Link {
    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        let groups = match self.shared.nodes.lock().get(&peer.name).filter(|_| !self.is_cut(peer)) {
            Some(node) if node.list == self.list => Ok(Arc::clone(&node.groups)),
            Some(_) => Err(PeerError::Refused("the lists differ".into())),
            None => Err(PeerError::Unreachable("no connection".into())),
        };
        with_deadline(call.deadline, async move { groups?.answer(&self.me, call, usize::MAX).await })
    }
}

impl ListClient for Link {
    fn compare<'a>(&'a self, node: &'a Member, report: ListReport) -> BoxFuture<'a, ListAnswer> {
        if self.is_cut(node) {
            return Box::pin(std::future::pending());
        }
        let lists = self.shared.nodes.lock().get(&node.name).and_then(|node| node.lists.clone());
        let answer = lists.map_or(ListAnswer::NotRunning, |lists| ListAnswer::Report(lists.answer(&report)));
        Box::pin(std::future::ready(answer))
    }
}
