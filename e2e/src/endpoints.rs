//! The addresses of the ready nodes, as a Service has them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// One port of each ready node. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct Endpoints(Arc<Mutex<BTreeMap<String, SocketAddr>>>);

impl Endpoints {
    /// Adds a node that has become ready.
    pub fn insert(&self, node: &str, address: SocketAddr) {
        self.lock().insert(node.to_owned(), address);
    }

    /// Removes a node that is no longer ready.
    pub fn remove(&self, node: &str) {
        self.lock().remove(node);
    }

    /// The current addresses, sorted by the names of their nodes.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.lock().values().copied().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, SocketAddr>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
