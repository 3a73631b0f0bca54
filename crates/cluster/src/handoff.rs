//! The messages by which a new owner (the receiver) pages through the keys of a previous one (the donor).
//!
//! Internal: shared between this project's crates, with no stable API.

use bytes::Bytes;
use groupcache_store::cache::Usage;
use groupcache_store::value::Key;

/// Asks for the next keys that the sender owns. It also says that the sender is done with all earlier pages.
#[derive(Clone, Debug)]
pub struct PageRequest {
    /// The hash of the sender's ring. A donor with another ring refuses the request.
    pub ring_hash: u64,
    /// [`Page::next`] of the previous page; `None` for the first one.
    pub cursor: Option<Cursor>,
}

/// Where a handoff continues. Only the donor interprets it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The index of the scan.
    pub pass: u32,
    /// The position within the scan.
    pub position: u64,
    /// The lowest key at that position that was not listed yet.
    pub first_key: Bytes,
    /// The donor's second at which the handoff started.
    pub started: u32,
    /// See [`Page::total`].
    pub total: u64,
}

/// The answer to a [`PageRequest`]. The default is that of a donor without entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// There may be none even if further pages have some.
    pub keys: Vec<OfferedKey>,
    /// The receiver's entries that the donor has counted so far. It is final before the first key is listed.
    pub total: u64,
    /// `None` if the handoff is complete.
    pub next: Option<Cursor>,
}

/// An entry that the receiver may copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferedKey {
    /// The key.
    pub key: Key,
    /// How much the entry is used at the donor.
    pub usage: Usage,
    /// Bytes of key, metadata and value.
    pub size: usize,
}

/// How far the latest handoff to a node has come, in entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// What the donors have counted.
    pub offered: u64,
    /// What is still to be copied.
    pub pending: u64,
    /// What did not fit, or was at a donor that stopped responding.
    pub left_behind: u64,
}
