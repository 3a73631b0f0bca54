//! A Get that must not load: it looks into this node's caches, and then peeks at the key's owner.
//!
//! It counts like any other Get: at the node that the client has called, and at the owner if that is asked.

use std::time::Duration;

use groupcache_cluster::answer::{Answer, GetError, GetFailure, Origin, Source};
use groupcache_cluster::peer::PeekRequest;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::Place;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::recorder::{count_for_answer, count_for_result};

/// The longest wait for one owner: enough to transfer the largest value.
const MAX_OWNER_TIME: Duration = Duration::from_secs(2);

/// Who has answered, and with what.
enum Found {
    Here(Option<Answer>),
    AtPeer(Option<Answer>),
}

/// Gets a key only if it is cached and fresh, on this node or on its owner.
pub(crate) async fn serve(
    cache: &LocalCache,
    key: &Key,
    deadline: Instant,
) -> Result<Option<Answer>, GetFailure> {
    cache.wait_for_new_leases(key, Origin::Client, deadline).await;
    if let Some(answer) = cache.cached(key.as_bytes(), Origin::Client) {
        return Ok(Some(answer));
    }
    let get = cache.recorder.begin_get(key, Origin::Client);
    let (result, end) = match find(cache, PeekRequest { key: key.clone(), is_read: true }, deadline).await {
        Ok(Found::Here(None)) => {
            cache.predictor.note_miss(key, &cache.state.load());
            get.end_unanswered(Count::Missing);
            return Ok(None);
        }
        Ok(Found::Here(Some(answer))) => {
            let end = count_for_answer(&answer);
            (Ok(answer), end)
        }
        Ok(Found::AtPeer(answer)) => {
            cache.count(Count::FetchesAnswered);
            let Some(answer) = answer else {
                get.end_with(Count::Fetches);
                return Ok(None);
            };
            (Ok(answer), Count::Fetches)
        }
        Err(error) => {
            let result = Err(error);
            let end = count_for_result(&result);
            (result, end)
        }
    };
    cache.recorder.count_result(get, &result, end);
    result.map(Some)
}

/// The same for a call that is no read of the application. It is neither counted nor a use of the entry.
pub(crate) async fn serve_uncounted(
    cache: &LocalCache,
    key: Key,
    deadline: Instant,
) -> Result<Option<Answer>, GetFailure> {
    cache.wait_for_new_leases(&key, Origin::Client, deadline).await;
    let (Found::Here(answer) | Found::AtPeer(answer)) =
        find(cache, PeekRequest { key, is_read: false }, deadline).await?;
    Ok(answer)
}

/// Answers and counts the peek that [`serve`] has sent from another node.
pub(crate) fn serve_peer(cache: &LocalCache, key: &Key) -> Option<Item> {
    if let Some(answer) = cache.cached(key.as_bytes(), Origin::Peer) {
        return Some(answer.into_item());
    }
    let get = cache.recorder.begin_get(key, Origin::Peer);
    let answer = fresh_answer(cache, key, Origin::Peer);
    if answer.is_some() {
        get.end_with(Count::LateMainHits);
    } else {
        // The other node has its answer, so the miss counts here.
        cache.count(Count::Unanswered);
        cache.predictor.note_miss(key, &cache.state.load());
        get.end_with(Count::Missing);
    }
    answer.map(Answer::into_item)
}

/// Unlike the fast path, this also finds an entry that is due for a refresh.
fn fresh_answer(cache: &LocalCache, key: &Key, origin: Origin) -> Option<Answer> {
    cache.state.load().fresh_answer(key.as_bytes(), origin, cache.leases.clock().now())
}

async fn find(cache: &LocalCache, request: PeekRequest, deadline: Instant) -> Result<Found, GetFailure> {
    if let Some(answer) = fresh_answer(cache, &request.key, Origin::Client) {
        return Ok(Found::Here(Some(answer)));
    }
    let view = cache.view().ok_or(GetError::NotReady)?;
    let owners = view.failover_order(request.key.as_bytes());
    for place in owners {
        let Place::Peer(owner) = place else { break };
        // Peeks have no keepalives, so half of the time is left for the second owner and the answer.
        let start = Instant::now();
        let limit = start + (deadline.saturating_duration_since(start) / 2).min(MAX_OWNER_TIME);
        let call = cache.call_to_peer(view.version(), limit, request.clone());
        if let Ok(reply) = cache.peers.ask(owner, call).await {
            return Ok(Found::AtPeer(reply.answer.map(|item| Answer::new(item, Source::Peer, false))));
        }
    }
    if Instant::now() < deadline { Ok(Found::Here(None)) } else { Err(GetError::DeadlineExceeded.into()) }
}
