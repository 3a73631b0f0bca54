//! The metrics that a node's components update. Those read at scrape time are in `exporter`.
//!
//! Labels are groups, outcomes and codes, but never keys, clients or addresses.

use groupcache_member::metrics::MemberMetrics;
use groupcache_process::metrics::Metric;
use groupcache_process::metrics::counted::MetricSet;
use groupcache_sources::feeds::metrics::FeedMetrics;
use groupcache_sources::loaders::metrics::LoadMetrics;
use groupcache_sources::queries::QueryMetrics;
use prometheus_client::registry::Registry;

use crate::access::metrics::AccessMetrics;
use crate::calls::getter_metrics::GetterMetrics;
use crate::calls::zone_metrics::ZoneMetrics;
use crate::go_peers::metrics::GoMetrics;
use crate::overload::shedder::ShedMetrics;
use crate::protected_mode::ProtectedModeMetrics;

/// All metrics that the node counts itself. Cheap to clone; clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    /// Calls to other nodes, offered snapshots, connections.
    pub member: MemberMetrics,
    /// Loads, by group.
    pub loads: LoadMetrics,
    /// The health of getters, by group.
    pub getters: GetterMetrics,
    /// Calls from and to Go processes.
    pub go: GoMetrics,
    /// Calls that were rejected because of their token.
    pub access: AccessMetrics,
    /// What a node without tokens has refused.
    pub protected_mode: ProtectedModeMetrics,
    /// Change feeds, by database.
    pub feeds: FeedMetrics,
    /// The checks of SQL queries, by group.
    pub queries: QueryMetrics,
    /// Reads that were shed, by group.
    pub shed: ShedMetrics,
    /// The traffic to clients in other zones.
    pub zones: ZoneMetrics,
}

impl Metrics {
    fn all(self) -> impl Iterator<Item = Box<dyn MetricSet>> {
        let Metrics { member, loads, getters, go, access, protected_mode, feeds, queries, shed, zones } =
            self;
        let own: [Box<dyn MetricSet>; 9] = [
            Box::new(loads),
            Box::new(getters),
            Box::new(go),
            Box::new(access),
            Box::new(protected_mode),
            Box::new(feeds),
            Box::new(queries),
            Box::new(shed),
            Box::new(zones),
        ];
        member.sets().into_iter().chain(own)
    }

    /// Registers all metrics for export.
    pub fn register(&self, registry: &mut Registry) {
        self.clone().all().for_each(|counted| registry.register_collector(counted));
    }

    /// The declarations of all metrics.
    pub(crate) fn declared() -> Vec<Metric> {
        Metrics::default().all().flat_map(|counted| counted.declared()).collect()
    }
}
