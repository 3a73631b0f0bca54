//! A node stays away for longer than its lease, while the others change what it needs in order to resume (S2, S5).
//!
//! Random faults seldom overlap in this way, and with their few keys a later Remove soon hides one that a node missed.

use groupcache_cluster::simulation::Rule;

use crate::faults::{Fault, Link};
use crate::network::Network;
use crate::world::World;

/// The mutations that these runs detect.
pub const ABSENCE_RULES: &[(Rule, &str)] = &[
    (Rule::DropWithoutProof, "a node keeps its entries although the voters have lost their logs"),
    (Rule::LogUnlisted, "voters log no purges for a node that is not a member"),
    (Rule::CatchUp, "a suspended node does not apply the purges that it has missed"),
    (Rule::KeepWithProof, "a suspended node always drops its entries"),
];

/// What happens while the node is away.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// Some other nodes have the same fault.
    OthersFail,
    /// Most of the other nodes restart, and lose their logs.
    OthersRestart,
    /// It is removed from the membership until it is back.
    Removed,
}

impl<N: Network> World<N> {
    /// Runs an absence with up to two events; false if there is a violation. The caller ends the faults.
    pub(super) fn run_absence(&mut self) -> bool {
        let faults: [fn(usize) -> Fault; 4] = [
            Fault::Frozen,
            Fault::Suspended,
            |slot| Fault::CutOff(slot, Link::Blackholed),
            |slot| Fault::CutOff(slot, Link::Held),
        ];
        let fault = self.faults.rng().one_of(&faults);
        let mut others = self.running.clone();
        let absent = others.remove(self.faults.rng().index(others.len()));
        self.inject(fault(absent));
        for _ in 0..self.faults.rng().number(0, 3) {
            if !self.outlast_leases() {
                return false;
            }
            match self.faults.rng().one_of(&[Event::OthersFail, Event::OthersRestart, Event::Removed]) {
                Event::OthersFail => {
                    for slot in self.draw_some(&others, 500) {
                        self.inject(fault(slot));
                        others.retain(|other| *other != slot);
                    }
                }
                Event::OthersRestart => {
                    for slot in self.draw_some(&others, 750) {
                        self.crash(slot);
                        self.start(slot);
                    }
                }
                Event::Removed => self.operator.leave(absent),
            }
        }
        let has_passed = self.outlast_leases();
        self.operator.join(absent);
        has_passed
    }

    fn inject(&mut self, fault: Fault) {
        self.faults.add(fault);
        self.begin_fault(fault);
    }

    fn draw_some(&mut self, slots: &[usize], permille: u64) -> Vec<usize> {
        slots.iter().copied().filter(|_| self.faults.rng().permille(permille)).collect()
    }

    /// Runs until leases have expired, and usually until Removes have succeeded without their nodes.
    fn outlast_leases(&mut self) -> bool {
        let bound = self.shared.plan.bound;
        let time = self.faults.rng().number(bound, bound * 2 + 5000);
        self.run_for(time, false)
    }
}
