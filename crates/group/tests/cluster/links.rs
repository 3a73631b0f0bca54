//! Starts the nodes of a cluster and connects them through the test network.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::{
    Call, FetchOutcome, KeyValueAnswer, PeerAnswer, PeerError, Peers, Process, RelayRequest, Reply, Request,
    with_deadline,
};
use groupcache_cluster::settings::{Mode, Settings};
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::handoff::{self, Page, PageRequest};
use groupcache_group::leases::{DEFAULT_BOUND, Leases, heartbeats};
use groupcache_ring::Member;

use crate::network::{Cluster, Message, Network, view};
use crate::partitioned::KEY_VALUE_ALIAS;

/// Calls other nodes on behalf of the node `me`.
struct NetworkPeers {
    network: Arc<Network>,
    me: String,
    boot: u64,
}

impl NetworkPeers {
    async fn deliver(&self, message: Message, peer: &str) -> Result<(), PeerError> {
        if self.network.is_isolated(&self.me) {
            return Err(PeerError::Unreachable(format!("{} is isolated", self.me).into()));
        }
        if self.network.broken_links.lock().contains(&(self.me.clone(), peer.to_owned())) {
            return Err(PeerError::Unreachable(format!("the link to {peer} is broken").into()));
        }
        self.network.deliver(message, peer).await
    }

    /// Answers a call that the cluster port would not pass on to the groups.
    fn rejection(&self, peer: &str, call: &Call) -> Option<Result<Reply, PeerError>> {
        let Some(theirs) = self.network.nodes.lock().get(peer).cloned() else {
            return Some(Err(PeerError::Unreachable(format!("{peer} has not started").into())));
        };
        if matches!(call.request, Request::KeyValue(_)) {
            return None;
        }
        let mine = self.network.node(&self.me).view()?;
        let theirs = theirs.view()?;
        let differs = mine.version() == theirs.version() && mine.holders_hash() != theirs.holders_hash();
        differs.then(|| Err(PeerError::Refused("the member lists differ".into())))
    }

    /// Lets the node with the older membership adopt the newer one, as nodes do that call each other.
    fn exchange_memberships(&self, peer: &str) {
        let mine = self.network.node(&self.me);
        let theirs = self.network.node(peer);
        let (older, newer, name) = if mine.version() < theirs.version() {
            (&mine, &theirs, &*self.me)
        } else {
            (&theirs, &mine, peer)
        };
        if let Some(view) = newer.view().filter(|_| older.version() < newer.version()) {
            older.adopt(Arc::new(View::new(name, Arc::new(view.snapshot().clone()))));
        }
    }
}

impl Peers for NetworkPeers {
    fn timeout_extension(&self, _: &Member) -> Duration {
        *self.network.timeout_extension.lock()
    }

    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        with_deadline(call.deadline, async move {
            let (request, reply) = kinds(&call.request);
            let is_refused =
                self.network.crashed.lock().contains(&peer.name) && !self.network.is_isolated(&self.me);
            if is_refused && request == Message::KeyValue {
                return Ok(Reply {
                    version: call.version,
                    answer: PeerAnswer::KeyValue(KeyValueAnswer::NotRunning),
                });
            }
            if let Request::KeyValue(request) = &call.request {
                self.network.wire.carry(request.body.len()).await;
            }
            self.deliver(request, &peer.name).await?;
            if let Some(rejection) = self.rejection(&peer.name, &call) {
                return rejection;
            }
            if matches!(call.request, Request::Heartbeat(_) | Request::Fence(_)) {
                self.exchange_memberships(&peer.name);
            }
            let node = self.network.node(&peer.name);
            let mut answer = node.answer(Process { node: &self.me, boot: self.boot }, call, usize::MAX).await;
            if let Ok(Reply { answer: PeerAnswer::Purge(ack), .. }) = &mut answer {
                ack.boot = self.network.boot(&peer.name);
            }
            if let Ok(Reply { answer: PeerAnswer::KeyValue(KeyValueAnswer::Body(body)), .. }) = &answer {
                self.network.wire.carry(body.len()).await;
            }
            if let Some(reply) = reply {
                self.deliver(reply, &peer.name).await?;
            }
            if let Ok(Reply { answer: PeerAnswer::FetchMany(outcomes), .. }) = &mut answer {
                outcomes.truncate(self.network.max_fetch_results.load(Ordering::SeqCst));
            }
            answer
        })
    }

    /// The peer gets no getter, so it needs a source of its own.
    fn relay<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<RelayRequest>,
    ) -> BoxFuture<'a, Result<Vec<FetchOutcome>, PeerError>> {
        with_deadline(call.deadline, async move {
            self.deliver(Message::Relay, &peer.name).await?;
            let Call { group, version, deadline, request } = call;
            let fetch = Call { group, version, deadline, request: request.fetch };
            Ok((self as &dyn Peers).ask(peer, fetch).await?.answer)
        })
    }

    fn list_page<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<PageRequest>,
    ) -> BoxFuture<'a, Result<Page, PeerError>> {
        with_deadline(call.deadline, async move {
            self.deliver(Message::Keys, &peer.name).await?;
            self.exchange_memberships(&peer.name);
            handoff::list_page(&self.network.node(&peer.name), &self.me, call).await
        })
    }
}

/// The kind of a request, and of its reply if tests hold it.
fn kinds(request: &Request) -> (Message, Option<Message>) {
    match request {
        Request::Fetch(_) => (Message::Fetch, Some(Message::FetchReply)),
        Request::FetchMany(_) => (Message::FetchMany, Some(Message::FetchManyReply)),
        Request::FetchCached(_) => (Message::FetchCached, Some(Message::FetchCachedReply)),
        Request::Purge(_) | Request::ClientCopies(_) | Request::ReleaseLease(_) => (Message::Purge, None),
        Request::Store(_) => (Message::Store, None),
        Request::Peek(_) => (Message::Peek, Some(Message::PeekReply)),
        Request::PeekMany(_) => (Message::PeekMany, Some(Message::PeekManyReply)),
        Request::Heartbeat(_) => (Message::Heartbeat, None),
        Request::Fence(_) => (Message::Fence, None),
        Request::KeyValue(_) => (Message::KeyValue, Some(Message::KeyValueReply)),
    }
}

impl Cluster {
    /// Starts the process of a node, which knows no membership yet.
    pub(crate) fn start_process(&mut self, at: usize, settings: &Settings, bound: Duration) -> Arc<Groups> {
        let me = format!("n{at}");
        let boot = *self.network.boots.lock().entry(me.clone()).and_modify(|boot| *boot += 1).or_insert(1);
        let peers = NetworkPeers { network: self.network.clone(), me: me.clone(), boot };
        let groups = Arc::new(Groups::new(Arc::new(peers), Leases::new(self.network.clock(&me))));
        groups.leases().set_bounds(bound, bound);
        self.heartbeats.insert(at, tokio::spawn(heartbeats::renew_forever(groups.clone())).abort_handle());
        let has_none = settings.mode == Mode::Replicated || settings.aliases == [KEY_VALUE_ALIAS];
        let loading = if has_none { Loading::None } else { self.loading() };
        groups.configure(vec![(settings.clone(), loading)]);
        self.network.nodes.lock().insert(me, groups.clone());
        groups
    }

    /// Replaces a node's process with a new one, which has no entries and no lease.
    pub(crate) fn replace_process(&mut self, at: usize, sequence: u64, settings: &Settings) {
        self.heartbeats.remove(at).abort();
        let groups = self.start_process(at, settings, DEFAULT_BOUND);
        groups.adopt(view(&format!("n{at}"), sequence, &self.members));
        self.nodes[at] = groups;
    }
}
