//! Builds a node's report on its key-value groups, for the operator and `groupcachectl check`.

use std::sync::Arc;

use groupcache_cluster::settings::Eviction;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_key_value::health::{Health, Redundancy};
use groupcache_proto::inspect as wire;

/// Usage is reported in this many steps, because each change of a report causes a reconcile.
const USAGE_STEPS: u64 = 50;

/// The report on those of a node's groups that are `shown`.
#[must_use]
pub fn report(node: &str, groups: &Groups, shown: &[Arc<Group>]) -> wire::ReplicasResponse {
    wire::ReplicasResponse {
        node: node.to_owned(),
        machine: groups.roles().machine().to_string(),
        groups: shown.iter().filter_map(|shown| Some(group(&shown.key_value()?.health()))).collect(),
    }
}

fn group(health: &Health) -> wire::KeyValueGroup {
    let redundancy = match health.replication.map(|replication| replication.redundancy) {
        None => wire::Redundancy::Unspecified,
        Some(Redundancy::Complete) => wire::Redundancy::Complete,
        Some(Redundancy::NodeFailed) => wire::Redundancy::NodeFailed,
        Some(Redundancy::TooFewNodes) => wire::Redundancy::TooFewNodes,
        Some(Redundancy::ShortOfMemory) => wire::Redundancy::ShortOfMemory,
    };
    let share_percent = health.replication.and_then(|replication| replication.share_percent);
    wire::KeyValueGroup {
        name: health.settings.name.to_string(),
        redundancy: redundancy.into(),
        is_replica: share_percent.is_some(),
        share_percent: share_percent.unwrap_or_default(),
        has_older_members: false,
        usage: (health.eviction == Eviction::Forbidden).then(|| usage(health)),
    }
}

fn usage(Health { settings, bytes, entries, .. }: &Health) -> wire::GroupUsage {
    wire::GroupUsage {
        bytes: round_up(*bytes, settings.max_bytes),
        max_bytes: settings.max_bytes,
        keys: settings.max_keys.map_or(0, |max_keys| round_up(*entries, max_keys)),
        max_keys: settings.max_keys.unwrap_or_default(),
    }
}

/// An amount that is within its limit stays so.
fn round_up(amount: u64, limit: u64) -> u64 {
    let rounded = amount.next_multiple_of((limit / USAGE_STEPS).max(1));
    if amount <= limit { rounded.min(limit) } else { rounded }
}
