//! Runs a write on every node. It succeeds only when no node can serve the old value (R1 to R5).
//!
//! Normally all members acknowledge within one window, in each of two rounds. Otherwise the unreachable members are
//! fenced, and the write waits for their leases to expire.

use std::collections::BTreeMap;

use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::stats::Count;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::legacy::KeyValueGroup;
use crate::legacy::removal::coordinator::{AttemptError, Removal};

pub(super) mod coordinator;
mod fencing;
mod replicas;
mod round;
mod round_result;

/// Concurrent writes that this node coordinates. Further ones wait for a permit until their deadline. With more
/// concurrency, CPU-starved nodes respond to each other so late that they lose their leases.
pub(super) const MAX_WRITES: usize = 256;

/// The failure reason for a node that rejected a write.
const TOO_LATE: &str = "conflict with a concurrent write to the key; try again";

/// The failure reason for a node whose release lacks atomic operations.
const OLD_RELEASE: &str = "its release does not support atomic operations: upgrade all nodes first";

impl KeyValueGroup {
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
        let result = self.run().await;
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

    /// Waits until this node may run another Remove.
    async fn wait_for_permit(&mut self) -> Result<(), RemoveError> {
        let permits = &self.group.remove_permits;
        self.permit = self.permit.take().or_else(|| permits.clone().try_acquire_owned().ok());
        if self.permit.is_none() {
            let permits = permits.clone();
            let Ok(Ok(permit)) = timeout_at(self.deadline, permits.acquire_owned()).await else {
                let reason = format!("{MAX_WRITES} Removes are already running on this node; retry later");
                return Err(RemoveError::Partial(vec![NodeFailure { node: self.me().to_owned(), reason }]));
            };
            self.permit = Some(permit);
        }
        Ok(())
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

    /// Fences the members that missed the first round, waits for their leases to expire (R2), and applies the write in
    /// the second round (R3). The first attempt continues from the announcement and the fences that it set.
    async fn attempt(&mut self) -> Result<(), AttemptError> {
        let first = match self.announced.take() {
            Some(announced) => announced,
            None => {
                self.restart();
                self.round(1, &[].into()).await
            }
        };
        if Instant::now() >= self.deadline {
            return Err(AttemptError::Failed(first.failures(&BTreeMap::new())));
        }
        let mut unreachable = first.missing();
        let mut reasons = first.reasons;
        loop {
            if !self.has_blocked(&unreachable) {
                Box::pin(self.fence(&unreachable, &reasons)).await?;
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
