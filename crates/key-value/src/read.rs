//! Gets: from this node's entries, from the key's primary, and with a hot copy of a popular key.

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{Answer, GetError, Origin, Source};
use groupcache_cluster::peer::{Call, FetchOptions, FetchOutcome, FetchRequest, PeerError};
use groupcache_cluster::stats::{Count, GetInProgress};
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::Instant;

use crate::layout::Epoch;
use crate::node::Node;
use crate::replica::active_layout::Lending;
use crate::table::{Contents, Found, LookupTime};
use crate::wire::command::{Command, Reply, Value};
use crate::wire::message::{Borrowed, Request, Response};
use crate::write::forward::{self, Failure, Retries};
use crate::write::router::{Hop, Route};

/// Larger values are fetched, because only fetches count against the memory budget for responses.
const MAX_INLINE_BYTES: usize = 4 << 10;

/// The result of one attempt to read a key from its primary.
pub(crate) enum Fetched {
    Value(Item),
    Missing,
    Failed,
}

/// What a borrower does about a value that is too large for the primary's response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LargeValue {
    Fetch,
    /// The attempt fails.
    Leave,
}

/// The fast path. On `None` nothing is counted.
#[inline(always)]
pub(crate) fn cached(
    node: &Node,
    contents: &Contents,
    key: &[u8],
    origin: Origin,
    at: LookupTime,
) -> Option<Answer> {
    let ((mut hit, metadata), source) = node.table.look_up(contents, key, origin, at)?;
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
    Some(Answer::hit(Item { entry: hit.entry(), metadata }, source, origin == Origin::Client))
}

/// The same for a single Get.
#[inline(always)]
pub(crate) fn cached_now(node: &Node, key: &[u8], origin: Origin) -> Option<Answer> {
    let contents = node.table.contents();
    cached(node, &contents, key, origin, node.table.lookup_time(&contents, origin)?)
}

/// Continues and counts a Get that has missed the fast path.
pub(crate) async fn uncached(
    node: &Node,
    key: &Key,
    origin: Origin,
    deadline: Instant,
) -> Result<Answer, GetError> {
    let counted = begin(node, key, origin);
    end(node, counted, get(node, key, origin, deadline).await)
}

/// The fast path for a Get that was counted already.
pub(crate) fn cached_again(node: &Node, key: &[u8], origin: Origin) -> Option<Answer> {
    let contents = node.table.contents();
    let at = node.table.lookup_time(&contents, origin)?;
    let ((mut hit, metadata), source) = node.table.look_up(&contents, key, origin, at)?;
    hit.source_version = None;
    Some(Answer::hit(Item { entry: hit.entry(), metadata }, source, origin == Origin::Client))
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
) -> Result<Answer, GetError> {
    let is_hit = matches!(&result, Ok(Found { item: Some(_), source }) if *source != Source::Loader);
    let end = match &result {
        Ok(Found { source: Source::Main, item: None }) => Count::Missing,
        Ok(Found { source: Source::Main, .. }) => Count::LateMainHits,
        Ok(Found { source: Source::Hot, .. }) => Count::LateHotHits,
        Ok(Found { source: Source::Loader, .. }) => Count::Loaded,
        Ok(_) => Count::Fetches,
        Err(Failure::NotReady) => Count::NotReady,
        Err(_) => Count::DeadlineExceeded,
    };
    get.end_answered(end, is_hit);
    let Found { item, source } = result.map_err(|failure| match failure {
        Failure::NotReady | Failure::Expired => GetError::NotReady,
        Failure::TimedOut | Failure::Unknown => GetError::DeadlineExceeded,
    })?;
    let mut item = item.unwrap_or_else(|| {
        node.table.counters.add(Count::NotFound);
        Entry { outcome: Outcome::NotFound, loaded: node.now(), expires: None, source_version: None }.into()
    });
    item.source_version = None;
    Ok(Answer::new(item, source, false))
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
        let changed = node.replica.changed();
        if let Some(found) = node.replica.read(key, origin) {
            return Ok(found);
        }
        match node.router.route(hash) {
            // The key's first value is being replicated, or the layout is changing.
            Route::Local(_) => return Box::pin(forwarded(node, key, Source::Main, deadline)).await,
            // The peer may have activated a pending layout already, in which this node is the primary.
            _ if origin == Origin::Peer && !node.replica.has_pending_layout() => {
                return Err(Failure::NotReady);
            }
            Route::Remote(hop) if origin == Origin::Client => {
                // Nodes with different member lists reject each other's fetches.
                if hop.placement.layout.roster.is_none() {
                    return Box::pin(forwarded(node, key, Source::Peer, deadline)).await;
                }
                let fetched = if hop.placement.me.is_some() && is_hot(node, hash) {
                    Box::pin(borrow(node, &hop, key, LargeValue::Fetch, deadline)).await
                } else {
                    fetch(node, &hop, key, deadline).await
                };
                match fetched {
                    Fetched::Value(item) => return Ok(Found { item: Some(item), source: Source::Peer }),
                    Fetched::Missing => return Ok(Found { item: None, source: Source::Peer }),
                    Fetched::Failed => node.table.counters.add(Count::FetchFailures),
                }
            }
            Route::Remote(_) | Route::None => {}
        }
        Box::pin(retries.wait(changed)).await?;
    }
}

pub(crate) fn is_hot(node: &Node, hash: u64) -> bool {
    node.table.contents().caches.hot.is_enabled() && node.recent_keys.is_hot(hash, node.now())
}

/// Reads a key with a command, which waits for the key's pending writes.
async fn forwarded(node: &Node, key: &Key, source: Source, deadline: Instant) -> Result<Found, Failure> {
    match forward::run(node, key, &Command::Get, None, deadline.into()).await? {
        Reply::Found(value) => Ok(Found { item: value.map(|value| value.into_item(node.now())), source }),
        _ => Err(Failure::NotReady),
    }
}

async fn fetch(node: &Node, hop: &Hop, key: &Key, deadline: Instant) -> Fetched {
    let group = node.table.contents().named.clone();
    let Some(version) = node.router.view().map(|view| view.version()) else { return Fetched::Failed };
    let call = Call {
        group,
        version,
        deadline,
        request: FetchRequest { key: key.clone(), options: FetchOptions::default() },
    };
    match node.peers.ask(hop.member(), call).await.map(|reply| reply.answer) {
        Ok(FetchOutcome::Found(answer)) if answer.entry.value().is_some() => {
            Fetched::Value(answer.into_item())
        }
        Ok(FetchOutcome::Found(_)) => Fetched::Missing,
        Err(PeerError::Unreachable(_) | PeerError::Refused(_)) => {
            node.local.request_poll();
            Fetched::Failed
        }
        Ok(_) | Err(PeerError::DeadlineExceeded) => Fetched::Failed,
    }
}

/// Reads a key, and keeps a hot copy if the primary lends it (O3).
pub(crate) async fn borrow(
    node: &Node,
    hop: &Hop,
    key: &Key,
    large: LargeValue,
    deadline: Instant,
) -> Fetched {
    let epoch = hop.placement.layout.epoch;
    let asked = node.now();
    let invalidations = node.in_layout(epoch).invalidations(key);
    let time = node.timeout().min(deadline.saturating_duration_since(Instant::now()));
    let response = node.ask(hop.member(), &Request::Borrow(epoch, key.clone()), time).await;
    let Ok(Response::Borrowed { value, is_lent }) = response else {
        return fetch(node, hop, key, deadline).await;
    };
    let fetched = match value {
        // The TTL counts from the request, so that the copy does not outlive the entry.
        Borrowed::Value(value) => Fetched::Value(value.into_item(asked)),
        Borrowed::Missing => Fetched::Missing,
        Borrowed::TooLarge if large == LargeValue::Leave => Fetched::Failed,
        Borrowed::TooLarge => fetch(node, hop, key, deadline).await,
    };
    if is_lent && let Fetched::Value(item) = &fetched {
        node.in_layout(epoch).keep_copy(key, item.clone(), invalidations);
    }
    fetched
}

/// Answers [`Request::Borrow`].
pub(crate) fn lend(node: &Node, borrower: &str, epoch: Epoch, key: &Key) -> Response {
    let lending = node.in_layout(epoch).lend(key, borrower);
    let is_lent = matches!(lending, Lending::Lent(_));
    let value = match lending {
        Lending::Lent(item) | Lending::NotLent(item) => {
            if item.value_bytes() < MAX_INLINE_BYTES {
                Borrowed::Value(Value::of(&item, node.now()))
            } else {
                Borrowed::TooLarge
            }
        }
        Lending::Missing => Borrowed::Missing,
        Lending::Rejected => return Response::No,
    };
    let counters = &node.table.counters;
    match value {
        Borrowed::Value(_) => counters.add(Count::PeerMainHits),
        Borrowed::Missing => {
            begin(node, key, Origin::Peer).end_with(Count::Missing);
            counters.add(Count::NotFound);
        }
        // It counts when it is fetched.
        Borrowed::TooLarge => {}
    }
    Response::Borrowed { value, is_lent }
}
