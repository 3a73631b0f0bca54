//! The operator's metrics.

use std::time::{Duration, SystemTime};

use groupcache_process::metrics::Label;
use groupcache_ring::Snapshot;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::certificates::CertificateState;
use crate::names::Key;

/// The result of a reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReconcileResult {
    /// All steps succeeded.
    Done,
    /// Another writer changed the object meanwhile; it is retried.
    Conflict,
    /// The API server rejected a request; it is retried.
    Refused,
    /// The API server did not respond, or had an internal error; it is retried.
    Unanswered,
    /// It exceeded its timeout; it is retried.
    TimedOut,
    /// It failed in another way; it is retried.
    Failed,
}

/// The result of a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushResult {
    /// The node has the snapshot in effect.
    Acknowledged,
    /// The node has a newer one.
    Older,
    /// The node found errors in the snapshot.
    Refused,
    /// The node did not respond.
    Unreachable,
}

const OF_CLUSTER: &[Label] = &[("namespace", &[]), ("cluster", &[])];
const OF_CERTIFICATE: &[Label] =
    &[("namespace", &[]), ("cluster", &[]), ("certificate", &["node", "authority"])];

fn reconcile_seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.005, 2.0, 12))
}

groupcache_process::metrics! {
    /// The operator's metrics. Cheap to clone; clones count together.
    pub struct Metrics {
        reconciles: Counter(
            "groupcache_operator_reconciles_total",
            &[("result", &["Done", "Conflict", "Refused", "Unanswered", "TimedOut", "Failed"])],
            "Reconciles by result: Done, Conflict (another writer changed the object), Refused or Unanswered (by the API server), TimedOut (after 60 s) or Failed; all except Done are retried",
        ),
        duration: Histogram(
            "groupcache_operator_reconcile_duration_seconds",
            &[],
            "Duration of a reconcile",
            reconcile_seconds,
        ),
        pushes: Counter(
            "groupcache_operator_pushes_total",
            &[("result", &["Acknowledged", "Older", "Refused", "Unreachable"])],
            "Snapshots sent to nodes: Acknowledged, Older (the node has a newer one), Refused or Unreachable",
        ),
        leader: Gauge("groupcache_operator_leader", &[], "1 while this process is the leader"),
        evictions: Counter("groupcache_operator_evictions_total", &[], "Pods evicted by rollouts"),
        conditions: Gauge(
            "groupcache_operator_cluster_condition",
            &[("namespace", &[]), ("cluster", &[]), ("type", &[]), ("status", &[]), ("reason", &[])],
            "1 for the current status and reason of each condition of a cluster; other values have no series",
        ),
        guarded: Gauge(
            "groupcache_operator_guarded_members",
            OF_CLUSTER,
            "Members kept in the ring although they appear lost",
        ),
        earlier: Gauge(
            "groupcache_operator_earlier_memberships",
            OF_CLUSTER,
            "Previous memberships that are still in effect: read leases also need a quorum of their voters, and invalidations also purge their members. 0 in a stable ring",
        ),
        expiry: Gauge(
            "groupcache_operator_certificate_expiry_timestamp_seconds",
            OF_CERTIFICATE,
            "Expiry of the node certificate or the CA certificate, as a Unix timestamp. If renewal fails, this is the expiry of the last one issued",
        ),
        lifetime: Gauge(
            "groupcache_operator_certificate_lifetime_seconds",
            OF_CERTIFICATE,
            "Total lifetime of the node certificate or the CA certificate",
        ),
        epoch: Gauge("groupcache_operator_membership_epoch", OF_CLUSTER, "Current epoch"),
        sequence: Gauge("groupcache_operator_membership_sequence", OF_CLUSTER, "Current sequence number"),
        unconverged: Gauge(
            "groupcache_operator_unconverged_nodes",
            OF_CLUSTER,
            "Nodes that have not acknowledged the current version",
        ),
    }
}

impl Metrics {
    /// Creates the metrics, and registers them.
    #[must_use]
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Metrics::default();
        registry.register_collector(Box::new(metrics.clone()));
        metrics
    }

    /// Counts a reconcile.
    pub fn count_reconcile(&self, result: ReconcileResult, seconds: f64) {
        self.reconciles.with([&format!("{result:?}")]).inc();
        self.duration.with([]).observe(seconds);
    }

    /// Counts a push.
    pub fn count_push(&self, result: PushResult) {
        self.pushes.with([&format!("{result:?}")]).inc();
    }

    /// Sets whether this process leads.
    pub fn set_leader(&self, is_leader: bool) {
        self.leader.with([]).set(is_leader.into());
    }

    /// Counts an evicted pod.
    pub fn count_eviction(&self) {
        self.evictions.with([]).inc();
    }

    /// Sets the membership in effect of a cluster.
    pub fn set_membership(&self, key: &Key, snapshot: &Snapshot, unconverged: usize, guarded: usize) {
        let labels = labels(key);
        let version = snapshot.version();
        let number = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        self.epoch.with(labels).set(number(version.epoch));
        self.sequence.with(labels).set(number(version.sequence));
        self.unconverged.with(labels).set(number(unconverged as u64));
        self.guarded.with(labels).set(number(guarded as u64));
        self.earlier.with(labels).set(number(snapshot.previous_memberships().len() as u64));
    }

    /// Replaces the series of a cluster's conditions.
    pub fn set_conditions(&self, key: &Key, conditions: &[Condition]) {
        let one = Gauge::default();
        one.set(1);
        let [namespace, cluster] = labels(key);
        let series = conditions.iter().map(|condition| {
            let labels = [namespace, cluster, &condition.type_, &condition.status, &condition.reason];
            (labels.map(str::to_owned).to_vec(), one.clone())
        });
        self.conditions.replace(&labels(key), series);
    }

    /// Sets the expiry and the lifetimes of a cluster's certificates.
    pub fn set_certificates(
        &self,
        key: &Key,
        state: &CertificateState,
        lifetimes: &[(&'static str, Duration)],
    ) {
        let [namespace, cluster] = labels(key);
        match state {
            CertificateState::Disabled => {
                self.expiry.end(&labels(key));
                self.lifetime.end(&labels(key));
            }
            // The issued certificates are still in use, and their expiry matters most while no new ones can be issued.
            CertificateState::Missing(_) => {}
            CertificateState::Ready { leaf_until, authority_until, .. } => {
                for (certificate, until) in [("node", leaf_until), ("authority", authority_until)] {
                    let since = until.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                    self.expiry.with([namespace, cluster, certificate]).set(seconds(since));
                }
                for (certificate, lifetime) in lifetimes {
                    self.lifetime.with([namespace, cluster, certificate]).set(seconds(*lifetime));
                }
            }
        }
    }

    /// Removes the series of a deleted cluster.
    pub fn forget(&self, key: &Key) {
        self.end(&labels(key));
    }
}

fn seconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX)
}

/// The values of the labels `namespace` and `cluster`.
fn labels(key: &Key) -> [&str; 2] {
    [key.namespace.as_deref().unwrap_or_default(), &key.name]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use groupcache_process::metrics::counted::MetricSet;
    use groupcache_process::metrics::reference;
    use jiff::Timestamp;

    use super::*;
    use crate::certificates::CertificateError;
    use crate::certificates::rotation::Phase;
    use crate::report::conditions::{AVAILABLE, ConditionStatus, Finding, PAUSED};

    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn key() -> Key {
        Key::new("c").within("n")
    }

    fn exported(registry: &Registry) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, registry).expect("text");
        text
    }

    /// The samples of one metric, without its name.
    fn samples<'a>(text: &'a str, metric: &str) -> BTreeSet<&'a str> {
        text.lines()
            .filter_map(|line| line.strip_prefix(metric))
            .filter(|rest| rest.starts_with('{'))
            .collect()
    }

    fn ready(left: Duration) -> CertificateState {
        let until = SystemTime::UNIX_EPOCH + left;
        CertificateState::Ready {
            phase: Phase::Steady,
            leaf_until: until,
            authority_until: until,
            error: None,
        }
    }

    fn condition(type_: &'static str, status: ConditionStatus, reason: &'static str) -> Condition {
        Finding::new(type_, status, reason, "").condition(&[], None, Timestamp::UNIX_EPOCH)
    }

    /// Catches: series for former states of a condition, or for a deleted cluster.
    #[test]
    fn a_condition_has_one_series_until_its_cluster_is_deleted() {
        const METRIC: &str = "groupcache_operator_cluster_condition";
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry);
        let paused = condition(PAUSED, ConditionStatus::False, "Managed");
        metrics.set_conditions(
            &key(),
            &[condition(AVAILABLE, ConditionStatus::False, "NoNodeServes"), paused.clone()],
        );
        metrics.set_conditions(&key(), &[condition(AVAILABLE, ConditionStatus::True, "Serving"), paused]);
        metrics.set_conditions(
            &Key::new("d").within("n"),
            &[condition(AVAILABLE, ConditionStatus::Unknown, "NoNodes")],
        );
        let expected = [
            r#"{namespace="n",cluster="c",type="Available",status="True",reason="Serving"} 1"#,
            r#"{namespace="n",cluster="c",type="Paused",status="False",reason="Managed"} 1"#,
            r#"{namespace="n",cluster="d",type="Available",status="Unknown",reason="NoNodes"} 1"#,
        ];
        assert_eq!(samples(&exported(&registry), METRIC), BTreeSet::from(expected));
        metrics.forget(&key());
        assert_eq!(samples(&exported(&registry), METRIC), BTreeSet::from([expected[2]]));
    }

    /// Catches: an alert on an expiring certificate that ends when the certificate cannot be renewed.
    #[test]
    fn the_expiry_of_a_certificate_is_exported_while_it_cannot_be_renewed() {
        const METRIC: &str = "groupcache_operator_certificate_expiry_timestamp_seconds";
        const LIFETIME: &str = "groupcache_operator_certificate_lifetime_seconds";
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry);
        metrics.set_certificates(&key(), &ready(DAY), &[("node", DAY * 2)]);
        let missing = CertificateState::Missing(CertificateError::SecretMissing("mine".into()));
        metrics.set_certificates(&key(), &missing, &[]);
        let expected = [
            r#"{namespace="n",cluster="c",certificate="authority"} 86400"#,
            r#"{namespace="n",cluster="c",certificate="node"} 86400"#,
        ];
        assert_eq!(samples(&exported(&registry), METRIC), BTreeSet::from(expected));
        let expected = r#"{namespace="n",cluster="c",certificate="node"} 172800"#;
        assert_eq!(samples(&exported(&registry), LIFETIME), BTreeSet::from([expected]));
        metrics.set_certificates(&key(), &CertificateState::Disabled, &[]);
        let text = exported(&registry);
        assert_eq!((samples(&text, METRIC), samples(&text, LIFETIME)), Default::default());
        metrics.set_certificates(&key(), &ready(DAY), &[("node", DAY)]);
        metrics.forget(&key());
        let text = exported(&registry);
        assert_eq!((samples(&text, METRIC), samples(&text, LIFETIME)), Default::default());
    }

    #[test]
    fn the_reference_of_metrics_is_fresh() {
        reference::check("Operator", Metrics::default().declared());
    }

    #[test]
    fn the_counters_of_all_results_start_at_zero() {
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry);
        let before = exported(&registry);
        for result in [
            ReconcileResult::Done,
            ReconcileResult::Conflict,
            ReconcileResult::Refused,
            ReconcileResult::Unanswered,
            ReconcileResult::TimedOut,
            ReconcileResult::Failed,
        ] {
            metrics.count_reconcile(result, 0.1);
        }
        for result in
            [PushResult::Acknowledged, PushResult::Older, PushResult::Refused, PushResult::Unreachable]
        {
            metrics.count_push(result);
        }
        let series = |text: &str| text.lines().filter(|line| line.contains("{result=")).count();
        assert_eq!((series(&before), series(&exported(&registry))), (10, 10));
    }
}
