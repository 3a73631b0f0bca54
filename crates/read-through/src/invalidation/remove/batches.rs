//! Collects the Removes and Sets that arrive while another one runs, so that they share one purge per member.
//!
//! A Remove joins only a batch that has not started, so each is still purged everywhere after it was called.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use groupcache_cluster::failure::RemoveError;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};

use crate::invalidation::remove::round::Windows;
use crate::invalidation::remove::set_purge::SetPurge;

/// The most keys in a batch.
const MAX_KEYS: usize = 256;

/// The longest wait for a running Remove, which takes seconds if a node is unreachable.
const MAX_DELAY: Duration = Duration::from_millis(20);

/// A batch has the deadline of its first Remove. Others join it only if theirs is at most this much later.
const DEADLINE_SLACK: Duration = Duration::from_millis(100);

/// How many waiting batches a Remove tries to join. Callers with different timeouts need one each.
const MAX_SEARCHED: usize = 8;

#[derive(Default)]
pub(super) struct Batches {
    state: Mutex<BatchState>,
    /// Notified when a batch has ended.
    ended: Notify,
}

#[derive(Default)]
struct BatchState {
    /// The batches that are running or waiting.
    active: usize,
    /// The waiting batches, oldest first. A busy node starts them late. If the Removes that do not fit the first one
    /// ran alone meanwhile, they would cost most when CPU time is short, and the node would never catch up.
    open: VecDeque<Batch>,
}

/// The keys of several Removes.
pub(super) struct Batch {
    pub(super) keys: Vec<Key>,
    pub(super) windows: Windows,
    pub(super) deadline: Instant,
    pub(super) callers: Vec<Caller>,
}

/// What a broadcast is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It is a whole Remove, and is counted as one.
    Remove,
    /// It completes a direct write, which counts its own result.
    Fallback,
    /// A value follows.
    Set,
}

/// One Remove or Set in a batch.
pub(super) struct Caller {
    /// The positions of its keys in the batch.
    pub(super) keys: Range<usize>,
    pub(super) purpose: Purpose,
    /// For a Set, until the nodes are purged.
    pub(super) set: Option<oneshot::Sender<SetPurge>>,
    pub(super) result: oneshot::Sender<Result<(), RemoveError>>,
}

/// What the caller of [`Batches::add`] must do.
pub(super) enum Admission {
    Run(Batch),
    /// Run the result of [`Batches::close`].
    Open,
    Joined,
}

impl Batches {
    /// Adds a Remove. Unless it has joined another batch, call [`Batches::end`] afterwards.
    pub(super) fn add(&self, mut new: Batch) -> Admission {
        let mut state = self.state.lock();
        let mut newest = state.open.iter_mut().rev().take(MAX_SEARCHED);
        if let Some(open) =
            newest.find(|open| (open.deadline..=open.deadline + DEADLINE_SLACK).contains(&new.deadline))
            && open.keys.len() + new.keys.len() <= MAX_KEYS
        {
            if new.windows == Windows::Open {
                open.windows = Windows::Open;
            }
            let offset = open.keys.len();
            for caller in &mut new.callers {
                caller.keys = caller.keys.start + offset..caller.keys.end + offset;
            }
            open.keys.append(&mut new.keys);
            open.callers.append(&mut new.callers);
            return Admission::Joined;
        }
        state.active += 1;
        if state.active == 1 || new.deadline < Instant::now() + DEADLINE_SLACK * 2 {
            return Admission::Run(new);
        }
        state.open.push_back(new);
        Admission::Open
    }

    /// Waits until a running batch has ended, and returns the oldest open one.
    pub(super) async fn close(&self) -> Option<Batch> {
        let ended = self.ended.notified();
        if self.state.lock().active > 1 {
            let _ = timeout(MAX_DELAY, ended).await;
        }
        self.state.lock().open.pop_front()
    }

    pub(super) fn end(&self) {
        self.state.lock().active -= 1;
        self.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn removes_share_batches_although_none_is_started_for_a_second() {
        let batches = Batches::default();
        let mut sizes = Vec::new();
        for index in 0..1000 {
            let timeout = Duration::from_secs(5 + index % 2 * 5);
            let deadline = Instant::now() + Duration::from_millis(index) + timeout;
            let keys = vec![Key::new(index.to_string(), 10).unwrap()];
            if let Admission::Run(batch) =
                batches.add(Batch { keys, windows: Windows::Open, deadline, callers: Vec::new() })
            {
                sizes.push(batch.keys.len());
            }
        }
        while let Some(batch) = batches.close().await {
            sizes.push(batch.keys.len());
        }
        assert_eq!((sizes.len(), sizes.iter().sum()), (21, 1000_usize));
    }
}
