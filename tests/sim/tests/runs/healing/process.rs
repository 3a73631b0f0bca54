//! A node's process with real groups and leases, which calls its peers directly.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::clock::Clock;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::{self, Call, PeerError, Peers, Reply, with_deadline};
use groupcache_cluster::settings::{Mode, Settings};
use groupcache_cluster::view::View;
use groupcache_control::report::{Applied, Report};
use groupcache_group::groups::Groups;
use groupcache_group::leases::{DEFAULT_BOUND, Leases, heartbeats};
use groupcache_ring::{Member, Snapshot, State};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

const LATENCY: Duration = Duration::from_millis(1);

/// The boot id and the groups of the running process of each node.
pub(super) type Network = Mutex<BTreeMap<String, (u64, Arc<Groups>)>>;

struct DirectPeers {
    network: Weak<Network>,
    name: String,
    boot: u64,
}

impl DirectPeers {
    /// The peer's process, if both it and this one are running.
    fn connect(&self, peer: &str) -> Option<(u64, Arc<Groups>)> {
        let network = self.network.upgrade()?;
        let network = network.lock();
        network.get(&self.name).filter(|(boot, _)| *boot == self.boot)?;
        network.get(peer).cloned()
    }
}

impl Peers for DirectPeers {
    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        with_deadline(call.deadline, async move {
            sleep(LATENCY).await;
            let (boot, groups) =
                self.connect(&peer.name).ok_or(PeerError::Unreachable("no process".into()))?;
            let asker = peer::Process { node: &self.name, boot: self.boot };
            let mut reply = groups.answer(asker, call, usize::MAX).await?;
            if let peer::PeerAnswer::Purge(ack) = &mut reply.answer {
                ack.boot = boot;
            }
            Ok(reply)
        })
    }
}

/// A running process. It crashes when this is dropped.
pub(super) struct Process {
    pub(super) groups: Arc<Groups>,
    /// When it exits, once it has received SIGTERM.
    pub(super) exits_at: Option<Instant>,
    name: String,
    boot: u64,
    network: Arc<Network>,
    heartbeats: AbortHandle,
    member_since: Option<Instant>,
    /// The readiness condition that is met once, with the first lease or after a timeout.
    has_started: bool,
}

impl Process {
    pub(super) fn start(network: &Arc<Network>, name: &str, boot: u64) -> Self {
        let peers = DirectPeers { network: Arc::downgrade(network), name: name.to_owned(), boot };
        let groups = Arc::new(Groups::new(Arc::new(peers), Leases::new(Clock::runtime())));
        let kinds = [("one", Mode::Owned, 1), ("two", Mode::Owned, 2), ("all", Mode::Replicated, 1)];
        let group = |(name, mode, copies): (&str, Mode, usize)| {
            (Settings { mode, copies, ..Settings::new(name, 1 << 20) }, Loading::None)
        };
        groups.configure(kinds.map(group).into());
        network.lock().insert(name.to_owned(), (boot, Arc::clone(&groups)));
        let heartbeats = tokio::spawn(heartbeats::renew_forever(Arc::clone(&groups))).abort_handle();
        let name = name.to_owned();
        let network = Arc::clone(network);
        Self {
            groups,
            exits_at: None,
            name,
            boot,
            network,
            heartbeats,
            member_since: None,
            has_started: false,
        }
    }

    pub(super) fn adopt(&self, uid: &str, snapshot: &Arc<Snapshot>) {
        if snapshot.version() > self.groups.version() {
            self.groups.adopt(Arc::new(View::of_pod(&*self.name, uid, Arc::clone(snapshot))));
        }
    }

    pub(super) fn report(&self) -> Report {
        Report {
            applied: Some(Applied { version: self.groups.version(), ring_hash: 0, boot: self.boot }),
            taking_over: self.groups.are_taking_over(),
            draining: self.exits_at.is_some(),
            ..Report::default()
        }
    }

    /// Why the readiness probe fails, by the conditions of a member; `None` if it passes.
    pub(super) fn unready_reason(&mut self) -> Option<String> {
        let view = self.groups.view();
        let state = view.as_ref().and_then(|view| view.my_state());
        if self.exits_at.is_some() || !matches!(state, Some(State::Joining | State::Active)) {
            return Some(format!("it is stopping, or its state is {state:?}"));
        }
        let leases = self.groups.leases();
        let is_voter = view.is_some_and(|view| view.snapshot().voters().contains(&self.name));
        self.has_started |= leases.serves_now() && !(is_voter && leases.withholds_renewals());
        self.has_started |= self.member_since.get_or_insert_with(Instant::now).elapsed() >= 3 * DEFAULT_BOUND;
        if !self.has_started {
            return Some("it has no lease yet".to_owned());
        }
        let groups = self.groups.all();
        groups.iter().find_map(|group| {
            Some(format!("{} waits for {}", group.settings().name, group.key_value()?.waiting_for()?))
        })
    }

    /// Exits gracefully.
    pub(super) fn exit(self) {
        self.groups.release_lease();
        for (_, peer) in self.network.lock().values() {
            peer.leases().note_released(peer::Process { node: &self.name, boot: self.boot });
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.heartbeats.abort();
        self.network.lock().remove(&self.name);
    }
}
