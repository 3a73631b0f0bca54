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
use groupcache_cluster::replica::Filling;
use groupcache_cluster::simulation::random_state;
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout_at};

use crate::node::Node;
use crate::read::Found;
use crate::results::{FillError, FillLock};
use crate::wire::command::{Command, Reply, Value};
use crate::write::forward::{self, Failure};
use crate::write::router::Route;

/// How often a lock is extended before it would expire.
const EXTENSIONS: u32 = 3;

/// The last answer about a key, and the number of the request that brought it.
type LastAnswer = Arc<tokio::sync::Mutex<Option<(u64, Found)>>>;

/// The callers on this node that wait for a missing key. One at a time asks the primary, and the others share its
/// answer.
#[derive(Default)]
pub(crate) struct FillQueues {
    keys: Mutex<BTreeMap<Key, (usize, LastAnswer)>>,
    requests: AtomicU64,
}

struct QueuePlace<'a>(&'a FillQueues, &'a Key);

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        let mut keys = self.0.keys.lock();
        let callers = keys.get_mut(self.1).map(|(callers, _)| {
            *callers -= 1;
            *callers
        });
        if callers == Some(0) {
            keys.remove(self.1);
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
    ) -> Result<HeldLock, Result<Found, Failure>> {
        let arrived = self.requests.load(Ordering::Acquire);
        let last = {
            let mut keys = self.keys.lock();
            let (callers, last) = keys.entry(key.clone()).or_default();
            *callers += 1;
            last.clone()
        };
        let _place = QueuePlace(self, key);
        let mut last = timeout_at(deadline, last.lock()).await.map_err(|_| Err(Failure::TimedOut))?;
        // An answer to an earlier request may be older than this call.
        if let Some((_, found)) = last.as_ref().filter(|(request, _)| *request >= arrived) {
            return Err(Ok(found.clone()));
        }
        let id = random_state().hash_one(0u8);
        let mut held =
            HeldLock { node: node.clone(), key: key.clone(), id: Some(id), lapses: Duration::ZERO };
        while Instant::now() < deadline {
            let request = self.requests.fetch_add(1, Ordering::AcqRel);
            match forward::run(node, key, &Command::Lock(id), None, deadline).await.map_err(Err)? {
                Reply::Locked(lapses) => {
                    held.lapses = lapses;
                    return Ok(held);
                }
                Reply::Found(value) => {
                    held.id = None;
                    let is_local = matches!(node.router.route(xxh64(key.as_bytes())), Route::Local(_));
                    let source = if is_local { Source::Main } else { Source::Peer };
                    let found = (value.map(|value| value.into_item(node.now())), source);
                    return Err(Ok(last.insert((request, found)).1.clone()));
                }
                _ => {}
            }
        }
        Err(Err(Failure::TimedOut))
    }
}

/// A fill lock that a caller on this node holds or asks for. Dropping it releases the lock, so that the next caller
/// need not wait until it expires.
pub(crate) struct HeldLock {
    node: Arc<Node>,
    key: Key,
    id: Option<u64>,
    lapses: Duration,
}

impl HeldLock {
    pub(crate) fn token(&self) -> Bytes {
        [self.id.unwrap_or_default().to_be_bytes(), key_hash(&self.node, &self.key)].concat().into()
    }

    /// Leaves the lock to whoever has its token.
    pub(crate) fn detach(mut self) -> FillLock {
        let lock = FillLock { token: self.token(), lapses: self.lapses };
        self.id = None;
        lock
    }

    /// Extends the lock until this future is dropped.
    pub(crate) async fn keep(&self) -> Infallible {
        loop {
            sleep(self.lapses / EXTENSIONS).await;
            // The value is still accepted if this fails.
            let _ = extend(&self.node, &self.key, &self.token(), after(Instant::now(), self.lapses)).await;
        }
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        if let (Some(id), Ok(runtime)) = (self.id, Handle::try_current()) {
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
    let (command, size) = match outcome {
        Some(Outcome::Value(bytes)) => match node.table.contents().check_size(&key, bytes.len()) {
            Ok(()) => (Command::Fill(id, Some(Value::new(bytes, Metadata::NONE, ttl))), Ok(())),
            too_large => (Command::Unlock(id), too_large),
        },
        Some(Outcome::NotFound) => (Command::Fill(id, None), Ok(())),
        None => (Command::Unlock(id), Ok(())),
    };
    send(node, &key, command, deadline).await?;
    Ok(size?)
}

pub(crate) async fn extend(node: &Node, key: &Key, token: &[u8], deadline: Instant) -> Result<(), FillError> {
    send(node, key, Command::Extend(id_of(node, key, token)?), deadline).await
}

async fn send(node: &Node, key: &Key, command: Command, deadline: Instant) -> Result<(), FillError> {
    match forward::run(node, key, &command, None, deadline).await {
        Ok(Reply::Done) => Ok(()),
        Ok(Reply::TooLarge { bytes, limit }) => Err(SetError::TooLarge { bytes, limit }.into()),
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
