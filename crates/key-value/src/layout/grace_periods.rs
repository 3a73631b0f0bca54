//! Delays the decisions that cost entries: excluding a node with a broken link, evicting to restore copies, and
//! starting the group empty.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::obstacle::Obstacle;
use crate::layout::plan::{self, BrokenLink, Intent};
use crate::layout::recovery::Base;
use crate::layout::{Absence, Layout, Slot};

/// How long silent members are waited for before the group starts empty: if no node has entries, and if some have
/// entries that the silent ones could prove current.
const WAIT_WITHOUT_ENTRIES: Duration = Duration::from_secs(3);
const WAIT_WITH_ENTRIES: Duration = Duration::from_secs(10);

/// How many timeouts a link must stay broken before one of its ends is excluded.
const BROKEN_LINK_TIMEOUTS: u32 = 2;

/// The same while keys lack a replica already, so that the exclusion would lose entries.
const DEGRADED_BROKEN_LINK_TIMEOUTS: u32 = 10;

/// How long the slot of a node that has stopped gracefully stays vacant. A restart usually takes less.
const WAIT_FOR_RESTART: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct GracePeriods {
    /// Since when the group would have started empty, if all members had answered.
    empty_since: Option<Instant>,
    /// The slots, if some are vacant after a graceful stop, and since when.
    vacant_since: Option<(Vec<Slot>, Instant)>,
    /// Since when each link between participants has been broken.
    broken_since: BTreeMap<BrokenLink, Instant>,
}

impl GracePeriods {
    /// L6: one broken link is resolved at a time, so that no key loses all its replicas at once.
    pub(super) fn intent(
        &mut self,
        cluster: &ClusterStatus,
        base: Base<'_>,
        timeout: Duration,
        now: Instant,
    ) -> Intent {
        let before = std::mem::take(&mut self.broken_since);
        let Base::Layout(layout) = base else { return Intent::FollowMembership };
        for link in plan::broken_links(cluster) {
            if layout.includes(link.from) && layout.includes(link.to) {
                self.broken_since.insert(link, before.get(&link).copied().unwrap_or(now));
            }
        }
        let is_degraded = layout.current.iter().any(|slot| slot.has_failed);
        let timeouts = if is_degraded { DEGRADED_BROKEN_LINK_TIMEOUTS } else { BROKEN_LINK_TIMEOUTS };
        let is_scaled_down = self.is_scaled_down(layout, now);
        match self.broken_since.iter().find(|(_, since)| **since + timeout * timeouts <= now) {
            Some((link, _)) => Intent::Resolve(*link),
            None if is_scaled_down => Intent::ScaleDown,
            None => Intent::FollowMembership,
        }
    }

    fn is_scaled_down(&mut self, layout: &Layout, now: Instant) -> bool {
        let has_stopped = layout.target.is_empty()
            && layout.shortage.is_some_and(|shortage| shortage.cause == Absence::Stop);
        self.vacant_since.take_if(|(slots, _)| !has_stopped || *slots != layout.current);
        has_stopped
            && self.vacant_since.get_or_insert_with(|| (layout.current.clone(), now)).1 + WAIT_FOR_RESTART
                <= now
    }

    pub(super) fn has_broken_links(&self) -> bool {
        !self.broken_since.is_empty()
    }

    /// Holds a round back that would empty the group, while silent members may still return.
    pub(super) fn before_emptying(
        &mut self,
        cluster: &ClusterStatus,
        base: Base<'_>,
        now: Instant,
    ) -> Option<Obstacle> {
        if base != Base::Empty || cluster.to_fence().is_empty() {
            self.empty_since = None;
            return None;
        }
        let since = *self.empty_since.get_or_insert(now);
        let wait = if cluster.has_entries() { WAIT_WITH_ENTRIES } else { WAIT_WITHOUT_ENTRIES };
        (now < since + wait).then_some(Obstacle::SilentMembers)
    }
}

#[cfg(test)]
mod tests;
