//! Handoff: after a ring change, this node copies the entries that it now owns from their previous owners, most
//! recently used first.
//!
//! The new owner pulls, because a pushed value could be overtaken by a purge in transit. Pulled entries are checked
//! like fetched ones: they are cached only if no purge has happened since they were requested (K1), and never within a
//! window (K2).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::{StreamExt, stream};
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::{KeysRequest, PeekManyRequest, PeerError, Reply};
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::View;
use groupcache_ring::State;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::cache::{Asked, LocalCache};
use crate::generation::PurgeState;
use crate::owners::is_mine;
use crate::previous_rings::PREVIOUS_RING_LIFETIME;
use crate::state::CacheKind;

/// The maximum number of keys in the list of one member; it also holds at most 4 MiB of keys. Keys beyond that are
/// peeked when they are requested.
const MAX_KEYS: usize = 200_000;

/// Keys in one call.
const KEYS_PER_CALL: usize = 256;

/// Concurrent calls to one member. Responses are slow when CPUs are busy, and a departing member has little time.
const CONCURRENT_CALLS: usize = 4;

/// Bytes of values per second for one group: a quarter of a gigabit link, which leaves the rest to Gets.
const BYTES_PER_SECOND: u64 = 32 << 20;

/// How long a member may take to list its keys: it visits all its entries, for one node after the other.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a member may take to answer one call.
const PULL_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay between tries, while this node or the member may not serve copies yet, or the member has not adopted the
/// new view.
const PAUSE: Duration = Duration::from_millis(50);

/// How long a member is tried without success before the next one is asked. By then the new view is everywhere, or the
/// member is gone.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// The outcome of one call.
enum PullOutcome {
    /// The first `keys` keys are done. The answer had `bytes` of values, and `taken` entries were kept.
    Done { keys: usize, bytes: u64, taken: u64 },
    /// The call failed, but may succeed later.
    Later,
    /// There is no such member any more.
    NoMember,
}

/// The keys of one call, with the state of their purges before it.
struct PullRequest {
    keys: Vec<Key>,
    /// For each key, its hash and the state of its purges before the call (K1).
    purge_states: Vec<(u64, PurgeState)>,
}

/// How a handoff continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HandoffStep {
    /// With the next keys of this previous owner.
    NextKeys,
    /// With the next previous owner, because this one has no more keys or does not respond.
    NextDonor,
    /// The handoff ends.
    Stop,
}

/// Copies the entries that this node has come to own.
pub(crate) struct Handoff {
    cache: Arc<LocalCache>,
    /// The running handoff. The next one replaces it, and it ends with its group.
    task: parking_lot::Mutex<Option<AbortOnDropHandle<()>>>,
}

impl Handoff {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Arc<Self> {
        Arc::new(Handoff { cache, task: parking_lot::Mutex::default() })
    }

    /// Starts the handoff for the current view, and cancels the one for the previous view.
    pub(crate) fn start(self: &Arc<Self>) {
        let state = self.cache.state.load();
        let owner = state.view().filter(|view| view.my_state() == Some(State::Active));
        let donors = owner.map(|view| state.previous_rings.donors(view)).unwrap_or_default();
        let task = Handle::try_current().ok().filter(|_| !donors.is_empty()).map(|runtime| {
            let handoff = Arc::downgrade(self);
            AbortOnDropHandle::new(runtime.spawn(async move { pull_from_all(&handoff, &donors).await }))
        });
        *self.task.lock() = task;
    }

    /// Lists the keys in `donor`'s main cache that this node owns.
    async fn list_keys(&self, donor: &str) -> Result<Vec<Key>, PullOutcome> {
        let (view, serves) = self.view_and_serves().ok_or(PullOutcome::NoMember)?;
        let member = view.member(donor).ok_or(PullOutcome::NoMember)?;
        if !serves {
            return Err(PullOutcome::Later);
        }
        let deadline = after(Instant::now(), LIST_TIMEOUT);
        let call = self.cache.call_to_peer(view.version(), deadline, KeysRequest { limit: MAX_KEYS });
        let listed = timeout_at(deadline, self.cache.peers.ask(member, call)).await;
        match listed.unwrap_or(Err(PeerError::DeadlineExceeded)) {
            Ok(listed) if listed.version >= view.version() => {
                self.cache.count_many(Count::Offered, listed.answer.len() as u64);
                Ok(listed.answer)
            }
            // The previous owner has an older view, in which this node does not own the keys yet.
            Ok(_) => Err(PullOutcome::Later),
            Err(error) => Err(self.retry_later(donor, &error)),
        }
    }

    /// Copies as many leading entries of `keys` from `donor` as fit into one response.
    async fn pull(&self, donor: &str, keys: &[Key]) -> PullOutcome {
        let keys = &keys[..keys.len().min(KEYS_PER_CALL)];
        let now = self.cache.leases.clock().now();
        // The generations are read before the view: see `load_conditions`.
        let purge_state = |key: &Key| {
            let hash = self.cache.hasher.hash_one(key);
            (hash, self.cache.purge_state(hash, now))
        };
        let purge_states: Vec<(u64, PurgeState)> = keys.iter().map(purge_state).collect();
        let Some((view, serves)) = self.view_and_serves() else { return PullOutcome::NoMember };
        // Right after its start a process has open windows for all keys (K4).
        if !serves || purge_states.iter().all(|(_, purge_state)| is_in_window(purge_state)) {
            return PullOutcome::Later;
        }
        let useful = self.find_useful(&view, keys, &purge_states, now);
        let Some(member) = view.member(donor) else { return PullOutcome::NoMember };
        if useful.is_empty() {
            return PullOutcome::Done { keys: keys.len(), bytes: 0, taken: 0 };
        }
        let pull = PullRequest {
            keys: useful.iter().map(|at| keys[*at].clone()).collect(),
            purge_states: useful.iter().map(|at| purge_states[*at]).collect(),
        };
        let deadline = after(Instant::now(), PULL_TIMEOUT);
        let request = PeekManyRequest { keys: pull.keys.clone() };
        let call = self.cache.call_to_peer(view.version(), deadline, request);
        let peeked = timeout_at(deadline, self.cache.peers.ask(member, call)).await;
        match peeked.unwrap_or(Err(PeerError::DeadlineExceeded)) {
            Ok(Reply { answer: entries, .. }) if entries.is_empty() => PullOutcome::Later,
            Ok(Reply { answer: entries, .. }) => {
                let keys = useful.get(entries.len()).copied().unwrap_or(keys.len());
                let (bytes, taken) = self.keep_all(&pull, entries);
                PullOutcome::Done { keys, bytes, taken }
            }
            Err(error) => self.retry_later(donor, &error),
        }
    }

    /// The current view, and whether this node may serve copies under it.
    fn view_and_serves(&self) -> Option<(Arc<View>, bool)> {
        let state = self.cache.state.load();
        let serves = state.serves(self.cache.leases.clock().now());
        state.view.clone().map(|view| (view, serves))
    }

    /// The indexes of the keys that this node owns and has no entry of, and whose windows are closed (K2).
    fn find_useful(
        &self,
        view: &View,
        keys: &[Key],
        purge_states: &[(u64, PurgeState)],
        now: Instant,
    ) -> Vec<usize> {
        let state = self.cache.state.load();
        let is_useful = |at: &usize| {
            let key = &keys[*at];
            let (hash, purge_state) = &purge_states[*at];
            let is_known = || {
                self.cache.recent_loads.is_noted(*hash, now)
                    || state.caches.main.peek(key.as_bytes(), now).is_some()
            };
            let fits = key.as_bytes().len() <= state.settings.max_key_bytes;
            fits && !is_in_window(purge_state) && is_mine(view, key) && !is_known()
        };
        (0..keys.len()).filter(is_useful).collect()
    }

    /// Caches the entries of an answer. Returns the bytes of their values, and how many entries were kept.
    fn keep_all(&self, pull: &PullRequest, entries: Vec<Option<Item>>) -> (u64, u64) {
        let mut bytes = 0;
        let mut taken = 0;
        for ((key, (hash, purge_state)), entry) in pull.keys.iter().zip(&pull.purge_states).zip(entries) {
            let Some(entry) = entry else { continue };
            bytes += entry.value_bytes() as u64;
            let is_useful =
                self.cache.fits(entry.value_bytes()) && !entry.is_expired(self.cache.leases.clock().now());
            let has_space = !self.cache.state.load().caches.main.is_nearly_full();
            // A load or Set in the meantime is newer, even if its entry was not cached.
            let absent = || {
                let now = self.cache.leases.clock().now();
                let present = self.cache.state.load().caches.main.peek(key.as_bytes(), now);
                present.is_none() && !self.cache.recent_loads.is_noted(*hash, now)
            };
            if is_useful
                && has_space
                && self.cache.keep_if(CacheKind::Main, key, *hash, &entry, Asked::Peer(*purge_state), absent)
            {
                taken += 1;
            }
        }
        self.cache.count_many(Count::TakenOver, taken);
        (bytes, taken)
    }

    fn retry_later(&self, donor: &str, error: &PeerError) -> PullOutcome {
        tracing::debug!(group = %self.cache.name, donor, %error, "handoff call failed, will retry");
        PullOutcome::Later
    }

    /// Cancels the handoff.
    pub(crate) fn stop(&self) {
        *self.task.lock() = None;
    }

    pub(crate) fn is_running(&self) -> bool {
        self.task.lock().as_ref().is_some_and(|task| !task.is_finished())
    }
}

/// Pulls from one previous owner at a time, because all their key lists together would be too large.
async fn pull_from_all(handoff: &Weak<Handoff>, donors: &[String]) {
    let began = Instant::now();
    let taken = AtomicU64::new(0);
    let all = async {
        for donor in donors {
            if pull_from(handoff, donor, &taken).await == HandoffStep::Stop {
                break;
            }
        }
    };
    // Entries are useless once the previous ring is forgotten.
    let in_time = timeout(PREVIOUS_RING_LIFETIME, all).await.is_ok();
    let taken = taken.into_inner();
    let seconds = began.elapsed().as_secs_f64();
    if let Some(handoff) = handoff.upgrade().filter(|_| taken > 0) {
        tracing::info!(group = %handoff.cache.name, entries = taken, seconds, in_time, "handoff finished");
    }
}

async fn pull_from(handoff: &Weak<Handoff>, donor: &str, taken: &AtomicU64) -> HandoffStep {
    let started = Instant::now();
    let keys = loop {
        let Some(handoff) = handoff.upgrade() else { return HandoffStep::Stop };
        match handoff.list_keys(donor).await {
            Ok(keys) => break keys,
            Err(PullOutcome::Later) if started.elapsed() < RETRY_TIMEOUT => {}
            Err(_) => return HandoffStep::NextDonor,
        }
        drop(handoff);
        sleep(PAUSE).await;
    };
    let pulls = (0..keys.len()).step_by(KEYS_PER_CALL).map(|at| {
        let end = keys.len().min(at + KEYS_PER_CALL);
        pull_batch(handoff, donor, &keys[at..end], taken)
    });
    let mut pulls = std::pin::pin!(stream::iter(pulls).buffered(CONCURRENT_CALLS));
    while let Some(next) = pulls.next().await {
        if next != HandoffStep::NextKeys {
            return next;
        }
    }
    HandoffStep::NextDonor
}

/// Pulls the entries of these keys, in as many calls as their values need.
async fn pull_batch(
    handoff: &Weak<Handoff>,
    donor: &str,
    mut keys: &[Key],
    taken: &AtomicU64,
) -> HandoffStep {
    let mut last_success = Instant::now();
    while !keys.is_empty() {
        let Some(handoff) = handoff.upgrade() else { return HandoffStep::Stop };
        if handoff.cache.state.load().caches.main.is_nearly_full() {
            return HandoffStep::Stop;
        }
        let outcome = handoff.pull(donor, keys).await;
        drop(handoff);
        match outcome {
            PullOutcome::Done { keys: done, bytes, taken: kept } => {
                keys = &keys[done..];
                taken.fetch_add(kept, Ordering::Relaxed);
                last_success = Instant::now();
                sleep(Duration::from_micros(bytes * CONCURRENT_CALLS as u64 * 1_000_000 / BYTES_PER_SECOND))
                    .await;
            }
            PullOutcome::Later if last_success.elapsed() < RETRY_TIMEOUT => sleep(PAUSE).await,
            PullOutcome::Later | PullOutcome::NoMember => return HandoffStep::NextDonor,
        }
    }
    HandoffStep::NextKeys
}

/// True within the key's window, when it must not be handed off (K2).
fn is_in_window(purge_state: &PurgeState) -> bool {
    !rules::may_peek(purge_state.in_window)
}
