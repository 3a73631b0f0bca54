//! Status for clusters that share their ring with Go processes: the ring hash and the PromisesHold condition.

use groupcache_control::configuration::{fleet, settings};
use groupcache_ring::Placement;
use groupcache_settings::Settings;

use crate::report::conditions::ConditionStatus::False;
use crate::report::conditions::{Finding, PROMISES_HOLD, reason};
use crate::report::status::Facts;

impl Facts<'_> {
    /// The settings in effect.
    pub(super) fn settings_in_force(&self) -> Settings {
        settings(&self.ledger.configuration).unwrap_or_default()
    }

    /// The hash of the ring that every node should have.
    pub(super) fn ring_hash(&self) -> u64 {
        Placement::new(self.ledger.snapshot.members(), fleet(&self.settings_in_force()).as_ref()).hash()
    }

    /// The condition with the promises that do not hold because of Go processes; `None` if all promises hold.
    pub(super) fn promises(&self) -> Option<Finding> {
        let broken = self.settings_in_force().go_peers?.broken_promises()?;
        Some(Finding::new(PROMISES_HOLD, False, reason::GO_PEERS, broken))
    }
}
