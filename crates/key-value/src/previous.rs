//! The interface to the write protocol of earlier releases, which a group uses while any member lacks this one.

use std::sync::Arc;

use futures::future::BoxFuture;
use groupcache_store::cache::Caches;
use groupcache_store::value::Key;
use serde::{Deserialize, Serialize};

/// The previous protocol in one process. No method may call the engine.
pub trait PreviousProtocol: Send + Sync + 'static {
    /// Whether it runs.
    fn state(&self) -> PreviousState;

    /// Starts it without entries, unless it runs.
    fn start(&self);

    /// Holds new calls of clients back, and completes when those in progress have ended.
    fn pause(&self) -> BoxFuture<'_, ()>;

    /// Undoes [`PreviousProtocol::pause`].
    fn resume(&self);

    /// Stops it. Calls that were held back go to the engine.
    fn stop(&self) -> Option<Inheritance>;
}

/// See [`PreviousProtocol::state`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreviousState {
    /// The engine serves the group, or will.
    #[default]
    Stopped,
    /// The previous protocol serves the group.
    Running,
    /// The same, and this node has the latest value of every key of which it is one of the first owners.
    Ready,
}

/// What the previous protocol leaves behind.
#[derive(Debug)]
pub struct Inheritance {
    /// The entries.
    pub caches: Arc<Caches>,
    /// No entry has a higher version.
    pub highest_version: u64,
    /// The keys whose last write may not have reached every node.
    pub doubts: Vec<Key>,
}
