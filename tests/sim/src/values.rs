//! The bytes that stand for a key's counter.

use bytes::Bytes;

use crate::plan::Plan;

/// A long value repeats its counter and its key, which take this much.
pub(crate) const PATTERN_BYTES: usize = 16;

/// The value of a key with this counter. With compression, it has 64 to 176 bytes, and names its key.
pub(crate) fn value(plan: &Plan, key: usize, counter: u64) -> Bytes {
    if !plan.compresses {
        return Bytes::copy_from_slice(&counter.to_le_bytes());
    }
    let pattern = [counter.to_le_bytes(), (key as u64).to_le_bytes()].concat();
    Bytes::from(pattern.repeat(4 + (counter % 8) as usize))
}

/// The counter of a value; `None` unless the bytes are exactly a value of this key.
pub(crate) fn counter(plan: &Plan, key: usize, bytes: &[u8]) -> Option<u64> {
    let counter = u64::from_le_bytes(*bytes.first_chunk::<8>()?);
    (value(plan, key, counter)[..] == *bytes).then_some(counter)
}
