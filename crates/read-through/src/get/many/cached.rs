//! Fetches the keys of a GetMany that other nodes have cached, in one call to each.
//!
//! These keys need no flights: the peer answers at once, so there is no wait to share, and it loads nothing, so there
//! is no load to coalesce. Each answer is read after its Get has begun, under the peer's lease (P1). A copy is kept by
//! the same rules as after a flight.

use futures::StreamExt;
use groupcache_cluster::answer::{Answer, Origin};
use groupcache_cluster::concurrent::Concurrent;
use groupcache_cluster::peer::{FetchCachedRequest, PeerError};
use groupcache_memory::working_memory::Purpose;
use groupcache_ring::Member;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::time_before_load;
use crate::get::Gets;
use crate::get::fetch::context::{FetchContext, Step};
use crate::get::many::results::BatchResults;
use crate::get::miss::{Coverage, KeyRequest, key_request};
use crate::recorder::count_for_answer;
use crate::state::GroupState;

/// The average size of the values that a call reserves memory for. Beside larger ones, a flight costs little.
const VALUE_BYTES: usize = 4 << 10;

/// A key that a peer is asked for.
struct AskedKey {
    /// Its index among the missing keys.
    index: usize,
    hash: u64,
    /// Set if the answer may be kept, or must displace an entry. Boxed, because that is the exception.
    copy: Option<Box<WantedCopy>>,
}

struct WantedCopy {
    request: KeyRequest,
    coverage: Coverage,
}

/// The keys for one peer.
struct PeerCall<'a> {
    peer: &'a Member,
    asked: Vec<AskedKey>,
    request: FetchCachedRequest,
}

/// Answers the missing keys of a client that their owners or zone replicas have cached. After a failure, they stay
/// unanswered.
pub(super) async fn fetch_from_peers(gets: &Gets, batch: &mut BatchResults<'_>, deadline: Instant) {
    let cache = &gets.cache;
    if batch.missing.is_empty() || cache.leases.is_standalone() || deadline <= Instant::now() {
        return;
    }
    let Some(_held) = cache.memory.working.try_charge(Purpose::Call, batch.bytes()) else { return };
    let now = cache.leases.clock().now();
    // The generations are read before the view: see `load_conditions`.
    let asked = asked_keys(gets, batch, now);
    let state = cache.state.load_full();
    // Without a lease, this node cannot see which entries an answer must displace.
    let Some(view) = state.view.clone().filter(|_| state.serves(now)) else { return };
    let context = FetchContext::new(&state, view, true);
    let deadline = Instant::now() + time_before_load(deadline);
    let mut replies = Concurrent::default();
    for PeerCall { peer, asked, request } in calls_by_peer(gets, batch, asked, &state, &context, now) {
        let reply = cache.peers.ask(peer, cache.call_to_peer(context.view.version(), deadline, request));
        replies.push(async move { (peer, asked, reply.await) });
    }
    drop(state);
    while let Some((peer, asked, reply)) = replies.next().await {
        match reply {
            Ok(reply) => accept(gets, batch, peer, &asked, reply.answer, &context),
            Err(PeerError::Unreachable(_)) => batch.unreachable.push((peer.name.clone(), Instant::now())),
            Err(PeerError::Refused(_) | PeerError::DeadlineExceeded) => {}
        }
    }
}

/// The keys without a result. Those whose answer may change this node's cache get the state of their purges.
fn asked_keys(gets: &Gets, batch: &BatchResults<'_>, now: Instant) -> Vec<AskedKey> {
    let is_replicated = gets.cache.state.load().settings.is_replicated();
    let mut asked = Vec::with_capacity(batch.missing.len());
    for (index, missing) in batch.unanswered() {
        let hash = gets.cache.hasher.hash_one(&missing.key);
        let mut copy = None;
        if missing.has_entry || is_replicated || gets.fetches.recent_requests.is_noted(hash, now) {
            let request = key_request(&gets.cache, missing.key.clone(), now);
            copy = Some(Box::new(WantedCopy { request, coverage: Coverage::None }));
        }
        asked.push(AskedKey { index, hash, copy });
    }
    asked
}

/// Sorts the keys by the peer that has them cached, if any node does.
fn calls_by_peer<'a>(
    gets: &Gets,
    batch: &BatchResults<'_>,
    asked: Vec<AskedKey>,
    state: &GroupState,
    context: &'a FetchContext,
    now: Instant,
) -> Vec<PeerCall<'a>> {
    let expected_keys = 2 * asked.len().div_ceil(context.view.snapshot().members().len().max(1));
    let mut calls = Vec::<PeerCall<'a>>::new();
    for mut asked in asked {
        let key = &batch.missing[asked.index].key;
        let Some(peer) = peer_for(key, state, context) else { continue };
        let known = calls.iter().position(|call| std::ptr::eq(call.peer, peer));
        let at = known.unwrap_or(calls.len());
        if known.is_none() {
            let keys = Vec::with_capacity(expected_keys);
            let request = FetchCachedRequest { keys, marked: Vec::new(), max_bytes: 0 };
            calls.push(PeerCall { peer, asked: Vec::with_capacity(expected_keys), request });
        }
        let call = &mut calls[at];
        if let Some(copy) = &mut asked.copy {
            let is_hot = gets.fetches.recent_requests.is_noted(asked.hash, now);
            copy.coverage =
                gets.fetches.coverage(&copy.request, state, is_hot && context.can_grant(peer, key), now);
            if matches!(copy.coverage, Coverage::Grant(_)) {
                call.request.marked.push(key.clone());
            }
        }
        call.request.keys.push(key.clone());
        call.request.max_bytes += VALUE_BYTES;
        call.asked.push(asked);
    }
    calls
}

/// The peer that a fetch of the key would ask first. `None` for the keys that this node keeps for its peers, who may
/// join their flights; and for those of Go processes, which would load them.
fn peer_for<'a>(key: &Key, state: &GroupState, context: &'a FetchContext) -> Option<&'a Member> {
    let owner = context.peer(key, Step::Owner)?;
    if owner.is_go_process() || state.is_zone_replica(key) {
        return None;
    }
    let replica = if context.asks_zone_replica { context.peer(key, Step::ZoneReplica) } else { None };
    Some(replica.unwrap_or(owner))
}

/// Gives a peer's answers to their keys. A key without one does not count as requested yet: its flight will count it,
/// and a second request would make it hot.
fn accept(
    gets: &Gets,
    batch: &mut BatchResults<'_>,
    peer: &Member,
    asked: &[AskedKey],
    answers: Vec<Option<Answer>>,
    context: &FetchContext,
) {
    let now = gets.cache.leases.clock().now();
    let answered = asked.iter().zip(&answers);
    let sizes =
        answered.filter_map(|(key, answer)| Some((batch.missing[key.index].at, answer.as_ref()?.bytes())));
    batch.sizes.add_values(sizes);
    for (key, answer) in asked.iter().zip(answers) {
        let Some(answer) = answer else { continue };
        gets.fetches.recent_requests.note(key.hash, now);
        gets.cache.recorder.note_hit(
            key.hash as usize,
            batch.missing[key.index].key.as_bytes(),
            Origin::Client,
        );
        let mut answer = gets.fetches.receive(peer, answer, context, now);
        if let Some(copy) = &key.copy {
            answer = gets.fetches.update_copy(&copy.request, copy.coverage, answer, context, now);
        }
        let end = count_for_answer(&answer);
        batch.answer(key.index, Ok(answer), end);
    }
}
