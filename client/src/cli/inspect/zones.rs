//! Health checks of zone copies. The check names are part of the JSON output.

use std::collections::BTreeSet;

use groupcache_proto::inspect::{DirectWrites, GroupPrediction, StatusResponse};

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::Warning;
use crate::cli::fanout::Fanout;
use crate::cli::inspect::sizing::{predictions, summed};

/// Fewer avoidable loads than these shares of the Gets and of the loads are within the error of the prediction.
const MIN_SHARE_OF_GETS: f64 = 0.001;
const MIN_SHARE_OF_LOADS: f64 = 0.05;

/// Returns no checks unless a group has zone copies. Other checks report the nodes that do not answer.
pub(super) async fn checks(fanout: &Fanout<'_>, nodes: &[StatusResponse]) -> Vec<Check> {
    let groups = nodes.iter().flat_map(|node| &node.groups).filter(|group| group.zone_copies);
    let names: BTreeSet<&str> = groups.map(|group| group.name.as_str()).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let mut predicted = summed(&predictions(fanout).await.answers);
    predicted.retain(|group| names.contains(group.name.as_str()));
    vec![
        Check::new(
            [
                "every node has a zone for its zone copies",
                "zone copies are enabled, but not all nodes keep any",
            ],
            Warning,
            missing_zones(nodes),
            "give the hosts the label topology.kubernetes.io/zone, or start the nodes with --join and --zone",
        ),
        Check::new(
            ["zone copies fit into memory", "zone copies displace other keys, which are loaded again"],
            Warning,
            predicted.iter().filter_map(avoidable_loads),
            "raise the memory limit or maxBytes (`sizing` predicts the effect), or disable zoneCopies",
        ),
    ]
}

/// Only the zones in the membership count: a static one has none, whatever the flags of the nodes say.
fn missing_zones(nodes: &[StatusResponse]) -> Option<String> {
    if nodes.iter().any(|node| node.direct_writes() == DirectWrites::GoProcesses) {
        return Some("a ring with Go processes has no zone copies".to_owned());
    }
    // A node that reports zone copies is new enough to report the zones of the members.
    let members = &nodes.iter().find(|node| node.groups.iter().any(|group| group.zone_copies))?.members;
    let without: Vec<&str> =
        members.iter().filter(|member| member.zone.is_empty()).map(|member| member.name.as_str()).collect();
    if without.is_empty() {
        None
    } else if without.len() == members.len() {
        Some("no member of the ring has a zone".to_owned())
    } else {
        Some(format!("these members have no zone: {}", without.join(", ")))
    }
}

/// With two zones that read the same keys, half of the entries are copies, and with three, more. So they cost at least
/// the loads that twice the memory would save.
fn avoidable_loads(group: &GroupPrediction) -> Option<String> {
    let [_, now, double, _] = *group.loads.first_chunk()?;
    let saved = now - double;
    if group.gets <= 0.0 || saved < group.gets * MIN_SHARE_OF_GETS || saved < now * MIN_SHARE_OF_LOADS {
        return None;
    }
    Some(format!(
        "group {}: {:.1}% of the Gets cause a load, and {:.1}% would with twice the memory",
        group.name,
        now / group.gets * 100.0,
        double / group.gets * 100.0
    ))
}

#[cfg(test)]
mod tests {
    use groupcache_proto::inspect::{GroupStatus, Member};

    use super::*;

    fn finding_for_zones(zones: &[&str]) -> Option<String> {
        let mut members = Vec::new();
        for (index, zone) in zones.iter().enumerate() {
            members.push(Member { name: format!("n{index}"), zone: (*zone).to_owned(), ..Member::default() });
        }
        let groups = vec![GroupStatus { zone_copies: true, ..GroupStatus::default() }];
        let without_zones = StatusResponse { members: vec![Member::default()], ..StatusResponse::default() };
        let node = StatusResponse { members, groups, zone: "flag".to_owned(), ..StatusResponse::default() };
        missing_zones(&[without_zones, node])
    }

    #[test]
    fn members_without_a_zone_are_reported() {
        assert_eq!(finding_for_zones(&["a", "b"]), None);
        assert_eq!(finding_for_zones(&["", ""]).unwrap(), "no member of the ring has a zone");
        assert_eq!(finding_for_zones(&["a", ""]).unwrap(), "these members have no zone: n1");
    }

    fn finding_for_loads(now: f64, double: f64) -> Option<String> {
        let loads = vec![now * 2.0, now, double, double];
        avoidable_loads(&GroupPrediction { name: "g".into(), gets: 10_000.0, loads, ..Default::default() })
    }

    #[test]
    fn loads_are_reported_only_if_memory_would_save_them() {
        assert_eq!(
            finding_for_loads(100.0, 0.0).unwrap(),
            "group g: 1.0% of the Gets cause a load, and 0.0% would with twice the memory"
        );
        assert_eq!(finding_for_loads(0.0, 0.0), None);
        assert_eq!(finding_for_loads(5.0, 0.0), None);
        assert_eq!(finding_for_loads(5_000.0, 4_900.0), None, "these loads come from expiry");
    }
}
