//! Leader election with a Lease: only its holder may write.
//!
//! The algorithm is client-go's. A Lease has expired once this process has seen no change to it for its duration, by
//! the local clock; timestamps from other hosts are never compared. Every write carries the resourceVersion that was
//! read, so only one of two concurrent candidates wins. A holder that cannot renew in time stops before another may
//! start. The ledger's epoch covers the remaining case: a process that was suspended and has not noticed yet.

use std::time::Duration;

use groupcache_process::readiness::Condition;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt};
use tokio::time::Instant;

/// How long an unchanged Lease is valid.
const DURATION: Duration = Duration::from_secs(15);
/// How long a holder that cannot renew continues. It is shorter than [`DURATION`], so the holder stops before another
/// may start.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// The delay between two attempts.
const RETRY: Duration = Duration::from_secs(2);
/// The timeout of one request, so that a request that hangs does not use up the deadline.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// One process's view of the Lease.
#[derive(Debug)]
pub struct Elector {
    api: Api<Lease>,
    name: String,
    identity: String,
    /// The Lease at its last change, and the time of that change by this process's clock.
    last_change: Option<(Lease, Instant)>,
    /// A readiness condition that is met while the Lease can be read.
    readable: Option<Condition>,
}

/// Checks whether a process holds the Lease, independently of the task that renews it.
#[derive(Clone, Debug)]
pub struct Claim {
    api: Api<Lease>,
    name: String,
    identity: String,
}

impl Claim {
    /// Whether the Lease currently names this process. False if the API server does not respond.
    pub async fn is_valid(&self) -> bool {
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, self.api.get_opt(&self.name)).await;
        matches!(answer, Ok(Ok(Some(lease))) if holder(&lease) == self.identity)
    }
}

/// The result of one attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Attempt {
    /// This process holds it.
    Acquired,
    /// Another process holds it.
    HeldBy(String),
}

impl Elector {
    /// A candidate. `identity` must be unique among candidates.
    #[must_use]
    pub fn new(client: Client, namespace: &str, name: String, identity: String) -> Self {
        Elector { api: Api::namespaced(client, namespace), name, identity, last_change: None, readable: None }
    }

    /// Updates this readiness condition: a candidate that cannot read the Lease never leads, and must not be ready.
    #[must_use]
    pub fn with_condition(mut self, readable: Condition) -> Self {
        self.readable = Some(readable);
        self
    }

    /// A handle to check later whether this process still holds the Lease.
    #[must_use]
    pub fn claim(&self) -> Claim {
        Claim { api: self.api.clone(), name: self.name.clone(), identity: self.identity.clone() }
    }

    /// Waits until this process holds the Lease. Dropping the future is safe.
    pub async fn acquire(&mut self) {
        let mut last_holder = String::new();
        let mut last_answer = Instant::now();
        loop {
            let attempt = self.attempt().await;
            if let Some(readable) = &self.readable {
                match &attempt {
                    Ok(_) => {
                        last_answer = Instant::now();
                        readable.met();
                    }
                    // A single error is normal, for example while an API server restarts.
                    Err(error) if last_answer.elapsed() >= DURATION => readable.unmet(error.to_string()),
                    Err(_) => {}
                }
            }
            match attempt {
                Ok(Attempt::Acquired) => return,
                Ok(Attempt::HeldBy(holder)) => {
                    if holder != last_holder {
                        tracing::info!(lease = %self.name, %holder, "waiting: another operator is the leader");
                        last_holder = holder;
                    }
                }
                Err(error) => tracing::warn!(lease = %self.name, %error, "the lease could not be acquired"),
            }
            tokio::time::sleep(RETRY.mul_f64(rand::random_range(1.0..=1.2))).await;
        }
    }

    /// Renews the Lease until that fails for too long, or another process holds it. When this returns, the caller must
    /// stop acting immediately.
    pub async fn hold(&mut self) {
        let mut renewed = Instant::now();
        loop {
            tokio::time::sleep(RETRY).await;
            let left = RENEW_DEADLINE.saturating_sub(renewed.elapsed());
            let started = Instant::now();
            match tokio::time::timeout(left, self.attempt()).await {
                Ok(Ok(Attempt::Acquired)) => renewed = started,
                Ok(Ok(Attempt::HeldBy(holder))) => {
                    tracing::error!(lease = %self.name, %holder, "the lease was lost to another operator");
                    return;
                }
                Ok(Err(error)) => {
                    tracing::warn!(lease = %self.name, %error, "the lease could not be renewed");
                }
                Err(_) => {}
            }
            if renewed.elapsed() >= RENEW_DEADLINE {
                tracing::error!(lease = %self.name, "the lease could not be renewed in time");
                return;
            }
        }
    }

    /// Releases the Lease, if this process holds it, so that the next holder need not wait until it expires.
    pub async fn release(&mut self) {
        self.last_change = None;
        match self.with_timeout(self.clear_holder()).await {
            Ok(true) => tracing::info!(lease = %self.name, "the lease is released"),
            Ok(false) => {}
            Err(error) => tracing::warn!(lease = %self.name, %error, "the lease could not be released"),
        }
    }

    /// Removes the holder from the Lease; returns false if another process holds it.
    ///
    /// The Lease is read again, because the stop may have interrupted a renewal that still reaches the API server.
    async fn clear_holder(&self) -> kube::Result<bool> {
        loop {
            let lease = self.api.get_opt(&self.name).await?;
            let Some(mut lease) = lease.filter(|lease| holder(lease) == self.identity) else {
                return Ok(false);
            };
            if let Some(spec) = lease.spec.as_mut() {
                spec.holder_identity = Some(String::new());
                spec.lease_duration_seconds = Some(1);
                spec.renew_time = Some(MicroTime(Timestamp::now()));
            }
            match self.api.replace(&self.name, &PostParams::default(), &lease).await {
                Err(kube::Error::Api(status)) if status.is_conflict() => {}
                result => return result.map(|_| true),
            }
        }
    }

    async fn attempt(&mut self) -> kube::Result<Attempt> {
        let Some(lease) = self.with_timeout(self.api.get_opt(&self.name)).await? else {
            let record = self.record(None, 0);
            let created = self.with_timeout(self.api.create(&PostParams::default(), &record)).await?;
            self.last_change = Some((created, Instant::now()));
            return Ok(Attempt::Acquired);
        };
        self.note_change(lease.clone());
        let is_holder = holder(&lease) == self.identity;
        if !is_holder && !holder(&lease).is_empty() && !self.has_expired() {
            return Ok(Attempt::HeldBy(holder(&lease).to_owned()));
        }
        let transitions = lease.spec.as_ref().and_then(|spec| spec.lease_transitions).unwrap_or(0);
        let transitions = if is_holder { transitions } else { transitions.saturating_add(1) };
        let record = self.record(Some(&lease), transitions);
        let replaced =
            self.with_timeout(self.api.replace(&self.name, &PostParams::default(), &record)).await?;
        self.last_change = Some((replaced, Instant::now()));
        Ok(Attempt::Acquired)
    }

    /// Stores the Lease and the current time, if it has changed.
    fn note_change(&mut self, lease: Lease) {
        let before = self.last_change.as_ref().and_then(|(before, _)| before.resource_version());
        if self.last_change.is_none() || before != lease.resource_version() {
            self.last_change = Some((lease, Instant::now()));
        }
    }

    fn has_expired(&self) -> bool {
        self.last_change.as_ref().is_none_or(|(lease, since)| since.elapsed() >= lease_duration(lease))
    }

    /// The Lease with this process as its holder. `before` is the current Lease.
    fn record(&self, before: Option<&Lease>, transitions: i32) -> Lease {
        let now = MicroTime(Timestamp::now());
        let own = before.filter(|lease| holder(lease) == self.identity).and_then(|lease| lease.spec.as_ref());
        let acquired = own.and_then(|spec| spec.acquire_time.clone()).unwrap_or_else(|| now.clone());
        let metadata = before
            .map(|lease| lease.metadata.clone())
            .unwrap_or_else(|| ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() });
        Lease {
            metadata,
            spec: Some(LeaseSpec {
                holder_identity: Some(self.identity.clone()),
                lease_duration_seconds: i32::try_from(DURATION.as_secs()).ok(),
                acquire_time: Some(acquired),
                renew_time: Some(now),
                lease_transitions: Some(transitions),
                ..LeaseSpec::default()
            }),
        }
    }

    async fn with_timeout<T>(&self, request: impl Future<Output = kube::Result<T>>) -> kube::Result<T> {
        let timed_out = || kube::Error::Service("the API server request timed out".into());
        tokio::time::timeout(REQUEST_TIMEOUT, request).await.unwrap_or_else(|_| Err(timed_out()))
    }
}

/// The holder; empty if the Lease is free.
pub(crate) fn holder(lease: &Lease) -> &str {
    lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref()).unwrap_or("")
}

/// The duration of the Lease, as its holder wrote it.
fn lease_duration(lease: &Lease) -> Duration {
    let seconds = lease.spec.as_ref().and_then(|spec| spec.lease_duration_seconds);
    let seconds = seconds.and_then(|seconds| u64::try_from(seconds).ok());
    seconds.map_or(DURATION, Duration::from_secs)
}

#[cfg(test)]
mod tests;
