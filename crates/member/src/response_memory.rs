//! Charges the values that groups return to a port's memory for responses.

use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::peer::{FetchOutcome, PeerAnswer, Reply};
use groupcache_ports::outgoing::buffered::BufferReservation;

/// A reservation as the budget for the values of one call.
#[derive(Debug)]
pub struct ReservedBudget<'a>(pub &'a mut BufferReservation);

impl ValueBudget for ReservedBudget<'_> {
    fn holds(&mut self, bytes: usize) -> bool {
        self.0.grow_within_limit(bytes)
    }
}

/// The size of the values in a reply.
pub(crate) fn value_bytes(reply: &Reply) -> usize {
    match &reply.answer {
        PeerAnswer::Fetch(FetchOutcome::Found(answer)) => answer.entry.value_bytes(),
        PeerAnswer::Peek(Some(entry)) => entry.value_bytes(),
        PeerAnswer::PeekMany(entries) => entries.iter().flatten().map(|entry| entry.value_bytes()).sum(),
        // These are small, or their size is limited.
        _ => 0,
    }
}
