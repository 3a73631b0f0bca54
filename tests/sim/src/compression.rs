//! Compresses a node's entries with dictionaries that are replaced at random moments.
//!
//! It takes the place of `groupcache-compression`, whose thread and zstd would make a run slow and not reproducible.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_store::cache::{Dictionary, Form};
use tokio::time::sleep;

use crate::plan::GROUP;
use crate::rng::SeededRng;
use crate::shared::Shared;
use crate::values::PATTERN_BYTES;

/// The longest time between two changes at a node, in milliseconds.
const MAX_PAUSE: u64 = 20;

/// Stores a value's pattern once, with a mask. Another dictionary reads that without an error, as a wrong value.
struct MaskedPattern {
    mask: u8,
    decompressed: Arc<AtomicU64>,
}

impl Dictionary for MaskedPattern {
    fn compress(&self, value: &[u8], output: &mut Vec<u8>) -> bool {
        output.extend(value.iter().take(PATTERN_BYTES).map(|byte| byte ^ self.mask));
        true
    }

    fn decompress(&self, compressed: &[u8], length: usize) -> Option<Vec<u8>> {
        self.decompressed.fetch_add(1, Ordering::Relaxed);
        Some(compressed.iter().map(|byte| byte ^ self.mask).cycle().take(length).collect())
    }

    /// None, because the check for leaks expects empty caches at the end.
    fn memory(&self) -> u64 {
        0
    }
}

/// Does nothing unless the plan has compression.
pub(crate) fn enable(shared: &Arc<Shared>, groups: &Arc<Groups>, slot: usize) {
    if shared.plan.compresses {
        tokio::spawn(change_forever(shared.clone(), groups.clone(), slot));
    }
}

async fn change_forever(shared: Arc<Shared>, groups: Arc<Groups>, slot: usize) {
    // The time gives each process of a slot other numbers.
    let mut rng = SeededRng::new(shared.plan.seed.wrapping_add(shared.now()), 100 + slot as u64);
    let decompressed = Arc::new(AtomicU64::new(0));
    loop {
        sleep(Duration::from_millis(rng.number(1, MAX_PAUSE))).await;
        shared.checker.lock().stats.decompressed += decompressed.load(Ordering::Relaxed);
        change(&shared, &groups, &mut rng, &decompressed);
        // Only what the node has read counts.
        decompressed.store(0, Ordering::Relaxed);
    }
}

/// Does one of the things that a compressor does.
fn change(shared: &Shared, groups: &Groups, rng: &mut SeededRng, decompressed: &Arc<AtomicU64>) {
    let Some(group) = groups.get(GROUP) else { return };
    let Some(caches) = group.read_through().map(|group| group.caches()) else { return };
    let compression = caches.compression();
    let key = &shared.keys[rng.index(shared.keys.len())];
    let now = groups.leases().clock().now();
    match rng.number(0, 100) {
        0..6 => {
            let dictionary =
                MaskedPattern { mask: rng.number(0, 256) as u8, decompressed: decompressed.clone() };
            let is_adopted = compression.adopt(Arc::new(dictionary));
            shared.checker.lock().stats.dictionaries += u64::from(is_adopted);
        }
        6 => compression.pause(),
        7..20 => compression.free_unused(),
        20..35 => compression.recode(key, Form::Plain, 0, now),
        _ => compression.recode(key, Form::Compressed, 0, now),
    }
    // The store would hide that as a miss.
    if compression.status().failures > 0 {
        let what = "an entry has lost its dictionary".to_owned();
        shared.checker.lock().report_violation(shared.now(), "value", what);
    }
}
