//! Metrics that are read from the node's state at scrape time, in addition to the counters of its groups.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use groupcache_member::cluster::control::Control;
use groupcache_member::group_metrics::{GroupMetrics, Series, one};
use groupcache_member::join::gossip::GossipStats;
use groupcache_member::join::gossip::traffic::Traffic;
use groupcache_member::parts::Parts;
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::Purpose;
use groupcache_process::metrics::Metric;
use groupcache_process::readiness::Readiness;
use groupcache_sources::loaders::breaker::Circuit;
use groupcache_sources::loaders::guard::Guard;
use groupcache_sources::loaders::health::Health;
use groupcache_sources::loaders::metrics::GROUP;
use groupcache_sources::loaders::verdict::Cause;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::compression;
use crate::metrics::Metrics;
use crate::program::NodeProgram;

/// Reads one metric.
type Reader = fn(&Exporter) -> Vec<Series>;

/// The collector that reads the metrics.
pub(crate) struct Exporter {
    /// The member, which has the groups.
    pub(crate) parts: Parts,
    pub(crate) program: Arc<NodeProgram>,
    pub(crate) readiness: Readiness,
}

impl fmt::Debug for Exporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}

/// The metrics of the node itself, each with the function that reads it.
const NODE_METRICS: &[(Metric, Reader)] = &[
    (Metric::read("groupcache_loads_in_flight", &[GROUP], "Loads in flight now"), |node| {
        by_group(node.program.loaders.by_group(Guard::in_flight), |loads| loads)
    }),
    (Metric::read("groupcache_load_limit", &[GROUP], "The current limit of concurrent loads"), |node| {
        by_group(node.program.loaders.by_group(Guard::limit), |limit| limit)
    }),
    (
        Metric::read(
            "groupcache_load_breaker",
            &[GROUP],
            "The loader's circuit breaker: 0 closed, 1 half-open, 2 open",
        ),
        |node| {
            by_group(node.program.loaders.by_group(Guard::circuit), |circuit| match circuit {
                Circuit::Closed => 0,
                Circuit::HalfOpen => 1,
                Circuit::Open => 2,
            })
        },
    ),
    (
        Metric::read(
            "groupcache_loader_failing",
            &[GROUP, ("cause", Cause::LABELS)],
            "1 for the cause of the last failure while the loader is failing, else 0",
        ),
        failing_loaders,
    ),
    (
        Metric::read(
            "groupcache_loader_ejected_addresses",
            &[GROUP],
            "Addresses of the loader that are avoided because their loads have failed",
        ),
        |node| by_group(node.program.loaders.by_group(Guard::ejected_addresses), |addresses| addresses),
    ),
    (
        Metric::read(
            "groupcache_in_flight_bytes",
            &[],
            "Bytes reserved for loader responses that are being read",
        ),
        |node| one(node.program.load_budget.taken()),
    ),
    (
        Metric::read(
            "groupcache_outgoing_bytes",
            &[],
            "Bytes of large responses to clients that have not been sent yet",
        ),
        |node| one(node.parts.outgoing.taken()),
    ),
    (
        Metric::read(
            "groupcache_responses_shed_total",
            &[],
            "Large responses rejected because they would not have been sent before their deadline",
        ),
        |node| one(node.parts.outgoing.rejected()),
    ),
    (
        Metric::read(
            "groupcache_refusals_total",
            &[("reason", &Reason::LABELS)],
            "Calls and connections that the node has refused or ended",
        ),
        |node| {
            let tallies = node.program.incoming.refusals().tallies();
            tallies.map(|(reason, tally)| (vec![reason.to_owned()], tally.count)).collect()
        },
    ),
    (
        Metric::read(
            "groupcache_held_bytes",
            &[],
            "Bytes of large values waiting for their response to be sent",
        ),
        |node| one(node.parts.outgoing.held()),
    ),
    (
        Metric::read(
            "groupcache_calls_bytes",
            &[],
            "Bytes charged for calls in progress, and for input that they have not read yet",
        ),
        |node| one(node.parts.outgoing.working_memory().used_for(Purpose::Call) as u64),
    ),
    (
        Metric::read(
            "groupcache_connections_bytes",
            &[],
            "Working memory in use: for connections, their calls, and values in flight",
        ),
        |node| one(node.parts.outgoing.working_memory().taken() as u64),
    ),
    (Metric::read("groupcache_connections_budget_bytes", &[], "The limit of the working memory"), |node| {
        one(node.parts.outgoing.working_memory().limit() as u64)
    }),
    (
        Metric::read(
            "groupcache_connections_abandoned_total",
            &[],
            "Clients that closed their connection while their request waited for the CPU",
        ),
        |node| one(node.program.clients.abandoned()),
    ),
    (
        Metric::read(
            "groupcache_incoming_bytes",
            &[],
            "Bytes of large client requests that have not been answered yet",
        ),
        |node| one(node.program.incoming.taken()),
    ),
    (
        Metric::read(
            "groupcache_gossip_datagrams_total",
            &[("outcome", Traffic::OUTCOMES)],
            "Gossip datagrams: sent, received, or dropped as foreign, sealed with another key, or corrupt",
        ),
        |node| {
            let none = Traffic::default();
            let traffic = node.parts.gossip.as_ref().map_or(&none, GossipStats::traffic);
            traffic.counts().map(|(outcome, count)| (vec![outcome.to_owned()], count)).to_vec()
        },
    ),
    (
        Metric::read(
            "groupcache_gossip_processes",
            &[],
            "Live processes known through gossip, including this one; 0 without --join",
        ),
        |node| one(node.parts.gossip.as_ref().map_or(0, |gossip| gossip.processes() as u64)),
    ),
    (
        Metric::read(
            "groupcache_missing_processes",
            &[],
            "With --join: unresponsive processes, while the ring needs some of them to form or to change; else 0",
        ),
        |node| one(node.parts.control.missing_processes() as u64),
    ),
    (
        Metric::read(
            "groupcache_near_cache_leases",
            &[],
            "Client streams that hold a lease for their near cache",
        ),
        |node| one(node.parts.groups.lender().stats().leases),
    ),
    (
        Metric::read(
            "groupcache_near_cache_records",
            &[],
            "Records of lent keys and tags, each for up to 64 clients, including copies that they have evicted",
        ),
        |node| one(node.parts.groups.lender().stats().records),
    ),
    (
        Metric::read(
            "groupcache_near_cache_max_records",
            &[],
            "Capacity of the directory of copies; 0 if no group lends",
        ),
        |node| one(node.parts.groups.lender().stats().max_records),
    ),
    (
        Metric::read("groupcache_near_cache_loans_total", &[], "Answers that clients were allowed to keep"),
        |node| one(node.parts.groups.lender().stats().loans),
    ),
    (
        Metric::read(
            "groupcache_near_cache_invalidations_total",
            &[],
            "Invalidations and recalls sent to clients",
        ),
        |node| one(node.parts.groups.lender().stats().invalidations),
    ),
    (
        Metric::read(
            "groupcache_near_cache_recalls_total",
            &[],
            "Recalls of the oldest eighth of the copies, because the directory was full",
        ),
        |node| one(node.parts.groups.lender().stats().recalls),
    ),
    (
        Metric::read(
            "groupcache_near_cache_overflows_total",
            &[],
            "Times that a client lost all its copies because its invalidations piled up",
        ),
        |node| one(node.parts.groups.lender().stats().overflows),
    ),
    (
        Metric::read(
            "groupcache_near_cache_timeouts_total",
            &[],
            "Client leases that expired with an unacknowledged invalidation, which delays writes",
        ),
        |node| one(node.parts.groups.lender().stats().timeouts),
    ),
    (Metric::read("groupcache_ready", &[], "1 if applications should send Gets here, else 0"), |node| {
        one(node.readiness.is_ready().into())
    }),
    (Metric::read("groupcache_draining", &[], "1 once the node has begun to drain"), |node| {
        one(node.parts.control.is_draining().into())
    }),
    (
        Metric::read(
            "groupcache_certificate_expiry_timestamp_seconds",
            &[],
            "When the cluster port's certificate expires, in Unix seconds; absent if the port does not use TLS",
        ),
        |node| timestamp(node.parts.certificates.as_ref().map(|reloader| reloader.current().valid.end)),
    ),
    (
        Metric::read(
            "groupcache_data_certificate_expiry_timestamp_seconds",
            &[],
            "When the data port's certificate expires, in Unix seconds; absent if the port does not use TLS",
        ),
        |node| timestamp(node.program.data_certificate.as_ref().map(|reloader| reloader.current().valid.end)),
    ),
];

/// These two are not among the others, which are integers.
const MEMORY_WAIT: Metric = Metric::read(
    "groupcache_memory_wait_seconds_total",
    &[],
    "Time that calls have waited for working memory",
);
const QUEUE_DELAY: Metric = Metric::read(
    "groupcache_queue_delay_seconds",
    &[],
    "The shortest time that requests have waited for the CPU in the last half second",
);

fn by_group<T>(groups: Vec<(Arc<str>, T)>, number: impl Fn(T) -> u64) -> Vec<Series> {
    groups.into_iter().map(|(group, value)| (vec![group.to_string()], number(value))).collect()
}

fn failing_loaders(node: &Exporter) -> Vec<Series> {
    let mut series = Vec::new();
    for (group, health) in node.program.loaders.by_group(Guard::health) {
        for &label in Cause::LABELS {
            let is_cause = matches!(&health, Health::Fails(cause, _) if cause.label() == label);
            series.push((vec![group.to_string(), label.to_owned()], is_cause.into()));
        }
    }
    series
}

/// A time in seconds since 1970; no series if there is none.
fn timestamp(at: Option<SystemTime>) -> Vec<Series> {
    let seconds = |at: SystemTime| at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    at.map_or_else(Vec::new, |at| one(seconds(at)))
}

/// All metrics of the node, sorted by name, except the standard process metrics.
#[must_use]
pub fn declared() -> Vec<Metric> {
    let mut metrics = Metrics::declared();
    metrics.extend(compression::METRICS);
    metrics.extend(GroupMetrics::declared().chain(NODE_METRICS.iter().map(|(metric, _)| *metric)));
    metrics.extend([MEMORY_WAIT, QUEUE_DELAY]);
    metrics.sort_by_key(|metric| metric.name);
    metrics
}

impl Collector for Exporter {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        GroupMetrics(Arc::clone(&self.parts.groups)).encode_all(&mut to)?;
        QUEUE_DELAY.encode_read(&mut to, [(Vec::new(), self.program.shedder.delay().as_secs_f64())])?;
        let waited = self.program.incoming.refusals().time_waited();
        MEMORY_WAIT.encode_read(&mut to, [(Vec::new(), waited.as_secs_f64())])?;
        NODE_METRICS.iter().try_for_each(|(metric, read)| metric.encode_read(&mut to, read(self)))
    }
}

#[cfg(test)]
mod tests {
    use groupcache_process::metrics::reference;

    use super::*;

    #[test]
    fn the_reference_of_metrics_is_fresh() {
        reference::check("Nodes", declared());
    }
}
