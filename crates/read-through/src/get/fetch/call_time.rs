//! The deadline of a call to an owner. Gets that join later cannot extend it, so the call may have to be repeated.

use std::time::Duration;

use groupcache_cluster::answer::GetError;
use groupcache_cluster::loader::LoadError;
use groupcache_ring::Member;
use tokio::time::Instant;

use crate::get::miss::{Miss, latest_deadline};

/// No node waits longer for a call of a peer.
const MAX_CALL_TIME: Duration = Duration::from_secs(30);

/// An owner reports that the deadline has passed at most this long before it has.
const MAX_EARLY: Duration = Duration::from_millis(100);

/// The time that a call was given.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallTime {
    pub(super) deadline: Instant,
    /// The latest deadline of the Gets when the call began.
    wanted: Instant,
}

impl CallTime {
    pub(super) fn until(deadline: Instant) -> Self {
        CallTime { deadline, wanted: deadline }
    }

    /// The time for a call that starts now. It lasts at least until `earliest`, so that a series of short Gets does not
    /// cancel a load again and again.
    pub(super) fn of_call(owner: &Member, misses: &[Miss], earliest: Instant) -> Self {
        let wanted = latest_deadline(misses).max(earliest);
        // A Go process sends no keepalives, so only its timeout shows that it is dead.
        let limit = if owner.is_go_process() { earliest } else { Instant::now() + MAX_CALL_TIME };
        CallTime { deadline: wanted.min(limit).max(earliest), wanted }
    }

    /// True if the call failed for lack of time, and a Get that waits until `deadline` has more.
    pub(super) fn is_worth_repeating(self, error: &GetError, deadline: Instant) -> bool {
        let now = Instant::now();
        let left = |until: Instant| until.saturating_duration_since(now);
        match error {
            GetError::DeadlineExceeded => left(self.deadline) < MAX_EARLY && deadline > self.deadline,
            // A little more time would not change the owner's decision.
            GetError::Load(LoadError::Overloaded { .. }) => left(deadline) / 2 > left(self.wanted),
            _ => false,
        }
    }
}
