//! Chooses the slots that entries should be in, so that restoring copies evicts nothing (E5).

use groupcache_store::cache::Size;

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::placement::sample_replicas;
use crate::layout::{Absence, Layout, Shortage, Slot, domains};
use crate::wire::message::MemoryStatus;

/// An estimate of what a node receives is raised by this fraction, because entries differ in size.
const MARGIN_SHARE: u64 = 4;

const OVERDRAFT_SHARE: u64 = 16;
const MIN_OVERDRAFT: Size = Size { bytes: 1 << 20, entries: 1024 };

/// By how much a migration may take any node over its limit, in a group that forbids eviction. A node that returns to a
/// full group may get a little more than it had.
pub(crate) fn overdraft(limit: Size) -> Size {
    (limit / OVERDRAFT_SHARE).max(MIN_OVERDRAFT)
}

/// Where the entries should be.
pub(super) struct Target {
    pub(super) slots: Vec<Slot>,
    pub(super) shortage: Option<Shortage>,
}

pub(super) struct TargetChoice<'a> {
    pub(super) cluster: &'a ClusterStatus,
    pub(super) before: &'a Layout,
    /// Its slots, with the failures since.
    pub(super) current: &'a [Slot],
    /// True if the nodes that have stopped are no longer waited for.
    pub(super) is_scaled_down: bool,
}

impl TargetChoice<'_> {
    /// `desired`: the slots of the nodes that should hold entries.
    pub(super) fn choose(&self, desired: Vec<Slot>) -> Target {
        let MemoryStatus { copies, may_evict, .. } = self.cluster.own().memory;
        let Some(copies @ 2..) = copies.filter(|_| !desired.is_empty()) else {
            return Target { slots: desired, shortage: None };
        };
        let nodes = desired.len();
        let with_vacancies = self.balanced(self.with_vacancies(&desired));
        let complete = Target { slots: self.balanced(desired), shortage: None };
        if with_vacancies == complete.slots {
            return complete;
        }
        let shortage = self.shortage();
        let partial = Target { slots: with_vacancies, shortage: Some(shortage) };

        // The copies of a migration distort the estimate, so its target is not reconsidered while it makes progress.
        if self.before.target == complete.slots {
            let is_stalled = self.memories().any(|memory| memory.is_migration_stalled);
            return if is_stalled { partial } else { complete };
        }
        if self.before.target == partial.slots {
            return partial;
        }
        let fits = |memory: &MemoryStatus, gain: Size| {
            !(memory.used + gain + gain / MARGIN_SHARE).exceeds(memory.limit)
        };
        if self.all_nodes(&complete.slots, copies, fits) {
            return complete;
        }
        // New nodes get their shares first, which only takes entries from the others.
        if self.current != partial.slots {
            return partial;
        }
        let is_replaced = nodes >= shortage.nodes;
        let may_complete = if may_evict {
            is_replaced || self.is_scaled_down
        } else {
            let fits = |memory: &MemoryStatus, gain| {
                !(memory.used + gain).exceeds(memory.limit + overdraft(memory.limit))
            };
            (is_replaced || self.is_scaled_down) && self.all_nodes(&complete.slots, copies, fits)
        };
        if may_complete { complete } else { partial }
    }

    fn with_vacancies(&self, desired: &[Slot]) -> Vec<Slot> {
        let absent = self.current.iter().filter(|slot| desired.iter().all(|other| other.name != slot.name));
        let vacant = absent.map(|slot| Slot { has_failed: true, ..domains::unsplit(slot.clone()) });
        let mut slots: Vec<Slot> = desired.iter().cloned().chain(vacant).collect();
        slots.sort_by(|one, other| one.name.cmp(&other.name));
        slots
    }

    /// Splits an oversized failure domain once a node is half full.
    fn balanced(&self, slots: Vec<Slot>) -> Vec<Slot> {
        let was_split = domains::are_split(self.current) || domains::are_split(&self.before.target);
        let is_half_full = self.memories().any(|memory| memory.used.exceeds(memory.limit / 2));
        if was_split || is_half_full { domains::split_largest(slots) } else { slots }
    }

    fn shortage(&self) -> Shortage {
        let mut shortage = self.before.shortage.unwrap_or_else(|| {
            let has_failures = self.before.current.iter().any(|slot| slot.has_failed);
            Shortage {
                nodes: self.current.len(),
                cause: if has_failures { Absence::Failure } else { Absence::Stop },
            }
        });
        if self.current != self.before.current {
            shortage.cause = Absence::Failure;
        }
        shortage
    }

    /// True if `fits` accepts each node that would receive entries on the way to these slots, and an estimate of them.
    fn all_nodes(&self, target: &[Slot], copies: usize, fits: impl Fn(&MemoryStatus, Size) -> bool) -> bool {
        let holders = self.current.iter().filter(|slot| !slot.has_failed);
        let stored: Size = holders.filter_map(|slot| self.memory(slot)).map(|memory| memory.used).sum();
        if self.memories().all(|memory| fits(&memory, stored)) {
            return true;
        }
        let mut replicas = 0;
        let mut gains = vec![0; target.len()];
        for (before, after) in sample_replicas(self.current, copies).zip(sample_replicas(target, copies)) {
            replicas += before.len() as u64;
            for slot in after {
                gains[slot] +=
                    u64::from(before.iter().all(|other| self.current[*other].name != target[slot].name));
            }
        }
        target.iter().zip(gains).filter(|(_, gain)| *gain > 0).all(|(slot, gain)| {
            let gain = Size { bytes: stored.bytes * gain, entries: stored.entries * gain } / replicas.max(1);
            self.memory(slot).is_some_and(|memory| fits(&memory, gain))
        })
    }

    fn memory(&self, slot: &Slot) -> Option<MemoryStatus> {
        self.cluster.answers.get(&slot.name).map(|status| status.memory)
    }

    fn memories(&self) -> impl Iterator<Item = MemoryStatus> {
        self.cluster.answers.values().map(|status| status.memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::fixtures::{Event, layout, poll, slots};

    /// Whether the slot of the failed node `c` stays vacant, if the others are so full.
    fn stays_vacant(used_percent: u64, may_evict: bool, is_scaled_down: bool) -> bool {
        let mut cluster = poll("abc", &[Event::Silent("c")]);
        for status in cluster.answers.values_mut() {
            status.memory = MemoryStatus {
                used: Size { bytes: used_percent << 20, entries: 1 },
                limit: Size { bytes: 100 << 20, entries: 1 << 30 },
                copies: Some(2),
                may_evict,
                is_migration_stalled: false,
            };
        }
        let mut current = slots("abc");
        current[2].has_failed = true;
        let choice =
            TargetChoice { cluster: &cluster, before: &layout(1, "abc"), current: &current, is_scaled_down };
        let Target { slots: chosen, shortage } = choice.choose(slots("ab"));
        assert_eq!(chosen, if shortage.is_some() { current } else { slots("ab") });
        shortage.is_some()
    }

    #[test]
    fn e5_a_missing_copy_is_restored_only_if_it_fits() {
        let cases = [
            ("it fits", 55, true, false, false),
            ("it would evict", 75, true, false, true),
            ("it might evict, because entries differ in size", 65, true, false, true),
            ("the node is gone for good", 75, true, true, false),
            ("the same without eviction", 75, false, true, true),
            ("the same within the overdraft", 68, false, true, false),
        ];
        for (case, used_percent, may_evict, is_scaled_down, expected) in cases {
            assert_eq!(stays_vacant(used_percent, may_evict, is_scaled_down), expected, "{case}");
        }
    }
}
