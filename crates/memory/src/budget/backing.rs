//! What covers the values of a budget beyond its floor: the working memory, and for an overdraft also the caches.

use crate::holders::Holders;
use crate::table_budget::{Table, TableBudget, TableCharge};
use crate::working_memory::{Charge, Purpose, WorkingMemory};

/// What the values of a budget wait for while they hold memory.
#[derive(Debug)]
pub(crate) enum WaitsFor {
    /// Their readers or senders, which lose the memory if they are slow and other calls need it.
    Holders(Holders),
    /// The rest of their bytes, from a source or another node.
    Transfer,
    /// Loads, for as long as a source takes.
    Loads,
}

#[derive(Debug)]
pub(crate) struct Backing {
    pub(super) waits_for: WaitsFor,
    charge: Charge,
    uncovered: TableCharge,
}

impl Backing {
    pub(crate) fn new(working: &WorkingMemory, tables: &TableBudget, waits_for: WaitsFor) -> Self {
        Backing {
            waits_for,
            charge: working.charge(Purpose::Value),
            uncovered: tables.charge(Table::Overdrafts),
        }
    }

    pub(super) fn working(&self) -> &WorkingMemory {
        self.charge.budget()
    }

    /// An overdraft takes at most half of what is free, so that smaller values need not wait for it.
    pub(super) fn resize(&mut self, granted: usize, overdrawn: usize) {
        self.charge.resize(granted);
        let covered = if overdrawn == 0 { 0 } else { overdrawn.min(self.working().free_for_values() / 2) };
        self.charge.resize(granted + covered);
        self.uncovered.resize(overdrawn - covered);
    }
}
