//! Decides whether to push a new configuration, or defer it because of a pause, insufficient memory or missing Secrets.
//! Pure.
//!
//! A node rejects a snapshot whose budgets exceed its cache memory, and with it every membership change. That memory is
//! set in the pod template, so larger budgets are deferred until every pod has the new template, while smaller budgets
//! are pushed before the pods are replaced.
//!
//! A Secret takes a minute or two to reach the pods. Loads would fail if the configuration arrived before it.

use std::collections::HashMap;

use groupcache_control::configuration::configuration;
use groupcache_control::ledger::Ledger;
use groupcache_control::report::Report;
use groupcache_crds::CacheCluster;
use groupcache_proto::cluster::Configuration;
use groupcache_settings::Settings;
use groupcache_settings::secret::SecretUse;

use crate::observe::pods::PodFacts;

/// The configuration in a spec.
#[derive(Clone, Debug)]
pub struct SpecConfiguration {
    configuration: Result<Configuration, Vec<String>>,
    deferred: Option<Deferral>,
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
    /// The configuration in this cluster's spec, checked against these pods and the reports of their nodes, by pod uid.
    #[must_use]
    pub fn of(cluster: &CacheCluster, pods: &[PodFacts], reports: &HashMap<String, Report>) -> Self {
        let settings = cluster.spec.settings();
        let configuration = configuration(&settings);
        let deferred = match &configuration {
            _ if cluster.spec.is_paused() => Some(Deferral::Paused),
            Ok(_) => {
                small_pods(settings.budgets(), pods).or_else(|| without_secrets(&settings, pods, reports))
            }
            Err(_) => None,
        };
        SpecConfiguration { configuration, deferred }
    }

    /// The configuration for the ledger, if it must change.
    ///
    /// The first configuration is never deferred, because nodes without groups reject every Get.
    #[must_use]
    pub fn for_ledger(&self, ledger: Option<&Ledger>) -> Option<&Configuration> {
        self.configuration.as_ref().ok().filter(|_| ledger.is_none() || self.deferred.is_none())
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

fn without_secrets(
    settings: &Settings,
    pods: &[PodFacts],
    reports: &HashMap<String, Report>,
) -> Option<Deferral> {
    let needed: Vec<String> = settings.secrets().iter().flat_map(SecretUse::files).collect();
    let lacks = |pod: &&PodFacts| match reports.get(&pod.uid).filter(|report| report.applied.is_some()) {
        Some(report) => !needed.iter().all(|file| report.secrets.contains(file)),
        // A pod that does not run yet mounts the current values when it starts.
        None => pod.ready,
    };
    let pods = pods.iter().filter(|pod| !needed.is_empty() && !pod.terminating).filter(lacks);
    let names: Vec<String> = pods.map(|pod| pod.name.clone()).collect();
    (!names.is_empty()).then_some(Deferral::SecretsMissing(names))
}
