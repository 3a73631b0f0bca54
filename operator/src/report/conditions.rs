//! The condition types and reasons. They are part of the API: users read them and scripts wait for them.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

pub use groupcache_crds::conditions::*;

/// The reasons, except those of pods, which are in [`crate::observe::pods`].
pub mod reason {
    /// Available: nodes serve.
    pub const SERVING: &str = "Serving";
    /// Available: no node of the ring serves.
    pub const NO_NODE_SERVES: &str = "NoNodeServes";
    /// Available: the spec was invalid from the beginning, so there are no groups.
    pub const NEVER_CONFIGURED: &str = "NeverConfigured";
    /// Available, RingConverged: `replicas` is 0.
    pub const SCALED_TO_ZERO: &str = "ScaledToZero";
    /// RingConverged: all nodes have the version in effect.
    pub const CONVERGED: &str = "Converged";
    /// RingConverged: some node has not acknowledged the version in effect.
    pub const NOT_ACKNOWLEDGED: &str = "NotAcknowledged";
    /// RingConverged: nodes with the same version have different rings.
    pub const RINGS_DIFFER: &str = "RingsDiffer";
    /// RingConverged: all nodes know the ring, but a previous membership is still in effect.
    pub const SETTLING: &str = "Settling";
    /// RingConverged: new members do not own keys yet.
    pub const MEMBERS_JOINING: &str = "MembersJoining";
    /// RingConverged, Degraded: members are kept in the ring although they appear lost.
    pub const MEMBERS_MISSING: &str = "MembersMissing";
    /// RingConverged, ConfigurationApplied: there is no node to ask.
    pub const NO_NODES: &str = "NoNodes";
    /// Progressing: the spec has just changed. Ready, Reconciling: the cluster does not match its spec yet.
    pub const RECONCILING: &str = "Reconciling";
    /// Progressing: pods are added or removed.
    pub const SCALING: &str = "Scaling";
    /// Progressing: pods are replaced one by one.
    pub const ROLLING_OUT: &str = "RollingOut";
    /// Progressing: pods exist but are not ready.
    pub const WAITING_FOR_PODS: &str = "WaitingForPods";
    /// Progressing: members join or leave.
    pub const RING_CHANGING: &str = "RingChanging";
    /// Progressing: pods cannot start; see Degraded. Ready, Stalled: the user must act.
    pub const STALLED: &str = "Stalled";
    /// Progressing, Ready: the cluster matches its spec.
    pub const COMPLETE: &str = "Complete";
    /// LoadersReachable: every loader that has been called is healthy.
    pub const ANSWERING: &str = "Answering";
    /// ChangesFollowed: all change feeds are caught up.
    pub const FOLLOWING: &str = "Following";
    /// ChangesFollowed: all change feeds are caught up, but a database setting needs attention.
    pub const SETUP_INCOMPLETE: &str = "SetupIncomplete";
    /// ChangesFollowed: a change feed is lagging or missing changes.
    pub const CHANGES_MISSED: &str = "ChangesMissed";
    /// LoadersReachable: some loader fails at some node.
    pub const FAILING: &str = "Failing";
    /// LoadersReachable: no loader was called yet.
    pub const NOT_ASKED: &str = "NotAsked";
    /// LoadersReachable: the spec has no group with a loader.
    pub const NO_LOADERS: &str = "NoLoaders";
    /// Paused, Progressing, ConfigurationApplied: the cluster is paused.
    pub const PAUSED: &str = "Paused";
    /// Paused: the operator manages the cluster.
    pub const MANAGED: &str = "Managed";
    /// ConfigurationApplied: all nodes use the configuration.
    pub const APPLIED: &str = "Applied";
    /// ConfigurationApplied: a Secret that the pods should mount is missing or invalid.
    pub const SECRET_PENDING: &str = "SecretPending";
    /// ConfigurationApplied: running pods have too little memory for the configuration and are replaced first.
    pub const MEMORY_PENDING: &str = "MemoryPending";
    /// ConfigurationApplied: a node does not use the configuration yet.
    pub const PENDING: &str = "Pending";
    /// ConfigurationApplied: a node rejects the configuration.
    pub const REFUSED: &str = "Refused";
    /// ConfigurationApplied: the spec is invalid; the previous configuration stays in effect.
    pub const INVALID: &str = "Invalid";
    /// CertificatesReady: the certificates are in use.
    pub const ISSUED: &str = "Issued";
    /// CertificatesReady: a CA rotation is in progress, which is normal.
    pub const ROTATING: &str = "Rotating";
    /// CertificatesReady: the spec disables TLS.
    pub const DISABLED: &str = "Disabled";
    /// CertificatesReady: the Secret that the spec names does not exist.
    pub const SECRET_MISSING: &str = "SecretMissing";
    /// CertificatesReady: the Secret that the spec names has no CA.
    pub const NOT_AN_AUTHORITY: &str = "NotAnAuthority";
    /// CertificatesReady: no certificate could be issued.
    pub const NOT_ISSUED: &str = "NotIssued";
    /// QueriesVerified: rows of a query may be stale or missing.
    pub const ROWS_AT_RISK: &str = "RowsAtRisk";
    /// PromisesHold: Go processes own keys alongside the nodes, or store values on them.
    pub const GO_PEERS: &str = "GoPeers";
    /// Degraded: the operator repeatedly fails to reconcile this cluster, or cannot read the object.
    pub const RECONCILE_FAILED: &str = "ReconcileFailed";
    /// Replicated: no replica is missing.
    pub const ALL_REPLICAS: &str = "AllReplicas";
    /// Replicated: no replica is missing, but a node holds much more than others.
    pub const UNBALANCED: &str = "Unbalanced";
    /// Replicated: the replicas of a failed node have not been restored yet.
    pub const NODE_FAILED: &str = "NodeFailed";
    /// Replicated: there are fewer nodes than copies.
    pub const TOO_FEW_NODES: &str = "TooFewNodes";
    /// Replicated: all copies would not fit.
    pub const SHORT_OF_MEMORY: &str = "ShortOfMemory";
    /// Replicated: no node serves a group.
    pub const NOT_IN_SYNC: &str = "NotInSync";
    /// VotersSpread: the loss of any zone leaves a majority.
    pub const ACROSS_ZONES: &str = "AcrossZones";
    /// VotersSpread: the loss of any host leaves a majority, and zones are unknown.
    pub const ACROSS_HOSTS: &str = "AcrossHosts";
    /// VotersSpread: one zone has a majority, but no host has.
    pub const MAJORITY_IN_ONE_ZONE: &str = "MajorityInOneZone";
    /// VotersSpread: one host has a majority.
    pub const MAJORITY_ON_ONE_HOST: &str = "MajorityOnOneHost";
    /// ClientsRestricted: clients need a token.
    pub const TOKENS_REQUIRED: &str = "TokensRequired";
    /// ClientsRestricted: the spec or the platform allows clients without a token.
    pub const ANONYMOUS_ALLOWED: &str = "AnonymousAllowed";
    /// ClientsRestricted: the spec requires tokens, but not all nodes do yet.
    pub const TOKENS_PENDING: &str = "TokensPending";
    /// MeshAdmitted: a tunnel would bypass a restriction.
    pub const WOULD_WIDEN_ACCESS: &str = "WouldWidenAccess";
    /// Degraded: nothing is wrong.
    pub const AS_EXPECTED: &str = "AsExpected";
}

/// Maximum length of a condition's message, in characters: enough for several nodes with a cause each.
const MAX_MESSAGE: usize = 1024;

/// The status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    /// The condition holds.
    True,
    /// It does not.
    False,
    /// The operator cannot tell.
    Unknown,
}

impl ConditionStatus {
    /// The status of a condition that was read from the API server.
    #[must_use]
    pub fn of(condition: &Condition) -> Self {
        let all = [ConditionStatus::True, ConditionStatus::False];
        all.into_iter().find(|one| one.as_str() == condition.status).unwrap_or(ConditionStatus::Unknown)
    }

    /// The status as Kubernetes writes it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            ConditionStatus::True => "True",
            ConditionStatus::False => "False",
            ConditionStatus::Unknown => "Unknown",
        }
    }
}

/// A condition without its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The type of the condition.
    pub type_: &'static str,
    /// Whether the condition holds.
    pub status: ConditionStatus,
    /// One of the reasons above.
    pub reason: &'static str,
    /// The message.
    pub message: String,
}

impl Finding {
    /// A finding.
    #[must_use]
    pub fn new(
        type_: &'static str,
        status: ConditionStatus,
        reason: &'static str,
        message: impl Into<String>,
    ) -> Self {
        Finding { type_, status, reason, message: message.into() }
    }

    /// The condition with the time of its last change, which is `now` only if its status has changed.
    #[must_use]
    pub fn condition(self, before: &[Condition], generation: Option<i64>, now: Timestamp) -> Condition {
        let status = self.status.as_str();
        let unchanged = before.iter().find(|before| before.type_ == self.type_ && before.status == status);
        Condition {
            type_: self.type_.to_owned(),
            status: status.to_owned(),
            reason: self.reason.to_owned(),
            message: self.message.chars().take(MAX_MESSAGE).collect(),
            observed_generation: generation,
            last_transition_time: unchanged.map_or(Time(now), |before| before.last_transition_time.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    /// The documentation must have every type, every reason of this file and of pods, and no other reasons.
    #[test]
    fn the_reference_names_every_reason() {
        let read = |path: &str| {
            let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
            std::fs::read_to_string(path).expect("a file of this repository")
        };
        let page = read("../docs/operations/conditions.md");
        let reasons: Vec<String> =
            ["../crds/src/conditions.rs", "src/report/conditions.rs", "src/observe/pods.rs"]
                .map(read)
                .iter()
                .flat_map(|source| source.lines().map(str::to_owned).collect::<Vec<_>>())
                .filter(|line| line.trim_start().starts_with("pub const") && line.contains(": &str = \""))
                .filter_map(|line| line.split('"').nth(1).map(str::to_owned))
                .collect();
        assert!(reasons.len() > 25, "{reasons:?}");
        for reason in &reasons {
            assert!(page.contains(reason.as_str()), "docs/operations/conditions.md lacks {reason}");
        }
        for row in page.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| status")) {
            let reason = row.split('|').nth(2).map(str::trim).unwrap_or_default();
            assert!(reasons.iter().any(|known| known == reason), "{reason} is not a reason of the operator");
        }
    }
}
