//! Reads the length and the TTL of a value, which stays at its primary.

use groupcache_cluster::answer::{Answer, GetError, Origin};
use groupcache_cluster::stats::Count;
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::node::Node;
use crate::read::{self, Fetched, LargeValue};
use crate::results::Summary;
use crate::wire::message::{Request, Response};
use crate::write::router::Route;

/// Counts as a Get, and is as consistent as one. Returns `None` for a missing key.
pub(crate) async fn get(
    node: &Node,
    key: &Key,
    origin: Origin,
    deadline: Instant,
) -> Result<Option<Summary>, GetError> {
    if let Some(served) = cached(node, key, origin) {
        return Ok(Summary::of(&served.entry, node.now()));
    }
    let get = read::begin(node, key, origin);
    if origin == Origin::Client
        && let Ok(summary) = Box::pin(ask_primary(node, key, deadline)).await
    {
        get.end_answered(Count::Fetches, summary.is_some());
        node.table.counters.add_many(Count::NotFound, summary.is_none().into());
        return Ok(summary);
    }
    let served = read::end(node, get, Box::pin(read::get(node, key, origin, deadline)).await)?;
    Ok(Summary::of(&served.entry, node.now()))
}

fn cached(node: &Node, key: &Key, origin: Origin) -> Option<Answer> {
    let contents = node.table.contents();
    read::cached(node, &contents, key.as_bytes(), origin, node.table.lookup_time(&contents, origin)?)
}

/// The key is read as usual: this node can answer itself, or the primary has not.
struct NeedsGet;

async fn ask_primary(node: &Node, key: &Key, deadline: Instant) -> Result<Option<Summary>, NeedsGet> {
    let hash = xxh64(key.as_bytes());
    let Route::Remote(hop) = node.router.route(hash) else { return Err(NeedsGet) };
    if hop.placement.reads_all {
        return Err(NeedsGet);
    }
    node.recent_keys.note(hash, node.now());
    if hop.placement.me.is_some() && read::is_hot(node, hash) {
        match read::borrow(node, &hop, key, LargeValue::Leave, deadline).await {
            Fetched::Value(item) => return Ok(Summary::of(&item, node.now())),
            Fetched::Missing => return Ok(None),
            Fetched::Failed => {}
        }
    }
    let time = node.timeout().min(deadline.saturating_duration_since(Instant::now()));
    match node.ask(hop.member(), &Request::Summarize(key.clone()), time).await {
        Ok(Response::Summary(summary)) => Ok(summary),
        Ok(_) | Err(_) => Err(NeedsGet),
    }
}
