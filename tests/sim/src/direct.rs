//! Turns on direct writes and zone copies at a node, and changes what they depend on during the run.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::{NearCache, Settings};
use groupcache_cluster::simulation::Rule;
use groupcache_group::groups::Groups;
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

/// Does nothing unless the plan has direct writes. `loading` is set when the group is created.
pub(crate) fn enable(
    shared: &Arc<Shared>,
    groups: &Arc<Groups>,
    loading: Arc<OnceLock<Loading>>,
    slot: usize,
) {
    if let Some(timing) = shared.plan.direct {
        groups.leases().enable_direct_writes(timing);
        tokio::spawn(follow_schedule(shared.clone(), groups.clone(), loading, slot));
    }
}

/// These settings, with the near caches and zone copies that a node has now.
pub(crate) fn scheduled(shared: &Shared, slot: usize, settings: Settings) -> Settings {
    let plan = &shared.plan;
    let near_cache = if plan.near.is_some() { NearCache::Leased } else { NearCache::Unleased };
    let is_zone_time = plan.zones > 0 && local_time(shared, slot) % ZONE_PERIOD < ZONE_COPIES_FOR;
    let zone_copies = plan.direct.is_some() && (plan.has_zone_refreshes || is_zone_time);
    Settings { near_cache, zone_copies, ..settings }
}

async fn follow_schedule(
    shared: Arc<Shared>,
    groups: Arc<Groups>,
    loading: Arc<OnceLock<Loading>>,
    slot: usize,
) {
    loop {
        if let Some((group, loading)) = groups.get(GROUP).zip(loading.get()) {
            group.configure(scheduled(&shared, slot, Settings::clone(&group.settings())), loading);
        }
        let is_tracking = slot == 1 && local_time(&shared, slot) % TRACKING_PERIOD >= TRACKING_FROM;
        let _tracked = is_tracking.then(|| groups.track());
        sleep(CHECK_INTERVAL).await;
    }
}

fn local_time(shared: &Shared, slot: usize) -> u64 {
    shared.now() + slot as u64 * 150
}
