//! Passes the purges of one group to the lender, under each name that clients may have used for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::settings::{NearCache, Settings};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::lending::lender::Lender;
use crate::lending::messages::MAX_LEASE;
use crate::lending::pending::PendingHolders;

pub(crate) struct GroupLoans {
    /// Unset in a standalone group.
    lender: OnceLock<Arc<Lender>>,
    was_enabled: AtomicBool,
    /// Removed aliases, each until the copies under it have certainly ended.
    former_aliases: Mutex<Vec<(String, Instant)>>,
}

impl GroupLoans {
    pub(crate) fn new(settings: &Settings) -> Self {
        let was_enabled = AtomicBool::new(lends(settings));
        GroupLoans { lender: OnceLock::new(), was_enabled, former_aliases: Mutex::default() }
    }

    pub(crate) fn set_lender(&self, lender: Arc<Lender>) {
        let _ = self.lender.set(lender);
    }

    /// True if the group lends or has done so. Other nodes may not have adopted the change yet.
    pub(crate) fn was_enabled(&self) -> bool {
        self.was_enabled.load(Ordering::Relaxed)
    }

    /// Call it before the settings change. Returns true if an alias is removed or lending ends: then invalidate all
    /// copies afterwards.
    pub(crate) fn note_change(&self, old: &Settings, new: &Settings, now: Instant) -> bool {
        self.was_enabled.fetch_or(lends(new), Ordering::Relaxed);
        let mut former = self.former_aliases.lock();
        let before = former.len();
        let removed = old.aliases.iter().filter(|alias| !new.aliases.contains(alias));
        former.extend(removed.map(|alias| (alias.clone(), now + MAX_LEASE * 2)));
        former.len() > before || (lends(old) && !lends(new))
    }

    /// Invalidates the copies in clients, after this node has dropped its own.
    pub(crate) fn invalidate(&self, settings: &Settings, what: &PurgeTarget) -> PendingHolders {
        let mut pending = PendingHolders::default();
        let Some(lender) = self.lender.get() else { return pending };
        let clock = lender.leases.clock();
        let mut former = self.former_aliases.lock();
        former.retain(|(_, end)| clock.now() < *end);
        // Even if this group has never lent: another one may have had the name until a moment ago.
        lender.invalidate(&settings.name, what, &mut pending);
        for alias in settings.aliases.iter().chain(former.iter().map(|(alias, _)| alias)) {
            lender.invalidate(alias, what, &mut pending);
        }
        if self.was_enabled()
            && let Some(remaining) = lender.predecessor_leases()
        {
            pending.add_predecessor(clock.now() + remaining, lender.is_predecessor_ruled_out.clone());
        }
        pending
    }
}

fn lends(settings: &Settings) -> bool {
    settings.near_cache == NearCache::Leased
}
