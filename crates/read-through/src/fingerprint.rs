//! What the audit keeps of a value, to compare it with another load of its key.

use ahash::RandomState;
use groupcache_store::metadata::Item;

/// The content type of a cached function in Python continues with its variant, a dot, and a random part.
const PYTHON_FUNCTION: &str = "application/octet-stream;py=";

/// The fingerprint of a value, or of "no such key".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fingerprint {
    NotFound,
    Value {
        /// The hash of the content type. Versions and variants of a cached function share a key, but not this.
        variant: u64,
        /// The hash of how often each byte occurs. It ignores order, because each process may serialize the elements
        /// of a set or a map in its own.
        content: u64,
    },
}

impl Fingerprint {
    pub(crate) fn of(item: &Item, hasher: &RandomState) -> Self {
        let Some(value) = item.value() else { return Fingerprint::NotFound };
        let mut counts = [0u32; 256];
        for byte in value {
            counts[usize::from(*byte)] += 1;
        }
        let variant = variant_of(item.metadata.content_type().unwrap_or_default());
        Fingerprint::Value { variant: hasher.hash_one(variant), content: hasher.hash_one(counts) }
    }

    /// False if the values may differ although the source has not changed.
    pub(crate) fn is_comparable_with(self, other: Fingerprint) -> bool {
        match (self, other) {
            (Fingerprint::Value { variant, .. }, Fingerprint::Value { variant: other, .. }) => {
                variant == other
            }
            _ => true,
        }
    }
}

fn variant_of(content_type: &str) -> &str {
    match content_type.rsplit_once('.') {
        Some((variant, _)) if content_type.starts_with(PYTHON_FUNCTION) => variant,
        _ => content_type,
    }
}
