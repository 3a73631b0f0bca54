//! Collects the reply to an EXEC whose commands run one by one.
//!
//! No invalidation may be sent inside that array. So its beginning is held back while a command waits for a load.

use crate::redis::output::Output;
use crate::redis::reply::Reply;

/// An array whose items are not all known yet.
pub(super) struct TransactionReply {
    missing: usize,
    /// `None` once the array was too large to hold back.
    held: Option<Output>,
}

impl TransactionReply {
    /// Begins an array of at least one item.
    pub(super) fn begin(items: usize, version: u8) -> Self {
        let mut held = Output::default();
        Reply::ArrayOf(items).write(version, &mut held);
        TransactionReply { missing: items, held: Some(held) }
    }

    /// Adds the next item. With `sends_now`, nothing is held back any longer.
    pub(super) fn add(&mut self, item: &Reply, version: u8, sends_now: bool, output: &mut Output) {
        item.write(version, self.held.as_mut().unwrap_or(output));
        self.missing -= 1;
        if let Some(held) = self.held.take_if(|held| sends_now || self.missing == 0 || held.is_full()) {
            output.append(held);
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// True if the client has been sent no part of the array.
    pub(super) fn is_held(&self) -> bool {
        self.held.is_some()
    }
}
