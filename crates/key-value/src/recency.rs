//! The clock by which entries age, and the uses that other replicas have not been told of.
//!
//! Seconds alone could not order the entries of a group that turns over quickly, so the clock also advances as writes
//! fill memory. Overwrites do not count: one busy counter would make every read a use to report.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use groupcache_store::cache::Size;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The ticks in which writes fill the limit once.
const TICKS_PER_TURNOVER: u64 = 256;

/// An entry's first use in each period of this many ticks is reported.
const PERIOD: u32 = 32;

/// A node tells the others the time after writes have advanced it by this many ticks.
pub(crate) const ANNOUNCED_TICKS: u32 = PERIOD / 4;

/// A reported use counts as this many ticks old. Reports lag, and must not outrank the entries that were written since.
pub(crate) const REPORTED_IDLE: u32 = PERIOD / 2;

/// Periods are compared modulo this number, because the store keeps only the low bits of a tick.
const PERIODS: u32 = 1 << 20;

/// With this many bytes of keys, a report is sent at once. Uses beyond the maximum are not reported.
const REPORT_BYTES: usize = 16 << 10;
const MAX_UNREPORTED_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct Recency {
    tick: AtomicU32,
    ticks_from_writes: AtomicU32,
    /// What writes have added since they last advanced the clock. It changes only under the replica's lock.
    added_bytes: AtomicU64,
    added_entries: AtomicU64,
    unreported: Mutex<Unreported>,
    /// Wakes the task that reports uses and evicts.
    pub(crate) has_work: Notify,
}

#[derive(Default)]
struct Unreported {
    keys: Vec<Key>,
    bytes: usize,
}

impl Recency {
    #[inline]
    pub(crate) fn tick(&self) -> u32 {
        self.tick.load(Ordering::Relaxed)
    }

    pub(crate) fn ticks_from_writes(&self) -> u32 {
        self.ticks_from_writes.load(Ordering::Relaxed)
    }

    pub(crate) fn advance(&self, ticks: u32) {
        self.tick.fetch_add(ticks, Ordering::Relaxed);
    }

    pub(crate) fn note_growth(&self, growth: Size, limit: Size) {
        let mut added = growth
            + Size {
                bytes: self.added_bytes.load(Ordering::Relaxed),
                entries: self.added_entries.load(Ordering::Relaxed),
            };
        if added.exceeds(limit / TICKS_PER_TURNOVER) {
            let ticks = |added: u64, limit: u64| added.min(limit) * TICKS_PER_TURNOVER / limit.max(1);
            let ticks = ticks(added.bytes, limit.bytes).max(ticks(added.entries, limit.entries)) as u32;
            self.advance(ticks);
            added = Size::ZERO;
            if self.ticks_from_writes.fetch_add(ticks, Ordering::Relaxed) % ANNOUNCED_TICKS + ticks
                >= ANNOUNCED_TICKS
            {
                self.has_work.notify_one();
            }
        }
        self.added_bytes.store(added.bytes, Ordering::Relaxed);
        self.added_entries.store(added.entries, Ordering::Relaxed);
    }

    /// Keeps a use for the next report.
    pub(crate) fn note_use(&self, key: &[u8]) {
        let Ok(key) = Key::new(Bytes::copy_from_slice(key), usize::MAX) else { return };
        let mut unreported = self.unreported.lock();
        if unreported.bytes >= REPORT_BYTES {
            self.has_work.notify_one();
        }
        if unreported.bytes < MAX_UNREPORTED_BYTES {
            unreported.bytes += size_of::<Key>() + key.as_bytes().len();
            unreported.keys.push(key);
        }
    }

    pub(crate) fn take_uses(&self) -> Vec<Key> {
        std::mem::take(&mut *self.unreported.lock()).keys
    }
}

/// True if a use at `tick` is the first of its period.
#[inline]
pub(crate) fn is_new_period(last_use: u32, tick: u32) -> bool {
    !((last_use ^ tick) / PERIOD).is_multiple_of(PERIODS)
}
