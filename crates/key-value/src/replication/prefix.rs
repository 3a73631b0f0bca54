//! O9: the part of a new value that a backup has already, as after a change of the TTL or an append.

use bytes::Bytes;
use groupcache_ring::hash::xxh64;

use crate::wire::message::Prefix;

/// A shorter value costs less to send than to compare.
pub(crate) const MIN_BYTES: usize = 4 << 10;

/// Describes the former value, if the new one starts with it.
pub(crate) fn find(former: &[u8], new: &[u8]) -> Option<Prefix> {
    (former.len() >= MIN_BYTES && new.starts_with(former)).then(|| describe(former))
}

/// The new value, if `former` is what the primary had.
pub(crate) fn complete(prefix: Prefix, former: &Bytes, suffix: &[u8]) -> Option<Bytes> {
    if describe(former) != prefix {
        return None;
    }
    Some(if suffix.is_empty() { former.clone() } else { [&former[..], suffix].concat().into() })
}

fn describe(value: &[u8]) -> Prefix {
    Prefix { bytes: value.len(), hash: xxh64(value) }
}
