//! Splits background work on many entries into steps, between which Gets have the locks and the thread.

use groupcache_store::cache::{Cache, Position, Record};
use groupcache_store::value::Key;
use tokio::task::yield_now;

/// This many writes take about as long as a hit over the network.
const WRITES_PER_STEP: usize = 32;

/// The keys of the matching entries in one step of a scan, and the position of the next step.
pub(crate) fn select_keys(
    cache: &Cache,
    from: Position,
    matches: impl Fn(&Record<'_>) -> bool,
) -> (Vec<Key>, Option<Position>) {
    let mut keys = Vec::new();
    let next = cache.scan(from, &mut |entry| keys.extend(matches(entry).then(|| entry.key())));
    (keys, next)
}

/// Calls `write` for each item, and lets other tasks run in between.
pub(crate) async fn for_each_yielding<T>(items: impl IntoIterator<Item = T>, mut write: impl FnMut(T)) {
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 && index.is_multiple_of(WRITES_PER_STEP) {
            yield_now().await;
        }
        write(item);
    }
}
