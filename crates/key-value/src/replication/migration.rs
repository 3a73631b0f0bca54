//! After a change of the layout: drops the entries that are invalid (L5), and copies the others to new replicas (L4).

use std::collections::VecDeque;
use std::sync::Arc;

use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_store::cache::{Cache, Caches, Position, StoredEntry};
use tokio::task::{JoinError, yield_now};

use crate::layout::{Layout, LayoutChanged};
use crate::node::Node;
use crate::replica::active_layout::ActiveLayout;

/// Entries that are visited before the task yields.
const ENTRIES_PER_STEP: usize = 256;

/// A larger cache is divided into steps on a blocking thread.
const MAX_ENTRIES_INLINE: u64 = 65_536;

/// The layout has changed, or the runtime is shutting down.
pub(super) struct Interrupted;

impl From<LayoutChanged> for Interrupted {
    fn from(_: LayoutChanged) -> Self {
        Interrupted
    }
}

impl From<JoinError> for Interrupted {
    fn from(_: JoinError) -> Self {
        Interrupted
    }
}

pub(super) async fn run(node: &Node, layout: &Layout) -> Result<(), Interrupted> {
    let active = node.in_layout(layout.epoch);
    let contents = node.table.contents().clone();
    if contents.needs_sweep() {
        let entries = Cursor::new(&contents.caches, CacheKind::Main).await?;
        sweep(active, entries, |entry| contents.is_valid(entry.key_bytes(), entry.source_version())).await?;
        active.note_swept()?;
    }
    let copies = Cursor::new(&contents.caches, CacheKind::Hot).await?;
    sweep(active, copies, |entry| contents.is_valid_copy(entry.source_version())).await?;
    if !layout.target.is_empty() {
        let entries = Cursor::new(&contents.caches, CacheKind::Main).await?;
        transfer(active, entries, layout).await?;
    }
    Ok(())
}

async fn sweep(
    active: ActiveLayout<'_>,
    mut cursor: Cursor,
    is_valid: impl Fn(&StoredEntry) -> bool,
) -> Result<(), LayoutChanged> {
    while let Some(mut entries) = cursor.next().await {
        entries.retain(|entry| !is_valid(entry));
        active.remove_invalid(&entries)?;
    }
    Ok(())
}

/// The cursor may miss entries that are written meanwhile. Those writes are replicated to the new replicas anyway.
async fn transfer(
    active: ActiveLayout<'_>,
    mut cursor: Cursor,
    layout: &Layout,
) -> Result<(), LayoutChanged> {
    while let Some(entries) = cursor.next().await {
        for entry in entries {
            active.transfer(&entry.key()).await?;
        }
    }
    for to in layout.target.iter().filter_map(|slot| layout.index_of(&slot.name)) {
        active.flush_stream(to).await?;
    }
    active.note_transferred()
}

enum CacheKind {
    Main,
    Hot,
}

/// Visits the entries that a cache has all the while, in steps that do not hold up other tasks.
struct Cursor {
    caches: Arc<Caches>,
    kind: CacheKind,
    starts: VecDeque<Position>,
}

impl Cursor {
    async fn new(caches: &Arc<Caches>, kind: CacheKind) -> Result<Self, JoinError> {
        let mut cursor = Cursor { caches: caches.clone(), kind, starts: VecDeque::new() };
        let is_large = cursor.cache().is_some_and(|cache| cache.entries() > MAX_ENTRIES_INLINE);
        let cut = move || {
            let starts = cursor.cache().map(|cache| cache.cut(ENTRIES_PER_STEP, |_| 1));
            cursor.starts = starts.unwrap_or_default().into();
            cursor
        };
        if USES_BLOCKING_THREADS && is_large { tokio::task::spawn_blocking(cut).await } else { Ok(cut()) }
    }

    fn cache(&self) -> Option<&Cache> {
        match self.kind {
            CacheKind::Main => Some(&self.caches.main),
            CacheKind::Hot => self.caches.hot.as_ref(),
        }
    }

    async fn next(&mut self) -> Option<Vec<StoredEntry>> {
        let from = self.starts.pop_front()?;
        let mut entries = Vec::new();
        yield_now().await;
        self.cache()?.visit(from, self.starts.front().copied(), &mut |entry| entries.push(entry.clone()));
        Some(entries)
    }
}
