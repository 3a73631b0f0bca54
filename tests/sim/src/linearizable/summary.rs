//! The stats of `--linearizable`: how much was checked, and how long writes took during each kind of fault.

use std::collections::BTreeMap;
use std::fmt;

use groupcache_history::operation::{Operation, Outcome};

/// The stats of one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The keys whose histories were checked.
    pub keys: u64,
    /// The operations in these histories.
    pub operations: u64,
    /// The writes among them that a full group has refused.
    pub refused: u64,
    /// At least this many entries were evicted. A restart resets a node's count.
    pub evictions: u64,
    /// By kind of fault: the writes with a long timeout, at nodes that the fault did not hit.
    pub writes: BTreeMap<&'static str, Writes>,
}

/// The writes during one kind of fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Writes {
    /// How many were called.
    pub called: u64,
    /// How many failed.
    pub failed: u64,
    /// The highest latency in milliseconds, and its seed.
    pub longest: (u64, u64),
}

impl Summary {
    /// Adds the stats of another run.
    pub fn add(&mut self, other: &Summary) {
        self.keys += other.keys;
        self.operations += other.operations;
        self.refused += other.refused;
        self.evictions += other.evictions;
        other.writes.iter().for_each(|(fault, writes)| self.add_writes(fault, *writes));
    }

    pub(super) fn record_write(&mut self, fault: &'static str, write: &Operation, seed: u64) {
        let longest = ((write.ended - write.called).as_millis() as u64, seed);
        self.add_writes(
            fault,
            Writes { called: 1, failed: u64::from(write.outcome == Outcome::Failed), longest },
        );
    }

    fn add_writes(&mut self, fault: &'static str, writes: Writes) {
        let sum = self.writes.entry(fault).or_default();
        sum.called += writes.called;
        sum.failed += writes.failed;
        sum.longest = sum.longest.max(writes.longest);
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "checked    {} operations on {} keys", self.operations, self.keys)?;
        writeln!(f, "memory     {} evictions, {} writes refused", self.evictions, self.refused)?;
        write!(f, "writes     at nodes that the fault did not hit:")?;
        for (fault, Writes { called, failed, longest: (longest, seed) }) in &self.writes {
            write!(
                f,
                "\n  {fault:<20} {called:>8} called {failed:>6} failed, longest {longest:>5} ms (seed {seed})"
            )?;
        }
        Ok(())
    }
}
