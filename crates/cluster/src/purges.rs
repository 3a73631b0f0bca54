//! Notifies listeners of purges on this node, for client-side caches.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::{Receiver, Sender};

use crate::peer::PurgeTarget;

/// How many purges a listener may lag behind. Beyond that it only learns that it has missed some.
const MAX_BACKLOG: usize = 1024;

/// A purge on this node.
#[derive(Clone, Debug)]
pub struct Purge {
    /// The group's name and aliases.
    pub names: Arc<[Arc<str>]>,
    /// The purged keys, or the whole group. Listeners keep it for the window, so it must be a
    /// [copy](PurgeTarget::compact): the key of a Set would keep its whole request in memory.
    pub what: PurgeTarget,
    /// For how long other nodes may still return the removed values. Copies that a client makes meanwhile have to be
    /// dropped, too.
    pub window: Duration,
}

/// Sends purges to all listeners. Clones share the same listeners.
#[derive(Clone, Debug)]
pub struct PurgeNotifier(Sender<Arc<Purge>>);

impl Default for PurgeNotifier {
    fn default() -> Self {
        PurgeNotifier(Sender::new(MAX_BACKLOG))
    }
}

impl PurgeNotifier {
    /// Receives every later purge.
    pub fn subscribe(&self) -> Receiver<Arc<Purge>> {
        self.0.subscribe()
    }

    /// Sends a purge to the listeners. It is built only if there are any.
    pub fn notify(&self, purge: impl FnOnce() -> Purge) {
        if self.0.receiver_count() > 0 {
            // An error means that the last listener has just gone.
            let _ = self.0.send(Arc::new(purge()));
        }
    }
}
