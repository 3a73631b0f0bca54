//! Gets: from this node's entries, from the key's primary, and with a hot copy of a popular key.

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{GetError, Origin, Served, Source};
use groupcache_cluster::hit::FromHit;
use groupcache_cluster::peer::{Call, FetchOutcome, FetchRequest, PeerError};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::{Count, GetInProgress};
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::layout::Epoch;
use crate::node::Node;
use crate::replica::Replica;
use crate::table::{Contents, LookupTime};
use crate::wire::command::{Command, Reply, Value};
use crate::wire::message::{Borrowed, Request, Response};
use crate::write::forward::{self, Failure, Retries};
use crate::write::router::{Hop, Route};

/// Larger values are fetched, because only fetches count against the memory budget for responses.
const MAX_INLINE_BYTES: usize = 4 << 10;

/// A value or its absence, and where it was found.
pub(crate) type Found = (Option<Item>, Source);

/// The fast path. On `None` nothing is counted.
#[inline(always)]
pub(crate) fn cached<A: FromHit>(
    node: &Node,
    contents: &Contents,
    key: &[u8],
    origin: Origin,
    at: LookupTime,
) -> Option<A> {
    let ((mut hit, extra), source) = node.table.look_up::<A>(contents, key, origin, at)?;
    hit.source_version = None;
    node.table.counters.add(match (source, origin) {
        (Source::Hot, _) => Count::HotHits,
        (_, Origin::Peer) => Count::PeerMainHits,
        (_, Origin::Client) => Count::MainHits,
    });
    if origin == Origin::Client && node.activity.samples_hit(hit.entry_number()) {
        note_sampled_hit(node, key);
    }
    // Built last, so that the compiler constructs the entry in place of the return value.
    Some(A::from_hit(hit.entry(), source, origin == Origin::Client, extra))
}

#[cold]
#[inline(never)]
fn note_sampled_hit(node: &Node, key: &[u8]) {
    node.activity.note_sampled_hit(key, node.now());
}

/// Starts counting a Get that has missed the fast path. A peer's Get is recorded by the node that the client called.
pub(crate) fn begin<'a>(node: &'a Node, key: &Key, origin: Origin) -> GetInProgress<'a> {
    if origin == Origin::Peer {
        return GetInProgress::new(&node.table.counters, Count::PeerMisses);
    }
    node.activity.note(Event::Get, key.as_bytes(), node.now());
    GetInProgress::new(&node.table.counters, Count::Misses)
}

/// Counts how a Get has ended, and builds its result.
pub(crate) fn end(
    node: &Node,
    get: GetInProgress<'_>,
    result: Result<Found, Failure>,
) -> Result<Served, GetError> {
    get.end_with(match &result {
        Ok((_, Source::Main)) => Count::LateMainHits,
        Ok((_, Source::Hot)) => Count::LateHotHits,
        Ok((_, Source::Loader)) => Count::Loaded,
        Ok(_) => Count::Fetches,
        Err(Failure::NotReady) => Count::NotReady,
        Err(_) => Count::DeadlineExceeded,
    });
    let (item, source) = result.map_err(|failure| match failure {
        Failure::NotReady => GetError::NotReady,
        Failure::TimedOut | Failure::Unknown => GetError::DeadlineExceeded,
    })?;
    let mut item = item.unwrap_or_else(|| {
        node.table.counters.add(Count::NotFound);
        Entry { outcome: Outcome::NotFound, loaded: node.now(), expires: None, source_version: None }.into()
    });
    item.source_version = None;
    Ok(Served::new(item, source, false))
}

/// Reads a key that is no hit of the fast path. A peer's Get is never forwarded.
pub(crate) async fn get(node: &Node, key: &Key, origin: Origin, deadline: Instant) -> Result<Found, Failure> {
    if deadline <= Instant::now() {
        return Err(Failure::TimedOut);
    }
    let hash = xxh64(key.as_bytes());
    let mut retries = Retries::new(node, deadline);
    node.recent_keys.note(hash, node.now());
    loop {
        let changed = node.changed.notified();
        if let Some(found) = local(node, &node.replica.lock(), key, origin) {
            return Ok(found);
        }
        match node.router.route(hash) {
            // The key's first value is being replicated, or the layout is changing.
            Route::Local(_) => return Box::pin(forwarded(node, key, Source::Main, deadline)).await,
            _ if origin == Origin::Peer && node.replica.lock().agreement.pending.is_none() => {
                return Err(Failure::NotReady);
            }
            Route::Remote(hop) if origin == Origin::Client => {
                // Nodes with different member lists reject each other's fetches.
                if hop.placement.layout.roster.is_none() {
                    return Box::pin(forwarded(node, key, Source::Peer, deadline)).await;
                }
                let item = match hop.placement.me.is_some() && is_hot(node, hash) {
                    true => Box::pin(borrow(node, &hop, key, deadline)).await,
                    false => fetch(node, &hop, key, deadline).await,
                };
                if let Some(item) = item {
                    return Ok((item, Source::Peer));
                }
                node.table.counters.add(Count::FetchFailures);
            }
            Route::Remote(_) | Route::None => {}
        }
        Box::pin(retries.wait(changed)).await?;
    }
}

fn is_hot(node: &Node, hash: u64) -> bool {
    node.table.contents().caches.hot.is_some() && node.recent_keys.is_hot(hash, node.now())
}

/// Answers from this node's entries, if it may.
fn local(node: &Node, replica: &Replica, key: &Key, origin: Origin) -> Option<Found> {
    let contents = node.table.contents();
    let at = node.table.lookup_time(&contents, origin)?;
    if let Some(((hit, metadata), source)) =
        node.table.look_up::<Served>(&contents, key.as_bytes(), origin, at)
    {
        return Some((Some(Item { entry: hit.entry(), metadata }), source));
    }
    // The pending write may have been committed by a primary that has failed (O6).
    let is_pending = replica.log.as_ref().is_none_or(|log| log.is_pending(key));
    (contents.answers(key.as_bytes()) && !is_pending).then_some((None, Source::Main))
}

async fn forwarded(node: &Node, key: &Key, source: Source, deadline: Instant) -> Result<Found, Failure> {
    match forward::run(node, key, &Command::Get, None, deadline).await? {
        Reply::Found(value) => Ok((value.map(|value| value.into_item(node.now())), source)),
        _ => Err(Failure::NotReady),
    }
}

async fn fetch(node: &Node, hop: &Hop, key: &Key, deadline: Instant) -> Option<Option<Item>> {
    let group = node.table.contents().named.clone();
    let version = node.router.view()?.version();
    let call = Call { group, version, deadline, request: FetchRequest { key: key.clone() } };
    match timeout_at(deadline, node.peers.ask(hop.member(), call)).await.ok()?.map(|reply| reply.answer) {
        Ok(FetchOutcome::Found(answer)) => {
            Some(Some(answer.into_item()).filter(|item| item.value().is_some()))
        }
        Err(PeerError::Unreachable(_) | PeerError::Refused(_)) => {
            node.survey_wanted.notify_one();
            None
        }
        Ok(_) | Err(PeerError::DeadlineExceeded) => None,
    }
}

/// Reads a key, and keeps a hot copy if the primary lends it and no invalidation has overtaken the value (O3).
async fn borrow(node: &Node, hop: &Hop, key: &Key, deadline: Instant) -> Option<Option<Item>> {
    let epoch = hop.placement.layout.epoch;
    let asked = node.now();
    let invalidations = node.replica.lock().inboxes.invalidations(key);
    let time = node.timeout().min(deadline.saturating_duration_since(Instant::now()));
    let response = node.ask(hop.member(), &Request::Borrow(epoch, key.clone()), time).await;
    let (item, is_lent) = match response {
        Ok(Response::Borrowed { value: Borrowed::Value(value), is_lent }) => {
            (value.into_item(asked), is_lent)
        }
        Ok(Response::Borrowed { value: Borrowed::Missing, .. }) => return Some(None),
        Ok(Response::Borrowed { is_lent, .. }) => match fetch(node, hop, key, deadline).await? {
            Some(item) => (item, is_lent),
            None => return Some(None),
        },
        _ => return fetch(node, hop, key, deadline).await,
    };
    let mut replica = node.replica.lock();
    let is_current = replica.inboxes.invalidations(key) == invalidations || is_off(Rule::OvertakenCopies);
    if is_lent && is_current && replica.log_in(epoch).is_some() {
        node.table.write_copy(key, Some(item.clone()), node.now());
    }
    Some(Some(item))
}

/// Answers [`Request::Borrow`].
pub(crate) fn lend(node: &Node, borrower: &str, epoch: Epoch, key: &Key) -> Option<Response> {
    let mut replica = node.lock_in(epoch);
    let (item, _) = local(node, &replica, key, Origin::Peer)?;
    let log = replica.log_in(epoch)?;
    let now = node.now();
    let borrower = log.placement.layout.index_of(borrower);
    let is_lent = item.is_some() && borrower.is_some_and(|borrower| log.lend(key, borrower, now));
    let value = match item {
        Some(item) if item.value_bytes() >= MAX_INLINE_BYTES => Borrowed::Withheld,
        Some(item) => Borrowed::Value(Value::of(&item, now)),
        None => Borrowed::Missing,
    };
    node.table.counters.add_many(Count::PeerMainHits, u64::from(value != Borrowed::Withheld));
    Some(Response::Borrowed { value, is_lent })
}
