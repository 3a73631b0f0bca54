//! The layout of an entry in memory: a header, and a cell or buffer with its bytes.
//!
//! The body is the key; the length of the metadata and the metadata, if there is any; and the value. It is at the start
//! of the cell, or in a buffer. Optional fields of eight bytes each are at the end of the cell.

use std::hint::black_box;
use std::ops::Range;

use bytes::Bytes;

use crate::cache::classes::{Buffer, Class, HEADER_BYTES};
use crate::cache::content_types::{self, ShortField};
use crate::cache::dictionaries::{CompressedValue, plain_length, slot_of};
use crate::cache::entry::{Age, EntrySummary, Hit};
use crate::cache::usage::{Queue, Usage, UseCounter, idle_time};
use crate::freshness::Freshness;
use crate::metadata::{Item, Metadata, StoredTags, has_validators};
use crate::timestamp::Timestamp;
use crate::value::{Key, Outcome};

/// The optional fields, in their order from the end of the cell.
const HAS_VERSION: u16 = 1;
const HAS_AGING: u16 = 1 << 1;
const HAS_CHARGE: u16 = 1 << 2;
pub(super) const FIELD_BYTES: usize = size_of::<u64>();

/// The value is compressed or, if it has no bytes, the source has no such key.
const IS_NOT_PLAIN: u16 = 1 << 3;
const HAS_METADATA: u16 = 1 << 4;
const FLAG_BITS: u32 = 5;

const QUEUE_BITS: u32 = 2;
const QUEUE_MASK: u16 = (1 << QUEUE_BITS) - 1;

/// The bytes for the length of the metadata.
const LENGTH_BYTES: usize = size_of::<u16>();

/// Bytes that a CPU fetches from memory at a time.
const CACHE_LINE: usize = 64;

/// The CPU fetches the rest of a longer entry ahead by itself.
const PREFETCHED_LINES: usize = 4;

/// Smaller values are sent too quickly to be worth keeping for their readers.
const MIN_PINNED_BYTES: usize = 256 << 10;

const _: () = assert!(size_of::<Header>() == HEADER_BYTES);

/// The part of a record that has a fixed size.
#[derive(Debug)]
pub(super) struct Header {
    loaded: Timestamp,
    pub(super) expires: Timestamp,
    pub(super) counter: UseCounter,
    /// The length of a packed key, and in the lowest bits the queue.
    key_and_queue: u16,
    /// The bytes of the cell that follow a packed body, and in the lowest bits the flags.
    rest_and_flags: u16,
}

impl Header {
    pub(super) fn queue(&self) -> Queue {
        Queue::ALL[usize::from(self.key_and_queue & QUEUE_MASK)]
    }

    pub(super) fn set_queue(&mut self, queue: Queue) {
        self.key_and_queue = self.key_and_queue & !QUEUE_MASK | queue as u16;
    }

    /// Stores the time of the next refresh. An entry that is neither refreshed early nor served stale has none.
    pub(super) fn set_aging(&self, cell: &mut [u8], freshness: &Freshness) {
        if let Some(range) = self.field_range(HAS_AGING, cell.len()) {
            cell[range].copy_from_slice(&freshness.aging_bits().to_le_bytes());
        }
    }

    #[inline]
    fn has(&self, flag: u16) -> bool {
        self.rest_and_flags & flag != 0
    }

    #[inline(always)]
    fn field_range(&self, flag: u16, cell_bytes: usize) -> Option<Range<usize>> {
        self.has(flag).then(|| {
            let end = cell_bytes - (self.rest_and_flags & (flag - 1)).count_ones() as usize * FIELD_BYTES;
            end - FIELD_BYTES..end
        })
    }
}

/// An entry in a store, borrowed under the lock of its shard.
#[derive(Clone, Copy)]
pub struct Record<'a> {
    pub(super) header: &'a Header,
    pub(super) cell: &'a [u8],
    pub(super) buffer: Option<&'a Buffer>,
}

impl<'a> Record<'a> {
    /// Bytes of key, metadata and value, without compression.
    pub fn plain_size(&self) -> usize {
        self.metadata_range().end + self.value_len().unwrap_or(0)
    }

    /// Bytes of key, metadata and value, as they are stored.
    #[inline(always)]
    pub fn size(&self) -> usize {
        match self.buffer {
            Some(buffer) => buffer.bytes.len(),
            None => self.cell.len() - usize::from(self.header.rest_and_flags >> FLAG_BITS),
        }
    }

    /// The bytes that the entry is charged with.
    pub fn charge(&self) -> u64 {
        self.field(HAS_CHARGE).unwrap_or_else(|| self.class().charge(self.size()))
    }

    /// The key's bytes.
    #[inline(always)]
    pub fn key_bytes(&self) -> &'a [u8] {
        &self.body()[..self.key_len()]
    }

    /// A copy of the key.
    pub fn key(&self) -> Key {
        Key::from_entry(Bytes::copy_from_slice(self.key_bytes()))
    }

    /// The length of the value, without compression; `None` for "no such key".
    pub fn value_len(&self) -> Option<usize> {
        match self.compressed_value() {
            Some(stored) => Some(plain_length(stored)),
            None => (!self.header.has(IS_NOT_PLAIN)).then(|| self.stored_value().len()),
        }
    }

    /// The slot of the dictionary with which the value is compressed, if it is.
    pub fn dictionary_slot(&self) -> Option<usize> {
        self.compressed_value().map(slot_of)
    }

    /// The entry with its metadata, unless it is compressed. The [cache](crate::cache::Cache) returns any entry.
    pub fn plain_item(&self) -> Option<Item> {
        (!self.is_compressed()).then(|| Item { entry: self.hit().entry(), metadata: self.metadata() })
    }

    /// The metadata.
    #[inline(always)]
    pub fn metadata(&self) -> Metadata {
        if self.header.has(HAS_METADATA) { self.stored_metadata() } else { Metadata::NONE }
    }

    /// Out of line, so that a hit without metadata pays only for the check.
    #[inline(never)]
    fn stored_metadata(self) -> Metadata {
        let range = self.metadata_range();
        content_types::restore(&self.body()[range.clone()])
            .unwrap_or_else(|| Metadata::from_encoded(self.owned(range)))
    }

    /// The tags in the metadata.
    pub fn tags(&self) -> StoredTags<'a> {
        StoredTags(&self.body()[self.metadata_range()])
    }

    /// How the entry ages.
    #[inline(always)]
    pub fn freshness(&self) -> Freshness {
        Freshness::from_parts(self.header.loaded, self.header.expires, self.field(HAS_AGING).unwrap_or(0))
    }

    /// When its load started.
    #[inline]
    pub fn loaded(&self) -> Timestamp {
        self.header.loaded
    }

    /// When it was last used, in seconds since the process began.
    #[inline]
    pub fn used(&self) -> u32 {
        self.header.counter.second()
    }

    /// Counts a use that did not need its value.
    pub fn note_use(&self, second: u32) {
        self.header.counter.note(second);
    }

    /// How much it is used, as of this second.
    pub fn usage(&self, second: u32) -> Usage {
        self.header.counter.usage(self.header.queue(), second)
    }

    /// The source's version of the entry.
    #[inline(always)]
    pub fn source_version(&self) -> Option<u64> {
        self.field(HAS_VERSION)
    }

    #[inline(always)]
    pub(super) fn is_compressed(&self) -> bool {
        self.header.has(IS_NOT_PLAIN) && !self.stored_value().is_empty()
    }

    #[inline]
    pub(super) fn compressed_value(&self) -> Option<&'a [u8]> {
        self.is_compressed().then(|| self.stored_value())
    }

    pub(super) fn stored_value(&self) -> &'a [u8] {
        &self.body()[self.metadata_range().end..self.size()]
    }

    /// [`Record::stored_value`] in a form that outlives the lock.
    #[inline(always)]
    pub(super) fn stored_value_bytes(&self) -> Bytes {
        self.owned(self.metadata_range().end..self.size())
    }

    pub(super) fn idle(&self, now: u32) -> u32 {
        idle_time(self.used(), now)
    }

    /// Whether a reader still holds its large value, so that evicting it would free no memory.
    pub(super) fn is_pinned(&self) -> bool {
        self.buffer.is_some_and(|buffer| buffer.bytes.len() >= MIN_PINNED_BYTES && !buffer.bytes.is_unique())
    }

    pub(super) fn class(&self) -> Class {
        if self.buffer.is_some() { Class::BUFFERED } else { Class::packed(self.cell.len()) }
    }

    /// See [`Age`].
    pub(super) fn age(&self) -> Age {
        (self.source_version(), self.loaded())
    }

    pub(super) fn summary(&self) -> EntrySummary {
        let metadata = self.metadata();
        EntrySummary {
            key: self.key(),
            freshness: self.freshness(),
            has_value: self.value_len().is_some(),
            stale_while_revalidate: metadata.stale_while_revalidate(),
            stale_if_error: metadata.stale_if_error(),
        }
    }

    pub(super) fn has_validators(&self) -> bool {
        has_validators(&self.body()[self.metadata_range()])
    }

    /// From when on the entry is of no use. One with validators can be revalidated at any time, unless it
    /// ends early.
    pub(super) fn useless_at(&self) -> Timestamp {
        if self.header.expires == Timestamp::NEVER
            || (self.has_validators() && !self.freshness().ends_early())
        {
            return Timestamp::NEVER;
        }
        self.freshness().dead_at()
    }

    /// The part of the entry that a hit needs. The caller must replace the outcome of a compressed one.
    #[inline(always)]
    pub(super) fn hit(&self) -> Hit {
        let outcome = if self.header.has(IS_NOT_PLAIN) {
            Outcome::NotFound
        } else {
            Outcome::Value(self.stored_value_bytes())
        };
        let Header { loaded, expires, .. } = *self.header;
        let expires = if self.header.has(HAS_AGING) { self.freshness().stated_expiry() } else { expires };
        Hit { outcome, loaded, expires, source_version: self.source_version() }
    }

    /// Reads the header and the beginning of the body, so that they are in the CPU's cache.
    #[inline]
    pub(super) fn prefetch(self) {
        let lines = self.body().iter().step_by(CACHE_LINE).take(PREFETCHED_LINES);
        // A header may lie in two cache lines, too.
        black_box((self.header.loaded, self.header.rest_and_flags));
        black_box(lines.chain(self.cell.last()).fold(0, |all, byte| all | byte));
    }

    /// The bytes that begin with the body.
    #[inline(always)]
    fn body(&self) -> &'a [u8] {
        self.buffer.map_or(self.cell, |buffer| &buffer.bytes)
    }

    #[inline(always)]
    fn key_len(&self) -> usize {
        self.buffer.map_or(usize::from(self.header.key_and_queue >> QUEUE_BITS), |buffer| buffer.key_len)
    }

    #[inline(always)]
    fn metadata_range(&self) -> Range<usize> {
        let key_len = self.key_len();
        if !self.header.has(HAS_METADATA) {
            return key_len..key_len;
        }
        let length = u16::from_le_bytes([self.body()[key_len], self.body()[key_len + 1]]);
        let start = key_len + LENGTH_BYTES;
        start..start + usize::from(length)
    }

    /// A part of the body. A cell is copied, because a slow reader must not keep a whole page in memory.
    #[inline(always)]
    fn owned(&self, range: Range<usize>) -> Bytes {
        match self.buffer {
            Some(buffer) => buffer.bytes.slice(range),
            None => Box::<[u8]>::from(&self.cell[range]).into(),
        }
    }

    #[inline(always)]
    fn field(&self, flag: u16) -> Option<u64> {
        let range = self.header.field_range(flag, self.cell.len())?;
        self.cell[range].try_into().ok().map(u64::from_le_bytes)
    }
}

/// An entry that is about to be inserted.
#[derive(Clone, Copy, Debug)]
pub struct PreparedEntry<'a> {
    pub(super) key: &'a [u8],
    pub(super) item: &'a Item,
    pub(super) freshness: Freshness,
    pub(super) second: u32,
    pub(super) usage: Option<Usage>,
    pub(super) wins_ties: bool,
    /// Stored instead of the item's value.
    pub(super) compressed: Option<&'a CompressedValue>,
    /// Stored instead of this many leading bytes of the metadata.
    content_type: Option<(ShortField, usize)>,
    charge: Option<u64>,
}

impl<'a> PreparedEntry<'a> {
    pub(super) fn new(key: &'a Key, item: &'a Item, freshness: Freshness, second: u32) -> Self {
        PreparedEntry {
            key: key.as_bytes(),
            item,
            freshness,
            second,
            usage: None,
            wins_ties: false,
            compressed: None,
            content_type: None,
            charge: None,
        }
    }

    pub(super) fn share_content_type(&mut self) {
        self.content_type = content_types::shorten(self.item.metadata.encoded());
    }

    /// Stores this result of [`Cache::compress`](crate::cache::Cache::compress) instead of the value.
    #[must_use]
    pub fn with_compressed(self, compressed: Option<&'a CompressedValue>) -> Self {
        PreparedEntry { compressed, ..self }
    }

    /// The bytes that the entry will be charged with.
    pub fn stored_bytes(&self) -> u64 {
        self.charge(self.class())
    }

    /// Gives the entry the usage that it had on another node, as of the second for which it was prepared. A full cache
    /// evicts only expired, demoted and less used entries for it.
    #[must_use]
    pub fn with_usage(self, usage: Usage) -> Self {
        PreparedEntry { usage: Some(usage), ..self }
    }

    /// Lets an entry [with a usage](Self::with_usage) also evict entries that are used just as much.
    #[must_use]
    pub fn winning_ties(self, wins_ties: bool) -> Self {
        PreparedEntry { wins_ties, ..self }
    }

    /// Ends every use of the entry at this time, if it has not expired before. Answers still state its own expiry.
    #[must_use]
    pub fn usable_until(mut self, end: Timestamp) -> Self {
        self.freshness.end_early(end);
        self
    }

    /// Makes the first use after this time refresh the entry, unless an earlier one does, or the entry never expires.
    #[must_use]
    pub fn refreshed_by(mut self, time: Timestamp) -> Self {
        self.freshness.refresh_by(time);
        self
    }

    /// Charges the entry with these bytes instead of its own, so that a simulation need not store values.
    #[must_use]
    pub fn with_charge(self, bytes: u64) -> Self {
        PreparedEntry { charge: Some(bytes), ..self }
    }

    /// See [`Age`].
    pub(super) fn age(&self) -> Age {
        (self.item.source_version, self.freshness.loaded())
    }

    pub(super) fn class(&self) -> Class {
        Class::of(self.size() + self.fields().count() * FIELD_BYTES)
    }

    pub(super) fn charge(&self, class: Class) -> u64 {
        self.charge.unwrap_or_else(|| class.charge(self.size()))
    }

    /// Copies the body if the class needs a buffer. The value's own may be part of a much larger network buffer.
    pub(super) fn buffer(&self, class: Class) -> Option<Buffer> {
        let copy = || self.with_parts(|parts| parts.concat()).into();
        (class == Class::BUFFERED).then(|| Buffer { bytes: copy(), key_len: self.key.len() })
    }

    /// Fills a cell of this class, and returns its header.
    pub(super) fn write(&self, cell: &mut [u8], class: Class) -> Header {
        let mut header = Header {
            loaded: self.freshness.loaded(),
            expires: self.freshness.expires(),
            counter: UseCounter::new(self.usage.unwrap_or_default(), self.second),
            key_and_queue: 0,
            rest_and_flags: 0,
        };
        if class != Class::BUFFERED {
            let mut end = 0;
            self.with_parts(|parts| {
                for part in parts.iter().filter(|part| !part.is_empty()) {
                    cell[end..end + part.len()].copy_from_slice(part);
                    end += part.len();
                }
            });
            header.key_and_queue = (self.key.len() as u16) << QUEUE_BITS;
            header.rest_and_flags = ((cell.len() - end) as u16) << FLAG_BITS;
        }
        for ((flag, field), bytes) in self.fields().zip(cell.rchunks_exact_mut(FIELD_BYTES)) {
            bytes.copy_from_slice(&field.to_le_bytes());
            header.rest_and_flags |= flag;
        }
        if self.item.value().is_none() || self.compressed.is_some() {
            header.rest_and_flags |= IS_NOT_PLAIN;
        }
        if !self.item.metadata.is_empty() {
            header.rest_and_flags |= HAS_METADATA;
        }
        header
    }

    fn size(&self) -> usize {
        let [content_type, others] = self.metadata_parts();
        body_bytes(self.key.len(), content_type.len() + others.len(), self.stored_value().len())
    }

    fn metadata_parts(&self) -> [&[u8]; 2] {
        let encoded = self.item.metadata.encoded();
        match &self.content_type {
            Some((field, replaced)) => [field, &encoded[*replaced..]],
            None => [&[], encoded],
        }
    }

    fn stored_value(&self) -> &[u8] {
        match self.compressed {
            Some(compressed) => &compressed.bytes,
            None => self.item.value().unwrap_or_default(),
        }
    }

    fn with_parts<T>(&self, read: impl FnOnce([&[u8]; 5]) -> T) -> T {
        let [content_type, others] = self.metadata_parts();
        let length = ((content_type.len() + others.len()) as u16).to_le_bytes();
        let length = if self.item.metadata.is_empty() { &[] } else { &length[..] };
        read([self.key, length, content_type, others, self.stored_value()])
    }

    fn fields(&self) -> impl Iterator<Item = (u16, u64)> {
        let aging = Some(self.freshness.aging_bits()).filter(|bits| *bits != 0);
        let fields = [(HAS_VERSION, self.item.source_version), (HAS_AGING, aging), (HAS_CHARGE, self.charge)];
        fields.into_iter().filter_map(|(flag, field)| Some((flag, field?)))
    }
}

/// The length of a body with parts of these lengths.
pub(super) fn body_bytes(key: usize, metadata: usize, value: usize) -> usize {
    key + value + if metadata == 0 { 0 } else { LENGTH_BYTES + metadata }
}
