//! Removes the expired entries that nobody reads (O11). A primary deletes its own, and a backup nominates the others.

use std::time::Duration;

use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{Expired, Listing, Size};
use groupcache_store::value::Key;

use crate::memory::context::{Context, Custody};
use crate::memory::removals::{Cause, InFlight, MAX_IN_FLIGHT, Nominations, Removals};
use crate::wire::memory::LastUse;

/// How long a backup that needs no memory waits for the primary's delete before it asks for one. The primary usually
/// sends it unasked, unless its worker is behind.
pub(super) const BACKUP_PATIENCE: Duration = Duration::from_secs(5);

/// The idle time of an expired entry. Any use of a live one is later, so a primary whose entry is live keeps it.
const IDLE_FOR_EVER: u32 = u32::MAX;

/// What a step has achieved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// It has looked at a part of the cache, and has started this many removals.
    Started(usize),
    /// Earlier removals must finish first.
    Busy,
    /// No more entries have expired.
    Done,
}

/// Starts the removal of some expired entries. The node must accept writes.
pub(super) fn step(
    context: &mut Context<'_>,
    removals: &mut Removals,
    slow_nodes: &[usize],
    listing: Listing,
) -> Progress {
    let InFlight { expired, late, .. } = removals.in_flight(context.log, slow_nodes);
    if expired.entries >= MAX_IN_FLIGHT {
        return Progress::Busy;
    }
    let avoided = if late.entries >= MAX_IN_FLIGHT { slow_nodes } else { &[] };
    let is_wanted = |key: &[u8], overdue: Duration| {
        let hash = xxh64(key);
        let is_due = listing == Listing::ForMemory
            || overdue >= BACKUP_PATIENCE
            || context.log.placement().is_primary(hash);
        is_due && context.may_remove(key, avoided)
    };
    let Some(entries) = context.cache().list_expired(listing, context.now, &is_wanted) else {
        return Progress::Done;
    };
    let started = entries.len();
    let mut nominations = Nominations::default();
    for Expired { key, size, version } in entries {
        match context.custody(&key, version) {
            Custody::Stray => context.contents.caches.main.remove(key.as_bytes()),
            Custody::Backup { primary } => {
                nominations.add(primary, LastUse { key, idle: IDLE_FOR_EVER }, size);
            }
            Custody::Primary => delete(context, removals, &key, size),
        }
    }
    removals.nominate(context.log, nominations, Cause::Expiry);
    Progress::Started(started)
}

/// Deletes an expired entry of which this node is the primary.
pub(super) fn delete(context: &mut Context<'_>, removals: &mut Removals, key: &Key, size: Size) {
    let awaited = context.log.awaited_nodes(xxh64(key.as_bytes()));
    let commit = context.log.expire(key, context.now);
    removals.note_delete(awaited, commit, Cause::Expiry, size);
}
