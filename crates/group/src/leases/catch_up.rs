//! Reads a voter's log, and applies the purges that this node has missed while it was suspended (S4).

use groupcache_cluster::peer::{LogCursor, LogPage, LoggedPurge, PurgeTarget};
use groupcache_cluster::rules;

use crate::groups::Groups;

/// How far this node has come in a voter's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The renewal that came with the page counts.
    Complete,
    /// It must ask for the next page.
    Partial,
}

/// Handles the page that came with a renewal; `None` if the voter keeps no log.
pub(super) fn read_log(groups: &Groups, voter: &str, page: Option<LogPage>) -> Progress {
    let leases = groups.leases();
    // If the lease is still held now, it covers every record, because they were all logged earlier.
    groups.expire_if_due();
    let Some(page) = page else {
        leases.move_cursor(voter, None);
        return Progress::Complete;
    };
    if !leases.is_catching_up() {
        leases.move_cursor(voter, Some(LogCursor { position: page.latest, ..page.end }));
        return Progress::Complete;
    }
    let mut flushes = 0;
    for purge in page.purges.iter().filter(|_| rules::applies_missed_purges()) {
        flushes += apply(groups, purge);
    }
    leases.count_purges(page.purges.len(), flushes);
    leases.move_cursor(voter, Some(page.end));
    if page.end.position < page.latest { Progress::Partial } else { Progress::Complete }
}

/// Applies a purge, and returns how many groups it has emptied. Key-value groups do not depend on purges.
fn apply(groups: &Groups, purge: &LoggedPurge) -> usize {
    let (targets, what) = match groups.get(&purge.group) {
        Some(group) => (vec![group], &purge.what),
        // The names of the groups have changed since, so any of them may have the entries.
        None => (groups.all(), &PurgeTarget::Group),
    };
    let mut flushes = 0;
    for group in targets.iter().filter_map(|group| group.read_through()) {
        // No client holds a copy: their leases have ended with this node's (N5).
        group.purge(what, purge.window, rules::version_of_late_purge(purge.source_version), false);
        flushes += usize::from(*what == PurgeTarget::Group);
    }
    flushes
}
