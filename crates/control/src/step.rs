//! One step of the control plane: computes the next membership and configuration from the state of the nodes.

use std::collections::{HashMap, HashSet};

use groupcache_proto::cluster;
use groupcache_ring::Version;
use tokio::time::Instant;

use crate::endpoint::Endpoint;
use crate::ledger::settle::{SettleInput, SettlementTracker};
use crate::ledger::voters::Nodes;
use crate::ledger::{self, Ledger, LedgerError, ObservedVersions, WantedLedger, chain};
use crate::report::Report;
use crate::roster::{Roster, RosterInput, RosterTimers, roster, serving_members};

/// The input of a step.
#[derive(Clone, Debug)]
pub struct StepInput<'a> {
    /// The current time.
    pub now: Instant,
    /// The uid of the cluster.
    pub cluster_uid: String,
    /// The ledger; `None` if there is none yet, or it was lost.
    pub ledger: Option<&'a Ledger>,
    /// Versions observed outside the ledger.
    pub known: ObservedVersions,
    /// Every node that has an address.
    pub endpoints: &'a [Endpoint],
    /// The last report of each node, by pod uid.
    pub reports: &'a HashMap<String, Report>,
    /// The uids of all existing pods and endpoints.
    pub alive: &'a HashSet<String>,
    /// The uids of the pods that may not become owners; see [`peer_check`](crate::peer_check).
    pub held: &'a HashSet<String>,
    /// The desired number of members.
    pub replicas: usize,
    /// Pods with this ordinal or higher are excess pods: they drain and hand off their entries before they stop.
    pub staying: usize,
    /// Whether the third owner of a ring may skip the wait for settling; see [`chain::third_owner`].
    pub third_owner_early: bool,
    /// The groups and loaders; `None` if the spec is invalid, which keeps the current configuration.
    pub configuration: Option<cluster::Configuration>,
    /// The fingerprint of the CA that signs memberships; `None` if they are not signed.
    pub signer: Option<String>,
}

/// The result of a step.
#[derive(Clone, Debug)]
pub struct Step {
    /// The members, and when the next step is due.
    pub roster: Roster,
    /// The new content of the ledger, to be written and pushed; `None` if it does not change.
    pub next: Option<Ledger>,
}

/// Runs one step. `settling` and `timers` carry state between steps, and are updated.
///
/// # Errors
/// See [`LedgerError`].
pub fn step(
    seen: StepInput<'_>,
    settling: &mut SettlementTracker,
    timers: &mut RosterTimers,
) -> Result<Step, LedgerError> {
    let StepInput { now, ledger, known, endpoints, reports, alive, .. } = seen;
    let settled = ledger.map(|ledger| settling.update(&SettleInput { now, ledger, reports, alive }).settled);
    let settled = settled.unwrap_or_default();
    let before = match ledger {
        Some(ledger) => ledger.snapshot.members().to_vec(),
        None if known.highest() > Version::PROVISIONAL => serving_members(endpoints, reports),
        None => Vec::new(),
    };
    let mut known_joining = ledger.map_or_else(HashSet::new, |ledger| chain::known_joining(ledger, settled));
    known_joining.extend(ledger.into_iter().flat_map(|ledger| chain::known_draining(ledger, settled)));
    if let Some(ledger) = ledger.filter(|_| seen.third_owner_early) {
        let has_adopted = |uid: &str, version| {
            !alive.contains(uid) || reports.get(uid).is_some_and(|report| report.has(version))
        };
        known_joining.extend(chain::third_owner(ledger, settled, has_adopted));
    }
    let input = RosterInput {
        now,
        before: &before,
        version: ledger.map(Ledger::version).unwrap_or_default(),
        known_joining: &known_joining,
        held: seen.held,
        endpoints,
        reports,
        replicas: seen.replicas,
        staying: seen.staying,
    };
    let roster = roster(&input, timers);
    let in_effect = ledger.map(|ledger| chain::since(ledger, settled)).unwrap_or_default();
    let wanted = WantedLedger {
        cluster_uid: seen.cluster_uid,
        members: roster.members.clone(),
        nodes: Nodes::observe(endpoints, reports, &in_effect),
        configuration: seen.configuration,
        settled,
        signer: seen.signer,
    };
    let next = ledger::next(ledger, wanted, known)?;
    Ok(Step { roster, next })
}
