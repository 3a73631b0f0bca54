//! The nodes that have left the membership without releasing their leases, as a voter knows them.
//!
//! Such a node could return with its entries while the voter keeps its log, so direct writes wait for it (D6).
//!
//! Internal: shared between this project's crates, with no stable API.

use parking_lot::Mutex;

use crate::leases::purge_log::PurgeLog;

/// The former members for which a voter still keeps logs.
#[derive(Debug)]
pub struct DepartedNodes<'a>(pub(super) &'a Mutex<PurgeLog>);

impl DepartedNodes<'_> {
    /// Their names, in order.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.0.lock().unlisted()
    }

    /// Discards the log of a node, whether or not it has left yet. That is safe even if it still runs: this voter is no
    /// witness for it any more (S5).
    pub fn forget(&self, node: &str) {
        self.0.lock().forget_if(node, |_| true);
    }
}
