//! Decides whether to push a new configuration, or defer it because of a pause, insufficient memory or missing Secrets.
//! Pure.
//!
//! A node rejects a snapshot whose budgets exceed its cache memory, and with it every membership change. That memory is
//! set in the pod template, so larger budgets are deferred until every pod has the new template, while smaller budgets
//! are pushed before the pods are replaced. Groups without a budget adapt to the memory of each pod, and need not wait.
//!
//! A Secret takes a minute or two to reach the pods. Loads would fail if the configuration arrived before it, so the
//! parts that need it are held back.

use std::collections::{HashMap, HashSet};

use groupcache_control::configuration::{configuration, held_back, pending, settings};
use groupcache_control::ledger::Ledger;
use groupcache_control::report::Report;
use groupcache_crds::CacheCluster;
use groupcache_proto::cluster::Configuration;
use groupcache_settings::Settings;
use groupcache_settings::access::Access;
use groupcache_settings::secret::SecretUse;

use crate::observe::pods::PodFacts;

/// The configuration in a spec.
#[derive(Clone, Debug)]
pub struct SpecConfiguration {
    settings: Settings,
    configuration: Result<Configuration, Vec<String>>,
    deferred: Option<Deferral>,
    /// The files with values of Secrets that some node lacks.
    missing_files: HashSet<String>,
    /// The memory for budgets in the smallest pod.
    cache_memory: Option<u64>,
}

/// Why a configuration is deferred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deferral {
    /// The cluster is paused.
    Paused,
    /// These pods have too little memory.
    PodsTooSmall(Vec<String>),
    /// These nodes lack values of Secrets.
    SecretsMissing(Vec<String>),
}

impl SpecConfiguration {
    /// The configuration in this cluster's spec with these access rules, checked against these pods and the reports of
    /// their nodes, by pod uid.
    #[must_use]
    pub fn of(
        cluster: &CacheCluster,
        access: Option<Access>,
        pods: &[PodFacts],
        reports: &HashMap<String, Report>,
    ) -> Self {
        let settings = Settings { access, ..cluster.spec.settings() };
        let cache_memory = pods.iter().filter_map(|pod| pod.cache_memory).min();
        let configuration = configuration(&settings);
        let (nodes, missing_files) = without_secrets(&settings, pods, reports);
        let deferred = match &configuration {
            _ if cluster.spec.is_paused() => Some(Deferral::Paused),
            Ok(_) => small_pods(settings.budgets(), pods)
                .or_else(|| (!nodes.is_empty()).then_some(Deferral::SecretsMissing(nodes))),
            Err(_) => None,
        };
        SpecConfiguration { settings, configuration, deferred, missing_files, cache_memory }
    }

    /// The configuration for the ledger, if it must change.
    ///
    /// The first configuration is never deferred, because nodes without groups reject every Get.
    #[must_use]
    pub fn for_ledger(&self, ledger: Option<&Ledger>) -> Option<Configuration> {
        let wanted = self.configuration.as_ref().ok()?;
        match (ledger, &self.deferred) {
            (None, _) | (_, None) => Some(wanted.clone()),
            (Some(ledger), Some(Deferral::SecretsMissing(_))) if !ledger.is_configured_as(wanted) => {
                let current = settings(&ledger.configuration).ok()?;
                let is_missing = |file: &str| self.missing_files.contains(file);
                let part = held_back::without_missing(&self.settings, &current, is_missing);
                let fits = self.cache_memory.is_none_or(|most| part.budgets() <= most);
                let wire = configuration(&part).ok().filter(|_| fits)?;
                Some(pending::with_groups(wire, &self.settings, &part))
            }
            (Some(_), Some(_)) => None,
        }
    }

    /// Why this configuration is deferred, if another one is in effect.
    #[must_use]
    pub fn deferred(&self, ledger: &Ledger) -> Option<&Deferral> {
        let differs = self.configuration.as_ref().is_ok_and(|wanted| !ledger.is_configured_as(wanted));
        self.deferred.as_ref().filter(|_| differs)
    }

    /// The configuration's validation errors.
    #[must_use]
    pub fn errors(&self) -> &[String] {
        self.configuration.as_ref().err().map(Vec::as_slice).unwrap_or_default()
    }
}

fn small_pods(budgets: u64, pods: &[PodFacts]) -> Option<Deferral> {
    let small = pods.iter().filter(|pod| pod.cache_memory.is_some_and(|cache_memory| cache_memory < budgets));
    let names: Vec<String> = small.map(|pod| pod.name.clone()).collect();
    (!names.is_empty()).then_some(Deferral::PodsTooSmall(names))
}

/// The names of the nodes that lack values of Secrets, and the files that they lack.
fn without_secrets(
    settings: &Settings,
    pods: &[PodFacts],
    reports: &HashMap<String, Report>,
) -> (Vec<String>, HashSet<String>) {
    let needed: Vec<String> = settings.secrets().iter().flat_map(SecretUse::files).collect();
    let mut nodes = Vec::new();
    let mut files = HashSet::new();
    for pod in pods.iter().filter(|pod| !pod.terminating) {
        let report = reports.get(&pod.uid).filter(|report| report.applied.is_some());
        // A pod that does not run yet mounts the current values when it starts.
        let lacks = |file: &&String| report.map_or(pod.ready, |report| !report.secrets.contains(file));
        if needed.iter().any(|file| lacks(&file)) {
            nodes.push(pod.name.clone());
            files.extend(needed.iter().filter(lacks).cloned());
        }
    }
    (nodes, files)
}

#[cfg(test)]
mod tests;
