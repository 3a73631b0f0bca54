//! Estimates whether the groups that forbid eviction fit into the nodes that a rollout or a scale-down leaves.

use std::collections::HashMap;

use groupcache_proto::inspect::{GroupUsage, KeyValueGroup, Redundancy};
use groupcache_ring::shares::{self, Location};
use groupcache_ring::{Member, State};
use groupcache_settings::group::{Group, Mode};

use crate::report::Report;
use crate::roster::is_excess;

/// How full a node may get on average. The rest is for uneven hashing, and for writes while the entries move.
const MAX_FILL_PERCENT: f64 = 90.0;

/// Which nodes are to stop.
#[derive(Clone, Copy, Debug)]
pub enum Departure<'a> {
    /// This node is replaced by an empty one.
    Replacement(&'a str),
    /// This many nodes stay.
    ScaleDown(usize),
}

/// Whether the entries fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fit {
    /// They do, with all of their copies.
    Fits,
    /// A node has not reported yet, or entries are moving and count twice.
    Unknown,
    /// They do not, for this reason.
    TooFull(String),
}

/// An owner with its report.
struct Owner<'a> {
    member: &'a Member,
    report: &'a Report,
    stays: bool,
}

impl Departure<'_> {
    fn includes(self, name: &str) -> bool {
        match self {
            Departure::Replacement(replaced) => name == replaced,
            Departure::ScaleDown(staying) => is_excess(name, staying),
        }
    }
}

/// Checks the `groups` of a spec against the reports of the `members`.
#[must_use]
pub fn check(
    groups: &[Group],
    members: &[Member],
    reports: &HashMap<String, Report>,
    departure: Departure<'_>,
) -> Fit {
    let groups = || groups.iter().filter(|group| group.forbids_eviction());
    let active = || members.iter().filter(|member| member.state == State::Active);
    if groups().next().is_none() || !active().any(|member| departure.includes(&member.name)) {
        return Fit::Fits;
    }
    let mut owners = Vec::new();
    for member in active() {
        let Some(report) = reports.get(&member.pod_uid).filter(|report| report.applied.is_some()) else {
            return Fit::Unknown;
        };
        owners.push(Owner { member, report, stays: !departure.includes(&member.name) });
    }
    match groups().find_map(|group| overflow(group, &owners, departure)) {
        None => Fit::Fits,
        Some(_) if owners.iter().any(|owner| owner.report.taking_over) => Fit::Unknown,
        Some(reason) => Fit::TooFull(reason),
    }
}

/// Says how the group would exceed its limits, if it would.
fn overflow(group: &Group, owners: &[Owner<'_>], departure: Departure<'_>) -> Option<String> {
    let name = &group.name;
    let states: Vec<&KeyValueGroup> =
        owners.iter().filter_map(|owner| owner.report.key_value_group(name)).collect();
    let usages: Vec<GroupUsage> = states.iter().filter_map(|state| state.usage).collect();
    let staying = locations(&owners.iter().filter(|owner| owner.stays).collect::<Vec<_>>());
    if staying.is_empty() {
        let has_entries = usages.iter().any(|usage| usage.bytes > 0);
        return has_entries
            .then(|| format!("group {name} forbids eviction, and no node could take its entries"));
    }
    let allowed = match (group.mode, departure) {
        (Mode::Owned, _) => MAX_FILL_PERCENT,
        // The new node needs exactly what the others have.
        (Mode::Replicated, Departure::Replacement(_)) => 100.0,
        (Mode::Replicated, Departure::ScaleDown(_)) => return None,
    };
    let part = largest_part(group, &states, &staying);
    let bytes = usages.iter().map(|usage| (usage.bytes, usage.max_bytes));
    let keys = usages.iter().map(|usage| (usage.keys, usage.max_keys));
    let totals = [
        ("maxBytes", total_percent(bytes, group.max_bytes.whole())),
        ("maxKeys", total_percent(keys, group.max_keys.map(i64::unsigned_abs))),
    ];
    totals.into_iter().find_map(|(field, total)| {
        let percent = (total * part).round();
        (percent > allowed).then(|| {
            format!("group {name} forbids eviction, and would fill a node to {percent}% of {field} (at most {allowed}%)")
        })
    })
}

/// The failure domains of these nodes in a group that is filling up. The nodes of a zone or machine with more than half
/// of them then back each other up, as if each had its own.
fn locations<'a>(owners: &[&Owner<'a>]) -> Vec<Location<'a>> {
    let domain = |owner: &Owner<'a>, of: fn(&Owner<'a>) -> &'a str| -> &'a str {
        let nodes = owners.iter().filter(|other| of(other) == of(owner)).count();
        if nodes * 2 > owners.len() && nodes < owners.len() { &owner.member.name } else { of(owner) }
    };
    let location = |owner: &&Owner<'a>| Location {
        zone: domain(owner, |owner| &owner.member.zone),
        machine: domain(owner, |owner| &owner.report.machine),
    };
    owners.iter().map(location).collect()
}

/// What the fullest remaining node would hold, as a fraction of what all nodes hold now.
fn largest_part(group: &Group, states: &[&KeyValueGroup], staying: &[Location<'_>]) -> f64 {
    if group.mode == Mode::Replicated {
        return 1.0 / states.len().max(1) as f64;
    }
    if group.copies.unwrap_or(1) == 1 {
        return 1.0 / staying.len() as f64;
    }
    let has_backups = states.iter().all(|state| state.redundancy() == Redundancy::Complete);
    let largest_share = shares::with_backups(staying).into_iter().fold(0.0, f64::max);
    if has_backups { largest_share / 2.0 } else { largest_share }
}

/// Sums what the nodes use, in percent of their limit, or of that in the spec if it is lower. A limit of 0 is none.
fn total_percent(usages: impl Iterator<Item = (u64, u64)>, in_spec: Option<u64>) -> f64 {
    let limited = usages.filter(|(_, limit)| *limit > 0);
    limited.map(|(used, limit)| 100.0 * used as f64 / limit.min(in_spec.unwrap_or(limit)) as f64).sum()
}

#[cfg(test)]
mod tests;
