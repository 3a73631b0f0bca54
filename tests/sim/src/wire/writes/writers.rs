//! The applications that write through the real Rust client, and record what they see.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_client::client::{Client, ETag, SetOptions};
use groupcache_history::operation::{Call, Outcome, Reply, Value};
use groupcache_history::recorder::{Recorder, Started};
use groupcache_history::workload::Usage;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

use crate::plan::{GROUP, OPERATOR};
use crate::rng::SeededRng;
use crate::shared::Shared;
use crate::wire::writes::routes::Routes;

pub(super) const CLIENTS: usize = 2;

/// The deadlines of the clients: one shorter than the lifetime of an attempt, and one that outlasts a failover.
const DEADLINES: [Duration; CLIENTS] = [Duration::from_millis(500), Duration::from_secs(5)];

/// Both clients use the first keys. Each also has a key of its own, on which it drops calls that take too long, because
/// only its own later writes wait for those.
const SHARED_SLOTS: usize = 4;
const CALLER_TIMEOUT: Duration = Duration::from_millis(50);

/// The longest pause between the calls of a caller, in milliseconds.
const MAX_PAUSE: u64 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Starting,
    Writing,
    Idle,
    /// Every key is read once more.
    Reading,
    Done,
}

pub(super) struct Writers {
    shared: Arc<Shared>,
    routes: [Routes; CLIENTS],
    phase: Mutex<Phase>,
    recorder: Mutex<Recorder>,
}

impl Writers {
    pub(super) fn new(shared: &Arc<Shared>, routes: &[Routes; CLIENTS]) -> Self {
        Writers {
            shared: Arc::clone(shared),
            routes: routes.clone(),
            phase: Mutex::new(Phase::Starting),
            recorder: Mutex::new(Recorder::new(SHARED_SLOTS + CLIENTS)),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        *self.phase.lock()
    }

    pub(super) fn enter(&self, phase: Phase) {
        *self.phase.lock() = phase;
    }

    pub(super) fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.recorder.lock()
    }

    /// Follows the phases to the end.
    pub(super) async fn run(self: Arc<Self>) -> turmoil::Result {
        self.wait_for(Phase::Writing).await;
        let mut clients = Vec::new();
        for (deadline, routes) in DEADLINES.into_iter().zip(&self.routes) {
            let builder = Client::builder().deadline(deadline).change_deadline(deadline);
            clients.push(builder.simulated(Arc::new(routes.clone())).connect_resolved(routes.clone()).await?);
        }
        let mut callers = Vec::new();
        for (number, client) in clients.iter().enumerate() {
            for slot in (0..SHARED_SLOTS).chain([SHARED_SLOTS + number]) {
                callers.push(self.run_caller(client, number, slot));
            }
        }
        join_all(callers).await;

        self.wait_for(Phase::Reading).await;
        let keys = self.recorder().keys();
        join_all((0..keys).map(|key| self.read_until_answered(&clients[1], 1, key))).await;
        self.enter(Phase::Done);
        Ok(())
    }

    async fn wait_for(&self, phase: Phase) {
        while self.phase() != phase {
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn run_caller(&self, client: &Client, number: usize, slot: usize) {
        let mut rng = SeededRng::new(self.shared.plan.seed, 40 + (10 * number + slot) as u64);
        let usage = match slot {
            _ if !self.shared.plan.is_key_value => Usage::Value,
            0 => Usage::Value,
            1 => Usage::Lock,
            2 => Usage::Expiring,
            _ => Usage::Mixed,
        };
        while self.phase() == Phase::Writing {
            let started = self.recorder().begin(slot, number, self.now(), |history| {
                let first = usage.next_call(history, |limit| rng.number(0, limit));
                // Reads are chosen twice, because only writes can be late.
                if first == Call::Get {
                    usage.next_call(history, |limit| rng.number(0, limit))
                } else {
                    first
                }
            });
            if let Some(started) = started {
                let call = Box::pin(self.call(client, started));
                let reply = if slot < SHARED_SLOTS {
                    call.await
                } else {
                    timeout(CALLER_TIMEOUT, call).await.ok().flatten()
                };
                self.end(started, reply);
            }
            sleep(Duration::from_millis(rng.number(1, MAX_PAUSE))).await;
        }
    }

    async fn read_until_answered(&self, client: &Client, number: usize, key: usize) {
        loop {
            let started = self.recorder().begin_read(key, number, self.now());
            let reply = Box::pin(self.call(client, started)).await;
            self.end(started, reply);
            if reply.is_some() {
                return;
            }
            sleep(Duration::from_millis(MAX_PAUSE)).await;
        }
    }

    fn end(&self, started: Started, reply: Option<Reply>) {
        let operation =
            self.recorder().end(started, reply.map_or(Outcome::Failed, Outcome::Replied), self.now());
        self.shared.note("a call ends", OPERATOR, started.key as u64, reply.is_some().into());
        self.shared.journal().describe(self.shared.now(), || format!("key-{}: {operation}", started.key));
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.shared.now())
    }

    /// `None` if the call fails.
    async fn call(&self, client: &Client, Started { key, call, .. }: Started) -> Option<Reply> {
        let name = Bytes::from(format!("key-{key}"));
        Some(match call {
            Call::Get if self.shared.plan.is_key_value => {
                Reply::Value(client.get(GROUP, name).await.ok()?.map(|value| decode(&value.bytes)))
            }
            Call::Get => {
                let cached = client.lookup_if_cached(GROUP, name).await.ok()?;
                Reply::Value(cached.and_then(|it| it.answer.bytes).map(|value| decode(&value)))
            }
            Call::Set(value, ttl) => {
                client
                    .set(GROUP, name, encode(value), SetOptions { ttl, source_version: None })
                    .await
                    .ok()?;
                Reply::Done
            }
            Call::SetIfAbsent(value, ttl) => {
                Reply::Flag(client.set_if_missing(GROUP, name, encode(value), ttl).await.ok()?)
            }
            Call::CompareAndSet(expected, value) => {
                let etag = ETag::of(&encode(expected));
                Reply::Flag(client.compare_and_set(GROUP, name, etag, encode(value), None).await.ok()?)
            }
            Call::Expire(ttl) => Reply::Flag(client.expire(GROUP, name, Some(ttl)).await.ok()?),
            Call::Increment(amount) => Reply::Value(Some(client.add(GROUP, name, amount, None).await.ok()?)),
            Call::Delete if key.is_multiple_of(2) => {
                client.remove(GROUP, name).await.ok()?;
                Reply::Done
            }
            Call::Delete => {
                // The other keys have other primaries, so an attempt may remove only some.
                let others = (0..4).map(|other| Bytes::from(format!("unused-{key}-{other}")));
                client.remove_many(GROUP, others.chain([name]).collect()).await.ok()?;
                Reply::Done
            }
            Call::DeleteAndCount => Reply::Flag(client.take(GROUP, name).await.ok()?.is_some()),
            Call::GetAndDelete => {
                Reply::Value(client.take(GROUP, name).await.ok()?.map(|value| decode(&value)))
            }
            other => unreachable!("these usages have no call {other}"),
        })
    }
}

fn encode(value: Value) -> Bytes {
    value.to_string().into()
}

/// Anything else becomes a value that no call stores, so the check rejects it.
fn decode(bytes: &[u8]) -> Value {
    String::from_utf8_lossy(bytes).parse().unwrap_or(-1)
}
