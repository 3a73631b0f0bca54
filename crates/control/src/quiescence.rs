//! Checks whether a ring is quiescent, so that a rollout may replace the next pod.

use std::collections::HashMap;

use groupcache_ring::State;

use crate::ledger::Ledger;
use crate::report::Report;

/// Whether no member is joining or leaving and no handoff is running. Replacing a pod any earlier could lose entries
/// that were just handed off to it.
#[must_use]
pub fn is_quiescent(ledger: &Ledger, reports: &HashMap<String, Report>) -> bool {
    let mut members = ledger.snapshot.members().iter();
    members.all(|member| member.state == State::Active) && has_taken_over(ledger, reports)
}

/// Whether the current membership has settled, and every owner has adopted it and finished its handoff. A handoff ends
/// when it makes no progress, so this wait ends too.
#[must_use]
pub fn has_taken_over(ledger: &Ledger, reports: &HashMap<String, Report>) -> bool {
    let mut owners = ledger.snapshot.members().iter().filter(|member| member.state == State::Active);
    let is_done = |report: &Report| report.has(ledger.version()) && !report.taking_over;
    ledger.snapshot.settled() >= ledger.membership_since
        && owners.all(|member| reports.get(&member.pod_uid).is_some_and(is_done))
}

#[cfg(test)]
mod tests {
    use groupcache_ring::Version;

    use super::*;
    use crate::examples::{V, ledger};
    use crate::report::Applied;

    fn report(version: Version, taking_over: bool) -> Report {
        let applied = Some(Applied { version, ring_hash: 1, boot: 1 });
        Report { applied, taking_over, ..Report::default() }
    }

    #[test]
    fn a_ring_is_quiescent_when_all_nodes_have_it_and_no_entries_move() {
        let active = [State::Active; 2];
        let done = report(V, false);
        let before = Version::new(1, 6);
        let quiescent = |ledger: &Ledger, a: &Report, b: Option<&Report>| {
            let reports = [("a", Some(a)), ("b", b)].into_iter();
            let reports = reports.filter_map(|(uid, report)| Some((uid.to_owned(), report?.clone())));
            is_quiescent(ledger, &reports.collect())
        };
        let settled = ledger(active, V);
        assert!(quiescent(&settled, &done, Some(&done)));
        assert!(!quiescent(&settled, &done, None), "a node has not reported");
        assert!(!quiescent(&settled, &done, Some(&report(before, false))), "a node has the version before");
        assert!(!quiescent(&settled, &done, Some(&report(V, true))), "a node is receiving a handoff");
        assert!(!quiescent(&ledger(active, before), &done, Some(&done)), "the membership has not settled");
        assert!(
            !quiescent(&ledger([State::Active, State::Draining], V), &done, Some(&done)),
            "a node leaves"
        );
        assert!(!quiescent(&ledger([State::Active, State::Joining], V), &done, Some(&done)), "a node joins");
    }
}
