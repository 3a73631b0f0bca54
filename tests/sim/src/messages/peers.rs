//! Calls to other nodes over the simulated links, with the same results as over the real transport.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::peer::{
    self, Ask, Call, FetchManyRequest, FetchRequest, PeerAnswer, PeerError, Peers,
};
use groupcache_cluster::view::Place;
use groupcache_group::handoff::{Page, PageRequest};
use groupcache_ring::{Member, Version};
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::messages::delivery::{Delivery, Reply, Request, Sent};
use crate::messages::outgoing::{Forwarding, OutgoingCalls};
use crate::shared::{Shared, node_of};

/// The timeouts for an owner's first keepalive and for each later one.
const FIRST_KEEPALIVE: Duration = Duration::from_millis(150);
const NEXT_KEEPALIVE: Duration = Duration::from_millis(1500);

tokio::task_local! {
    /// The keys of the GetMany that this task serves. A peer that it cannot reach is skipped for all of them, also as a
    /// failover node.
    pub static BATCH_KEYS: Vec<Key>;
}

/// A call that waits for replies. If it is dropped, the call is cancelled.
#[derive(Debug)]
pub struct PeerCall {
    delivery: Arc<Mutex<Delivery>>,
    call: u64,
    from: usize,
    to: usize,
    answers: mpsc::UnboundedReceiver<Reply>,
}

impl PeerCall {
    /// Sends a call.
    #[must_use]
    pub fn send(
        delivery: &Arc<Mutex<Delivery>>,
        from: usize,
        to: usize,
        version: Version,
        request: Request,
    ) -> Self {
        let (call, answers) = delivery.lock().call(from, to, version, request);
        PeerCall { delivery: Arc::clone(delivery), call, from, to, answers }
    }

    /// The next reply; `None` if there will be none.
    pub async fn answer(&mut self) -> Option<Reply> {
        self.answers.recv().await
    }
}

impl Drop for PeerCall {
    fn drop(&mut self) {
        self.delivery.lock().cancel(self.call, self.from, self.to);
    }
}

/// The calls of one process to its peers.
#[derive(Debug)]
pub struct MessagePeers {
    shared: Arc<Shared>,
    delivery: Arc<Mutex<Delivery>>,
    me: usize,
    clock: Clock,
    announcements: mpsc::Sender<(usize, Version)>,
    outgoing: Arc<OutgoingCalls>,
}

impl MessagePeers {
    /// The calls of the process in slot `me`. Versions that peers send go to `announcements`.
    #[must_use]
    pub fn new(
        shared: Arc<Shared>,
        delivery: Arc<Mutex<Delivery>>,
        me: usize,
        clock: Clock,
        announcements: mpsc::Sender<(usize, Version)>,
    ) -> Self {
        MessagePeers { shared, delivery, me, clock, announcements, outgoing: Arc::default() }
    }

    /// The record of its fetches and peeks.
    #[must_use]
    pub fn outgoing(&self) -> Arc<OutgoingCalls> {
        self.outgoing.clone()
    }

    /// Sends a call and waits for the answer. A peer that is asked for a key must send keepalives.
    async fn send(&self, peer: &Member, call: Call) -> Result<peer::Reply, PeerError> {
        let to = node_of(&peer.name);
        let version = call.version;
        let deadline = call.deadline;
        let is_fetch = matches!(call.request, peer::Request::Fetch(_) | peer::Request::FetchCached(_));
        let mut next_keepalive_by = if is_fetch { Instant::now() + FIRST_KEEPALIVE } else { deadline };
        let left = deadline.saturating_duration_since(Instant::now());
        let sent = Box::new(Sent { content: call, at: self.clock.now() });
        let request = Request::Peer(sent, left);
        let mut call = PeerCall::send(&self.delivery, self.me, to, version, request);
        loop {
            let Ok(reply) = timeout_at(next_keepalive_by.min(deadline), call.answer()).await else {
                let late = Instant::now() >= deadline;
                let timed_out = || PeerError::Unreachable(format!("peer {} timed out", peer.name).into());
                return Err(if late { PeerError::DeadlineExceeded } else { timed_out() });
            };
            match reply {
                Some(Reply::Pending) => next_keepalive_by = Instant::now() + NEXT_KEEPALIVE,
                Some(Reply::Peer(sent)) => {
                    let reply = Sent { content: sent.content?, at: sent.at };
                    let reply = reply.received(self.clock.now(), |reply| reply.answer.entries_mut());
                    // If the queue is full, the version is dropped: every later reply contains it again.
                    let _ = self.announcements.try_send((to, reply.version));
                    return Ok(reply);
                }
                _ => return Err(PeerError::Unreachable(format!("{} cannot be reached", peer.name).into())),
            }
        }
    }

    /// P4: checks that this peer is the owner, or that the owner could not be reached.
    fn check_fetch(&self, peer: &Member, key: &Key, version: Version) {
        if self.shared.plan.is_key_value {
            // Every node may answer for every key.
            return;
        }
        let now = self.shared.now();
        let at = self.shared.key_index(key);
        let mut checker = self.shared.checker.lock();
        if let Some(view) = checker.reasons().view_of(self.me, version) {
            checker.check_fetch(now, self.me, &peer.name, at, key, &view);
        }
    }

    /// K6: checks that this peer is the replica in this node's zone. A zone replica thus never asks another one.
    fn check_zone_replica(&self, peer: &Member, key: &Key, version: Version) {
        let mut checker = self.shared.checker.lock();
        let Some(view) = checker.reasons().view_of(self.me, version) else { return };
        if view.zone_replica(key.as_bytes()) != Some(Place::Peer(peer)) {
            let what = format!(
                "n{} asks {} to forward {key:?}, but that is not its zone replica",
                self.me, peer.name
            );
            checker.report_violation(self.shared.now(), "K6", what);
        }
    }

    /// Records that a peer could not be reached for these keys, which justifies a load.
    fn record_failure(&self, peer: &Member, keys: &[Key], error: &PeerError) {
        if matches!(error, PeerError::Unreachable(_) | PeerError::Refused(_)) {
            let mut checker = self.shared.checker.lock();
            for key in keys {
                let at = self.shared.key_index(key);
                checker.reasons().record_unreachable(self.shared.now(), self.me, &peer.name, at);
            }
        }
    }

    async fn fetch(&self, peer: &Member, key: &Key, call: Call) -> Result<peer::Reply, PeerError> {
        let forwarding = Forwarding::of(&call);
        if forwarding == Forwarding::Never {
            self.check_fetch(peer, key, call.version);
        } else {
            self.check_zone_replica(peer, key, call.version);
        }
        let _open = self.outgoing.open(slice::from_ref(key), forwarding);
        self.send(peer, call).await
    }

    /// Sends a peek, and records the keys that it finds.
    async fn peek(&self, peer: &Member, keys: Vec<Key>, call: Call) -> Result<peer::Reply, PeerError> {
        let _open = self.outgoing.open(&keys, Forwarding::Never);
        let reply = self.send(peer, call).await?;
        let entries = match &reply.answer {
            PeerAnswer::Peek(entry) => slice::from_ref(entry),
            PeerAnswer::PeekMany(entries) => &entries[..],
            _ => &[],
        };
        for (key, entry) in keys.iter().zip(entries) {
            if entry.is_some() {
                self.outgoing.record_peek_hit(key);
            }
        }
        Ok(reply)
    }

    /// Sends a message for each key. Returns the answers up to the first key without one.
    async fn fetch_many(
        &self,
        peer: &Member,
        request: &FetchManyRequest,
        call: &Call,
    ) -> Result<peer::Reply, PeerError> {
        let FetchManyRequest { keys, options } = request;
        let one = |key: &Key| {
            let request = peer::Request::Fetch(FetchRequest { key: key.clone(), options: *options });
            Call { request, ..call.clone() }
        };
        // The call answers its keys together, so one whose message has returned still waits for the others.
        let _open = self.outgoing.open(keys, Forwarding::of(call));
        let fetches = keys.iter().map(|key| self.fetch(peer, key, one(key)));
        let mut outcomes = Vec::new();
        let mut version = Version::PROVISIONAL;
        for reply in join_all(fetches).await {
            match reply {
                Ok(reply) => {
                    version = version.max(reply.version);
                    outcomes.extend(FetchRequest::answer(reply.answer));
                }
                Err(error) if outcomes.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(peer::Reply { version, answer: PeerAnswer::FetchMany(outcomes) })
    }
}

impl Peers for MessagePeers {
    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<peer::Reply, PeerError>> {
        Box::pin(async move {
            let (keys, reply) = match &call.request {
                peer::Request::Fetch(FetchRequest { key, .. }) => {
                    let key = key.clone();
                    (vec![key.clone()], self.fetch(peer, &key, call).await)
                }
                peer::Request::FetchMany(request) => {
                    (request.keys.clone(), self.fetch_many(peer, request, &call).await)
                }
                peer::Request::FetchCached(_) => (BATCH_KEYS.get(), self.send(peer, call).await),
                peer::Request::Peek(request) => {
                    return self.peek(peer, vec![request.key.clone()], call).await;
                }
                peer::Request::PeekMany(request) => return self.peek(peer, request.keys.clone(), call).await,
                _ => return self.send(peer, call).await,
            };
            reply.inspect_err(|error| self.record_failure(peer, &keys, error))
        })
    }

    fn list_page<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<PageRequest>,
    ) -> BoxFuture<'a, Result<Page, PeerError>> {
        Box::pin(async move {
            let Call { group, version, deadline, request } = call;
            let request = Request::Page(group, request);
            let mut call = PeerCall::send(&self.delivery, self.me, node_of(&peer.name), version, request);
            match timeout_at(deadline, call.answer()).await {
                Ok(Some(Reply::Page(page))) => page,
                Ok(_) => Err(PeerError::Unreachable(format!("{} cannot be reached", peer.name).into())),
                Err(_) => Err(PeerError::DeadlineExceeded),
            }
        })
    }
}
