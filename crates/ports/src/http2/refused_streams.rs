//! Charges for the records that the HTTP/2 library keeps of the streams that a connection has refused.
//!
//! It keeps each for a second, to ignore frames that are still on their way. Its table never shrinks, so one burst of
//! refusals would add two thirds to the memory of a connection, just when memory is short.

use std::time::Duration;

use tokio::time::Instant;

use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

/// How long the library keeps a record, and how many it keeps at most. hyper has no settings for these.
const RECORD_LIFETIME: Duration = Duration::from_secs(1);
const MAX_RECORDS: usize = 50;

/// The table entries of one record.
const RECORD_BYTES: usize = 512;

/// The records for which the charge of every connection has room.
const FREE_RECORDS: usize = 2;

/// The refusals of one connection.
pub(crate) struct RefusedStreams {
    /// At most this many records existed after the last refusal.
    records: usize,
    last: Instant,
    table: Charge,
}

impl RefusedStreams {
    pub(crate) fn new(budget: &WorkingMemory) -> Self {
        RefusedStreams { records: 0, last: Instant::now(), table: budget.charge(Purpose::RefusedStreams) }
    }

    /// Counts a refusal if there is memory for its record; otherwise returns false.
    pub(crate) fn try_add(&mut self) -> bool {
        let fits = self.table.try_resize(self.table_bytes(self.records_with_next()));
        if fits {
            self.add();
        }
        fits
    }

    /// Counts a refusal, even beyond the limit.
    pub(crate) fn add(&mut self) {
        self.records = self.records_with_next();
        self.last = Instant::now();
        self.table.resize(self.table_bytes(self.records));
    }

    fn records_with_next(&self) -> usize {
        if self.last.elapsed() > RECORD_LIFETIME { 1 } else { (self.records + 1).min(MAX_RECORDS) }
    }

    fn table_bytes(&self, records: usize) -> usize {
        (records.saturating_sub(FREE_RECORDS) * RECORD_BYTES).max(self.table.bytes())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const FULL_TABLE_BYTES: usize = (MAX_RECORDS - FREE_RECORDS) * RECORD_BYTES;

    fn accepted(refused: &mut RefusedStreams) -> usize {
        (0..200).filter(|_| refused.try_add()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn records_take_a_part_of_the_budget_and_beyond_it_two_are_kept_each_second() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(32 * FULL_TABLE_BYTES as u64);
        let mut first = RefusedStreams::new(&budget);
        let mut second = RefusedStreams::new(&budget);
        for _ in 0..2 {
            assert_eq!(accepted(&mut first), 200);
            assert_eq!(accepted(&mut second), FREE_RECORDS);
            assert_eq!(budget.taken(), FULL_TABLE_BYTES);
            advance(2 * RECORD_LIFETIME).await;
        }
        (0..200).for_each(|_| second.add());
        assert_eq!(budget.taken(), 2 * FULL_TABLE_BYTES);
        drop((first, second));
        assert_eq!(budget.taken(), 0);
    }
}
