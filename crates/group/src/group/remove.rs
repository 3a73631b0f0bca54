//! Invalidation: Remove purges keys on every node, and succeeds only when no node can serve an old copy (R1 to R5).
//!
//! Normally all members acknowledge within one window, in one round trip. Otherwise the unreachable members are fenced,
//! the Remove waits for their leases to expire, and all other members are purged again.

use std::collections::BTreeMap;
use std::sync::Arc;

use groupcache_store::value::Key;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::remove::coordinator::{AttemptError, Removal};
use crate::group::remove::failure::{NodeFailure, RemoveError};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_cluster::trace;

pub(super) mod cancellation;
pub(super) mod coordinator;
pub(super) mod failure;
mod fencing;
mod go_processes;
mod replicas;
mod round;
mod round_result;

/// Concurrent Removes, Sets and Flushes that this node coordinates. Further ones wait for a permit until their
/// deadline.
const MAX_REMOVES: usize = 1024;

/// The same limit for key-value groups, which see far more writes. With more concurrency, CPU-starved nodes respond to
/// each other so late that they lose their leases.
const MAX_WRITES: usize = 256;

/// How many Removes, Sets and Flushes of a group this node coordinates at a time.
pub(super) fn max_concurrent(is_key_value: bool) -> usize {
    if is_key_value { MAX_WRITES } else { MAX_REMOVES }
}

impl Group {
    /// Invalidates keys on every node by `deadline`. Values loaded later with a source version below `source_version`
    /// are not cached.
    ///
    /// The Remove continues if the caller cancels. Concurrent Removes of a key are never merged, because the source may
    /// have changed between them.
    ///
    /// # Errors
    /// See [`RemoveError`], which lists every node that may still serve a copy.
    pub async fn remove(
        self: &Arc<Self>,
        keys: Vec<Key>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), RemoveError> {
        let what = PurgeTarget::Keys(keys.into());
        if self.key_value.is_some() {
            return self.remove_whole(what, deadline).await;
        }
        self.run_in_task(self.new_removal(what, source_version, deadline)?).await
    }

    /// Invalidates all keys of the group on every node; see [`Group::remove`].
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn flush(self: &Arc<Self>, deadline: Instant) -> Result<(), RemoveError> {
        if self.key_value.is_some() {
            return self.remove_whole(PurgeTarget::Group, deadline).await;
        }
        self.run_in_task(self.new_removal(PurgeTarget::Group, None, deadline)?).await
    }

    /// Runs a Remove in a task of its own, so that it continues if the caller cancels.
    async fn run_in_task(self: &Arc<Self>, mut removal: Removal) -> Result<(), RemoveError> {
        let group = self.clone();
        let task = trace::spawn(async move {
            let result = removal.coordinate().await;
            group.count_remove(&removal.what, &result);
            result
        });
        task.await.unwrap_or_else(|_| Err(self.task_failed_error()))
    }

    /// Creates a Remove that this node coordinates. Only a member can do that, because other nodes do not know all
    /// members.
    pub(super) fn new_removal(
        self: &Arc<Self>,
        what: PurgeTarget,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<Removal, RemoveError> {
        let view = self.view().filter(|view| view.my_state().is_some()).ok_or(RemoveError::NotReady)?;
        Ok(Removal::new(self.clone(), view, what, source_version, deadline))
    }

    pub(super) fn task_failed_error(&self) -> RemoveError {
        self.failed_here("the call failed inside this node; try again")
    }

    /// An error with this node's name.
    pub(super) fn failed_here(&self, reason: &str) -> RemoveError {
        let reason = reason.to_owned();
        let node = self.view().map_or_else(|| "this node".to_owned(), |view| view.me().to_owned());
        RemoveError::Partial(vec![NodeFailure { node, reason }])
    }
}

impl Removal {
    /// Waits for a permit, runs the Remove, and unfences the nodes that it fenced.
    pub(super) async fn coordinate(&mut self) -> Result<(), RemoveError> {
        self.wait_for_permit().await?;
        let result = self.run_everywhere().await;
        self.unfence_all();
        result.map_err(RemoveError::Partial)
    }

    /// Announces a write to a key-value group. Afterwards every member either knows its version, or is fenced and has
    /// lost its lease (W2). Nothing is applied yet: [`Removal::coordinate`] does that.
    ///
    /// The caller must await this. If it cancels earlier and retries on another node, no node applies this write; if it
    /// cancels later, the retry gets a higher version.
    pub(super) async fn announce(&mut self) -> Result<(), RemoveError> {
        self.wait_for_permit().await?;
        self.restart();
        let mut first = self.round(1, &[].into()).await;
        if self.refusal().is_none() && self.renumber() {
            first = self.round(1, &[].into()).await;
        }
        let announced = match first.is_complete() {
            true => Ok(()),
            false if self.refusal().is_some() || Instant::now() >= self.deadline => {
                Err(first.failures(&BTreeMap::new()))
            }
            false => Box::pin(self.fence(&first.missing(), &first.reasons))
                .await
                .map_err(AttemptError::into_failures),
        };
        announced.map_err(RemoveError::Partial)?;
        self.fix_number();
        self.announced = Some(first);
        Ok(())
    }

    /// Waits until this node may run another Remove. Returns whether it had to wait.
    pub(super) async fn wait_for_permit(&mut self) -> Result<bool, RemoveError> {
        let permits = &self.group.remove_permits;
        self.permit = self.permit.take().or_else(|| permits.clone().try_acquire_owned().ok());
        let must_wait = self.permit.is_none();
        if must_wait {
            let permits = permits.clone();
            let Ok(Ok(permit)) = timeout_at(self.deadline, permits.acquire_owned()).await else {
                let most = max_concurrent(self.group.is_key_value());
                let reason = format!("{most} Removes are already running on this node; retry later");
                return Err(RemoveError::Partial(vec![NodeFailure { node: self.me().to_owned(), reason }]));
            };
            self.permit = Some(permit);
        }
        Ok(must_wait)
    }

    /// Runs the Remove, and restarts it while there is time if its second round fails. A Remove that starts later gives
    /// at least the same guarantee.
    async fn run(&mut self) -> Result<(), Vec<NodeFailure>> {
        loop {
            match self.attempt().await {
                Ok(()) => return Ok(()),
                Err(_) if self.insist() => {}
                Err(AttemptError::Retry(_)) if Instant::now() + self.window < self.deadline => {}
                Err(failed) => return Err(failed.into_failures()),
            }
        }
    }

    /// Succeeds if all members acknowledge the first round (R1). Otherwise fences the missing ones, waits for their
    /// leases to expire (R2), and purges all other members again (R3).
    ///
    /// A write to a key-value group is applied in the second round, so it always needs one. Its first attempt continues
    /// from the announcement and the fences that the announcement set.
    async fn attempt(&mut self) -> Result<(), AttemptError> {
        let first = match self.announced.take() {
            Some(announced) => announced,
            None => {
                self.restart();
                self.round(1, &[].into()).await
            }
        };
        if first.is_complete() && !self.is_write() {
            return Ok(());
        }
        if Instant::now() >= self.deadline {
            return Err(AttemptError::Failed(first.failures(&BTreeMap::new())));
        }
        let mut unreachable = first.missing();
        let mut reasons = first.reasons;
        loop {
            if !self.has_blocked(&unreachable) {
                Box::pin(self.fence(&unreachable, &reasons)).await?;
            }
            if !rules::needs_second_round() && !self.is_write() {
                return Ok(());
            }
            self.check_leases().await?;
            self.store_at_replicas(&unreachable).await?;
            let second = self.round(2, &unreachable).await;
            // A node that acknowledges the second round is no longer fenced (R4).
            let acknowledged: Vec<String> = unreachable.intersection(&second.acknowledged).cloned().collect();
            unreachable.retain(|node| !second.acknowledged.contains(node));
            self.unfence(&acknowledged);
            if !second.is_complete() {
                let failures = second.failures(&reasons);
                let may_retry = self.refusal().is_none();
                return Err(if may_retry {
                    AttemptError::Retry(failures)
                } else {
                    AttemptError::Failed(failures)
                });
            }
            if self.are_blocked(&unreachable, |voter| second.confirms(voter, &unreachable)) {
                self.group.counters.add_many(Count::RemovesBarred, u64::from(!unreachable.is_empty()));
                return Ok(());
            }
            // Either a voter has lost its fence, or newer memberships are in effect. The latter needs more voters, so
            // fence the nodes again.
            if self.has_blocked(&unreachable) {
                return Err(AttemptError::Retry(second.failures(&reasons)));
            }
            reasons.extend(second.reasons);
        }
    }

    /// Fails if this node may no longer apply a write, because other writes may have succeeded without it.
    async fn check_leases(&self) -> Result<(), AttemptError> {
        if !self.is_write() {
            return Ok(());
        }
        self.group.leases.wait_after_change(self.deadline).await;
        if self.group.may_change() {
            return Ok(());
        }
        let reason = "node lost its read lease; try again".to_owned();
        Err(AttemptError::Failed(vec![NodeFailure { node: self.me().to_owned(), reason }]))
    }
}

/// A Remove that is cancelled also unfences the nodes that it fenced.
impl Drop for Removal {
    fn drop(&mut self) {
        if Handle::try_current().is_ok() {
            self.unfence_all();
        }
    }
}
