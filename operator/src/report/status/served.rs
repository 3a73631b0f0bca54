//! The parts of the status that applications use: endpoints and per-group state.

use groupcache_control::ledger;
use groupcache_control::report::{Reach, Report};
use groupcache_crds::CacheCluster;
use groupcache_crds::status::{Endpoints, GroupStatus};
use groupcache_ring::State;
use groupcache_settings::group::Group;

use super::{Facts, count, peers, shared};
use crate::names;

/// The addresses for applications.
pub(super) fn endpoints(cluster: &CacheCluster) -> Endpoints {
    let address = |service: String| names::address(cluster, &service, names::DATA_PORT);
    Endpoints { client: address(names::base(cluster)), balanced: address(names::balanced(cluster)) }
}

/// True if the spec was invalid from the beginning, or its first valid configuration is not in effect yet.
pub(super) fn never_configured(facts: &Facts<'_>) -> bool {
    let is_deferred = !facts.spec_errors.is_empty() || facts.deferred.is_some();
    is_deferred && facts.ledger.is_configured_as(&ledger::empty_configuration())
}

/// Why no node serves.
pub(super) fn why_unavailable(facts: &Facts<'_>) -> String {
    if facts.pods.is_empty() {
        return waits_for_leftover(facts).unwrap_or_else(|| "there are no pods yet".to_owned());
    }
    let refusal = facts.live().find(|e| facts.reports.get(&e.pod_uid).is_some_and(|r| r.refusal.is_some()));
    if let Some(text) = refusal.and_then(|endpoint| facts.behind_reason(endpoint)) {
        return text;
    }
    if let Some(text) = peers::failure(facts) {
        return text;
    }
    let ready = facts.pods.iter().filter(|pod| pod.ready).count();
    let active = facts.in_state(State::Active).count();
    format!("{} pods, {ready} ready, {active} own keys{}", facts.pods.len(), peers::unreachable_pod(facts))
}

/// Which pods of a deleted cluster must end before new ones of their names can be created.
pub(super) fn waits_for_leftover(facts: &Facts<'_>) -> Option<String> {
    let names = facts.leftover.join(", ");
    let grace = "each pod serves for drainSeconds before it ends";
    (!names.is_empty()).then(|| format!("waiting for pods of a deleted cluster to end: {names}; {grace}"))
}

/// The groups in effect. Changes that are not in effect yet are reported by the condition ConfigurationApplied.
pub(super) fn groups(facts: &Facts<'_>) -> Vec<GroupStatus> {
    let since = facts.ledger.configuration_since;
    let reports = facts.live().filter_map(|endpoint| facts.reports.get(&endpoint.pod_uid));
    let running: Vec<&Report> = reports.filter(|report| report.has(since)).collect();
    let status = |group: &Group| {
        // The configuration in effect always has the loader's name, even if the spec leaves it out.
        let loader = group.loader_name.clone().unwrap_or_default();
        let key = (group.name.clone(), loader.clone());
        let reach = || running.iter().filter_map(|report| report.loaders.get(&key));
        GroupStatus {
            name: group.name.clone(),
            loader,
            applied: count(running.len()),
            loader_answers: count(reach().filter(|reach| **reach == Reach::Answers).count()),
            loader_fails: count(reach().filter(|reach| matches!(reach, Reach::Fails(_))).count()),
        }
    };
    shared::settings_in_force(facts).groups.iter().map(status).collect()
}
