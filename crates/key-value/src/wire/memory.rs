//! The records about memory and eviction, which travel in the streams of a layout.

use groupcache_store::cache::Size;
use groupcache_store::value::Key;
use serde::{Deserialize, Serialize};

use crate::wire::codec;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemoryMessage {
    /// A primary asks for a grant of at least `needed`.
    Reserve {
        #[serde(with = "codec")]
        needed: Size,
        /// What it has spent or given up since its last message. The writes precede this record.
        #[serde(with = "codec")]
        released: Size,
    },
    Grant(#[serde(with = "codec")] Size),
    /// Refuses a grant, and says how much is free.
    Full(#[serde(with = "codec")] Size),
    /// Asks a primary to give up its grants.
    Recall,
    /// Answers a recall.
    Release(#[serde(with = "codec")] Size),
    /// Asks a primary to evict these entries.
    Nominate(Vec<LastUse>),
    /// Answers a nomination with the entries that stay. The deletes of the others precede this record.
    Kept(Vec<LastUse>),
    /// Tells a replica of uses.
    Used(Vec<LastUse>),
    /// The ticks that the sender has counted under this layout.
    Clock(u32),
    /// Asks another replica which of these keys it lacks.
    Holds(#[serde(with = "codec")] Vec<Key>),
    Lacks(#[serde(with = "codec")] Vec<Key>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastUse {
    #[serde(with = "codec")]
    pub(crate) key: Key,
    /// The ticks since then.
    pub(crate) idle: u32,
}

impl MemoryMessage {
    /// The memory of its keys.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            MemoryMessage::Nominate(uses) | MemoryMessage::Kept(uses) | MemoryMessage::Used(uses) => {
                uses.iter().map(|last| size_of::<LastUse>() + last.key.as_bytes().len()).sum()
            }
            MemoryMessage::Holds(keys) | MemoryMessage::Lacks(keys) => {
                keys.iter().map(|key| size_of::<Key>() + key.as_bytes().len()).sum()
            }
            _ => 0,
        }
    }
}
