//! Shared context of all reconciles, per-cluster reconcile state, and the reconcile error type.

use std::collections::HashMap;
use std::time::Duration;

use groupcache_control::ledger::LedgerError;
use groupcache_control::ledger::settle::SettlementTracker;
use groupcache_control::peer_check::PeerCheck;
use groupcache_control::roster::RosterTimers;
use groupcache_control::scale_down::ScaleDown;
use groupcache_crds::CacheCluster;
use groupcache_ring::Version;
use kube::core::DeserializeGuard;
use kube::runtime::events::Recorder;
use kube::runtime::reflector::Store;
use kube::{Client, ResourceExt};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::apply::applied::{AppliedPlan, Children};
use crate::apply::monitors;
use crate::certificates::{self, OperatorCredentials};
use crate::decide::capacity::Capacity;
use crate::decide::clients::ClientSecret;
use crate::decide::fit_check::FitCheck;
use crate::decide::pinned::PinnedDefaults;
use crate::decide::plan::Defaults;
use crate::lease::Claim;
use crate::names::Key;
use crate::observe::pods::{self, Problem};
use crate::observe::stale::KnownVersions;
use crate::push::Push;
use crate::report::conditions::reason::RECONCILE_FAILED;
use crate::report::cpu_request::CpuRequestWarning;
use crate::report::metrics::Metrics;

/// A CacheCluster, or the error if it cannot be parsed.
pub type ParsedCluster = DeserializeGuard<CacheCluster>;

/// Consecutive failures before the status reports them. One or two are normal while an API server restarts.
const REPORTED_AFTER: u32 = 3;
/// The retry delay after a conflict.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);

/// Clients, caches and state shared by all reconciles.
pub struct Context {
    /// The client for the API server.
    pub client: Client,
    /// The defaults for plans.
    pub defaults: Defaults,
    /// The pushes to nodes.
    pub push: Push,
    /// Records events.
    pub recorder: Recorder,
    /// The metrics.
    pub metrics: Metrics,
    /// Checks whether this process is still the leader.
    pub claim: Claim,
    /// Canceled when this process may no longer write.
    pub deposed: CancellationToken,
    /// The clusters, from the watches.
    pub clusters: Store<ParsedCluster>,
    /// When this process became the leader.
    pub started: Instant,
    /// The children, from the watches.
    pub children: Children,
    /// The reconcile state of each cluster.
    pub states: Mutex<HashMap<Key, ReconcileState>>,
    /// The number of consecutive failures of each cluster.
    pub failures: Mutex<HashMap<Key, u32>>,
    /// The newest known version of each object, which the watch may not show yet.
    pub known_versions: KnownVersions,
}

/// In-memory state of one cluster that is carried from one reconcile to the next.
#[derive(Clone, Debug, Default)]
pub struct ReconcileState {
    cluster_uid: String,
    /// The children as they were last applied.
    pub applied: AppliedPlan,
    /// The PodMonitor as of the last reconcile.
    pub monitor: monitors::MonitorState,
    /// The version that this process wrote last.
    pub written: Option<Version>,
    /// True after the nodes were asked once for their membership.
    pub nodes_asked: bool,
    /// The timers of the roster.
    pub roster_timers: RosterTimers,
    /// The timers of the check that nodes reach each other.
    pub peer_check: PeerCheck,
    /// The versions that the nodes have adopted, and the running waits.
    pub settling: SettlementTracker,
    /// The operator's own certificate for the nodes.
    pub credentials: Option<OperatorCredentials>,
    /// The last state of the certificates.
    pub certificates: Option<certificates::CertificateState>,
    /// The Secrets that were missing or invalid at the last check.
    pub pending: Vec<String>,
    /// Errors in the Secrets of databases and loaders, as of the last check.
    pub secret_errors: Vec<String>,
    /// The Secret with the generated token, as of the last check.
    pub client_secret: ClientSecret,
    /// The defaults that the cluster is pinned to while a canary tests new ones.
    pub pinned: Option<PinnedDefaults>,
    /// The scale-down in progress, while excess pods hand off their keys.
    pub scale_down: ScaleDown,
    /// Whether that scale-down must wait for a group that forbids eviction.
    pub fit_check: FitCheck,
    /// The surge pod of a rollout, and the pods for which it is making room.
    pub capacity: Capacity,
    /// The warning about nodes without a CPU request.
    pub cpu_request: CpuRequestWarning,
    /// When pods were first found to be missing.
    pub missing_since: Option<Instant>,
    /// The object's generation, and when reconciles began polling for something that triggers no event.
    waiting: Option<(Option<i64>, Instant)>,
}

impl ReconcileState {
    /// Stores the state of the certificates. Without a new one, returns the last known state.
    pub fn update_certificates(
        &mut self,
        now: Option<certificates::CertificateState>,
    ) -> certificates::CertificateState {
        let state = now.or(self.certificates.take());
        let state = state.unwrap_or(certificates::CertificateState::Missing(
            certificates::CertificateError::SecretsUnavailable,
        ));
        self.certificates.insert(state).clone()
    }

    /// Records whether the reconcile is waiting for something that triggers no event, and returns for how long. A new
    /// spec resets the timer.
    pub fn update_waiting(
        &mut self,
        is_waiting: bool,
        generation: Option<i64>,
        now: Instant,
    ) -> Option<Duration> {
        let before = self.waiting.filter(|(of, _)| *of == generation);
        let is_waiting = is_waiting || self.missing_since.is_some();
        self.waiting = is_waiting.then(|| before.unwrap_or((generation, now)));
        self.waiting.map(|(_, since)| now.duration_since(since))
    }
}

/// Why a reconcile failed.
#[derive(Debug, Error)]
pub enum Error {
    /// The API server rejected a request or did not respond.
    #[error("the API server: {0}")]
    Api(#[from] kube::Error),
    /// Another operator has taken over, or the membership is invalid.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The ledger has an epoch that no holder of the Lease has written.
    #[error("the ledger was modified externally; rewriting it with a higher epoch")]
    Overwritten,
    /// This process may no longer write.
    #[error("this operator is no longer the leader")]
    Deposed,
    /// The error was deferred until the ring was updated, and is already in the status.
    #[error("{cause}")]
    Reported {
        /// The error.
        cause: Box<Error>,
        /// How soon the ring needs the next reconcile, regardless of the failure.
        within: Option<Duration>,
    },
    /// The reconcile took too long.
    #[error("the reconcile timed out after {} s: the API server accepts requests but does not respond", .0.as_secs())]
    TooLong(Duration),
    /// It panicked.
    #[error("the reconcile panicked, which is a bug in the operator: {0}")]
    Panicked(String),
}

impl Error {
    /// The error itself, whether or not the status reports it.
    #[must_use]
    pub fn cause(&self) -> &Error {
        match self {
            Error::Reported { cause, .. } => cause,
            error => error,
        }
    }

    /// Whether this is a write conflict, which is expected and simply retried.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        matches!(self.cause(), Error::Api(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists())
    }
}

impl Context {
    /// Returns the reconcile state of this cluster.
    #[must_use]
    pub fn load_state(&self, key: &Key, cluster: &CacheCluster) -> ReconcileState {
        let uid = cluster.uid().unwrap_or_default();
        let state = self.states.lock().get(key).cloned();
        match state {
            Some(state) if state.cluster_uid == uid => state,
            Some(_) => {
                // A new cluster that reuses a deleted one's name starts afresh: a snapshot for the old cluster's nodes
                // may even have the same version as its first snapshot.
                self.forget(key);
                ReconcileState { cluster_uid: uid, ..ReconcileState::default() }
            }
            None => ReconcileState { cluster_uid: uid, ..ReconcileState::default() },
        }
    }

    /// Saves the reconcile state for the next reconcile.
    pub fn save_state(&self, key: &Key, state: ReconcileState) {
        self.states.lock().insert(key.clone(), state);
    }

    /// Removes the tasks, metrics and state of a deleted cluster.
    pub fn forget(&self, key: &Key) {
        self.push.forget(key);
        self.metrics.forget(key);
        self.states.lock().remove(key);
        self.failures.lock().remove(key);
        self.known_versions.forget(key);
    }

    /// Records a failure and returns the number of consecutive failures.
    pub fn count_failure(&self, key: Key) -> u32 {
        let mut failures = self.failures.lock();
        let count = failures.entry(key).or_insert(0);
        *count = count.saturating_add(1);
        *count
    }

    /// Returns the error as a status problem if it is persistent. Ignores the first two consecutive failures,
    /// conflicts, and errors that the status already reports.
    #[must_use]
    pub fn lasting_problem(&self, key: &Key, error: &Error) -> Option<Problem> {
        let is_ignored = error.is_conflict()
            || matches!(error, Error::Deposed | Error::Overwritten | Error::Reported { .. });
        // The current failure is counted later, when it is returned.
        let before = self.failures.lock().get(key).copied().unwrap_or(0);
        (!is_ignored && before + 1 >= REPORTED_AFTER)
            .then(|| Problem { reason: RECONCILE_FAILED, text: pods::truncate(&error.to_string()) })
    }

    /// The backoff after an error.
    #[must_use]
    pub fn backoff(&self, error: &Error, failures: u32) -> Duration {
        if error.is_conflict() {
            return AFTER_CONFLICT;
        }
        let pause = Duration::from_millis(500) * 2_u32.pow(failures.min(7));
        let pause = pause.mul_f64(rand::random_range(0.75..=1.25));
        match error {
            Error::Reported { within: Some(within), .. } => pause.min(*within),
            _ => pause,
        }
    }
}

#[cfg(test)]
mod tests;
