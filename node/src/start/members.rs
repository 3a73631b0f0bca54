//! The list of members of a node whose membership is fixed (`--members`).

use anyhow::bail;
use groupcache_member::membership::FIXED_CLUSTER_UID;
use groupcache_proto::cluster::{Configuration, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::snapshot::MAX_VOTERS;
use groupcache_ring::{Member, Snapshot, Version};

/// The version of every fixed membership.
pub const VERSION: Version = Version::new(1, 1);

/// Builds the snapshot for a list such as `a=10.0.0.1:8081,b=10.0.0.2:8081`, which must contain this node.
///
/// # Errors
/// If the list is invalid or lacks this node, which could not be added later.
pub fn snapshot(me: &str, members: &str, configuration: Configuration) -> anyhow::Result<SignedSnapshot> {
    let mut list = Vec::new();
    for member in members.split(',').map(str::trim).filter(|member| !member.is_empty()) {
        let Some((name, address)) = member.split_once('=') else {
            bail!("the member {member:?} is not name=host:port");
        };
        list.push(Member::active(name, address));
    }
    if !list.iter().any(|member| member.name == me) {
        let names: Vec<_> = list.iter().map(|member| member.name.as_str()).collect();
        bail!("this node, {me:?}, is not among the members ({}): name it in the list, too", names.join(", "));
    }
    let snapshot = Snapshot::new(FIXED_CLUSTER_UID, VERSION, VERSION, voters(&list), list);
    let snapshot = snapshot.map_err(|errors| {
        let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
        anyhow::anyhow!("the list of members is invalid: {}", errors.join("; "))
    })?;
    Ok(convert::unsigned(&convert::snapshot_to_wire(&snapshot, configuration)))
}

/// Chooses as many voters as possible, but an odd number: one more would need a larger majority and tolerate no more
/// failures.
fn voters(members: &[Member]) -> Vec<String> {
    let mut names: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
    names.sort();
    names.truncate(MAX_VOTERS);
    if names.len().is_multiple_of(2) {
        names.pop();
    }
    names
}

#[cfg(test)]
mod tests;
