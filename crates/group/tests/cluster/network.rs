//! A cluster of nodes in one process, and the network between them, which tests can delay and interrupt.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use groupcache_cluster::answer::{Answer, GetError, Origin};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::PeerError;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_key_value::Engine;
use groupcache_read_through::ReadThrough;
use groupcache_ring::{Member, Ring, Snapshot, State, Version};
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use crate::random::{random_below, random_pause};
use crate::source::Source;
use crate::wire::Wire;

pub(crate) const GROUP: &str = "g";
pub(crate) const WINDOW: Duration = Duration::from_secs(1);

/// The kinds of messages between nodes. Tests can hold one kind of request to a node, or the replies from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Message {
    Fetch,
    FetchReply,
    FetchMany,
    FetchManyReply,
    FetchCached,
    FetchCachedReply,
    /// A fetch with a getter.
    Relay,
    Purge,
    Store,
    Peek,
    PeekReply,
    Heartbeat,
    Fence,
    /// A page of keys.
    Keys,
    PeekMany,
    PeekManyReply,
    KeyValue,
    KeyValueReply,
}

/// All kinds but the replies.
const REQUESTS: [Message; 12] = [
    Message::Fetch,
    Message::FetchMany,
    Message::FetchCached,
    Message::Relay,
    Message::Purge,
    Message::Store,
    Message::Peek,
    Message::Heartbeat,
    Message::Fence,
    Message::Keys,
    Message::PeekMany,
    Message::KeyValue,
];

/// The number of messages of one kind that have reached a node, and what happens to them there.
type Link = watch::Sender<(usize, LinkState)>;

pub(crate) struct Network {
    pub(crate) nodes: Mutex<HashMap<String, Arc<Groups>>>,
    /// The boot id of each node's latest process.
    pub(crate) boots: Mutex<HashMap<String, u64>>,
    /// The link for each kind of message and each node.
    links: Mutex<HashMap<(Message, String), Link>>,
    /// Nodes that cannot reach any other node.
    isolated: Mutex<BTreeSet<String>>,
    /// Pairs of nodes of which the first cannot reach the second.
    pub(crate) broken_links: Mutex<BTreeSet<(String, String)>>,
    /// Isolated nodes whose hosts refuse connections.
    pub(crate) crashed: Mutex<BTreeSet<String>>,
    /// Whether every message is delayed for a random time.
    pub(crate) random_delays: AtomicBool,
    /// The longest additional delay for each kind of message, in milliseconds.
    max_delays: Mutex<HashMap<Message, u64>>,
    pub(crate) wire: Wire,
    /// What nodes add to timeouts for lack of CPU.
    pub(crate) timeout_extension: Mutex<Duration>,
    /// The clock of each node.
    clocks: Mutex<HashMap<String, Arc<PausableClock>>>,
    /// The maximum number of results that an owner returns for one call with several keys.
    pub(crate) max_fetch_results: AtomicUsize,
}

impl Default for Network {
    fn default() -> Self {
        Network {
            timeout_extension: Mutex::default(),
            nodes: Mutex::default(),
            boots: Mutex::default(),
            links: Mutex::default(),
            isolated: Mutex::default(),
            broken_links: Mutex::default(),
            crashed: Mutex::default(),
            random_delays: AtomicBool::new(false),
            max_fetch_results: AtomicUsize::new(usize::MAX),
            max_delays: Mutex::default(),
            wire: Wire::default(),
            clocks: Mutex::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LinkState {
    #[default]
    Open,
    Held,
    /// Messages arrive this much later.
    Slow(Duration),
    /// Calls fail immediately, as if the node were unreachable.
    Blocked,
    /// Calls time out after this long.
    Silent(Duration),
}

impl Network {
    fn link(&self, message: Message, to: &str) -> Link {
        self.links
            .lock()
            .entry((message, to.to_owned()))
            .or_insert_with(|| watch::Sender::new((0, LinkState::Open)))
            .clone()
    }

    fn set_state(&self, message: Message, node: &str, new: LinkState) {
        self.link(message, node).send_modify(|(_, state)| *state = new);
    }

    /// Holds messages of this kind in transit to the node, until [`Network::release`].
    pub(crate) fn hold(&self, message: Message, node: &str) {
        self.set_state(message, node, LinkState::Held);
    }

    /// Lets messages of this kind reach the node again.
    pub(crate) fn release(&self, message: Message, node: &str) {
        self.set_state(message, node, LinkState::Open);
    }

    /// Fails messages of this kind to the node, until [`Network::release`].
    pub(crate) fn block(&self, message: Message, node: &str) {
        self.set_state(message, node, LinkState::Blocked);
    }

    /// Holds all messages by which nodes renew leases or learn of newer memberships.
    pub(crate) fn hold_heartbeats(&self) {
        let nodes: Vec<String> = self.nodes.lock().keys().cloned().collect();
        for node in nodes {
            self.hold(Message::Heartbeat, &node);
            self.hold(Message::Keys, &node);
        }
    }

    /// Makes a node unreachable for all others. It can still call them.
    pub(crate) fn make_unreachable(&self, node: &str) {
        for message in REQUESTS {
            self.block(message, node);
        }
    }

    /// Lets fetches from a node fail after a timeout, as if their packets were dropped.
    pub(crate) fn time_out_fetches(&self, node: &str, timeout: Duration) {
        self.set_state(Message::Fetch, node, LinkState::Silent(timeout));
    }

    /// Freezes a node until [`Network::rejoin`]: it makes no calls, and those to it wait.
    pub(crate) fn freeze(&self, node: &str) {
        self.isolate(node);
        for message in REQUESTS {
            self.hold(message, node);
        }
    }

    /// Delays all calls to a node, until [`Network::rejoin`].
    pub(crate) fn slow_down(&self, node: &str, delay: Duration) {
        for message in REQUESTS {
            self.set_state(message, node, LinkState::Slow(delay));
        }
    }

    /// The clock of a node, which stands still while the node is paused.
    pub(crate) fn clock(&self, node: &str) -> Clock {
        let clock = self.clocks.lock().entry(node.to_owned()).or_default().clone();
        Clock::new(move || clock.now())
    }

    /// Pauses a node as a hypervisor pauses a VM: it is isolated, and its clocks stop.
    pub(crate) fn pause(&self, node: &str) {
        self.isolate(node);
        self.clocks.lock()[node].0.lock().1 = Some(Instant::now());
    }

    /// Lets a paused node continue. Its clock does not show that it was paused.
    pub(crate) fn resume(&self, node: &str) {
        let clock = self.clocks.lock()[node].clone();
        let (total_pause, paused_since) = &mut *clock.0.lock();
        *total_pause += paused_since.take().unwrap().elapsed();
        self.rejoin(node);
    }

    /// Interrupts all connections of a node, in both directions.
    pub(crate) fn isolate(&self, node: &str) {
        self.make_unreachable(node);
        self.isolated.lock().insert(node.to_owned());
    }

    /// Connects an isolated or unreachable node again.
    pub(crate) fn rejoin(&self, node: &str) {
        for message in REQUESTS {
            self.release(message, node);
        }
        self.isolated.lock().remove(node);
        self.crashed.lock().remove(node);
    }

    /// Delays each message of this kind for a random time of up to `millis` milliseconds.
    pub(crate) fn delay_up_to(&self, message: Message, millis: u64) {
        self.max_delays.lock().insert(message, millis);
    }

    /// Waits until `count` messages of this kind in all were sent to the node, held ones included.
    pub(crate) async fn wait_for_messages(&self, message: Message, node: &str, count: usize) {
        let mut link = self.link(message, node).subscribe();
        let sent = link.wait_for(|(sent, _)| *sent >= count);
        timeout(Duration::from_secs(60), sent).await.expect("no more messages are sent").unwrap();
    }

    /// The number of messages of this kind that were sent to the node.
    pub(crate) fn count(&self, message: Message, node: &str) -> usize {
        self.link(message, node).borrow().0
    }

    pub(crate) fn is_isolated(&self, node: &str) -> bool {
        self.isolated.lock().contains(node)
    }

    /// Takes as long as the message needs to reach the node, or fails if it is blocked.
    pub(crate) async fn deliver(&self, message: Message, node: &str) -> Result<(), PeerError> {
        let link = self.link(message, node);
        link.send_modify(|(sent, _)| *sent += 1);
        if self.random_delays.load(Ordering::Relaxed) {
            random_pause().await;
        }
        let max_delay = self.max_delays.lock().get(&message).copied();
        if let Some(max_delay) = max_delay {
            tokio::time::sleep(Duration::from_millis(random_below(max_delay))).await;
        }
        let state = link.subscribe().wait_for(|(_, state)| *state != LinkState::Held).await.unwrap().1;
        if let LinkState::Slow(delay) | LinkState::Silent(delay) = state {
            tokio::time::sleep(delay).await;
        }
        if matches!(state, LinkState::Blocked | LinkState::Silent(_)) {
            Err(PeerError::Unreachable(format!("{node} is cut off").into()))
        } else {
            Ok(())
        }
    }

    pub(crate) fn node(&self, name: &str) -> Arc<Groups> {
        self.nodes.lock()[name].clone()
    }

    pub(crate) fn boot(&self, name: &str) -> u64 {
        self.boots.lock()[name]
    }
}

/// The runtime's clock without the pauses: their total length so far, and the start of the current one.
#[derive(Default)]
struct PausableClock(Mutex<(Duration, Option<Instant>)>);

impl PausableClock {
    fn now(&self) -> Instant {
        let (total_pause, paused_since) = *self.0.lock();
        paused_since.unwrap_or_else(Instant::now) - total_pause
    }
}

/// Nodes `n0`, `n1` and so on, with one group and one source.
pub(crate) struct Cluster {
    pub(crate) network: Arc<Network>,
    pub(crate) source: Arc<Source>,
    pub(crate) nodes: Vec<Arc<Groups>>,
    pub(crate) members: Vec<Member>,
    /// Each node's lease renewal task.
    pub(crate) heartbeats: Vec<AbortHandle>,
}

pub(crate) fn settings() -> Settings {
    Settings { purge_timeout: WINDOW, hot_percent: 20, ..Settings::new(GROUP, 8 << 20) }
}

pub(crate) fn member(at: usize, state: State) -> Member {
    Member { state, ..Member::active(format!("n{at}"), format!("n{at}:1")) }
}

pub(crate) fn view(me: &str, sequence: u64, members: &[Member]) -> Arc<View> {
    let version = Version::new(1, sequence);
    let snapshot = Snapshot::new("uid", version, version, voters(members), members.to_vec()).unwrap();
    Arc::new(View::new(me, Arc::new(snapshot)))
}

/// The first three Active members, or only the first one if there are fewer: an odd number makes clear majorities.
fn voters(members: &[Member]) -> Vec<String> {
    let active = members.iter().filter(|member| member.state == State::Active).map(|m| m.name.clone());
    let mut names: Vec<String> = active.take(3).collect();
    if names.len() == 2 {
        names.pop();
    }
    names
}

pub(crate) fn default_deadline() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

pub(crate) fn key(text: &str) -> Key {
    Key::new(text.to_owned(), 1024).unwrap()
}

impl Cluster {
    /// Active nodes that serve copies, and whose first window has closed.
    pub(crate) async fn start(count: usize) -> Self {
        Self::with_settings(count, settings()).await
    }

    pub(crate) async fn with_settings(count: usize, settings: Settings) -> Self {
        let cluster = Self::just_started(count, &settings);
        cluster.wait_until_serving().await;
        cluster
    }

    /// Nodes that have only just started: none holds or renews a lease yet.
    pub(crate) fn just_started(count: usize, settings: &Settings) -> Self {
        Self::just_started_with_bound(count, settings, DEFAULT_BOUND)
    }

    pub(crate) fn just_started_with_bound(count: usize, settings: &Settings, bound: Duration) -> Self {
        let network = Arc::new(Network::default());
        let source = Arc::new(Source::default());
        let members: Vec<_> = (0..count).map(|at| member(at, State::Active)).collect();
        let mut cluster = Cluster { network, source, nodes: Vec::new(), members, heartbeats: Vec::new() };
        for at in 0..count {
            let groups = cluster.start_process(at, settings, bound);
            groups.adopt(view(&format!("n{at}"), 1, &cluster.members));
            cluster.nodes.push(groups);
        }
        cluster
    }

    /// Waits until every node that may cache entries holds a lease.
    pub(crate) async fn wait_until_serving(&self) {
        let may_keep = |node: &Groups| node.view().unwrap().may_keep();
        let serves = |node: &Groups| node.leases().serves_now();
        while !self.nodes.iter().all(|node| serves(node) || !may_keep(node)) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub(crate) fn group(&self, at: usize) -> Arc<Group> {
        self.nodes[at].get(GROUP).unwrap()
    }

    pub(crate) fn read_through(&self, at: usize) -> Arc<ReadThrough> {
        self.group(at).read_through().unwrap().clone()
    }

    pub(crate) fn key_value(&self, at: usize) -> Arc<Engine> {
        self.group(at).key_value().unwrap().clone()
    }

    /// Loading from the cluster's source.
    pub(crate) fn loading(&self) -> Loading {
        Loading::ByLoader(self.source.clone())
    }

    /// Changes the settings of a node's group.
    pub(crate) fn change_settings(&self, at: usize, change: impl FnOnce(&mut Settings)) {
        let group = self.group(at);
        let mut settings = Settings::clone(&group.settings());
        change(&mut settings);
        group.configure(settings, &self.loading());
    }

    pub(crate) async fn get(&self, at: usize, key: &Key) -> Result<Answer, GetError> {
        self.get_with_deadline(at, key, default_deadline()).await
    }

    pub(crate) async fn remove(&self, at: usize, key: &Key) -> Result<(), RemoveError> {
        self.group(at).remove(vec![key.clone()], None, default_deadline()).await.map(drop)
    }

    /// A key whose owner, second owner and so on are these nodes.
    pub(crate) fn key_owned_by(&self, owners: &[usize]) -> Key {
        self.keys_owned_by(owners, 1).remove(0)
    }

    /// Like [`Cluster::key_owned_by`], for several keys.
    pub(crate) fn keys_owned_by(&self, owners: &[usize], count: usize) -> Vec<Key> {
        let ring = Ring::new(&self.members);
        let keys = (0..100_000).map(|n| key(&format!("key-{n}")));
        let keys = keys.filter(|key| ring.ranked(key.as_bytes(), owners.len()) == owners);
        let keys: Vec<_> = keys.take(count).collect();
        assert_eq!(keys.len(), count);
        keys
    }

    pub(crate) async fn get_many(&self, at: usize, keys: &[Key]) -> Vec<Result<Answer, GetError>> {
        let results = self.group(at).get_many(keys, Origin::Client, default_deadline(), usize::MAX).await;
        results.into_iter().map(|result| result.map_err(|failure| failure.error)).collect()
    }

    /// Lets every node adopt a membership with these members.
    pub(crate) fn adopt(&mut self, sequence: u64, members: Vec<Member>) {
        for (at, node) in self.nodes.iter().enumerate() {
            node.adopt(view(&format!("n{at}"), sequence, &members));
        }
        self.members = members;
    }
}

/// Advances the clock in steps short enough for nodes to renew their leases. One long step would look like a host
/// suspend.
pub(crate) async fn advance_in_steps(time: Duration) {
    const STEP: Duration = Duration::from_millis(500);
    let end = Instant::now() + time;
    while Instant::now() < end {
        tokio::time::advance(STEP.min(end - Instant::now())).await;
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    }
}

/// Waits until the condition is true, without advancing the clock.
pub(crate) async fn eventually(mut condition: impl FnMut() -> bool) {
    for _ in 0..10_000 {
        if condition() {
            return;
        }
        tokio::task::yield_now().await;
    }
    panic!("the condition was never true");
}

impl Cluster {
    /// A Get with another deadline than the default.
    pub(crate) async fn get_with_deadline(
        &self,
        at: usize,
        key: &Key,
        deadline: Instant,
    ) -> Result<Answer, GetError> {
        self.group(at).get(key.clone(), Origin::Client, deadline).await.map_err(|failure| failure.error)
    }
}
