//! Repeats failed removals in the background, and once more when the client closes.
//!
//! `docs/design/resent-writes.md` states the rules, A5 to A8.

use std::sync::Arc;
use std::time::Duration;

use groupcache_proto::cache::{
    Attempt, AttemptOutcome, FlushRequest, RemoveMatchingRequest, RemoveRequest, SetRequest,
};
use groupcache_ring::hash::xxh64;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Code, Status};

use crate::client::pending_removals::{Removal, RemovalKind, RepeatOutcome};
use crate::client::retries::{Call, CallKind};
use crate::client::write_request::{self, Keys, WriteRequest};
use crate::client::writing::{ATTEMPT_LIFETIME, wait_for_abandoned};
use crate::client::{Inner, matching};
use crate::clock::Clock;
use crate::config::Builder;
use crate::error::{Failure, is_rejection};
use crate::near::NearCache;
use crate::nodes::{Connection, MAX_RECONNECT_BACKOFF, Route};

const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// Controls the task that repeats. Dropping it starts the last attempt.
#[derive(Debug)]
pub(super) struct RepeatTask {
    stop: CancellationToken,
    ended: CancellationToken,
}

impl RepeatTask {
    pub(super) fn spawn(client: Arc<Inner>, config: &Builder) -> Self {
        let task = RepeatTask { stop: CancellationToken::new(), ended: CancellationToken::new() };
        let repeater = Repeater {
            client,
            write_timeout: config.change_deadline,
            reconnect_time: config.connect_timeout.saturating_add(MAX_RECONNECT_BACKOFF),
            clock: config.clock(),
            _ended: task.ended.clone().drop_guard(),
        };
        tokio::spawn(repeater.run(task.stop.clone()));
        task
    }

    /// Starts the last attempt, and waits for its end.
    pub(super) async fn finish(&self) {
        self.stop.cancel();
        self.ended.cancelled().await;
    }
}

impl Drop for RepeatTask {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// It gives up the list when it is dropped, so that the loss is also logged if the runtime shuts down.
struct Repeater {
    client: Arc<Inner>,
    write_timeout: Duration,
    /// How long after the end of an outage the pool has a connection.
    reconnect_time: Duration,
    clock: Clock,
    _ended: DropGuard,
}

impl Drop for Repeater {
    fn drop(&mut self) {
        self.client.pending.close();
    }
}

impl Repeater {
    async fn run(self, stop: CancellationToken) {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = self.keep_repeating() => {}
        }
        // What is left then is lost.
        let _ = timeout(self.write_timeout, self.repeat_each_once()).await;
    }

    async fn keep_repeating(&self) {
        let Inner { pending, nodes, .. } = &*self.client;
        let mut backoff = MIN_BACKOFF;
        loop {
            pending.wait_for_any().await;
            backoff = tokio::select! {
                biased;
                () = nodes.wait_for_new() => MIN_BACKOFF,
                () = sleep(self.with_jitter(backoff)) => MAX_BACKOFF.min(backoff * 2),
            };
            while nodes.is_connected() && self.repeat_next().await {
                backoff = MIN_BACKOFF;
            }
        }
    }

    /// From 50% to 100%. Unlike a random number, the time is reproducible in a simulation.
    fn with_jitter(&self, backoff: Duration) -> Duration {
        let percent = 50 + xxh64(&(self.clock)().as_nanos().to_le_bytes()) % 51;
        backoff * percent as u32 / 100
    }

    async fn repeat_each_once(&self) {
        for _ in 0..self.client.pending.len() {
            // The outage may have ended since the pool last tried to connect.
            if !self.client.nodes.wait_for_any(Instant::now() + self.reconnect_time).await {
                return;
            }
            self.repeat_next().await;
        }
    }

    /// Returns true if a node has given a final answer.
    async fn repeat_next(&self) -> bool {
        let Some((removal, source_version)) = self.client.pending.begin() else { return false };
        let outcome = match Box::pin(self.repeat(&removal, source_version)).await {
            Ok(()) => RepeatOutcome::Done,
            Err(Failure::Status(status)) if is_rejection(&status) => match status.code() {
                // A key-value group, or a name that no entry can have.
                Code::InvalidArgument => RepeatOutcome::Done,
                _ => RepeatOutcome::Rejected(status.message().to_owned()),
            },
            Err(_) => RepeatOutcome::Failed,
        };
        self.client.pending.end(&outcome);
        !matches!(outcome, RepeatOutcome::Failed)
    }

    /// Sends each key by itself. RemoveMany cannot state a version.
    async fn repeat(&self, removal: &Removal, source_version: u64) -> Result<(), Failure> {
        let deadline = Instant::now() + self.write_timeout;
        let group = removal.group.clone();
        let key = removal.name.clone();
        let source_version = Some(source_version);
        let request = match removal.kind {
            RemovalKind::Key => {
                WriteRequest::Remove(RemoveRequest { group, key, source_version, attempt: None })
            }
            RemovalKind::KeyOfSet => {
                WriteRequest::Set(SetRequest { group, key, source_version, ..SetRequest::default() })
            }
            RemovalKind::Flush => WriteRequest::Flush(FlushRequest { group, attempt: None }),
            RemovalKind::Tag => {
                let tags = vec![String::from_utf8_lossy(&key).into_owned()];
                let request = RemoveMatchingRequest { group, tags, prefixes: Vec::new() };
                return Ok(matching::send(&self.client, &request, deadline).await?);
            }
            RemovalKind::Prefix => {
                let request = RemoveMatchingRequest { group, tags: Vec::new(), prefixes: vec![key] };
                return Ok(matching::send(&self.client, &request, deadline).await?);
            }
        };
        self.write(&request, deadline).await
    }

    /// A repeat can only invalidate, so it leaves nothing in doubt, and no later write waits for it.
    async fn write(&self, request: &WriteRequest, deadline: Instant) -> Result<(), Failure> {
        let client = &*self.client;
        // The near cache may have read the old value since the call failed.
        let _write = match request.keys() {
            Keys::These(keys) => client.near.as_ref().map(|near| near.start_write(keys)),
            Keys::All => client.near.as_ref().map(NearCache::start_flush),
        };
        wait_for_abandoned(client, request.keys(), deadline).await?;
        let route = if let Keys::These([key]) = request.keys() { Some(Route::Write(key)) } else { None };
        let attempt = |node, deadline| self.send_to(node, request, deadline);
        Call::new(client, CallKind::Write, route, deadline).run(Failure::is_unavailable, attempt).await
    }

    /// Succeeds if the keys are invalidated, or the group is a key-value group.
    async fn send_to(
        &self,
        node: Arc<Connection>,
        request: &WriteRequest,
        deadline: Instant,
    ) -> Result<(), Failure> {
        // Read before sending, because the node may learn its groups after it has answered.
        let report = node.batcher.watch_owners().borrow().clone().unwrap_or_default();
        let slot = node.write_slots.acquire(deadline).await?;
        let expiries = node.batcher.clocks.reached_by(deadline.min(Instant::now() + ATTEMPT_LIFETIME));
        let request = request.with_attempt(Attempt { expiries, may_have_applied: true });
        let channel = slot.channel.clone();
        let response = self.client.send_on(&node, channel, deadline, request, write_request::call).await?;
        let Some(result) = response.attempt else { return Ok(()) };
        // A7. Behind a proxy, the report may be that of another process.
        let knew_its_groups = !report.node.is_empty()
            && report.time.map(|time| time.process) == result.time.map(|time| time.process);
        match result.outcome() {
            AttemptOutcome::Applied => Ok(()),
            AttemptOutcome::Unknown if knew_its_groups => Ok(()),
            _ => Err(Failure::Status(Status::unavailable("the node may not know its groups yet"))),
        }
    }
}
