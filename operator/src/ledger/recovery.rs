//! Recovers memberships from the nodes when the ledger has lost them.

use groupcache_control::ledger::{Ledger, ObservedVersions, recovery};
use groupcache_tls::credentials::Credentials;

use crate::ledger::signature;
use crate::push::Target;
use crate::push::ask;

/// The newest membership in effect at the nodes, if it is newer than the ledger and these credentials trust its
/// signature.
///
/// Each operator process asks the nodes once, and again whenever a newer version than that of the ledger is known. It
/// cannot see whether a ledger was restored from an older copy, and the first push would make the nodes forget the
/// memberships that are missing in it.
pub async fn recovered(
    ledger: Option<&Ledger>,
    cluster_uid: &str,
    known: ObservedVersions,
    nodes_asked: &mut bool,
    targets: &[Target],
    credentials: Option<&Credentials>,
) -> Option<Ledger> {
    let is_behind = ledger.is_none_or(|ledger| ledger.version() < known.highest());
    if std::mem::replace(nodes_asked, true) && !is_behind {
        return None;
    }
    let mut in_force = ask::snapshots(targets).await;
    in_force.retain(|signed| signature::verify(signed, credentials).is_ok());
    let newest = recovery::recovered(ledger, cluster_uid, &in_force)?;
    let ledger = ledger.map(Ledger::version).unwrap_or_default();
    tracing::warn!(%ledger, nodes = %newest.version(), "the ledger is older than the nodes' membership; restoring it from the nodes");
    Some(newest)
}
