//! The parts of the status that applications use: endpoints and per-group state.

use groupcache_control::ledger;
use groupcache_control::report::{Reach, Report};
use groupcache_crds::CacheCluster;
use groupcache_crds::status::{Endpoints, GroupStatus};
use groupcache_ring::State;
use groupcache_settings::group::Group;
use kube::ResourceExt;

use super::{Facts, count, peers};
use crate::names;

/// The addresses for applications.
pub(super) fn endpoints(cluster: &CacheCluster) -> Endpoints {
    let namespace = cluster.namespace().unwrap_or_default();
    let address = |service: String| format!("{service}.{namespace}.svc:{}", names::DATA_PORT);
    Endpoints { client: address(names::base(cluster)), balanced: address(names::balanced(cluster)) }
}

impl Facts<'_> {
    /// True if the spec was invalid from the beginning, or its first valid configuration is not in effect yet.
    pub(super) fn never_configured(&self) -> bool {
        let is_deferred = !self.spec_errors.is_empty() || self.deferred.is_some();
        is_deferred && self.ledger.is_configured_as(&ledger::empty_configuration())
    }

    /// Why no node serves.
    pub(super) fn why_unavailable(&self) -> String {
        if self.pods.is_empty() {
            return self.waits_for_leftover().unwrap_or_else(|| "there are no pods yet".to_owned());
        }
        let refusal = self.live().find(|e| self.reports.get(&e.pod_uid).is_some_and(|r| r.refusal.is_some()));
        if let Some(text) = refusal.and_then(|endpoint| self.behind_reason(endpoint)) {
            return text;
        }
        if let Some(text) = peers::failure(self) {
            return text;
        }
        let ready = self.pods.iter().filter(|pod| pod.ready).count();
        let active = self.in_state(State::Active).count();
        format!("{} pods, {ready} ready, {active} own keys{}", self.pods.len(), peers::unreachable_pod(self))
    }

    /// Which pods of a deleted cluster must end before new ones of their names can be created.
    pub(super) fn waits_for_leftover(&self) -> Option<String> {
        let names = self.leftover.join(", ");
        let grace = "each pod serves for drainSeconds before it ends";
        (!names.is_empty()).then(|| format!("waiting for pods of a deleted cluster to end: {names}; {grace}"))
    }

    /// The groups in effect. Changes that are not in effect yet are reported by the condition ConfigurationApplied.
    pub(super) fn groups(&self) -> Vec<GroupStatus> {
        let since = self.ledger.configuration_since;
        let reports = self.live().filter_map(|endpoint| self.reports.get(&endpoint.pod_uid));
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
        self.settings_in_force().groups.iter().map(status).collect()
    }
}
