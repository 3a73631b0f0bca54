//! Two sources in the central network, which runs on no host: one counts loads, the other is for the checker.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cachecluster::ClusterSpec;
use crate::caller::Address;
use crate::checker::{Check, Workload};
use crate::cluster_network::ClusterNetwork;
use crate::counting::CountingSource;
use crate::fleet::Fleet;
use crate::load;
use crate::readers;
use crate::wait;

/// Long enough for a load to overlap Removes.
const LOAD_TIME: Duration = Duration::from_millis(5);
/// The timeout for loading a million keys on two busy cores.
const FILL_LIMIT: Duration = Duration::from_secs(900);
/// The timeout for caching a few hundred keys.
const HITS_LIMIT: Duration = Duration::from_secs(60);
/// The calls of the checker. They are few, because the scenario shares its CPUs with all of Kubernetes.
const CHECK_LOAD: Workload =
    Workload { keys: 4, removers: 1, readers: 1, burst: 1, pause: Duration::from_millis(20) };
/// The same workload with longer pauses.
const SLOW_CHECK_LOAD: Workload = Workload { pause: Duration::from_millis(100), ..CHECK_LOAD };

/// The sources of one scenario.
#[derive(Debug)]
pub struct Sources {
    network: ClusterNetwork,
    /// The source of the group `unicode`. It has every key.
    pub keys: CountingSource,
    /// The source of the groups whose values are checked, such as `counters`.
    pub counters: CountingSource,
}

impl Sources {
    /// Starts both sources.
    ///
    /// # Errors
    /// When the cluster's network cannot be entered.
    pub fn start(network: &ClusterNetwork) -> Result<Self> {
        let address = network.address()?;
        let start = |delay| network.run_inside(|| CountingSource::start_at(address, delay));
        Ok(Self { network: network.clone(), keys: start(Duration::ZERO)?, counters: start(LOAD_TIME)? })
    }

    /// A cluster of three nodes that uses these sources. The nodes drain for a short time, because these scenarios do
    /// not test the reactions of clients.
    #[must_use]
    pub fn spec(&self) -> ClusterSpec {
        let counters = Some(self.counters.url());
        ClusterSpec { counters, drain_seconds: 5, ..ClusterSpec::three_nodes(self.keys.url()) }
    }

    /// Starts the checker at every node of the fleet.
    ///
    /// # Errors
    /// When the cluster's network cannot be entered.
    pub fn check(&self, fleet: &Fleet) -> Result<Check> {
        self.check_group(fleet, "counters")
    }

    /// Like [`Sources::check`], for another group that uses the loader `counters`.
    ///
    /// # Errors
    /// As [`Sources::check`].
    pub fn check_group(&self, fleet: &Fleet, group: &str) -> Result<Check> {
        self.network.run_inside(|| Ok(Check::begin(&self.counters, &fleet.data(), group, CHECK_LOAD)))
    }

    /// Like [`Sources::check`], with fewer calls, to leave CPU time for the rest of the scenario.
    ///
    /// # Errors
    /// As [`Sources::check`].
    pub fn check_slowly(&self, fleet: &Fleet) -> Result<Check> {
        self.network
            .run_inside(|| Ok(Check::begin(&self.counters, &fleet.data(), "counters", SLOW_CHECK_LOAD)))
    }

    /// Like [`Sources::check_slowly`], at one address, such as that of a Service.
    ///
    /// # Errors
    /// As [`Sources::check`].
    pub fn check_at(&self, address: SocketAddr) -> Result<Check> {
        self.network.run_inside(|| Ok(Check::begin(&self.counters, &[address], "counters", SLOW_CHECK_LOAD)))
    }

    /// Loads the keys `key-0`, `key-1`, ... of the group `unicode`.
    ///
    /// # Errors
    /// When a node does not respond.
    pub fn fill(&self, fleet: &Fleet, keys: usize) -> Result<()> {
        let nodes: Vec<SocketAddr> = fleet.data().iter().map(Address::now).collect();
        self.network.run_inside(|| readers::fill(&nodes, "unicode", keys))
    }

    /// Like [`Sources::fill`], at these nodes, and again until it causes no load. A Get may fail over from an owner
    /// that is short of CPU time.
    ///
    /// # Errors
    /// When the nodes do not cache.
    pub fn fill_until_all_hit(&self, nodes: &[Address], keys: usize) -> Result<()> {
        let nodes: Vec<SocketAddr> = nodes.iter().map(Address::now).collect();
        wait::until("hits for all keys", HITS_LIMIT, || {
            let before = self.keys.loads();
            self.network.run_inside(|| readers::fill(&nodes, "unicode", keys))?;
            let loads = self.keys.loads() - before;
            ensure!(loads == 0, "{loads} of {keys} were loaded");
            Ok(())
        })
    }

    /// Like [`Sources::fill`], in batches, for very many keys with values of this many bytes.
    ///
    /// # Errors
    /// When a key was not loaded.
    pub fn fill_in_batches(&self, fleet: &Fleet, keys: u64, value_bytes: usize) -> Result<()> {
        self.keys.set_width(value_bytes);
        let nodes: Vec<String> = fleet.data().iter().map(|node| node.now().to_string()).collect();
        // Larger batches would exceed the limits of the loader and be rejected.
        let line = format!(
            "--group unicode --keys {keys} --gets {keys} --in-turn --batch 32 --callers 10 --deadline 20s"
        );
        let arguments: Vec<&str> = line.split(' ').collect();
        // Scenarios that run at the same time need logs of their own.
        let name = format!("fill-{}", nodes[0].replace(':', "-"));
        let load = load::start_inside(&self.network, &name, &nodes.join(","), &arguments)?;
        load::finish_within(load, FILL_LIMIT)?.ensure_no_errors("while the cache was filled")
    }
}
