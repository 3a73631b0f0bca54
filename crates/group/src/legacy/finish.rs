//! Changes that may not be at every node: if their coordinator has died, the nodes that have made them complete them
//! (W3).
//!
//! A coordinator tells the other members which changes are complete, many in one message. If a node does not learn that
//! of a change for a while, it coordinates the change itself, with the same number. This does no harm if the change, or
//! a later one, was already made everywhere.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::replica::{ReplicaQuestion, Step};
use groupcache_cluster::rules;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::legacy::KeyValueGroup;
use crate::legacy::proposal::ChangeError;

/// Most changes on record. Beyond that the oldest is forgotten.
const MAX_CHANGES: usize = 262_144;

/// Numbers in one message.
const NUMBERS_PER_MESSAGE: usize = 16_384;

/// Concurrent changes that are being completed.
const CONCURRENT_CHANGES: usize = 16;

/// How long a node waits for a change's coordinator, in windows. A change takes two, and more if a node cannot be
/// reached.
const WINDOWS_TO_WAIT: u32 = 4;
const MIN_WAIT: Duration = Duration::from_secs(2);

/// The timeout for completing a change.
const FINISH_TIMEOUT: Duration = Duration::from_secs(20);

/// What a change has done at this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Stored,
    StoredElsewhere,
    Removed,
}

/// A change that was made at this node.
#[derive(Clone, Debug)]
struct AppliedChange {
    since: Instant,
    what: PurgeTarget,
    effect: Effect,
}

#[derive(Debug, Default)]
pub(super) struct UnfinishedChanges {
    /// Changes that were made at this node, by number.
    applied: Mutex<BTreeMap<u64, AppliedChange>>,
    /// Complete changes that this node has coordinated, and has not announced to the others yet.
    finished: Mutex<Vec<u64>>,
}

impl UnfinishedChanges {
    pub(super) fn has_flush(&self) -> bool {
        self.applied.lock().values().any(|change| change.what == PurgeTarget::Group)
    }

    pub(super) fn keys(&self) -> Vec<Key> {
        let keys_of = |change: &AppliedChange| match &change.what {
            PurgeTarget::Keys(keys) => keys.to_vec(),
            PurgeTarget::Group | PurgeTarget::Matching(_) => Vec::new(),
        };
        self.applied.lock().values().flat_map(keys_of).collect()
    }

    /// Records a change that was made at this node.
    pub(super) fn note(&self, number: u64, what: &PurgeTarget, step: &Step, now: Instant) {
        // The keys are copied, so that they do not keep the received message in memory.
        let what = match what {
            PurgeTarget::Keys(keys) => PurgeTarget::Keys(keys.iter().map(Key::compact).collect()),
            other => other.clone(),
        };
        let mut applied = self.applied.lock();
        let effect = match step {
            Step::Store(_) => Effect::Stored,
            // A holder gets both steps, and completes the change with its value.
            Step::Stored => applied.get(&number).map_or(Effect::StoredElsewhere, |earlier| earlier.effect),
            Step::Remove | Step::Announce => Effect::Removed,
        };
        applied.insert(number, AppliedChange { since: now, what, effect });
        if applied.len() > MAX_CHANGES {
            applied.pop_first();
        }
    }

    /// True if a change was made here, and may not be at every node yet.
    #[inline(never)]
    pub(super) fn contains(&self, number: u64) -> bool {
        self.applied.lock().contains_key(&number)
    }

    /// Notes that a change of this coordinator is complete.
    pub(super) fn mark_finished(&self, number: u64) {
        self.applied.lock().remove(&number);
        self.finished.lock().push(number);
    }

    /// Removes changes that are complete, as another node says.
    pub(super) fn remove_all(&self, numbers: &[u64]) {
        let mut applied = self.applied.lock();
        for number in numbers {
            applied.remove(number);
        }
    }

    pub(super) fn clear(&self) {
        self.applied.lock().clear();
    }

    /// Returns some of the changes that were made before `before`. They are due again after another waiting time.
    fn take_due(&self, before: Instant, now: Instant) -> Vec<(u64, AppliedChange)> {
        let mut applied = self.applied.lock();
        let waiting =
            applied.iter_mut().filter(|(_, applied)| applied.since < before).take(CONCURRENT_CHANGES * 4);
        waiting
            .map(|(number, applied)| {
                applied.since = now;
                (*number, applied.clone())
            })
            .collect()
    }
}

impl KeyValueGroup {
    /// Tells the other members which changes are complete.
    pub(super) async fn announce_finished(&self) {
        let (whole, Some(view)) = (&self.engine, self.view()) else { return };
        let mut finished = std::mem::take(&mut *whole.unfinished.finished.lock());
        while !finished.is_empty() {
            let rest = finished.split_off(finished.len().min(NUMBERS_PER_MESSAGE));
            let messages = view
                .others()
                .map(|member| self.ask_member(member, ReplicaQuestion::Finished(finished.clone())));
            // A member that misses this message completes the changes once more.
            futures::future::join_all(messages).await;
            finished = rest;
        }
    }

    /// Completes changes that their coordinators seem to have left unfinished, in a task of its own.
    pub(super) fn finish_for_others(self: &Arc<Self>) {
        let (whole, now) = (&self.engine, self.leases.clock().now());
        // The nodes wait for different times, so that the first one saves the others the work.
        let place = self.view().map_or(0, |view| {
            view.snapshot().members().iter().take_while(|member| member.name != view.me()).count()
        });
        let wait = (self.window() * WINDOWS_TO_WAIT).max(MIN_WAIT) * (1 + u32::try_from(place).unwrap_or(0));
        let Some(before) = now.checked_sub(wait) else { return };
        let due = whole.unfinished.take_due(before, now);
        if due.is_empty() || !rules::finishes_for_others() {
            return;
        }
        let group = self.clone();
        tokio::spawn(async move {
            let finish = |(number, applied)| group.finish(number, applied);
            stream::iter(due).map(finish).buffer_unordered(CONCURRENT_CHANGES).collect::<Vec<()>>().await;
        });
    }

    async fn finish(self: &Arc<Self>, number: u64, applied: AppliedChange) {
        let whole = &self.engine;
        let deadline = after(Instant::now(), FINISH_TIMEOUT);
        let step = match &applied.what {
            _ if applied.effect == Effect::Removed => Step::Remove,
            _ if applied.effect == Effect::StoredElsewhere => Step::Stored,
            PurgeTarget::Keys(keys) => {
                let now = self.leases.clock().now();
                let present =
                    keys.first().and_then(|key| self.state.load().caches.main.peek(key.as_bytes(), now));
                match present.filter(|entry| entry.source_version == Some(number)) {
                    Some(entry) => Step::Store(entry),
                    // The entry was replaced by a later change, or has expired.
                    None => return whole.unfinished.remove_all(&[number]),
                }
            }
            PurgeTarget::Group | PurgeTarget::Matching(_) => return,
        };
        // A member that lacks the entry stores it, also if it is copying the group or has evicted the entry: this node
        // would know a later change that has succeeded.
        let what = applied.what;
        let finished =
            match self.announce_change(what.clone(), step.clone(), Some(number), None, deadline).await {
                Ok(change) => change.make(None).await,
                Err(error) => Err(error),
            };
        match finished {
            Ok(()) => {}
            // Only a holder can make it anew: with another number, this step would remove the value.
            Err(ChangeError { is_refused: true, .. }) if step == Step::Stored => {
                whole.unfinished.remove_all(&[number]);
            }
            // An atomic change was announced without this one.
            Err(ChangeError { is_refused: true, .. }) => {
                self.finish_anew(number, &what, step, deadline).await;
            }
            Err(ChangeError { error, .. }) => {
                tracing::debug!(group = %self.name, number, %error, "a change is not at every node yet");
            }
        }
    }

    /// Makes a change once more with a higher number, for the keys of which it is still the latest change.
    async fn finish_anew(self: &Arc<Self>, number: u64, what: &PurgeTarget, step: Step, deadline: Instant) {
        let (whole, PurgeTarget::Keys(keys)) = (&self.engine, what) else { return };
        for key in keys.iter() {
            let basis = self.read_here(whole, key).map(|reading| reading.basis);
            let Some(basis) = basis.filter(|basis| basis.change == number) else { continue };
            let what = PurgeTarget::Keys(Arc::from([key.clone()]));
            let announced = self.announce_change(what, step.clone(), None, Some(basis), deadline).await;
            let Ok(change) = announced else { return };
            if change.make(None).await.is_err() {
                return;
            }
        }
        whole.unfinished.remove_all(&[number]);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use groupcache_cluster::settings::{Mode, Settings};
    use groupcache_store::metadata::Metadata;

    use super::*;

    #[tokio::test]
    async fn a_process_that_is_its_own_cluster_records_no_changes() {
        let settings = Settings { mode: Mode::Replicated, ..Settings::new("g", 1 << 20) };
        let group = KeyValueGroup::alone(settings);
        let soon = after(Instant::now(), FINISH_TIMEOUT);
        group.set(Key::new("k", 8).unwrap(), "v".into(), Metadata::NONE, None, soon).await.unwrap();
        let unfinished = &group.engine.unfinished;
        assert!(unfinished.applied.lock().is_empty() && unfinished.finished.lock().is_empty());
    }

    #[test]
    fn recorded_keys_do_not_keep_the_received_message_in_memory() {
        let message = Bytes::from(vec![7; 1000]);
        let what = PurgeTarget::Keys(Arc::from([Key::new(message.slice(..8), 8).unwrap()]));
        let unfinished = UnfinishedChanges::default();
        unfinished.note(1, &what, &Step::Remove, Instant::now());
        drop(what);
        assert!(message.is_unique());
    }
}
