//! Limits the Gets that wait in one group, so that a slow source leaves working memory to the other groups.

use std::time::Duration;

use groupcache_memory::byte_counter::{ByteCounter, CountedBytes};
use groupcache_memory::working_memory::WorkingMemory;
use parking_lot::Mutex;
use tokio::time::Instant;

/// What a waiting Get counts towards its group's share. It is less than any port charges for one, so that the Gets are
/// refused only after streams and pipelines have paused.
pub(crate) const GET_BYTES: usize = 4 << 10;

/// How long a group may exceed its share. A healthy source has answered a burst by then.
const MAX_BURST: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct WaitingGets {
    bytes: ByteCounter,
    /// When the group first exceeded its share, since memory was last plentiful.
    burst_began: Mutex<Option<Instant>>,
}

impl WaitingGets {
    /// Counts a call until the result is dropped. `None` if the group has its share.
    pub(crate) fn admit(&self, bytes: usize, memory: &WorkingMemory) -> Option<CountedBytes> {
        let mut counted = self.bytes.part();
        counted.try_resize(bytes, |all| self.allows(all, memory)).then_some(counted)
    }

    fn allows(&self, bytes: usize, memory: &WorkingMemory) -> bool {
        // This always holds for the Gets of an embedding application, which take no working memory.
        if memory.allows_backlog() {
            *self.burst_began.lock() = None;
            return true;
        }
        if memory.allows_waiting(bytes) {
            return true;
        }
        let began = *self.burst_began.lock().get_or_insert_with(Instant::now);
        began.elapsed() < MAX_BURST && memory.allows_burst()
    }
}

#[cfg(test)]
mod tests {
    use groupcache_memory::working_memory::{Charge, Purpose};

    use super::*;

    /// Starts Gets that each take twice what they count, until one is refused.
    fn fill(gets: &WaitingGets, memory: &WorkingMemory) -> Vec<(Charge, CountedBytes)> {
        std::iter::from_fn(|| Some((memory.try_charge(Purpose::Call, 2)?, gets.admit(1, memory)?))).collect()
    }

    /// Catches: a cold start that is refused although it fits, and a slow source that keeps nearly all of the memory.
    #[tokio::test(start_paused = true)]
    async fn only_a_burst_may_take_more_than_it_leaves() {
        let memory = WorkingMemory::unlimited();
        memory.set_limit(1_600);
        let gets = WaitingGets::default();
        let mut waiting = fill(&gets, &memory);
        assert_eq!(waiting.len(), 699);
        tokio::time::advance(MAX_BURST).await;
        waiting.truncate(450);
        assert_eq!(fill(&gets, &memory).len(), 50);
        drop(waiting);
        assert_eq!(fill(&gets, &memory).len(), 699);
    }
}
