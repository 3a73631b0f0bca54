//! Encoded replies that are not written yet. Large values stay where they are, and are sent with a vectored write.

use std::io::IoSlice;

use bytes::{BufMut, Bytes, BytesMut};
use groupcache_ports::outgoing::SMALL_BYTES;

/// Replies are coalesced and flushed at this size. The buffer kept for later replies may be twice as large.
const FLUSH_BYTES: usize = 64 << 10;
const MAX_KEPT_BYTES: usize = 2 * FLUSH_BYTES;

/// The output buffer of a connection.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// Everything but the large values.
    pub(super) text: BytesMut,
    /// The large values, each with its position in `text`.
    values: Vec<(usize, Bytes)>,
}

impl Output {
    /// Appends a value. Only a small one is copied.
    pub(super) fn put_value(&mut self, value: &Bytes) {
        if value.len() < SMALL_BYTES {
            self.text.put_slice(value);
        } else {
            self.values.push((self.text.len(), value.clone()));
        }
    }

    /// Appends replies that were encoded separately.
    pub(super) fn append(&mut self, other: Output) {
        let offset = self.text.len();
        self.text.put_slice(&other.text);
        self.values.extend(other.values.into_iter().map(|(position, value)| (offset + position, value)));
    }

    pub(super) fn len(&self) -> usize {
        self.text.len() + self.values.iter().map(|(_, value)| value.len()).sum::<usize>()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.text.is_empty() && self.values.is_empty()
    }

    /// True if it should be written before more replies are added.
    pub(super) fn is_full(&self) -> bool {
        self.text.len() >= FLUSH_BYTES || self.has_large_values()
    }

    pub(super) fn has_large_values(&self) -> bool {
        !self.values.is_empty()
    }

    /// All of the output, in order.
    pub(super) fn slices(&self) -> Vec<IoSlice<'_>> {
        let mut slices = Vec::with_capacity(2 * self.values.len() + 1);
        let mut start = 0;
        for (position, value) in &self.values {
            slices.extend([IoSlice::new(&self.text[start..*position]), IoSlice::new(value)]);
            start = *position;
        }
        slices.push(IoSlice::new(&self.text[start..]));
        slices
    }

    /// The same as parts that can be kept. The text is copied, because its buffer has spare room.
    pub(super) fn into_parts(self) -> Vec<Bytes> {
        let mut parts = Vec::with_capacity(2 * self.values.len() + 1);
        let mut start = 0;
        for (position, value) in self.values {
            parts.extend([Bytes::copy_from_slice(&self.text[start..position]), value]);
            start = position;
        }
        parts.push(Bytes::copy_from_slice(&self.text[start..]));
        parts
    }

    /// Drops the replies that were written.
    pub(super) fn clear(&mut self) {
        self.values = Vec::new();
        self.text.clear();
        if self.text.capacity() > MAX_KEPT_BYTES {
            self.text = BytesMut::new();
        }
    }
}
