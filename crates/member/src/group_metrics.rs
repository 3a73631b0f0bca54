//! Reads group counters and ring state at scrape time, so that exporting them adds no cost to a Get.

use std::fmt;
use std::sync::Arc;

use groupcache_cluster::prediction::MEMORY_FACTORS;
use groupcache_cluster::settings::Eviction;
use groupcache_cluster::stats;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::leases::suspension::SuspensionEnd;
use groupcache_group::memory;
use groupcache_key_value::health::Health;
use groupcache_process::metrics::Metric;
use groupcache_ring::State;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

/// The label values and the number of a series.
pub type Series = (Vec<String>, u64);

/// Reads one metric.
type Reader = fn(&Groups) -> Vec<Series>;

/// Reads one metric of a key-value group, if it is known.
type HealthReader = fn(&Health) -> Option<u64>;

/// Hashes are truncated to this many bits, so that Prometheus's floating-point samples represent them exactly.
const EXACT_BITS: u32 = 52;

/// The label values for the memory factors of a prediction.
const MEMORY: [&str; MEMORY_FACTORS.len()] = ["0.5x", "1x", "2x", "4x"];

const PREDICTED_LOADS: Metric = Metric::read(
    "groupcache_predicted_loads_total",
    &[("group", &[]), ("memory", &MEMORY)],
    "Loads that a read-through group would have made with 0.5x, 1x (measured), 2x or 4x its memory budget. A Get that ends without an answer counts as a load",
);

const PREDICTED_GETS: Metric = Metric::read(
    "groupcache_predicted_gets_total",
    &[("group", &[])],
    "The Gets to which groupcache_predicted_loads_total refers. A forwarded Get counts at only one node",
);

const PREDICTED_HIT_RATIO: Metric = Metric::read(
    "groupcache_predicted_hit_ratio",
    &[("group", &[]), ("memory", &MEMORY)],
    "One minus predicted loads per Get that this node answered itself, averaged with a half-life of five minutes",
);

const KEY_VALUE_METRICS: &[(Metric, HealthReader)] = &[
    (
        Metric::read(
            "groupcache_key_value_failovers_total",
            &[("group", &[])],
            "Nodes with entries of a key-value group that were declared failed. Every node counts each one",
        ),
        |health| Some(health.changes.failovers),
    ),
    (
        Metric::read(
            "groupcache_key_value_migrations_total",
            &[("group", &[])],
            "Completed migrations of a key-value group to a new set of nodes. Every node counts each one",
        ),
        |health| Some(health.changes.migrations),
    ),
    (
        Metric::read(
            "groupcache_key_value_resets_total",
            &[("group", &[])],
            "Times that a key-value group was emptied because too many nodes were lost. Every remaining node counts each one",
        ),
        |health| Some(health.changes.resets),
    ),
    (
        Metric::read(
            "groupcache_key_value_missing_replicas",
            &[("group", &[])],
            "Replicas that the least replicated entries of a key-value group lack; absent while this node is not in sync",
        ),
        |health| Some(health.replication?.missing_replicas as u64),
    ),
    (
        Metric::read(
            "groupcache_key_value_migrating",
            &[("group", &[])],
            "1 while the entries of a key-value group are copied to a new set of nodes, otherwise 0",
        ),
        |health| Some(health.replication?.is_migrating.into()),
    ),
    (
        Metric::read(
            "groupcache_key_value_utilization_percent",
            &[("group", &[])],
            "How much of maxBytes or maxKeys is used, whichever is more; absent unless the group forbids eviction",
        ),
        |health| (health.eviction == Eviction::Forbidden).then(|| health.utilization_percent()),
    ),
];

/// The metrics other than group counters, each with the function that reads it.
const RING_METRICS: &[(Metric, Reader)] = &[
    (
        Metric::read(
            "groupcache_cache_budget_bytes",
            &[("group", &[])],
            "Memory budget of the group on this node: its maxBytes, or its current share of the pool",
        ),
        |groups| {
            let groups = groups.all();
            groups
                .iter()
                .map(|group| (vec![group.settings().name.to_string()], group.settings().max_bytes))
                .collect()
        },
    ),
    (
        Metric::read(
            "groupcache_memory_bytes",
            &[(
                "use",
                &[
                    "entries",
                    "near_caches",
                    "invalidations",
                    "change_feeds",
                    "group_tables",
                    "loads",
                    "requests",
                    "responses",
                    "calls",
                    "connections",
                ],
            )],
            "Memory that the node has counted, by use. The process itself and its code come on top of the sum",
        ),
        |groups| {
            memory::usage(groups).into_iter().map(|(name, bytes)| (vec![name.to_owned()], bytes)).collect()
        },
    ),
    (
        Metric::read("groupcache_serving_copies", &[], "1 while this node holds a read lease, otherwise 0"),
        |groups| one(groups.leases().serves_now().into()),
    ),
    (
        Metric::read(
            "groupcache_direct_writes",
            &[],
            "1 while this node may send a Remove or Set to only the replicas of its key, otherwise 0",
        ),
        |groups| one(groups.allows_direct_writes().into()),
    ),
    (
        Metric::read(
            "groupcache_suspensions_total",
            &[(
                "outcome",
                &["resumed", "logs_missing", "history_missing", "replaced", "removed", "clock_stopped"],
            )],
            "Times that this node regained its read lease: it resumed with its entries, or dropped them for this reason",
        ),
        |groups| {
            let series = SuspensionEnd::ALL
                .map(|end| (vec![end.label().to_owned()], groups.leases().suspensions(end)));
            series.to_vec()
        },
    ),
    (
        Metric::read(
            "groupcache_purge_log_bytes",
            &[],
            "Memory of the purges that this voter keeps for nodes that may have missed them",
        ),
        |groups| one(groups.leases().log_bytes() as u64),
    ),
    (
        Metric::read(
            "groupcache_barred_nodes",
            &[],
            "Nodes that this voter has fenced (their read leases are not renewed)",
        ),
        |groups| one(groups.leases().fenced() as u64),
    ),
    (
        Metric::read(
            "groupcache_view_earlier_memberships",
            &[],
            "Previous memberships whose voters are still needed; 0 once the ring has settled",
        ),
        |groups| one(groups.view().map_or(0, |view| view.snapshot().previous_memberships().len() as u64)),
    ),
    (
        Metric::read("groupcache_view_epoch", &[], "Epoch of the current membership; 0 if there is none"),
        |groups| one(groups.view().map_or(0, |view| view.version().epoch)),
    ),
    (Metric::read("groupcache_view_sequence", &[], "Sequence number of the current membership"), |groups| {
        one(groups.view().map_or(0, |view| view.version().sequence))
    }),
    (
        Metric::read(
            "groupcache_members",
            &[("state", &["joining", "active", "draining"])],
            "Members in the current membership",
        ),
        |groups| {
            let view = groups.view();
            let members = view.as_ref().map_or(&[][..], |view| view.snapshot().members());
            let of = |state: State| {
                let count = members.iter().filter(|member| member.state == state).count();
                (vec![state.as_str().to_lowercase()], count as u64)
            };
            [State::Joining, State::Active, State::Draining].map(of).to_vec()
        },
    ),
    (
        Metric::read(
            "groupcache_ring_hash",
            &[],
            "Hash of the ring, truncated to 52 bits: nodes with different values disagree on key ownership",
        ),
        |groups| one(groups.view().map_or(0, |view| view.ring_hash() >> (64 - EXACT_BITS))),
    ),
];

/// The series of a metric without labels.
#[must_use]
pub fn one(number: u64) -> Vec<Series> {
    vec![(Vec::new(), number)]
}

const fn of_group(metric: &stats::Metric) -> Metric {
    Metric::read(metric.name, metric.labels, metric.help)
}

/// The collector of these metrics, for a node and for an application that embeds the cache.
#[derive(Debug)]
pub struct GroupMetrics(pub Arc<Groups>);

impl GroupMetrics {
    /// The declarations of the metrics.
    pub fn declared() -> impl Iterator<Item = Metric> {
        stats::metrics()
            .map(of_group)
            .chain([PREDICTED_GETS, PREDICTED_LOADS, PREDICTED_HIT_RATIO])
            .chain(KEY_VALUE_METRICS.iter().map(|(metric, _)| *metric))
            .chain(RING_METRICS.iter().map(|(metric, _)| *metric))
    }

    /// Writes all series.
    ///
    /// # Errors
    /// If the encoder cannot write.
    pub fn encode_all(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let read = |group: Arc<Group>| (group.settings().name.to_string(), group.stats(), group.sizes());
        let groups: Vec<_> = self.0.all().into_iter().map(read).collect();
        for metric in stats::metrics() {
            let series = groups.iter().flat_map(|(group, stats, sizes)| {
                let numbers = (metric.read)(stats, sizes).into_iter().enumerate();
                numbers.map(|(at, number)| {
                    let labels = metric.labels.get(1).map(|(_, values)| values[at].to_owned());
                    ([group.clone()].into_iter().chain(labels).collect(), number)
                })
            });
            of_group(metric).encode_read(to, series)?;
        }
        self.encode_predictions(to)?;
        self.encode_key_value_groups(to)?;
        RING_METRICS.iter().try_for_each(|(metric, read)| metric.encode_read(to, read(&self.0)))
    }

    fn encode_key_value_groups(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let groups = self.0.key_value_health();
        for (metric, read) in KEY_VALUE_METRICS {
            let series = |health: &Health| Some((vec![health.settings.name.to_string()], read(health)?));
            metric.encode_read(to, groups.iter().filter_map(series))?;
        }
        Ok(())
    }

    fn encode_predictions(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut gets = Vec::new();
        let mut loads = Vec::new();
        let mut hit_ratios = Vec::new();
        for group in self.0.all() {
            let Some(prediction) = group.read_through().map(|group| group.prediction()) else { continue };
            let labels = MEMORY.map(|memory| vec![group.settings().name.to_string(), memory.to_owned()]);
            gets.push((vec![group.settings().name.to_string()], prediction.total.gets as u64));
            loads.extend(labels.clone().into_iter().zip(prediction.total.loads.map(|loads| loads as u64)));
            hit_ratios.extend(labels.into_iter().zip(prediction.recent.hit_ratios().into_iter().flatten()));
        }
        PREDICTED_GETS.encode_read(to, gets)?;
        PREDICTED_LOADS.encode_read(to, loads)?;
        PREDICTED_HIT_RATIO.encode_read(to, hit_ratios)
    }
}

impl Collector for GroupMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_all(&mut to)
    }
}
