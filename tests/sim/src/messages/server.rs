//! Handles calls from peers, following the same steps as the real cluster port.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::{self, Call, FetchOutcome, FetchRequest, PeerAnswer, PeerError};
use groupcache_group::handoff;
use groupcache_ring::Version;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep_until};

use crate::messages::delivery::{Body, Reply, Request, Sent};
use crate::messages::node::Node;
use crate::messages::outgoing::Forwarding;
use crate::messages::peer_get::PeerGet;
use crate::network::PushAck;
use crate::shared::name;

/// A pending fetch sends its first keepalive after the first interval, and further ones at the second.
const FIRST_KEEPALIVE: Duration = Duration::from_millis(50);
const NEXT_KEEPALIVE: Duration = Duration::from_secs(1);

/// How late the timers of a running process fire at most.
const TIMER_PRECISION: Duration = Duration::from_millis(2);

/// The timeout for fetching the newer membership of a caller.
const CATCH_UP: Duration = Duration::from_millis(500);

/// Starts a task that answers a call. `caller` is a slot and a boot id.
pub fn handle_call(node: &Arc<Node>, caller: (usize, u64), call: u64, version: Version, request: Request) {
    node.shared.note("is asked", node.me, call, caller.0 as u64);
    let fetch = matches!(&request, Request::Peer(sent, _) if fetched_key(&sent.content).is_some());
    let task = tokio::spawn(answer(node.clone(), caller, call, version, request));
    if fetch {
        let mut serving = node.serving.lock();
        serving.retain(|_, task| !task.is_finished());
        serving.insert(call, task.abort_handle());
    }
}

/// Cancels the task of a fetch, because the caller no longer waits.
pub fn cancel_call(node: &Node, call: u64) {
    if let Some(task) = node.serving.lock().remove(&call) {
        task.abort();
    }
}

async fn answer(
    node: Arc<Node>,
    (caller, boot): (usize, u64),
    call: u64,
    version: Version,
    request: Request,
) {
    node.note_version(caller, version);
    let send = |reply| {
        node.delivery.lock().send(call, node.me, caller, Body::Reply(reply));
    };
    let caller_name = name(caller);
    let asker = peer::Process { node: &caller_name, boot };
    let reply = match request {
        Request::Peer(sent, left) => {
            let call = sent.received(node.clock.now(), |call| call.request.entries_mut());
            let call = Call { deadline: Instant::now() + left, ..call };
            if node.groups.should_catch_up(&call) {
                node.catch_up(caller, version, Instant::now() + CATCH_UP).await;
            }
            let key = fetched_key(&call);
            let forwarding = Forwarding::of(&call);
            let answer = node.groups.answer(asker, call, usize::MAX);
            let mut content = match key {
                Some(key) => fetch(&node, &key, forwarding, Box::pin(answer), || send(Reply::Pending)).await,
                None => answer.await,
            };
            if let Ok(peer::Reply { answer: PeerAnswer::Purge(ack), .. }) = &mut content {
                ack.boot = node.delivery.lock().process(node.me);
            }
            Reply::Peer(Sent { content, at: node.clock.now() })
        }
        Request::Page(group, request) => {
            let deadline = Instant::now() + CATCH_UP;
            if version > node.version() {
                node.catch_up(caller, version, deadline).await;
            }
            let call = Call { group, version, deadline, request };
            Reply::Page(handoff::list_page(&node.groups, &caller_name, call).await)
        }
        Request::Announce { released } => {
            // A node believes only the process that listens at the member's address.
            let listens = node.delivery.lock().process(caller) == boot;
            match (listens, released) {
                (true, true) => node.groups.leases().note_released(asker),
                (true, false) => node.groups.leases().note_alive(asker),
                (false, _) => {}
            }
            Reply::Announced
        }
        Request::Pull => Reply::Snapshot(node.groups.view().map(|view| Arc::new(view.snapshot().clone()))),
        Request::Push(snapshot) => {
            node.adopt(&snapshot);
            Reply::Pushed(PushAck { uid: node.pod.uid.clone(), version: node.version() })
        }
    };
    send(reply);
}

/// The key, if the call fetches one.
fn fetched_key(call: &Call) -> Option<Key> {
    if let peer::Request::Fetch(FetchRequest { key, .. }) = &call.request { Some(key.clone()) } else { None }
}

/// Waits for the answer to a fetch, and sends keepalives meanwhile.
async fn fetch(
    node: &Node,
    key: &Key,
    forwarding: Forwarding,
    mut answer: impl Future<Output = Result<peer::Reply, PeerError>> + Unpin,
    send_pending: impl Fn(),
) -> Result<peer::Reply, PeerError> {
    let mut get = PeerGet::begin(node, key, forwarding);
    // In a key-value group a node asks other nodes instead of loading, and they answer immediately.
    let has_loader = !node.shared.plan.is_key_value;
    let mut next_keepalive = Instant::now() + FIRST_KEEPALIVE;
    loop {
        tokio::select! {
            biased;
            answer = &mut answer => {
                if let Ok(peer::Reply { answer: PeerAnswer::Fetch(FetchOutcome::Found(found)), .. }) = &answer
                    && has_loader
                {
                    get.check_source(found.source);
                }
                return answer;
            }
            () = sleep_until(next_keepalive) => {
                send_pending();
                // A process that was frozen until now has had no chance to start its load.
                let was_frozen = next_keepalive.elapsed() > TIMER_PRECISION;
                next_keepalive = Instant::now() + NEXT_KEEPALIVE;
                if has_loader && !was_frozen {
                    get.check_progress();
                }
            }
        }
    }
}
