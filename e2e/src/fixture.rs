//! A fixture for fault injection: three nodes under load, with checks for stale reads and membership versions.

use anyhow::{Context, Result};

use crate::cachecluster::{CacheCluster, ClusterSpec};
use crate::checker::Check;
use crate::cluster_network::ClusterNetwork;
use crate::fleet::Fleet;
use crate::kubectl::Kubectl;
use crate::load::{self, PodLoad};
use crate::sources::Sources;
use crate::versions::Versions;

/// The cluster has this many nodes.
const NODES: usize = 3;

/// A cluster whose Gets are answered. End it with [`Fixture::end`].
#[derive(Debug)]
pub struct Fixture<'a> {
    /// The network of the cluster's hosts.
    pub network: ClusterNetwork,
    /// The spec. After changing it, call [`Fixture::apply`].
    pub spec: ClusterSpec,
    /// The cluster.
    pub cluster: CacheCluster<'a>,
    versions: Versions,
    load: PodLoad<'a>,
    /// `None` after [`Fixture::end_check`].
    check: Option<Check>,
    /// The result of the check.
    verdict: String,
    _fleet: Fleet,
    _sources: Sources,
}

impl<'a> Fixture<'a> {
    /// Creates the cluster, changed by `change`, and waits until its load is answered.
    ///
    /// # Errors
    /// When a part does not start.
    pub fn begin(kubectl: &'a Kubectl, change: impl FnOnce(&mut ClusterSpec)) -> Result<Self> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let mut spec = sources.spec();
        change(&mut spec);
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let fleet = Fleet::follow(kubectl, NODES)?;
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let check = Some(sources.check(&fleet)?);
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &load::FEW_CALLERS)?;
        load::wait_running(|| Ok(sources.keys.loads()))?;
        let verdict = String::new();
        Ok(Self { network, spec, cluster, versions, load, check, verdict, _fleet: fleet, _sources: sources })
    }

    /// Applies the current spec.
    ///
    /// # Errors
    /// When it is rejected.
    pub fn apply(&self) -> Result<()> {
        self.cluster.apply(&self.spec)
    }

    /// The number of successful Removes so far.
    ///
    /// # Errors
    /// When the check has exited.
    pub fn removes(&self) -> Result<u64> {
        Ok(self.check.as_ref().context("the check has ended")?.removes())
    }

    /// Ends the checker early, for scenarios that later break the guarantee of Remove on purpose.
    ///
    /// # Errors
    /// When a read was stale, or nothing was checked.
    pub fn end_check(&mut self) -> Result<()> {
        if let Some(check) = self.check.take() {
            let verdict = check.end();
            verdict.ensure_none_stale()?;
            self.verdict = verdict.summary();
        }
        Ok(())
    }

    /// Stops the load and the checks; returns a summary.
    ///
    /// # Errors
    /// When a Get failed, a read was stale, or a version decreased.
    pub fn end(mut self, when: &str) -> Result<String> {
        self.end_check()?;
        let report = self.load.stop()?;
        report.ensure_no_errors(when)?;
        Ok(format!("{}; {}; {}", report.summary(), self.versions.end()?, self.verdict))
    }
}
