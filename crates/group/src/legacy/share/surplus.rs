//! Drops the entries of an Owned group without a loader that this node need not hold any more (S4).
//!
//! Eviction would not do: it cannot tell them from entries that exist nowhere else.

use std::sync::Arc;

use groupcache_cluster::rules;
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_cluster::view::View;
use groupcache_ring::State;
use groupcache_store::cache::StoredEntry;
use tokio::time::sleep;

use crate::legacy::copy::{PART_BYTES, size_in_part};
use crate::legacy::share::{Holdings, LOOK_INTERVAL, LOOKS_PER_SWEEP, Share};
use crate::legacy::{KeyValueEngine, KeyValueGroup};

impl KeyValueGroup {
    /// Drops the surplus if all Active members have their shares. A member that leaves keeps its entries to its end.
    pub(super) async fn drop_surplus(&self, whole: &KeyValueEngine, share: &Share) {
        let Some(view) = self.view().filter(|view| view.my_state() == Some(State::Active)) else { return };
        let is_due = share.progress.lock().has_surplus;
        if !is_due || !self.all_have_shares(&view).await {
            return;
        }
        {
            let mut progress = share.progress.lock();
            (progress.has_surplus, progress.is_sweeping) = (false, true);
        }
        let is_done = self.sweep(whole, share, &view).await == Some(true);
        let mut progress = share.progress.lock();
        progress.has_surplus |= !is_done;
        progress.is_sweeping = false;
    }

    /// Drops the surplus, one range of the cache after the other. Returns whether none is left.
    async fn sweep(&self, whole: &KeyValueEngine, share: &Share, view: &View) -> Option<bool> {
        let caches = self.state.load().caches.clone();
        let to_cut = caches.clone();
        let cut = move || to_cut.main.cut(PART_BYTES, |entry| size_in_part(entry, false));
        let starts = if USES_BLOCKING_THREADS { tokio::task::spawn_blocking(cut).await.ok()? } else { cut() };
        let (mine, mut is_done) = (Holdings::new(view, view.me(), share.copies), true);
        for (at, from) in starts.iter().enumerate() {
            let mut surplus: Vec<StoredEntry> = Vec::new();
            caches.main.visit(*from, starts.get(at + 1).copied(), &mut |entry| {
                surplus.extend((!mine.contains(entry.key_bytes())).then(|| entry.clone()));
            });
            // A holder that a change has skipped says so once the change is at every node. So the members are asked
            // after the entries were read.
            let found = surplus.len();
            surplus.retain(|entry| entry.source_version().is_none_or(|it| !whole.unfinished.contains(it)));
            is_done &= surplus.len() == found;
            if !surplus.is_empty() && !self.all_have_shares(view).await {
                return None;
            }
            for entry in surplus {
                let _changes = whole.lock_changes();
                let state = self.state.load();
                if state.view()?.holders_hash() != view.holders_hash() || !Arc::ptr_eq(&state.caches, &caches)
                {
                    return None;
                }
                caches
                    .remove_before(entry.key_bytes(), entry.source_version().unwrap_or(0).saturating_add(1));
            }
            tokio::task::yield_now().await;
        }
        Some(is_done)
    }

    /// Waits until the other members have copied the entries of this draining one that exist nowhere else. Returns at
    /// once in other groups than Owned ones without a loader.
    pub(crate) async fn wait_until_handed_over(&self) {
        while self.share().is_some()
            && self.caches().main.entries() > 0
            && let Some(view) = self.view()
            && !self.all_have_shares(&view).await
        {
            sleep(LOOK_INTERVAL * LOOKS_PER_SWEEP).await;
        }
    }

    /// True if all other Active members have their shares of this view's ring.
    async fn all_have_shares(&self, view: &View) -> bool {
        let standings = self.standings(view).await;
        let has_share = |name: &str| {
            let ring = Some(view.holders_hash());
            standings.iter().any(|(member, standing)| member.name == name && standing.complete_for == ring)
        };
        let mut active = view.others().filter(|member| member.state == State::Active);
        rules::may_drop_unowned(active.all(|member| has_share(&member.name)))
    }
}
