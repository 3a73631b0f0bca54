//! Splits background work on many entries into steps, between which Gets have the locks and the thread.

use tokio::task::yield_now;

/// This many writes take about as long as a hit over the network.
const WRITES_PER_STEP: usize = 32;

/// Calls `write` for each item, and lets other tasks run in between.
pub(crate) async fn for_each_yielding<T>(items: impl IntoIterator<Item = T>, mut write: impl FnMut(T)) {
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 && index.is_multiple_of(WRITES_PER_STEP) {
            yield_now().await;
        }
        write(item);
    }
}
