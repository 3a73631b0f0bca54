//! The condition VotersSpread.

use groupcache_control::endpoint::Endpoint;
use groupcache_proto::quorum::majority_in_one;
use groupcache_ring::Snapshot;

use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{Finding, VOTERS_SPREAD, reason};

/// `None` while the ring has no voters.
pub(super) fn spread(snapshot: &Snapshot, endpoints: &[Endpoint]) -> Option<Finding> {
    let mut zones = Vec::new();
    let mut hosts = Vec::new();
    for voter in snapshot.voters().iter().filter_map(|name| snapshot.member(name)) {
        let endpoint = endpoints.iter().find(|endpoint| endpoint.pod_uid == voter.pod_uid);
        zones.push(voter.zone.as_str());
        hosts.push(endpoint.map_or("", |endpoint| &endpoint.machine));
    }
    if zones.is_empty() {
        return None;
    }
    let voters = snapshot.voters().join(", ");
    let (status, reason, text) = if let Some(host) = majority_in_one("host", &hosts) {
        (False, reason::MAJORITY_ON_ONE_HOST, format!("{host}, so its loss would take the quorum"))
    } else if let Some(zone) = majority_in_one("zone", &zones) {
        (False, reason::MAJORITY_IN_ONE_ZONE, format!("{zone}, so its loss would take the quorum"))
    } else if zones.contains(&"") {
        (True, reason::ACROSS_HOSTS, "the quorum survives the loss of any host; zones are unknown".to_owned())
    } else {
        (True, reason::ACROSS_ZONES, "the quorum survives the loss of any zone".to_owned())
    };
    Some(Finding::new(VOTERS_SPREAD, status, reason, format!("{text} (voters: {voters})")))
}
