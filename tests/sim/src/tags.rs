//! Removal by tag and by key prefix. A key has the same tags in every version, so the checker can treat such a removal
//! as a Remove of the keys that it matches.

use bytes::Bytes;
use groupcache_cluster::selector::Selector;
use groupcache_store::metadata::Metadata;

use crate::plan::Plan;
use crate::rng::SeededRng;

/// Each key has one tag for each of these: the remainder of its index.
const DIVISORS: [usize; 2] = [5, 7];

/// What a removal selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The tag with this divisor and remainder.
    Tag(usize, usize),
    /// The name of the key with this index, as a prefix: `key-1` also matches `key-10`.
    Prefix(usize),
}

impl Selection {
    /// A random selection that matches `key`.
    pub fn with_key(key: usize, rng: &mut SeededRng) -> Self {
        let divisor = rng.one_of(&DIVISORS);
        if rng.permille(250) { Selection::Prefix(key) } else { Selection::Tag(divisor, key % divisor) }
    }

    /// Whether it matches the key with this index.
    #[must_use]
    pub fn matches(self, key: usize) -> bool {
        match self {
            Selection::Tag(divisor, remainder) => key % divisor == remainder,
            Selection::Prefix(prefix) => key.to_string().starts_with(&prefix.to_string()),
        }
    }

    /// The argument of the call.
    ///
    /// # Panics
    /// Never: the names are valid.
    #[must_use]
    pub fn selector(self) -> Selector {
        let (tags, prefixes) = match self {
            Selection::Tag(divisor, remainder) => (vec![tag(divisor, remainder)], Vec::new()),
            Selection::Prefix(key) => (Vec::new(), vec![Bytes::from(format!("key-{key}"))]),
        };
        Selector::new(tags, prefixes).expect("the names are valid")
    }
}

fn tag(divisor: usize, remainder: usize) -> String {
    format!("{remainder}/{divisor}")
}

/// The metadata with the tags of a key, if the plan has tags.
pub(crate) fn metadata(plan: &Plan, key: usize) -> Metadata {
    let mut metadata = Metadata::NONE;
    if plan.has_tags {
        metadata.set_source_tags(DIVISORS.map(|divisor| tag(divisor, key % divisor)));
    }
    metadata
}
