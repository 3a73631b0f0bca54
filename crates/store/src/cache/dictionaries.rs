//! The dictionaries of a store, and the form of a compressed value: the slot of its dictionary, its plain length, and
//! the dictionary's output.

use std::fmt;
use std::ops::RangeInclusive;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;

/// A smaller value gains too little. A larger one takes so long to decompress that it would delay other calls.
pub const COMPRESSIBLE_BYTES: RangeInclusive<usize> = 64..=128 << 10;

/// The most dictionaries that a store's entries can use at a time.
pub const DICTIONARY_SLOTS: usize = 1 << SLOT_BITS;

const SLOT_BITS: u32 = 2;
const PREFIX_BYTES: usize = 3;

/// A value stays plain unless compression saves this fraction of it.
const MIN_SAVED_SHARE: usize = 8;

const _: () = assert!(*COMPRESSIBLE_BYTES.end() < 1 << (PREFIX_BYTES as u32 * 8 - SLOT_BITS));

/// Compresses the values of one group. The store calls it outside its locks.
pub trait Dictionary: Send + Sync + RefUnwindSafe {
    /// Appends the compressed value to `output`. Returns false if it has failed.
    fn compress(&self, value: &[u8], output: &mut Vec<u8>) -> bool;

    /// The value, which has this length; `None` if the bytes are damaged.
    fn decompress(&self, compressed: &[u8], length: usize) -> Option<Vec<u8>>;

    /// The memory that the dictionary takes.
    fn memory(&self) -> u64;
}

/// What all shards of a store share. It is replaced as a whole.
#[derive(Clone, Default)]
pub(super) struct Dictionaries {
    pub(super) slots: [Option<Arc<dyn Dictionary>>; DICTIONARY_SLOTS],
    /// The slot with which values are compressed now.
    pub(super) current: Option<usize>,
}

impl Dictionaries {
    pub(super) fn current(&self) -> Option<(usize, Arc<dyn Dictionary>)> {
        let slot = self.current?;
        Some((slot, self.slots[slot].clone()?))
    }

    /// False if the slot was freed, and perhaps reused, while the value was compressed.
    pub(super) fn can_read(&self, value: &CompressedValue) -> bool {
        self.slots[slot_of(&value.bytes)].as_ref().is_some_and(|held| Arc::ptr_eq(held, &value.dictionary))
    }

    /// Copies a stored value with its dictionary. Call it under the lock of its shard, which keeps the slot in use.
    pub(super) fn attach(&self, bytes: Bytes) -> Option<CompressedValue> {
        Some(CompressedValue { dictionary: self.slots[slot_of(&bytes)].clone()?, bytes })
    }

    pub(super) fn memory(&self) -> u64 {
        self.slots.iter().flatten().map(|dictionary| dictionary.memory()).sum()
    }
}

/// A compressed value outside the store's locks.
#[derive(Clone)]
pub struct CompressedValue {
    pub(super) bytes: Bytes,
    dictionary: Arc<dyn Dictionary>,
}

impl fmt::Debug for CompressedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompressedValue").field("bytes", &self.bytes.len()).finish_non_exhaustive()
    }
}

impl CompressedValue {
    /// `None` if the value is better kept plain.
    pub(super) fn new(value: &[u8], slot: usize, dictionary: Arc<dyn Dictionary>) -> Option<Self> {
        if !COMPRESSIBLE_BYTES.contains(&value.len()) {
            return None;
        }
        let mut bytes = Vec::with_capacity(value.len());
        bytes.extend_from_slice(&(value.len() << SLOT_BITS | slot).to_le_bytes()[..PREFIX_BYTES]);
        let is_smaller = dictionary.compress(value, &mut bytes)
            && bytes.len() <= value.len() - value.len() / MIN_SAVED_SHARE;
        is_smaller.then(|| CompressedValue { bytes: bytes.into(), dictionary })
    }

    pub(super) fn decompress(&self) -> Option<Bytes> {
        let length = plain_length(&self.bytes);
        let value = self.dictionary.decompress(self.bytes.get(PREFIX_BYTES..)?, length)?;
        (value.len() == length).then(|| value.into())
    }
}

pub(super) fn slot_of(stored: &[u8]) -> usize {
    prefix(stored) % DICTIONARY_SLOTS
}

pub(super) fn plain_length(stored: &[u8]) -> usize {
    prefix(stored) >> SLOT_BITS
}

fn prefix(stored: &[u8]) -> usize {
    stored.iter().take(PREFIX_BYTES).rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
}

/// What a store has compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompressedTotals {
    /// The compressed entries, by the slot of their dictionary.
    pub entries: [u64; DICTIONARY_SLOTS],
    /// The bytes of their values before compression.
    pub plain_bytes: u64,
    /// The bytes of their values as they are stored.
    pub stored_bytes: u64,
}

impl CompressedTotals {
    pub(super) fn add(&mut self, stored: &[u8]) {
        self.entries[slot_of(stored)] += 1;
        self.plain_bytes += plain_length(stored) as u64;
        self.stored_bytes += stored.len() as u64;
    }

    pub(super) fn subtract(&mut self, stored: &[u8]) {
        self.entries[slot_of(stored)] -= 1;
        self.plain_bytes -= plain_length(stored) as u64;
        self.stored_bytes -= stored.len() as u64;
    }
}
