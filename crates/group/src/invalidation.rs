//! A member's part in a Remove that another node coordinates: it purges, reports its clients and confirms its fences.

use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{
    LoggedPurge, PurgeOutcome, PurgeReport, PurgeRequest, PurgeRound, PurgeTarget,
};
use groupcache_read_through::{Purged, ReadThrough};
use groupcache_ring::Version;

use crate::group::Group;
use crate::groups::Groups;

/// Drops this node's copies, invalidates those of its clients, and logs the purge for nodes that may miss it.
/// `version` is that of the coordinator's view.
///
/// If this node knows the group by other names or not at all, it rejects the purge, because its entries may still be
/// found by the name that was removed. A node without any group holds nothing, so it acknowledges.
pub(crate) async fn answer_purge(
    groups: &Groups,
    name: &GroupName,
    version: Version,
    request: &PurgeRequest,
) -> PurgeOutcome {
    let purged = match groups.get(name).as_deref() {
        Some(Group::ReadThrough(group)) => purge(group, request),
        // Only its primaries change a key-value group.
        Some(Group::KeyValue(_)) => return PurgeOutcome::UnknownGroup,
        None if groups.has_groups() && name.known_as() != 0 => return PurgeOutcome::UnknownGroup,
        None => Purged::default(),
    };
    let clients = groups.lender().report(request.id, purged.holders, request.window).await;
    let fenced = match request.round {
        PurgeRound::First => groups.leases().fence_absent(request.absent.as_ref()),
        PurgeRound::Second => groups.leases().confirm_fences(request.id),
    };
    groups.leases().log_purge(version, &fenced, || LoggedPurge {
        group: name.clone(),
        what: request.what.clone(),
        window: request.window,
        source_version: request.source_version,
    });
    PurgeOutcome::Purged(PurgeReport {
        generation: purged.generation,
        marked: purged.marked,
        clients,
        fenced,
    })
}

fn purge(group: &ReadThrough, request: &PurgeRequest) -> Purged {
    let PurgeRequest { what, window, source_version, store_follows, .. } = request;
    if let (Some(placement), PurgeTarget::Keys(keys)) = (request.placement, what) {
        return group.purge_as_replica(placement, keys, *window, *store_follows);
    }
    group.purge(what, *window, *source_version, *store_follows)
}
