//! Status for clusters that share their ring with Go processes: the ring hash and the PromisesHold condition.

use groupcache_control::configuration::{fleet, settings};
use groupcache_ring::Placement;
use groupcache_settings::Settings;

use crate::report::conditions::ConditionStatus::False;
use crate::report::conditions::{Finding, PROMISES_HOLD, reason};
use crate::report::status::Facts;

/// The settings in effect.
pub(super) fn settings_in_force(facts: &Facts<'_>) -> Settings {
    settings(&facts.ledger.configuration).unwrap_or_default()
}

/// The hash of the ring that every node should have.
pub(super) fn ring_hash(facts: &Facts<'_>) -> u64 {
    Placement::new(facts.ledger.snapshot.members(), fleet(&settings_in_force(facts)).as_ref()).hash()
}

/// The condition with the promises that do not hold because of Go processes; `None` if all promises hold.
pub(super) fn promises(facts: &Facts<'_>) -> Option<Finding> {
    let broken = settings_in_force(facts).go_peers?.broken_promises()?;
    Some(Finding::new(PROMISES_HOLD, False, reason::GO_PEERS, broken))
}
