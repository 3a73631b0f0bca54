//! Counts the failovers, migrations and resets in the layouts that a node activates.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::layout::placement::Placement;
use crate::layout::{Absence, Layout};

/// How often a group's layout has changed in each way. Every participant counts the same change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LayoutChanges {
    /// Nodes with entries that were declared failed.
    pub failovers: u64,
    /// Migrations that have completed.
    pub migrations: u64,
    /// Times that the group was emptied without a Flush.
    pub resets: u64,
}

#[derive(Default)]
pub(crate) struct History(Mutex<Recorded>);

#[derive(Default)]
struct Recorded {
    /// Kept even if the node drops its entries, which it does just before a reset.
    latest: Option<Arc<Placement>>,
    changes: LayoutChanges,
}

impl History {
    /// Records a layout that has become active.
    pub(crate) fn record(&self, placement: &Arc<Placement>) {
        let mut recorded = self.0.lock();
        let Some(before) = recorded.latest.replace(placement.clone()) else { return };
        let before = &before.layout;
        let next = &placement.layout;
        let failed = next.current.iter().filter(|slot| slot.has_failed);
        let newly_failed = failed.filter(|slot| before.holders().any(|holder| holder == slot.name));
        // A node that stops gracefully also leaves a vacant slot if its entries fit nowhere else.
        if next.shortage.is_none_or(|shortage| shortage.cause == Absence::Failure) {
            recorded.changes.failovers += newly_failed.count() as u64;
        }
        if next.generation == before.generation {
            let has_migrated =
                !before.target.is_empty() && before.target == next.current && next.target.is_empty();
            recorded.changes.migrations += u64::from(has_migrated);
        } else if next.parent.is_none() || has_lost_all_holders(before, next) {
            recorded.changes.resets += 1;
        }
    }

    pub(crate) fn changes(&self) -> LayoutChanges {
        self.0.lock().changes
    }
}

fn has_lost_all_holders(before: &Layout, next: &Layout) -> bool {
    let holders: Vec<usize> = before.holders().filter_map(|name| before.index_of(name)).collect();
    next.parent == Some(before.epoch)
        && !holders.is_empty()
        && holders.iter().all(|at| next.has_lost(before.participants[*at].instance))
}
