//! Turns on direct writes and zone copies at a node, and changes what they depend on during the run.

use std::sync::Arc;
use std::time::Duration;

use groupcache_group::group::{NearCache, Policies};
use groupcache_group::groups::Groups;
use groupcache_group::simulation::Rule;
use tokio::time::sleep;

use crate::plan::GROUP;
use crate::shared::Shared;

/// The mutations that runs with direct writes detect. The model covers the other rules.
pub const DIRECT_RULES: &[(Rule, &str)] = &[
    (Rule::DropForeign, "a node reports its restriction without dropping the keys of other replicas"),
    (Rule::RestrictLoads, "a restricted node caches what it loads for other replicas"),
    (Rule::EndGrants, "a copy outlives its grant"),
    (Rule::PurgeReplicas, "a direct write purges only the owner"),
    (Rule::WidenOnMark, "the write of a marked key is not broadcast"),
    (Rule::WithholdUnrestricted, "an unrestricted node gets a lease during direct writes"),
    (Rule::RefreshZoneCopies, "hits on a zone copy start no early refresh"),
    (Rule::KeepWithdrawn, "a zone copy brings back a deleted key"),
];

/// Nodes notice changes at such intervals, and so not all at once.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);

/// Zone copies are off during the last part of each period, in milliseconds.
const ZONE_PERIOD: u64 = 35_000;
const ZONE_COPIES_FOR: u64 = 25_000;

/// One node has a tracking client during the last part of each period.
const TRACKING_PERIOD: u64 = 43_000;
const TRACKING_FROM: u64 = 41_000;

/// Does nothing unless the plan has direct writes.
pub(crate) fn enable(shared: &Arc<Shared>, groups: &Arc<Groups>, slot: usize) {
    if let Some(timing) = shared.plan.direct {
        groups.leases().enable_direct_writes(timing);
        tokio::spawn(follow_schedule(shared.clone(), groups.clone(), slot));
    }
}

async fn follow_schedule(shared: Arc<Shared>, groups: Arc<Groups>, slot: usize) {
    let plan = &shared.plan;
    let near_cache = if plan.near.is_some() { NearCache::Leased } else { NearCache::Unleased };
    loop {
        let now = shared.now() + slot as u64 * 150;
        let zone_copies = plan.has_zone_refreshes || (plan.zones > 0 && now % ZONE_PERIOD < ZONE_COPIES_FOR);
        groups.set_policies([(
            GROUP,
            Policies::default().with_near_cache(near_cache).with_zone_copies(zone_copies),
        )]);
        let _tracked = (slot == 1 && now % TRACKING_PERIOD >= TRACKING_FROM).then(|| groups.track());
        sleep(CHECK_INTERVAL).await;
    }
}
