//! Starts and ends the faults of a run, and changes its membership.

use crate::database::SourceFault;
use crate::faults::Fault;
use crate::network::{Network, Pod};
use crate::plan::OPERATOR;
use crate::shared::name;
use crate::world::World;

/// The membership never shrinks below this size.
const MIN_MEMBERS: usize = 3;

impl<N: Network> World<N> {
    /// Ends faults whose time is up. When the next event is due, begins a fault or changes the membership.
    pub(super) fn update_faults(&mut self, now: u64) {
        for fault in self.faults.take_ended(now, false) {
            self.end_fault(fault);
        }
        if !self.faults.is_due(now) {
            return;
        }
        if self.faults.is_membership_change() {
            self.change_membership(now);
        } else if self.running.len() > 1
            && let Some(fault) = self.faults.add_random(now, &self.running)
        {
            self.begin_fault(fault);
        }
    }

    pub(super) fn begin_fault(&mut self, fault: Fault) {
        self.shared.checker.lock().fault_begins(fault.kind());
        self.shared.note(fault.kind(), fault.stopped_node().unwrap_or(OPERATOR), 1, 0);
        match fault {
            Fault::Crashed(slot) | Fault::PodLost(slot) => self.crash(slot),
            Fault::NoOperator => self.operator.is_down = true,
            _ => {}
        }
        self.apply_faults();
    }

    fn end_fault(&mut self, fault: Fault) {
        self.shared.checker.lock().fault_ends();
        self.shared.note(fault.kind(), fault.stopped_node().unwrap_or(OPERATOR), 0, 0);
        match fault {
            Fault::Crashed(slot) => self.start(slot),
            Fault::PodLost(slot) => self.start_new_pod(slot),
            Fault::NoOperator => {
                let is_reachable = |slot: &&usize| self.faults.operator_reaches(**slot);
                let reachable = self.running.iter().filter(is_reachable);
                let installed = reachable.filter_map(|slot| self.pods[*slot].0.disk.lock().clone());
                self.operator.take_over(installed);
            }
            _ => {}
        }
        self.apply_faults();
    }

    /// Applies the current faults to nodes, to links and to the source.
    fn apply_faults(&mut self) {
        self.network.apply_faults(&self.faults);
        let source_faults = self.faults.present().filter_map(|fault| match fault {
            Fault::Source(fault) => Some(fault),
            _ => None,
        });
        self.shared.database.lock().fault = source_faults.last().unwrap_or(SourceFault::None);
    }

    /// Replaces the pod in a slot by a new one with an empty disk.
    fn start_new_pod(&mut self, slot: usize) {
        let (pod, number) = &mut self.pods[slot];
        *number += 1;
        *pod = Pod::new(slot, *number);
        self.operator.pod_replaced(pod);
        self.start(slot);
    }

    /// Makes a random node join, drain, or leave abruptly.
    fn change_membership(&mut self, now: u64) {
        let newest = self.operator.newest();
        let rng = self.faults.rng();
        let slot = rng.index(self.pods.len());
        let choice = rng.number(0, 10);
        let after = rng.number(500, 6000);
        let is_member = newest.member(&name(slot)).is_some();
        let may_shrink = newest.members().len() > MIN_MEMBERS;
        let kind = match (is_member, self.running.contains(&slot)) {
            (false, false) if self.faults.present().all(|fault| fault.stopped_node() != Some(slot)) => {
                self.start_new_pod(slot);
                self.operator.join(slot);
                "joins"
            }
            (false, true) => {
                self.operator.join(slot);
                "joins"
            }
            (true, _) if may_shrink && choice < 5 => {
                self.operator.drain(slot);
                self.leaving.push((now + after, slot));
                "drains"
            }
            (true, _) if may_shrink => {
                self.operator.leave(slot);
                "kicks"
            }
            _ => return,
        };
        *self.shared.checker.lock().stats.faults.entry(kind).or_default() += 1;
        self.shared.note(kind, slot, 0, 0);
        self.workload.membership_changes(now);
    }

    /// Removes members whose time to drain is over.
    pub(super) fn remove_drained(&mut self, now: u64) {
        for (_, slot) in self.leaving.extract_if(.., |(at, _)| *at <= now) {
            self.operator.leave(slot);
        }
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        let now = self.shared.now();
        for fault in self.faults.take_ended(now, true) {
            self.end_fault(fault);
        }
        self.shared.note("heals", OPERATOR, 0, 0);
    }
}
