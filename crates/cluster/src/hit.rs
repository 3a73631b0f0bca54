//! Builds the results of a Get.

use groupcache_store::cache::Record;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::Entry;

use crate::answer::{Answer, GetError, ServeError, Served, Source};

/// A result of the fast path. The path is generic, so that a caller pays for metadata only if it asks for it.
pub trait FromHit {
    /// What the result needs of the stored entry, apart from the [`Entry`].
    type Extra;

    /// Reads that from the stored entry.
    fn extra(entry: &Record<'_>) -> Self::Extra;

    /// Builds the result.
    fn from_hit(entry: Entry, source: Source, keep: bool, extra: Self::Extra) -> Self;
}

impl FromHit for Answer {
    type Extra = ();

    #[inline(always)]
    fn extra(_: &Record<'_>) {}

    #[inline(always)]
    fn from_hit(entry: Entry, source: Source, keep: bool, (): ()) -> Self {
        Answer { entry, source, keep }
    }
}

impl FromHit for Served {
    type Extra = Metadata;

    #[inline(always)]
    fn extra(entry: &Record<'_>) -> Metadata {
        entry.metadata()
    }

    #[inline(always)]
    fn from_hit(entry: Entry, source: Source, keep: bool, metadata: Metadata) -> Self {
        Served::hit(Item { entry, metadata }, source, keep)
    }
}

/// Drops the metadata and what the source said.
#[inline]
pub fn without_metadata(result: Result<Served, ServeError>) -> Result<Answer, GetError> {
    result.map(Answer::from).map_err(|failed| failed.error)
}
