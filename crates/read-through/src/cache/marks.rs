//! The keys for which this node has given out grants, so that their writes must reach all members (D2).
//!
//! Keys share slots, which costs only a needless broadcast. A mark ends by time alone: a node that has acknowledged one
//! Remove may still have a client with a copy, for which the next Remove must wait, too.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use groupcache_store::scale::Scale;

/// At full scale they take 256 KiB, from the first mark on.
const SLOTS: usize = 1 << 16;

pub(crate) struct Marks {
    /// For each slot, the last second of the process in which it is marked; 0 if it never was.
    slots: OnceLock<Box<[AtomicU32]>>,
    scale: Scale,
}

impl Marks {
    pub(crate) fn new(scale: Scale) -> Self {
        Marks { slots: OnceLock::new(), scale }
    }

    pub(crate) fn mark(&self, hash: u64, last_second: u32) {
        let slots =
            self.slots.get_or_init(|| (0..self.scale.apply(SLOTS)).map(|_| AtomicU32::new(0)).collect());
        slot_of(slots, hash).fetch_max(last_second.max(1), Ordering::SeqCst);
    }

    pub(crate) fn is_marked(&self, hash: u64, second: u32) -> bool {
        self.slots.get().is_some_and(|slots| second.max(1) <= slot_of(slots, hash).load(Ordering::SeqCst))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slots.get().map_or(0, |slots| size_of_val(&**slots))
    }
}

/// The number of slots is a power of two.
fn slot_of(slots: &[AtomicU32], hash: u64) -> &AtomicU32 {
    &slots[hash as usize & (slots.len() - 1)]
}
