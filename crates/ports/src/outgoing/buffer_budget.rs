//! The memory budget for buffered values. Nothing waits for it, so it is kept fair by letting some calls exceed it.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::outgoing::scheduler::{GroupId, SMALL_CLASS_BYTES};

/// The overdraft is 1/8 of the budget for small reservations, and twice that for groups that hold no more than 1/8.
const OVERDRAFT_DIVISOR: u64 = 8;

/// A budget. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub(super) struct BufferBudget {
    limit: u64,
    /// The bytes of each group that holds any.
    groups: Arc<Mutex<Vec<(GroupId, u64)>>>,
}

impl BufferBudget {
    pub(super) fn new(limit: u64) -> Self {
        BufferBudget { limit, groups: Arc::default() }
    }

    /// The number of bytes currently reserved.
    pub(super) fn taken(&self) -> u64 {
        self.groups.lock().iter().map(|(_, bytes)| bytes).sum()
    }

    /// Grows a reservation of a group to `bytes`, or to the whole budget if that is less. False if there is not enough
    /// memory now.
    pub(super) fn grow(&self, group: GroupId, reserved: &mut u64, bytes: u64) -> bool {
        let more = bytes.min(self.limit).saturating_sub(*reserved);
        if more == 0 {
            return true;
        }
        let mut groups = self.groups.lock();
        let taken: u64 = groups.iter().map(|(_, bytes)| bytes).sum();
        let held = groups.iter_mut().find(|(id, _)| *id == group).map(|(_, bytes)| bytes);
        let part = self.limit / OVERDRAFT_DIVISOR;
        let overdraft = match held.as_deref().unwrap_or(&0) + more {
            held if held <= part => 2 * part,
            _ if bytes < SMALL_CLASS_BYTES => part,
            _ => 0,
        };
        if taken + more > self.limit.saturating_add(overdraft) {
            return false;
        }
        match held {
            Some(held) => *held += more,
            None => groups.push((group, more)),
        }
        *reserved += more;
        true
    }

    /// Releases a reservation of a group.
    pub(super) fn release(&self, group: GroupId, reserved: u64) {
        if reserved > 0 {
            self.groups.lock().retain_mut(|(id, held)| {
                *held -= if *id == group { reserved } else { 0 };
                *held > 0
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Catches: a flood in one group that makes every GetMany of the others fail.
    #[test]
    fn a_group_that_holds_the_whole_budget_leaves_memory_for_others() {
        let budget = BufferBudget::new(8 * MIB);
        let flood = GroupId::of("flood");
        let fill = |group, bytes| (0..1_000).take_while(|_| budget.grow(group, &mut 0, bytes)).count();
        assert_eq!(fill(flood, MIB), 8);
        assert_eq!(fill(flood, 32 << 10), 32);
        assert_eq!(fill(GroupId::of("other"), MIB / 2), 2);
        assert_eq!(fill(GroupId::of("third"), 8 << 10), 0);
        assert_eq!(budget.taken(), 10 * MIB);
        budget.release(flood, 9 * MIB);
        assert_eq!(budget.taken(), MIB);
    }

    #[test]
    fn a_reservation_larger_than_the_budget_takes_all_of_it() {
        let budget = BufferBudget::new(MIB);
        let group = GroupId::of("g");
        let mut reserved = 0;
        assert!(budget.grow(group, &mut reserved, MIB / 2) && budget.grow(group, &mut reserved, 8 * MIB));
        assert_eq!((reserved, budget.taken()), (MIB, MIB));
    }
}
