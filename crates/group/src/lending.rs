//! Lends the entries of read-through groups to the near caches of clients.
//!
//! Internal: shared between this project's crates, with no stable API.

use groupcache_cluster::peer::{Call, Resume};
use tokio::time::Instant;

use crate::groups::Groups;

pub use groupcache_read_through::{
    Borrower, Copies, Invalidation, Lender, LendingStats, Loan, MAX_LEASE, Notices, RESUMABLE_LEASE, Renewal,
};

/// Releases a lease at the node that has granted it (N12). If that fails, the lease soon expires.
pub async fn release_at(groups: &Groups, node: &str, request: Resume) {
    let Some(view) = groups.view() else { return };
    let Some(member) = view.member(node) else { return };
    let deadline = Instant::now() + RESUMABLE_LEASE;
    let call = Call { group: "".into(), version: view.version(), deadline, request };
    let _ = groups.peers().ask(member, call).await;
}
