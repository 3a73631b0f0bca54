//! Tracks a group's hottest keys and recent loads, for diagnostics.
//!
//! Nothing here affects how a Get is answered, and an unused group allocates nothing for it.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use ahash::RandomState;
use bytes::Bytes;
use groupcache_store::scale::Scale;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::activity::recent::{Event, KeyRates, MAX_KEY_BYTES, Recent};
use crate::activity::sample::stride;
use crate::explanation::{FailedRemove, LastLoad, NotCached, OversizeValue};

pub mod recent;
mod sample;

/// The number of slots for last loads at full scale. A key displaces any other key that hashes to the same slot.
const LAST_LOADS: usize = 1024;

/// The recent activity of one group on this node.
pub struct Activity {
    /// The [`stride`] of the current sample. Every hit reads this.
    stride: AtomicU8,
    /// Boxed, so that the lock does not share a cache line with fields that hits read.
    notes: Box<Mutex<Notes>>,
}

/// The recorded activity.
pub struct Notes {
    recent: Recent,
    /// By slot: the key's hash, and its last load. Empty before the first one.
    last_loads: Vec<Option<(u64, LastLoad)>>,
    scale: Scale,
    /// When all entries were last dropped together.
    pub emptied: Option<Instant>,
    /// The last Remove that failed.
    pub failed_remove: Option<FailedRemove>,
    /// The last value that was too large to cache.
    pub oversize: Option<OversizeValue>,
}

impl Notes {
    /// The last load of the key with this hash.
    pub fn last_load(&mut self, hash: u64) -> Option<&mut LastLoad> {
        let slot = (hash as usize).checked_rem(self.last_loads.len())?;
        let (noted, load) = self.last_loads[slot].as_mut()?;
        (*noted == hash).then_some(load)
    }

    fn set_last_load(&mut self, hash: u64, load: LastLoad) {
        let slots = self.scale.apply(LAST_LOADS);
        self.last_loads.resize(slots, None);
        self.last_loads[hash as usize % slots] = Some((hash, load));
    }
}

impl Activity {
    /// Starts without any activity.
    pub fn new(hasher: RandomState, scale: Scale) -> Self {
        let recent = Recent::new(hasher, scale);
        let notes = Notes {
            recent,
            last_loads: Vec::new(),
            scale,
            emptied: None,
            failed_remove: None,
            oversize: None,
        };
        Activity { stride: AtomicU8::new(stride(1)), notes: Box::new(Mutex::new(notes)) }
    }

    /// The memory of the records.
    pub fn bytes(&self) -> usize {
        let notes = self.notes.lock();
        let failures = notes.last_loads.iter().flatten().filter_map(|(_, load)| load.result.as_ref().err());
        let failure_bytes: usize = failures.map(|message| message.len()).sum();
        notes.recent.bytes() + size_of_val(&notes.last_loads[..]) + failure_bytes
    }

    /// Counts a hit, and returns whether it is sampled. If so, call [`Activity::note_sampled_hit`]. `entry` is any
    /// number whose low bits differ between entries.
    #[inline(always)]
    pub fn samples_hit(&self, entry: usize) -> bool {
        sample::is_due(entry, self.stride.load(Ordering::Relaxed))
    }

    /// Records a sampled hit, which represents all hits on its entry since the previous sample.
    pub fn note_sampled_hit(&self, key: &[u8], now: Instant) {
        let present = self.stride.load(Ordering::Relaxed);
        let event = Event::OF_HITS.into_iter().find(|event| stride(event.gets()) == present);
        self.note(event.unwrap_or(Event::Get), key, now);
    }

    /// Records one event of a key.
    pub fn note(&self, event: Event, key: &[u8], now: Instant) {
        self.with_recent(now, |recent| recent.add(event, key));
    }

    /// Records a load that has ended.
    pub fn note_load(&self, key: &[u8], hash: u64, load: LastLoad) {
        if let Some(duration) = load.duration {
            self.with_recent(load.ended, |recent| recent.add_load(key, duration));
        }
        let mut notes = self.notes.lock();
        if let Err(reason @ (NotCached::TooLarge | NotCached::NoRoom)) = load.fate
            && let Ok(Some(value_bytes)) = load.result
        {
            let key = Bytes::copy_from_slice(&key[..key.len().min(MAX_KEY_BYTES)]);
            notes.oversize = Some(OversizeValue { at: load.ended, key, value_bytes, reason });
        }
        notes.set_last_load(hash, load);
    }

    /// The hottest keys.
    pub fn hot_keys(&self, now: Instant) -> Vec<KeyRates> {
        self.with_recent(now, |recent| recent.hot_keys(now))
    }

    /// A histogram of recent load latencies, shortest first.
    pub fn load_times(&self, now: Instant) -> Vec<(Duration, u64)> {
        self.with_recent(now, |recent| recent.load_times())
    }

    /// Reads or changes the notes.
    pub fn with_notes<T>(&self, visit: impl FnOnce(&mut Notes) -> T) -> T {
        visit(&mut self.notes.lock())
    }

    fn with_recent<T>(&self, now: Instant, visit: impl FnOnce(&mut Recent) -> T) -> T {
        let recent = &mut self.notes.lock().recent;
        recent.advance(now);
        let result = visit(recent);
        let wanted = stride(recent.event_of_hits().gets());
        // Written only when it changes, because all cores read it.
        if self.stride.load(Ordering::Relaxed) != wanted {
            self.stride.store(wanted, Ordering::Relaxed);
        }
        result
    }
}

#[cfg(test)]
mod tests;
