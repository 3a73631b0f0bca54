//! The types of the status conditions, and the severity of each status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// At least one node of the ring serves.
pub const AVAILABLE: &str = "Available";
/// Every node agrees on the members of the ring, and none acts on a previous membership.
pub const RING_CONVERGED: &str = "RingConverged";
/// The cluster is converging on the spec.
pub const PROGRESSING: &str = "Progressing";
/// There is a failure that needs user action.
pub const DEGRADED: &str = "Degraded";
/// The cluster port's certificates are in use, or the spec disables TLS.
pub const CERTIFICATES_READY: &str = "CertificatesReady";
/// The loaders are healthy.
pub const LOADERS_REACHABLE: &str = "LoadersReachable";
/// The change feeds are caught up. Absent on clusters without change feeds.
pub const CHANGES_FOLLOWED: &str = "ChangesFollowed";
/// The cluster is paused.
pub const PAUSED: &str = "Paused";
/// Every node uses the groups, loaders and rules of the spec, and can mount the Secrets that it names.
pub const CONFIGURATION_APPLIED: &str = "ConfigurationApplied";

/// All guarantees for Removes, Sets and loads hold. Absent on clusters without Go peers.
pub const PROMISES_HOLD: &str = "PromisesHold";
/// Present only while nodes have findings about the query of a SQL loader.
pub const QUERIES_VERIFIED: &str = "QueriesVerified";
/// All entries of key-value groups have all of their replicas. Absent while no node reports such a group.
pub const REPLICATED: &str = "Replicated";
/// No zone or host has a majority of the voters. Absent while the ring has no voters.
pub const VOTERS_SPREAD: &str = "VotersSpread";
/// Every node requires a token from its clients.
pub const CLIENTS_RESTRICTED: &str = "ClientsRestricted";
/// Present only while clients may not use the tunnels of service meshes, although the spec does not forbid them.
pub const MESH_ADMITTED: &str = "MeshAdmitted";

/// The cluster matches its spec. A summary of the others, like the next two.
pub const READY: &str = "Ready";
/// The cluster does not match its spec yet. Present only while true.
pub const RECONCILING: &str = "Reconciling";
/// The cluster cannot match its spec without user action. Present only while true.
pub const STALLED: &str = "Stalled";

/// How much attention a condition needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// None.
    Normal,
    /// The cluster may serve, but something is wrong or at risk.
    Warning,
    /// The cluster does not match its spec.
    Failure,
}

impl Severity {
    /// The severity of a condition. False is a warning unless its type is listed here, so a tool also reports the
    /// conditions of later releases.
    #[must_use]
    pub fn of(condition: &Condition) -> Self {
        match (condition.type_.as_str(), condition.status.as_str()) {
            (READY, "False") => Severity::Failure,
            (DEGRADED | PAUSED, "True") => Severity::Warning,
            // Ready has the message of the last three.
            (DEGRADED | PAUSED | PROGRESSING | RECONCILING | STALLED, _) => Severity::Normal,
            (_, "False") => Severity::Warning,
            _ => Severity::Normal,
        }
    }
}
