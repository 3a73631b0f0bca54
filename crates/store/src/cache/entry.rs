//! The in-memory layout of entries, and memory accounting.

use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bytes::{Buf, Bytes};

use crate::cache::buffer::concat;
use crate::freshness::Freshness;
use crate::metadata::{Item, Metadata, StoredTags};
use crate::timestamp::Timestamp;
use crate::value::{Entry, Key, Outcome};

/// The bytes that an entry takes in addition to its key and value: its slot in the store and its buffer's header.
/// Measured as 139 to 181, including ghost entries, by `cargo xtask bench --only memory`.
pub(super) const ENTRY_OVERHEAD: u64 = 192;

/// The source's version of an entry, and when its load started: they decide which of two entries is the older one.
pub(super) type Age = (Option<u64>, Timestamp);

/// An entry in a store, or about to be inserted. The store holds it in place, so that a hit follows only one pointer:
/// to its bytes.
#[derive(Debug)]
pub struct StoredEntry {
    /// The key; the length of the metadata and the metadata, if there is any; the value.
    bytes: Bytes,
    /// How the entry ages.
    pub freshness: Freshness,
    source_version: u64,
    /// See [`StoredEntry::used`]; the lowest bits count the last uses, up to [`MAX_USES`].
    used: AtomicU32,
    /// The key's length, combined with [`HAS_VERSION`] and the other flags: more fields would cost eight bytes.
    key: u32,
}

/// Bytes that a CPU fetches from memory at a time.
const CACHE_LINE: usize = 64;

/// The CPU fetches the rest of a longer entry ahead by itself.
const PREFETCHED_LINES: usize = 4;

/// The cap on the use count, and its width in bits. A higher cap would retain entries long after their last use.
const MAX_USES: u32 = 3;
const USES_BITS: u32 = 2;

/// The source states a version.
const HAS_VERSION: u32 = 1 << 31;

/// The source has no such key.
const IS_ABSENT: u32 = 1 << 30;

/// Metadata follows the key.
const HAS_METADATA: u32 = 1 << 29;

/// The bits for the key's length.
const KEY_LENGTH: u32 = HAS_METADATA - 1;

/// The bytes for the length of the metadata.
const LENGTH_BYTES: usize = size_of::<u16>();

/// The bytes that this metadata takes in an entry.
pub(super) fn stored_bytes(metadata: &Metadata) -> usize {
    if metadata.is_empty() { 0 } else { LENGTH_BYTES + metadata.len() }
}

impl StoredEntry {
    /// Copies key and value, so that a small entry does not keep a large network buffer alive.
    pub(super) fn new(key: &Key, item: &Item, freshness: Freshness, second: u32) -> Self {
        let Item { entry, metadata } = item;
        let value = if let Outcome::Value(value) = &entry.outcome { &value[..] } else { &[] };
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let flags = flag(entry.source_version.is_some(), HAS_VERSION)
            | flag(entry.outcome == Outcome::NotFound, IS_ABSENT)
            | flag(!metadata.is_empty(), HAS_METADATA);
        let length = (metadata.len() as u16).to_le_bytes();
        let length = if metadata.is_empty() { &[] } else { &length[..] };
        StoredEntry {
            bytes: concat(&[key.as_bytes(), length, metadata.encoded(), value]),
            freshness,
            source_version: entry.source_version.unwrap_or_default(),
            used: AtomicU32::new(second << USES_BITS),
            key: key.as_bytes().len() as u32 | flags,
        }
    }

    /// Bytes of key, metadata and value.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The bytes that the entry is charged with.
    pub(super) fn charge(&self) -> u64 {
        self.bytes.len() as u64 + ENTRY_OVERHEAD
    }

    /// The key's bytes.
    #[inline]
    pub fn key_bytes(&self) -> &[u8] {
        &self.bytes[..self.key_len()]
    }

    #[inline]
    fn key_len(&self) -> usize {
        (self.key & KEY_LENGTH) as usize
    }

    /// The key. It shares the entry's memory.
    pub fn key(&self) -> Key {
        Key::from_entry(self.bytes.slice(..self.key_len()))
    }

    /// The entry. Its value shares the entry's memory.
    pub fn entry(&self) -> Entry {
        self.hit().entry()
    }

    /// The entry with its metadata. Both share the entry's memory.
    pub fn item(&self) -> Item {
        Item { entry: self.entry(), metadata: self.metadata() }
    }

    /// The metadata. It shares the entry's memory.
    #[inline]
    pub fn metadata(&self) -> Metadata {
        if self.key & HAS_METADATA == 0 {
            return Metadata::NONE;
        }
        Metadata::from_encoded(self.bytes.slice(self.key_len() + LENGTH_BYTES..self.value_start()))
    }

    /// The tags in the metadata.
    pub fn tags(&self) -> StoredTags<'_> {
        StoredTags(self.bytes.get(self.key_len() + LENGTH_BYTES..self.value_start()).unwrap_or_default())
    }

    #[inline]
    fn value_start(&self) -> usize {
        let key_len = self.key_len();
        if self.key & HAS_METADATA == 0 {
            return key_len;
        }
        let length = u16::from_le_bytes([self.bytes[key_len], self.bytes[key_len + 1]]);
        key_len + LENGTH_BYTES + usize::from(length)
    }

    /// The part of the entry that a hit needs.
    #[inline(always)]
    pub(crate) fn hit(&self) -> Hit {
        let outcome = if self.key & IS_ABSENT != 0 {
            Outcome::NotFound
        } else {
            let mut value = self.bytes.clone();
            value.advance(self.value_start());
            Outcome::Value(value)
        };
        let loaded = self.freshness.loaded();
        let expires = self.freshness.expires();
        Hit { outcome, loaded, expires, source_version: self.source_version() }
    }

    /// Reads the beginning of key and value, so that they are in the CPU's cache.
    #[inline]
    pub(super) fn prefetch(&self) {
        let lines = self.bytes.iter().step_by(CACHE_LINE).take(PREFETCHED_LINES);
        // An entry may lie in two cache lines, too.
        black_box((self.key, self.freshness.expires()));
        black_box(lines.chain(self.bytes.last()).fold(0, |all, byte| all | byte));
    }

    /// Records a use. It is written only for the first uses and once a second, so that concurrent readers of one key do
    /// not invalidate each other's cache line.
    #[inline]
    pub(super) fn note_use(&self, second: u32) {
        let noted = self.used.load(Ordering::Relaxed);
        let now = second << USES_BITS | (noted & MAX_USES).saturating_add(1).min(MAX_USES);
        if noted != now {
            self.used.store(now, Ordering::Relaxed);
        }
    }

    /// Decrements the use count, or resets it if `all` is set. Returns false if it was already zero.
    pub(super) fn forget_use(&self, all: bool) -> bool {
        let noted = self.used.load(Ordering::Relaxed);
        let uses = noted & MAX_USES;
        if uses > 0 {
            self.used.store(noted - if all { uses } else { 1 }, Ordering::Relaxed);
        }
        uses > 0
    }

    /// Continues the count of the key's previous entry: that the key was loaded or Set again is a use.
    pub(super) fn inherit_uses(&mut self, former: &StoredEntry) {
        let uses = (former.used.load(Ordering::Relaxed) & MAX_USES).saturating_add(1).min(MAX_USES);
        *self.used.get_mut() |= uses;
    }

    /// When it was last used, in seconds since the process began.
    pub fn used(&self) -> u32 {
        self.used.load(Ordering::Relaxed) >> USES_BITS
    }

    /// The source's version of the entry.
    pub fn source_version(&self) -> Option<u64> {
        (self.key & HAS_VERSION != 0).then_some(self.source_version)
    }

    /// See [`Age`].
    pub(super) fn age(&self) -> Age {
        (self.source_version(), self.freshness.loaded())
    }
}

/// The part of an entry that is read under the store's lock. It is small, because it is moved several times on its way
/// out.
#[derive(Debug)]
pub struct Hit {
    /// The source's answer.
    pub outcome: Outcome,
    loaded: Timestamp,
    expires: Timestamp,
    /// The source's version, if it states one.
    pub source_version: Option<u64>,
}

impl Hit {
    /// A number whose lowest bits differ between entries, and that costs nothing to compute.
    #[inline(always)]
    pub fn entry_number(&self) -> usize {
        self.loaded.lowest_bits()
    }

    /// The entry.
    #[inline(always)]
    pub fn entry(self) -> Entry {
        Entry {
            outcome: self.outcome,
            loaded: self.loaded.instant(),
            expires: self.expires.unless_never(),
            source_version: self.source_version,
        }
    }
}

/// A clone does not follow later changes of the entry in the store.
impl Clone for StoredEntry {
    fn clone(&self) -> Self {
        let used = AtomicU32::new(self.used.load(Ordering::Relaxed));
        StoredEntry { bytes: self.bytes.clone(), freshness: self.freshness.clone(), used, ..*self }
    }
}

/// Bytes that are charged to an account before their entry is inserted. They are given back when this is dropped,
/// unless it was committed.
#[derive(Debug)]
pub(super) struct Charge {
    bytes: u64,
    account: Arc<Account>,
}

impl Charge {
    /// Charges `bytes` to `account`.
    pub(super) fn new(bytes: u64, account: &Arc<Account>) -> Self {
        account.bytes.fetch_add(bytes, Ordering::Relaxed);
        Charge { bytes, account: account.clone() }
    }

    /// Keeps the bytes charged: the entry goes into the store, which tells the account when it leaves.
    pub(super) fn commit(mut self) {
        self.account.entries.fetch_add(1, Ordering::Relaxed);
        self.bytes = 0;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.account.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The bytes and entries of one cache, and its evictions.
#[derive(Debug, Default)]
pub(super) struct Account {
    pub(super) bytes: AtomicU64,
    pub(super) entries: AtomicU64,
    /// The number of evicted entries.
    pub(super) evictions: AtomicU64,
}

impl Account {
    /// Subtracts an entry that was replaced or removed.
    pub(super) fn remove(&self, entry: &StoredEntry) {
        self.bytes.fetch_sub(entry.charge(), Ordering::Relaxed);
        self.entries.fetch_sub(1, Ordering::Relaxed);
    }

    /// Subtracts an evicted entry.
    pub(super) fn evict(&self, entry: &StoredEntry) {
        self.remove(entry);
        self.evictions.fetch_add(1, Ordering::Relaxed);
    }
}
