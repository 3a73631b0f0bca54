//! The caller's side of fill locks: acquiring one, keeping it, and ending it with a value.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Source;
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::SetError;
use groupcache_cluster::replica::{FillLock, Filling};
use groupcache_cluster::simulation::random_state;
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout_at};

use crate::node::Node;
use crate::results::FillError;
use crate::table::Found;
use crate::wire::command::{Command, Reply, Value};
use crate::write::forward::{self, Failure};
use crate::write::router::Route;

/// How often a lock is extended before it would expire.
const EXTENSIONS: u32 = 3;

/// What a caller gets that asks for a fill lock.
pub(crate) enum LockOutcome {
    Acquired(HeldLock),
    /// The key has a value, or the holder of the lock has found that the source has none.
    Answered(Found),
}

/// The callers on this node that wait for one key.
#[derive(Default)]
struct FillQueue {
    callers: usize,
    /// Locked by the caller that asks the primary.
    last_answer: Arc<tokio::sync::Mutex<Option<SharedAnswer>>>,
}

struct SharedAnswer {
    /// The number of the request that brought it.
    request: u64,
    found: Found,
}

/// The callers on this node that wait for a missing key. One at a time asks the primary, and the others share its
/// answer.
#[derive(Default)]
pub(crate) struct FillQueues {
    keys: Mutex<BTreeMap<Key, FillQueue>>,
    requests: AtomicU64,
}

/// Leaves the queue of a key when it is dropped.
struct FillWaiter<'a> {
    queues: &'a FillQueues,
    key: &'a Key,
}

impl Drop for FillWaiter<'_> {
    fn drop(&mut self) {
        let mut keys = self.queues.keys.lock();
        let Some(queue) = keys.get_mut(self.key) else { return };
        queue.callers -= 1;
        if queue.callers == 0 {
            keys.remove(self.key);
        }
    }
}

impl FillQueues {
    /// Waits for the key's fill lock, or for an answer.
    pub(crate) async fn acquire(
        &self,
        node: &Arc<Node>,
        key: &Key,
        deadline: Instant,
    ) -> Result<LockOutcome, Failure> {
        let arrived = self.requests.load(Ordering::Acquire);
        let last = {
            let mut keys = self.keys.lock();
            let queue = keys.entry(key.clone()).or_default();
            queue.callers += 1;
            queue.last_answer.clone()
        };
        let _waiter = FillWaiter { queues: self, key };
        let mut last = timeout_at(deadline, last.lock()).await.map_err(|_| Failure::TimedOut)?;
        // A request that was sent before this call began may have missed a write that had succeeded by then.
        if let Some(answer) = last.as_ref().filter(|answer| answer.request >= arrived) {
            return Ok(LockOutcome::Answered(answer.found.clone()));
        }
        let id = random_state().hash_one(0u8);
        // Created before the request, so that a lock which is granted to a canceled call is released.
        let mut held =
            HeldLock { node: node.clone(), key: key.clone(), id: Some(id), duration: Duration::ZERO };
        while Instant::now() < deadline {
            let request = self.requests.fetch_add(1, Ordering::AcqRel);
            match forward::run(node, key, &Command::Lock(id), None, deadline.into()).await? {
                Reply::Locked(duration) => {
                    held.duration = duration;
                    return Ok(LockOutcome::Acquired(held));
                }
                Reply::Found(value) => {
                    held.id = None;
                    let is_local = matches!(node.router.route(xxh64(key.as_bytes())), Route::Local(_));
                    let source = if is_local { Source::Main } else { Source::Peer };
                    let found = Found { item: value.map(|value| value.into_item(node.now())), source };
                    *last = Some(SharedAnswer { request, found: found.clone() });
                    return Ok(LockOutcome::Answered(found));
                }
                _ => {}
            }
        }
        Err(Failure::TimedOut)
    }
}

/// A fill lock that a caller on this node holds or asks for. Dropping it releases the lock, so that the next caller
/// need not wait until it expires.
pub(crate) struct HeldLock {
    node: Arc<Node>,
    key: Key,
    id: Option<u64>,
    duration: Duration,
}

impl HeldLock {
    pub(crate) fn token(&self) -> Bytes {
        [self.id.unwrap_or_default().to_be_bytes(), key_hash(&self.node, &self.key)].concat().into()
    }

    /// Leaves the lock to whoever has its token.
    pub(crate) fn detach(mut self) -> FillLock {
        let lock = FillLock { token: self.token(), expires_in: self.duration };
        self.id = None;
        lock
    }

    /// Extends the lock until this future is dropped.
    pub(crate) async fn keep(&self) -> Infallible {
        loop {
            sleep(self.duration / EXTENSIONS).await;
            // The value is still accepted if this fails.
            let _ = extend(&self.node, &self.key, &self.token(), after(Instant::now(), self.duration)).await;
        }
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        if let Some(id) = self.id
            && let Ok(runtime) = Handle::try_current()
        {
            let node = self.node.clone();
            let key = self.key.clone();
            let deadline = after(Instant::now(), node.timeout());
            runtime.spawn(async move { send(&node, &key, Command::Unlock(id), deadline).await.ok() });
        }
    }
}

/// Ends a lock with its outcome, or releases it.
pub(crate) async fn fill(node: &Node, filling: Filling, deadline: Instant) -> Result<(), FillError> {
    let Filling { key, token, outcome, ttl } = filling;
    let id = id_of(node, &key, &token)?;
    let command = match outcome {
        Some(Outcome::Value(bytes)) => {
            let size = node.table.contents().check_size(&key, bytes.len());
            if let Err(too_large) = size {
                send(node, &key, Command::Unlock(id), deadline).await?;
                return Err(FillError::Set(too_large.into()));
            }
            Command::Fill(id, Some(Value::new(bytes, Metadata::NONE, ttl)))
        }
        Some(Outcome::NotFound) => Command::Fill(id, None),
        None => Command::Unlock(id),
    };
    let result = send(node, &key, command, deadline).await;
    if matches!(&result, Err(FillError::Set(error)) if error.is_full()) {
        send(node, &key, Command::Unlock(id), deadline).await?;
    }
    result
}

pub(crate) async fn extend(node: &Node, key: &Key, token: &[u8], deadline: Instant) -> Result<(), FillError> {
    send(node, key, Command::Extend(id_of(node, key, token)?), deadline).await
}

async fn send(node: &Node, key: &Key, command: Command, deadline: Instant) -> Result<(), FillError> {
    match forward::run(node, key, &command, None, deadline.into()).await {
        Ok(Reply::Done) => Ok(()),
        Ok(Reply::TooLarge { bytes, limit }) => Err(SetError::TooLarge { bytes, limit }.into()),
        Ok(Reply::Full) => Err(SetError::full().into()),
        Ok(_) => Err(FillError::Lapsed),
        Err(failure) => Err(SetError::Remove(failure.into_error(node, key)).into()),
    }
}

/// A token is the lock's id, followed by a hash of the group and the key.
fn id_of(node: &Node, key: &Key, token: &[u8]) -> Result<u64, FillError> {
    let (id, rest) = token.split_first_chunk().ok_or(FillError::Foreign)?;
    rest.starts_with(&key_hash(node, key)).then(|| u64::from_be_bytes(*id)).ok_or(FillError::Foreign)
}

fn key_hash(node: &Node, key: &Key) -> [u8; 8] {
    xxh64(&[node.address.as_bytes(), b"\0", key.as_bytes()].concat()).to_be_bytes()
}
