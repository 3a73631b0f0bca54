//! Lists and counts the keys of a group.

use std::collections::BinaryHeap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::simulation::uses_blocking_threads;
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{KeyScan, ListedKey};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::layout::Epoch;
use crate::layout::placement::sample_replicas;
use crate::layout::poll;
use crate::node::Node;
use crate::wire::message::{KeyPage, KeyRange, Request, Response};
use crate::write::forward::Retries;

/// How long listing a page may take. It visits all entries, and may have to wait for a failover.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The fewest and the most keys that another node is asked for.
const MIN_PAGE: usize = 1024;
const MAX_PAGE: usize = 16_384;

/// The most bytes of keys in a page.
const MAX_PAGE_BYTES: usize = 1 << 20;

/// Keys with their hashes, in the order of the hashes.
pub(crate) type Listed = Vec<(u64, Key)>;

/// The number of entries in the group. Those that are being moved may count twice.
pub(crate) async fn count(node: &Node) -> u64 {
    let contents = node.table.contents().clone();
    let routes = node.router.routes();
    let (Some(view), Some(placement)) =
        (&routes.view, routes.placement.as_ref().filter(|placement| !placement.reads_all))
    else {
        return contents.caches.main.entries();
    };
    let cluster = poll::collect(node, view.clone()).await;
    let counts: Vec<u64> = placement.layout.holders().filter_map(|name| cluster.entries_at(name)).collect();
    if let Some(copies) = placement.copies().filter(|_| placement.layout.is_short_of_memory()) {
        // Some keys have fewer copies, so this is an estimate.
        let sample = sample_replicas(&placement.layout.current, copies);
        let keys = sample.len() as u64;
        let replicas: u64 = sample.map(|replicas| replicas.len() as u64).sum();
        return (counts.iter().sum::<u64>() * keys).div_ceil(replicas.max(1));
    }
    let copies = if contents.settings.is_replicated() { counts.len() } else { contents.settings.copies };
    counts.iter().sum::<u64>().div_ceil(copies.min(counts.len()).max(1) as u64)
}

/// One step of a scan of this node's entries, with backups and hot copies; `None` if it may not serve them.
pub(crate) fn step(node: &Node, scan: KeyScan<'_>) -> Option<(Vec<ListedKey>, Option<u64>)> {
    let contents = node.table.contents();
    node.table.lookup_time(&contents, Origin::Client)?;
    Some(scan.step(&contents.caches, node.table.recency.tick(), |entry, is_hot| {
        let stamp = entry.source_version();
        if is_hot { contents.is_valid_copy(stamp) } else { contents.is_valid(entry.key_bytes(), stamp) }
    }))
}

/// The first `limit` wanted keys from the hash `from` on. Each starts with one of `prefixes`.
pub(crate) async fn keys(
    node: &Node,
    KeyRange { mut from, limit, prefixes }: KeyRange,
    is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
) -> Option<Listed> {
    let contents = node.table.contents().clone();
    if contents.placement.as_ref().is_some_and(|placement| placement.reads_all)
        && node.table.lookup_time(&contents, Origin::Client).is_some()
    {
        return own_keys(node, None, from, limit, is_wanted).await;
    }
    let mut listed = Vec::new();
    let mut page_size = limit.max(MIN_PAGE);
    loop {
        let pages = pages(node, &KeyRange { from, limit: page_size, prefixes: prefixes.clone() }).await?;
        // Beyond the end of a page that continues, keys of that node would be left out.
        let ends = pages.iter().filter(|page| page.has_more).filter_map(|page| page.keys.last());
        let end = ends.map(|last| xxh64(last.as_bytes())).min().unwrap_or(u64::MAX);
        let all = pages.into_iter().flat_map(|page| page.keys).map(|key| (xxh64(key.as_bytes()), key));
        let mut found: Listed = all.filter(|(hash, key)| *hash <= end && is_wanted(key.as_bytes())).collect();
        found.sort_unstable();
        listed.extend(found.into_iter().take(limit - listed.len()));
        if listed.len() == limit || end == u64::MAX || end < from {
            return Some(listed);
        }
        from = end + 1;
        page_size = page_size.saturating_mul(4);
    }
}

/// One page from each node that answers reads, all under the same layout.
async fn pages(node: &Node, range: &KeyRange) -> Option<Vec<KeyPage>> {
    let mut retries = Retries::new(node, Instant::now() + LIST_TIMEOUT);
    loop {
        let changed = node.replica.changed();
        let routes = node.router.routes();
        if let Some(placement) = &routes.placement {
            let layout = &placement.layout;
            let is_replicated = node.table.contents().settings.is_replicated();
            let holders = layout.holders().take(if is_replicated { 1 } else { usize::MAX });
            let request = Request::List(layout.epoch, range.clone());
            let page = async |at: usize| match &routes.members[at] {
                _ if Some(at) == placement.me => page(node, layout.epoch, range.clone()).await,
                member if routes.unreachable.contains(&member.name) => None,
                member => match node.ask(member, &request, LIST_TIMEOUT).await {
                    Ok(Response::Listed(page)) => Some(page),
                    _ => None,
                },
            };
            let holders: Vec<usize> = holders.filter_map(|name| layout.index_of(name)).collect();
            if let Some(pages) = join_all(holders.into_iter().map(page)).await.into_iter().collect() {
                return Some(pages);
            }
        }
        retries.wait(changed).await.ok()?;
    }
}

/// Answers [`Request::List`].
pub(crate) async fn page(node: &Node, epoch: Epoch, range: KeyRange) -> Option<KeyPage> {
    let KeyRange { from, limit, prefixes } = range;
    let is_wanted = move |key: &[u8]| prefixes.iter().any(|prefix: &Bytes| key.starts_with(prefix));
    let limit = limit.clamp(1, MAX_PAGE);
    let listed = own_keys(node, Some(epoch), from, limit, is_wanted).await?;
    let found = listed.len();
    let mut bytes = 0;
    let fits = |key: &Key| {
        bytes += key.as_bytes().len();
        bytes <= MAX_PAGE_BYTES
    };
    let keys: Vec<Key> = listed.into_iter().map(|(_, key)| key).take_while(fits).collect();
    Some(KeyPage { has_more: found == limit || keys.len() < found, keys })
}

/// The keys whose reads this node answers. `epoch`: the layout that a peer expects.
async fn own_keys(
    node: &Node,
    epoch: Option<Epoch>,
    from: u64,
    limit: usize,
    is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
) -> Option<Listed> {
    let _permit = node.listing.acquire().await.ok()?;
    let contents = node.table.contents().clone();
    let now = node.now();
    let placement = contents.placement.clone()?;
    if epoch.is_some_and(|epoch| epoch != placement.layout.epoch) {
        return None;
    }
    if epoch.is_some() {
        node.table.lookup_time(&contents, Origin::Peer)?;
    }
    let list = move || {
        // The last key is on top, and is replaced first.
        let mut first: BinaryHeap<(u64, Key)> = BinaryHeap::new();
        contents.caches.main.for_each(&mut |entry| {
            let key = entry.key_bytes();
            let hash = xxh64(entry.key_bytes());
            let is_beyond = first.len() >= limit && first.peek().is_none_or(|(last, _)| hash >= *last);
            let is_served = || contents.answers(key) && contents.is_valid(key, entry.source_version());
            if hash >= from
                && !is_beyond
                && !entry.freshness().is_expired(now)
                && is_served()
                && is_wanted(key)
            {
                first.push((hash, entry.key()));
                if first.len() > limit {
                    first.pop();
                }
            }
        });
        first.into_sorted_vec()
    };
    let listed = if uses_blocking_threads() { tokio::task::spawn_blocking(list).await.ok()? } else { list() };
    // A sweep under a later layout may have removed keys during the scan.
    let after = node.table.contents().placement.clone()?;
    (after.reads_all || after.layout.epoch == placement.layout.epoch).then_some(listed)
}
