//! A node that has an address, whether or not it is a member.

/// A node that has an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The pod's name.
    pub name: String,
    /// The pod's uid.
    pub pod_uid: String,
    /// Host and port of its cluster port.
    pub address: String,
    /// The zone in which it runs; empty if unknown.
    pub zone: String,
    /// The machine that it runs on; empty if unknown.
    pub machine: String,
    /// Whether its readiness probe succeeds. The endpoint's `ready` field cannot be used: it is always true on a
    /// Service that publishes not-ready addresses.
    pub serving: bool,
    /// Whether it is being stopped.
    pub terminating: bool,
}

/// The ordinal in the name of a StatefulSet's pod.
#[must_use]
pub fn ordinal(pod: &str) -> Option<usize> {
    pod.rsplit('-').next()?.parse().ok()
}
