//! Lends the entries of read-through groups to the near caches of clients.
//!
//! Internal: shared between this project's crates, with no stable API.

use crate::group::{Group, Served};

pub use groupcache_read_through::{
    Borrower, Copies, Invalidation, Lender, LendingStats, Loan, MAX_LEASE, Notices, Renewal,
};

/// Allows a client to keep the answer to its Get, however long ago that was looked up. `name` is the name or alias by
/// which it has asked for the group.
#[must_use]
pub fn lend(group: &Group, borrower: &Borrower, name: &str, key: &[u8], answer: &Served) -> Option<Loan> {
    group.kind.read_through()?.lend(borrower, name, key, answer)
}
