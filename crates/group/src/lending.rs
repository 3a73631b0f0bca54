//! Lends the entries of read-through groups to the near caches of clients.
//!
//! Internal: shared between this project's crates, with no stable API.

use groupcache_cluster::peer::{Call, Resume};
use tokio::time::Instant;

use crate::group::{Group, Served};
use crate::groups::Groups;

pub use groupcache_read_through::{
    Borrower, Copies, Invalidation, Lender, LendingStats, Loan, MAX_LEASE, Notices, RESUMABLE_LEASE, Renewal,
};

/// Allows a client to keep the answer to its Get, however long ago that was looked up. `name` is the name or alias by
/// which it has asked for the group.
#[must_use]
pub fn lend(group: &Group, borrower: &Borrower, name: &str, key: &[u8], answer: &Served) -> Option<Loan> {
    group.kind.read_through()?.lend(borrower, name, key, answer)
}

/// Releases a lease at the node that has granted it (N12). If that fails, the lease soon expires.
pub async fn release_at(groups: &Groups, node: &str, request: Resume) {
    let Some(view) = groups.view() else { return };
    let Some(member) = view.member(node) else { return };
    let deadline = Instant::now() + RESUMABLE_LEASE;
    let call = Call { group: "".into(), version: view.version(), deadline, request };
    let _ = groups.peers().ask(member, call).await;
}
