//! Decides which snapshots a node adopts: only newer, valid ones. Otherwise it keeps the current snapshot.
//!
//! [`mod@file`] persists the latest one, so that a restarted process rejoins the ring before the operator's next push.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use groupcache_cluster::view::View;
use groupcache_process::log_limiter::LogLimiter;
use groupcache_proto::cluster::{self, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::{Snapshot, Version};
use groupcache_tls::reloader::Reloader;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::configuration::{self, ValidConfiguration};
use crate::metrics::SnapshotMetrics;

pub mod file;

/// The cluster uid of every static membership.
pub const FIXED_CLUSTER_UID: &str = "fixed";

/// The identity of this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThisProcess {
    /// The member's name: stable across restarts.
    pub name: Arc<str>,
    /// The pod's uid; empty outside Kubernetes.
    pub pod_uid: String,
    /// Random, to distinguish this process from earlier and later ones of the same name; never 0.
    pub boot: u64,
}

impl ThisProcess {
    /// Creates an identity with a new boot id.
    #[must_use]
    pub fn new(name: &str, pod_uid: &str) -> Self {
        let boot = rand::random::<u64>().max(1);
        ThisProcess { name: Arc::from(name), pod_uid: pod_uid.to_owned(), boot }
    }
}

/// Checks a member's name. With an invalid one the process would wait forever, because no membership could contain it.
///
/// # Errors
/// If the name is invalid for a member.
pub fn check_name(name: &str) -> anyhow::Result<()> {
    View::alone(name).map(drop).map_err(|faults| {
        let faults: Vec<_> = faults.iter().map(ToString::to_string).collect();
        anyhow::anyhow!(faults.join("; "))
    })
}

/// The current snapshot at a node.
#[derive(Clone, Debug)]
pub struct AdoptedSnapshot {
    /// The snapshot as received, with its signature, to pass on to other nodes.
    pub signed: SignedSnapshot,
    /// The membership from this node's point of view.
    pub view: Arc<View>,
    content: Arc<cluster::Snapshot>,
}

impl AdoptedSnapshot {
    /// The groups and loaders in it.
    #[must_use]
    pub fn configuration(&self) -> &cluster::Configuration {
        static NONE: LazyLock<cluster::Configuration> = LazyLock::new(cluster::Configuration::default);
        self.content.configuration.as_ref().unwrap_or(&NONE)
    }
}

/// The result of offering a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is now the current snapshot.
    Adopted,
    /// It already was the current snapshot.
    Unchanged,
    /// The current snapshot is newer.
    Older,
    /// It is invalid, for these reasons.
    Refused(Vec<String>),
}

impl Outcome {
    /// The outcome in a word, for logs and metrics.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Outcome::Adopted => "adopted",
            Outcome::Unchanged => "unchanged",
            Outcome::Older => "older",
            Outcome::Refused(_) => "refused",
        }
    }
}

/// Minimum interval between identical membership warnings.
pub(crate) const REPEAT_WARNING_AFTER: Duration = Duration::from_secs(3600);

/// Maximum number of errors that are reported for one snapshot.
const MAX_ERRORS: usize = 64;

/// Maximum length of a reported error: errors quote names, which may be arbitrarily long.
const MAX_ERROR_CHARS: usize = 512;

/// Applies an adopted snapshot to groups, loaders and connections.
pub type Install = Box<dyn Fn(ValidConfiguration, Arc<View>) + Send + Sync>;

/// The membership of one node: the current snapshot, and the rules for replacing it.
pub struct Membership {
    me: ThisProcess,
    group_bytes: u64,
    install: Install,
    metrics: SnapshotMetrics,
    /// Credentials whose CAs must have signed a snapshot; `None` if no signature is required.
    certificates: Option<Reloader>,
    /// Locked during a whole adoption, so that snapshots are adopted one at a time, in the order of their versions.
    limits: Mutex<AdoptionLimits>,
    in_force: watch::Sender<Option<Arc<AdoptedSnapshot>>>,
    /// Rate-limits warnings, because the same invalid snapshot is offered repeatedly.
    warnings: LogLimiter,
}

/// Extra conditions for adopting a snapshot when members elect their own leader.
#[derive(Debug, Default)]
struct AdoptionLimits {
    /// Snapshots of earlier epochs are rejected.
    first_epoch: u64,
    /// This node has left its ring, so snapshots of other rings are accepted, too.
    has_left: bool,
}

impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Membership").field("me", &self.me).finish_non_exhaustive()
    }
}

impl Membership {
    /// Creates a membership without a snapshot. `install` applies each adopted snapshot before it becomes current.
    #[must_use]
    pub fn new(me: ThisProcess, group_bytes: u64, metrics: SnapshotMetrics, install: Install) -> Self {
        let (in_force, _) = watch::channel(None);
        Membership {
            me,
            group_bytes,
            install,
            metrics,
            certificates: None,
            limits: Mutex::default(),
            in_force,
            warnings: LogLimiter::new(REPEAT_WARNING_AFTER),
        }
    }

    /// Requires every snapshot to be signed by a CA that these credentials trust. That includes snapshots relayed by
    /// other nodes, which could otherwise forge them.
    #[must_use]
    pub fn signed_for(mut self, certificates: Option<Reloader>) -> Self {
        self.certificates = certificates;
        self
    }

    /// The identity of this process.
    #[must_use]
    pub fn me(&self) -> &ThisProcess {
        &self.me
    }

    /// The current snapshot.
    #[must_use]
    pub fn in_force(&self) -> Option<Arc<AdoptedSnapshot>> {
        self.in_force.borrow().clone()
    }

    /// The current version; [`Version::PROVISIONAL`] if there is none.
    #[must_use]
    pub fn version(&self) -> Version {
        self.in_force.borrow().as_ref().map(|f| f.view.version()).unwrap_or_default()
    }

    /// The current snapshot, unless this node has [left](Membership::leave) that ring.
    #[must_use]
    pub fn ring(&self) -> Option<Arc<AdoptedSnapshot>> {
        let limits = self.limits.lock();
        self.in_force().filter(|_| !limits.has_left)
    }

    /// Rejects snapshots of earlier epochs from now on, because this node follows the leader of this epoch.
    pub fn follow(&self, epoch: u64) {
        let mut limits = self.limits.lock();
        limits.first_epoch = limits.first_epoch.max(epoch);
    }

    /// Leaves the ring: the next higher version is adopted, from any ring. Until then the current snapshot stays.
    pub fn leave(&self) {
        self.limits.lock().has_left = true;
    }

    /// A receiver for changes of the current snapshot.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<AdoptedSnapshot>>> {
        self.in_force.subscribe()
    }

    /// Adopts a snapshot if it is newer and valid.
    pub fn offer(&self, signed: SignedSnapshot) -> Outcome {
        self.adopt(signed, false)
    }

    /// Adopts a snapshot if it is newer and valid, even from another ring, which this node then joins.
    pub fn offer_of_any_ring(&self, signed: SignedSnapshot) -> Outcome {
        self.adopt(signed, true)
    }

    fn adopt(&self, signed: SignedSnapshot, of_any_ring: bool) -> Outcome {
        let outcome = {
            let mut limits = self.limits.lock();
            let current = self.in_force();
            let limits_now = AdoptionLimits { has_left: limits.has_left || of_any_ring, ..*limits };
            match self.check(current.as_deref(), &signed, &limits_now) {
                Ok((content, membership, configuration)) => {
                    let view =
                        View::of_pod(Arc::clone(&self.me.name), &self.me.pod_uid, Arc::new(membership));
                    let view = Arc::new(view.shared_with(configuration.fleet.clone()));
                    (self.install)(configuration, Arc::clone(&view));
                    let in_force = AdoptedSnapshot { signed, view, content: Arc::new(content) };
                    self.in_force.send_replace(Some(Arc::new(in_force)));
                    limits.has_left = false;
                    Outcome::Adopted
                }
                Err(Outcome::Refused(faults)) => Outcome::Refused(shorten(faults)),
                Err(outcome) => outcome,
            }
        };
        self.log(&outcome);
        outcome
    }

    /// Returns the decoded parts of an acceptable snapshot, or the reason for not adopting it.
    fn check(
        &self,
        before: Option<&AdoptedSnapshot>,
        signed: &SignedSnapshot,
        limits: &AdoptionLimits,
    ) -> Result<(cluster::Snapshot, Snapshot, ValidConfiguration), Outcome> {
        let refused = |fault: String| Outcome::Refused(vec![fault]);
        // Skips the checks for the common case: the same snapshot is pushed again while nothing changes.
        if before.is_some_and(|before| before.signed == *signed) {
            return Err(Outcome::Unchanged);
        }
        if let Some(certificates) = &self.certificates {
            let verdict = certificates.current().verify(&signed.key_id, &signed.snapshot, &signed.signature);
            verdict.map_err(|fault| refused(fault.to_string()))?;
        }
        let content = convert::open(signed).map_err(|fault| refused(fault.to_string()))?;
        let version = convert::version(content.version.as_ref());
        if version.epoch < limits.first_epoch {
            return Err(Outcome::Older);
        }
        if let Some(before) = before {
            let ours = before.view.snapshot().cluster_uid();
            if content.cluster_uid != ours && !limits.has_left {
                let theirs = &content.cluster_uid;
                return Err(refused(format!(
                    "the snapshot belongs to the cluster {theirs:?}, but this node belongs to {ours:?}; to move it, restart it with an empty snapshot folder"
                )));
            }
            let in_force = before.view.version();
            if version < in_force {
                return Err(Outcome::Older);
            }
            if version == in_force && has_same_content(&content, &before.content) {
                return Err(Outcome::Unchanged);
            }
            if version == in_force {
                return Err(refused(format!(
                    "version {version} is already in effect with different content: a change needs a higher version"
                )));
            }
        }
        let mut faults: Vec<String> = Vec::new();
        let membership = convert::membership(&content)
            .map_err(|found| faults.extend(found.iter().map(ToString::to_string)));
        let configuration = content.configuration.clone().unwrap_or_default();
        let configuration = configuration::check(&configuration, self.group_bytes)
            .map_err(|found| faults.extend(found.iter().map(ToString::to_string)));
        match (membership, configuration) {
            (Ok(membership), Ok(configuration)) => {
                let fault = configuration.fleet.as_ref().and_then(|fleet| fleet.fault(membership.members()));
                fault.map_or(Ok((content, membership, configuration)), |fault| Err(refused(fault)))
            }
            _ => Err(Outcome::Refused(faults)),
        }
    }

    fn log(&self, outcome: &Outcome) {
        self.metrics.count_outcome(outcome.as_str());
        match outcome {
            Outcome::Adopted => {
                let in_force = self.in_force();
                let members = in_force.as_ref().map_or(0, |f| f.view.snapshot().members().len());
                let state = in_force.and_then(|f| f.view.my_state()).map_or("not a member", |s| s.as_str());
                tracing::info!(version = %self.version(), members, state, "adopted a snapshot");
            }
            Outcome::Refused(faults) if self.warnings.is_due((self.version(), faults)) => {
                tracing::warn!(in_force = %self.version(), faults = faults.join("; "), "rejected a snapshot");
            }
            Outcome::Refused(_) | Outcome::Unchanged | Outcome::Older => {}
        }
    }
}

/// Whether both snapshots have the same content. After a rollback, an operator pushes the same version without the
/// fields that it does not know: the history of the voters, and in the first release also `settings`.
fn has_same_content(content: &cluster::Snapshot, current: &cluster::Snapshot) -> bool {
    let mut older = current.clone();
    older.voter_history.clear();
    if content == current || *content == older {
        return true;
    }
    older.configuration.iter_mut().for_each(|configuration| configuration.settings.clear());
    *content == older
}

/// Truncates the list of errors, so that a badly broken snapshot does not flood the response and the log.
fn shorten(mut faults: Vec<String>) -> Vec<String> {
    let more = faults.len().saturating_sub(MAX_ERRORS);
    faults.truncate(MAX_ERRORS);
    for fault in &mut faults {
        if let Some((end, _)) = fault.char_indices().nth(MAX_ERROR_CHARS) {
            fault.truncate(end);
            fault.push('…');
        }
    }
    if more > 0 {
        faults.push(format!("and {more} more errors"));
    }
    faults
}

#[cfg(test)]
mod tests;
