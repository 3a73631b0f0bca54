//! Checks whether one zone or machine has a majority of the voters. The check names are part of the JSON output.

use groupcache_proto::inspect::StatusResponse;
use groupcache_proto::quorum::majority_in_one;

use crate::cli::check_list::Check;
use crate::cli::check_list::Verdict::Warning;

/// These checks only warn, because a cluster with one zone or machine cannot do better.
pub(super) fn checks(nodes: &[StatusResponse]) -> Vec<Check> {
    let voters = of_ring(nodes);
    let mut zones = Vec::new();
    let mut machines = Vec::new();
    for voter in voters {
        let node = nodes.iter().find(|node| node.node == *voter);
        zones.push(node.map_or("", |node| &node.zone));
        machines.push(node.map_or("", |node| &node.machine));
    }
    let zone =
        check(["the quorum survives the loss of a zone", "one zone can take the quorum"], "zone", &zones);
    let machine = check(
        ["the quorum survives the loss of a machine", "one machine can take the quorum"],
        "machine",
        &machines,
    );
    zone.into_iter().chain(machine).collect()
}

/// The names of the voters; empty if no node reports them.
pub(super) fn of_ring(nodes: &[StatusResponse]) -> &[String] {
    let reporting = nodes.iter().filter(|node| !node.voters.is_empty());
    reporting.max_by_key(|node| node.members.len()).map_or(&[], |node| &node.voters)
}

/// `None` if too few of the voters' domains are known to tell.
fn check(names: [&'static str; 2], kind: &str, domains: &[&str]) -> Option<Check> {
    let finding = majority_in_one(kind, domains);
    if finding.is_none() && (domains.is_empty() || domains.contains(&"")) {
        return None;
    }
    let remedy =
        format!("run nodes in three {kind}s or more; with --members, the first names are the voters");
    Some(Check::new(names, Warning, finding, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The results for the voters `0` to `2` and the node `3`, of which the first answer from these zones and machines.
    fn results(places: &[(&str, &str)]) -> Vec<String> {
        let mut nodes = Vec::new();
        for (name, (zone, machine)) in places.iter().enumerate() {
            nodes.push(StatusResponse {
                node: name.to_string(),
                voters: ["0", "1", "2"].map(str::to_owned).into(),
                zone: (*zone).to_owned(),
                machine: (*machine).to_owned(),
                ..StatusResponse::default()
            });
        }
        checks(&nodes).iter().map(|check| format!("{:?} {}", check.result, check.findings.concat())).collect()
    }

    #[test]
    fn a_zone_or_machine_with_a_majority_of_the_voters_is_a_warning() {
        assert_eq!(results(&[("a", "1"), ("b", "2"), ("c", "3"), ("a", "1")]), ["Ok ", "Ok "]);
        assert_eq!(
            results(&[("a", "1"), ("a", "2"), ("b", "3"), ("c", "4")]),
            ["Warning zone a has 2 of 3 voters", "Ok "]
        );
        assert_eq!(results(&[("", "1"); 3]), ["Warning machine 1 has 3 of 3 voters"]);
    }

    #[test]
    fn a_check_passes_only_if_the_domains_of_all_voters_are_known() {
        assert_eq!(results(&[("", ""); 3]), [""; 0]);
        assert_eq!(results(&[("a", "1"), ("b", "2")]), [""; 0]);
        assert_eq!(results(&[("a", "1"), ("a", "2")]), ["Warning zone a has 2 of 3 voters"]);
    }
}
