//! Extends a Remove to the Go processes that share the ring, as far as their library supports it.
//!
//! Go processes have no generation check, so the order matters. The key's owner is purged first, so that what nodes
//! fetch from it after their own purge is new. The other Go processes come last, because they refill their copies from
//! owners.

use std::sync::Arc;

use futures::future::join_all;
use groupcache_ring::Member;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::group::remove::coordinator::Removal;
use crate::group::remove::failure::NodeFailure;
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::{PeerError, PurgeTarget};
use groupcache_cluster::view::Place;

/// Stands for the generation of a key at a Go process, which has none. It is not 0, which would mean that the value is
/// rejected.
const NO_GENERATION: u64 = 1;

impl Removal {
    /// Runs the Remove at all processes: first at the Go processes that own the keys, then on the nodes, then at the
    /// other Go processes.
    pub(super) async fn run_everywhere(&mut self) -> Result<(), Vec<NodeFailure>> {
        // Go processes do not take part in key-value groups.
        if self.view.go_processes().is_empty() || self.proposal.is_some() {
            return self.run().await;
        }
        let mut failures = self.purge_go_processes(true).await;
        let purged = self.run().await;
        failures.extend(self.purge_go_processes(false).await);
        let view = self.view.clone();
        self.generations
            .extend(view.go_processes().iter().map(|process| (process.name.clone(), NO_GENERATION)));
        failures.extend(purged.err().unwrap_or_default());
        if failures.is_empty() { Ok(()) } else { Err(failures) }
    }

    /// Purges the keys at each Go process that owns them, or, if `owned` is false, at those that do not. Returns the
    /// processes that did not acknowledge.
    async fn purge_go_processes(&self, owned: bool) -> Vec<NodeFailure> {
        // Their libraries cannot purge a whole group.
        let PurgeTarget::Keys(keys) = &self.what else { return Vec::new() };
        let deadline = self.deadline.min(after(Instant::now(), self.window));
        let purges = self.view.go_processes().iter().filter_map(|process| {
            let concerned = keys.iter().filter(|key| self.is_owner(process, key) == owned);
            let keys: Vec<Key> = concerned.cloned().collect();
            (!keys.is_empty()).then(|| {
                self.send_purge(Arc::new(process.clone()), PurgeTarget::Keys(keys.into()), 1, deadline)
            })
        });
        let acks = join_all(purges).await.into_iter();
        let failure = |(node, ack): (String, Result<_, _>)| {
            ack.err().map(|error: PeerError| NodeFailure { node, reason: error.to_string() })
        };
        acks.filter_map(failure).collect()
    }

    fn is_owner(&self, process: &Member, key: &Key) -> bool {
        matches!(self.view.owner(key.as_bytes()), Some(Place::Peer(owner)) if owner.name == process.name)
    }
}
