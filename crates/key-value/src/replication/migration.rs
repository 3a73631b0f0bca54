//! After a change of the layout: drops the entries that are invalid (L5), and copies the others to new replicas (L4).

use groupcache_store::cache::{Cache, Position, Record};
use tokio::task::yield_now;

use crate::layout::{Layout, LayoutChanged};
use crate::node::Node;
use crate::replica::active_layout::ActiveLayout;

/// The task yields after it has visited this many entries, or has passed this many empty parts of the cache.
const ENTRIES_PER_STEP: usize = 256;

pub(super) async fn run(node: &Node, layout: &Layout) -> Result<(), LayoutChanged> {
    let active = node.in_layout(layout.epoch);
    let contents = node.table.contents().clone();
    let caches = &contents.caches;
    if contents.needs_sweep() {
        sweep(active, &caches.main, |entry| contents.is_valid(entry.key_bytes(), entry.source_version()))
            .await?;
        active.note_swept()?;
    }
    sweep(active, &caches.hot, |entry| contents.is_valid_copy(entry.source_version())).await?;
    if !layout.target.is_empty() {
        transfer(active, &caches.main, layout).await?;
    }
    Ok(())
}

async fn sweep(
    active: ActiveLayout<'_>,
    cache: &Cache,
    is_valid: impl Fn(&Record<'_>) -> bool,
) -> Result<(), LayoutChanged> {
    let mut cursor = Cursor::new(cache);
    let invalid = move |entry: &Record<'_>| (!is_valid(entry)).then(|| (entry.key(), entry.source_version()));
    while let Some(entries) = cursor.next(&invalid).await {
        active.remove_invalid(&entries)?;
    }
    Ok(())
}

/// The cursor may miss entries that are written meanwhile. Those writes are replicated to the new replicas anyway.
async fn transfer(active: ActiveLayout<'_>, cache: &Cache, layout: &Layout) -> Result<(), LayoutChanged> {
    let mut cursor = Cursor::new(cache);
    while let Some(keys) = cursor.next(|entry| Some(entry.key())).await {
        for key in keys {
            active.transfer(&key).await?;
        }
    }
    for to in layout.target.iter().filter_map(|slot| layout.index_of(&slot.name)) {
        active.flush_stream(to).await?;
    }
    active.note_transferred()
}

/// Visits the entries that a cache has all the while, in steps that do not hold up other tasks.
struct Cursor<'a> {
    cache: &'a Cache,
    position: Option<Position>,
}

impl<'a> Cursor<'a> {
    fn new(cache: &'a Cache) -> Self {
        Cursor { cache, position: Some(Position::default()) }
    }

    /// What `select` takes from the next entries; `None` at the end.
    async fn next<T>(&mut self, select: impl Fn(&Record<'_>) -> Option<T>) -> Option<Vec<T>> {
        self.position?;
        yield_now().await;
        let mut selected = Vec::new();
        let mut visited = 0;
        while let Some(from) = self.position
            && visited < ENTRIES_PER_STEP
        {
            visited += 1;
            self.position = self.cache.scan(from, &mut |entry| {
                visited += 1;
                selected.extend(select(entry));
            });
        }
        Some(selected)
    }
}
