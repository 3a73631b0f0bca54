//! Client-side caching (CLIENT TRACKING): notifies clients when a key they may have read is removed, Set or expires.
//!
//! One table holds the tracked keys of all clients. When it is full, the oldest keys are invalidated and evicted.

mod keys;
mod own_writes;

use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use groupcache_group::groups::Groups;
use groupcache_group::peer::PurgeTarget;
use groupcache_group::purges::Purge;
use groupcache_group::roles::Listening;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep_until};

use crate::redis::database::Database;
use crate::redis::reply::Reply;
use crate::redis::tracking::keys::{Readers, TrackedKeys, UntrackedKey};
use crate::redis::tracking::own_writes::OwnWrite;

/// Maximum number of purges queued for repetition. Beyond that, the last one is widened to all keys.
const MAX_PURGES: usize = 1024;

/// Maximum size of the pending invalidations of one client. Beyond that, it is told to drop all keys.
const MAX_WAITING_BYTES: usize = 128 << 10;

/// Sends invalidation messages to tracking clients.
#[derive(Debug)]
pub(super) struct Tracker {
    database: Database,
    state: Mutex<TrackerState>,
    /// Notified when a key expires before all others, or a write of a NOLOOP client has ended.
    wake: Notify,
}

#[derive(Debug)]
struct TrackerState {
    keys: TrackedKeys,
    clients: HashMap<u64, Client>,
    next_id: u64,
    /// The writes of NOLOOP clients whose purges have not arrived.
    own_writes: Vec<Arc<OwnWrite>>,
}

/// A client with tracking enabled.
#[derive(Debug)]
struct Client {
    reader: Readers,
    /// Broadcast mode: the client is notified of all keys with one of these prefixes. `None`: only of keys it has read.
    prefixes: Option<Vec<Bytes>>,
    /// The keys to invalidate. `None`: all.
    to_invalidate: Option<Vec<Bytes>>,
    waiting_bytes: usize,
    wake: Arc<Notify>,
}

impl Tracker {
    /// Tracks keys in at most `max_bytes` of memory.
    pub(super) fn new(database: Database, max_bytes: usize) -> Self {
        let state = TrackerState {
            keys: TrackedKeys::new(max_bytes),
            clients: HashMap::new(),
            next_id: 0,
            own_writes: Vec::new(),
        };
        Tracker { database, state: Mutex::new(state), wake: Notify::new() }
    }

    /// Notifies clients of purges and expiries until dropped. `purges` must have been subscribed before the first
    /// client connected.
    pub(super) async fn run(&self, mut purges: Receiver<Arc<Purge>>) {
        // Purges whose windows are still open, with their end times. Clients are notified again then, because in the
        // meantime they may have read an old value from a node that the Remove had not reached yet.
        let mut repeats: VecDeque<Repeat> = VecDeque::new();
        let mut has_missed = false;
        // One timer, because its time seldom changes between two purges.
        let mut due = pin!(sleep_until(Instant::now()));
        loop {
            let next_expiry = {
                let mut state = self.state.lock();
                // The purge of a write is sent before the write ends, so it cannot come any more.
                state.own_writes.retain(|write| !write.is_confirmed() || !purges.is_empty());
                state.keys.next_expiry()
            };
            let next = repeats.front().map(|repeat| repeat.at).into_iter().chain(next_expiry).min();
            if let Some(at) = next.filter(|at| *at != due.deadline()) {
                due.as_mut().reset(at);
            }
            tokio::select! {
                purge = purges.recv() => match purge {
                    Ok(purge) => {
                        let purge = if std::mem::take(&mut has_missed) { for_all_keys(&purge) } else { purge };
                        let mut state = self.state.lock();
                        let own_writes = own_writes::take_matching(&mut state.own_writes, &purge);
                        self.handle_purge(&mut state, &purge, &own_writes, false);
                        repeat_later(&mut repeats, purge, own_writes);
                    }
                    // The next purge arrives immediately and stands in for the lost ones, whose windows have the same
                    // length.
                    Err(RecvError::Lagged(_)) => has_missed = true,
                    Err(RecvError::Closed) => std::future::pending().await,
                },
                () = &mut due, if next.is_some() => {
                    let now = Instant::now();
                    let mut state = self.state.lock();
                    while let Some(mut repeat) = repeats.pop_front_if(|repeat| repeat.at <= now) {
                        repeat.own_writes.retain(|write| write.is_confirmed());
                        self.handle_purge(&mut state, &repeat.purge, &repeat.own_writes, true);
                    }
                    while let Some(expired) = state.keys.pop_expired(now) {
                        state.notify_readers(expired);
                    }
                }
                () = self.wake.notified() => {}
            }
        }
    }

    fn handle_purge(
        &self,
        state: &mut TrackerState,
        purge: &Purge,
        own_writes: &[Arc<OwnWrite>],
        is_repeat: bool,
    ) {
        if state.clients.is_empty() {
            return;
        }
        let groups = self.database.groups_without_prefix();
        let needs_no_prefix = groups.iter().any(|group| purge.names.contains(&group.settings().name));
        let PurgeTarget::Keys(keys) = &purge.what else {
            state.keys.clear();
            return state.clients.values_mut().for_each(Client::invalidate_all);
        };
        for key in keys.iter() {
            let key = key.as_bytes();
            let with_group =
                purge.names.iter().map(|name| Bytes::from([name.as_bytes(), b":", key].concat()));
            let alone = needs_no_prefix.then(|| Bytes::copy_from_slice(key));
            let writers: Vec<_> =
                own_writes.iter().filter(|write| write.key == key).map(|write| write.client).collect();
            with_group.chain(alone).for_each(|name| state.notify_change(&name, &writers, is_repeat));
        }
    }
}

fn for_all_keys(purge: &Purge) -> Arc<Purge> {
    Arc::new(Purge { what: PurgeTarget::Group, ..purge.clone() })
}

/// A purge that is repeated when its window is over.
struct Repeat {
    at: Instant,
    purge: Arc<Purge>,
    own_writes: Vec<Arc<OwnWrite>>,
}

fn repeat_later(repeats: &mut VecDeque<Repeat>, purge: Arc<Purge>, own_writes: Vec<Arc<OwnWrite>>) {
    if purge.window.is_zero() {
        return;
    }
    // In their order, even if a window has become shorter.
    let last = repeats.back().map(|repeat| repeat.at);
    let at = last.into_iter().chain([Instant::now() + purge.window]).max();
    let is_full = repeats.len() >= MAX_PURGES && repeats.pop_back().is_some();
    let repeated = if is_full { for_all_keys(&purge) } else { purge };
    repeats.extend(at.map(|at| Repeat { at, purge: repeated, own_writes }));
}

impl TrackerState {
    /// Notifies the clients that may have read a key, or subscribe to its prefix, except for its `writers`. A repeated
    /// purge notifies those of them that have read the key again, because it ends their tracking.
    fn notify_change(&mut self, name: &Bytes, writers: &[u64], is_repeat: bool) {
        let readers = self.keys.remove(name);
        for (id, client) in &mut self.clients {
            if writers.contains(id) && !(is_repeat && readers.contains(client.reader)) {
                continue;
            }
            let is_affected = match &client.prefixes {
                None => readers.contains(client.reader),
                Some(prefixes) => {
                    prefixes.is_empty() || prefixes.iter().any(|prefix| name.starts_with(prefix))
                }
            };
            if is_affected {
                client.invalidate_key(name.clone());
            }
        }
    }

    /// Notifies the clients that may have read a key that is no longer tracked.
    fn notify_readers(&mut self, UntrackedKey { name, readers }: UntrackedKey) {
        let affected = self.clients.values_mut().filter(|client| readers.contains(client.reader));
        affected.for_each(|client| client.invalidate_key(name.clone()));
    }
}

impl Client {
    fn invalidate_key(&mut self, name: Bytes) {
        self.waiting_bytes += size_of::<Bytes>() + name.len();
        if self.waiting_bytes > MAX_WAITING_BYTES {
            return self.invalidate_all();
        }
        if let Some(names) = &mut self.to_invalidate {
            names.push(name);
        }
        self.wake.notify_one();
    }

    fn invalidate_all(&mut self) {
        self.to_invalidate = None;
        self.wake.notify_one();
    }
}

/// The writes of one command of a NOLOOP client. Unless they are confirmed, the client learns of what it has missed.
pub(super) struct OwnWrites<'a> {
    tracker: &'a Tracker,
    writes: Vec<Arc<OwnWrite>>,
}

impl<'a> OwnWrites<'a> {
    /// `client`: its id and the canonical name of the keys' group; `None` for a client without NOLOOP.
    pub(super) fn announce(tracker: &'a Tracker, client: Option<(u64, Arc<str>)>, keys: &[Bytes]) -> Self {
        let mut writes = Vec::new();
        if let Some((id, group)) = client {
            writes.extend(keys.iter().map(|key| OwnWrite::new(id, Arc::clone(&group), key)));
            tracker.state.lock().own_writes.extend(writes.iter().cloned());
        }
        OwnWrites { tracker, writes }
    }

    /// Notes that all keys were written.
    pub(super) fn confirm(mut self) {
        if !self.writes.is_empty() {
            self.writes.drain(..).for_each(|write| write.confirm());
            self.tracker.wake.notify_one();
        }
    }
}

impl Drop for OwnWrites<'_> {
    fn drop(&mut self) {
        let Some(first) = self.writes.first() else { return };
        let mut state = self.tracker.state.lock();
        let pending = state.own_writes.len();
        state.own_writes.retain(|pending| !self.writes.iter().any(|write| Arc::ptr_eq(write, pending)));
        // Another client's purge was mistaken for one of these writes.
        if pending - state.own_writes.len() < self.writes.len()
            && let Some(client) = state.clients.get_mut(&first.client)
        {
            client.invalidate_all();
        }
    }
}

/// The tracking of one client, which ends when this is dropped.
#[derive(Debug)]
pub(super) struct Tracking {
    tracker: Arc<Tracker>,
    id: u64,
    reader: Readers,
    follows_prefixes: bool,
    is_noloop: bool,
    wake: Arc<Notify>,
    listening: Option<Listening>,
}

impl Tracking {
    /// Starts to track keys. `options`: those of CLIENT TRACKING ON.
    pub(super) fn begin(tracker: &Arc<Tracker>, options: &[Bytes]) -> Result<Self, String> {
        let (prefixes, is_noloop) = parse_options(options)?;
        let wake = Arc::new(Notify::new());
        let follows_prefixes = prefixes.is_some();
        let mut state = tracker.state.lock();
        // The bit that the fewest other clients have.
        let sharing = |bit: &u32| state.clients.values().filter(|other| other.reader.0 == 1 << bit).count();
        let reader = Readers(1 << (0..u64::BITS).min_by_key(sharing).unwrap_or_default());
        let id = state.next_id;
        state.next_id += 1;
        let to_invalidate = Some(Vec::new());
        let waiting_bytes = 0;
        let client = Client { reader, prefixes, to_invalidate, waiting_bytes, wake: Arc::clone(&wake) };
        state.clients.insert(id, client);
        drop(state);
        Ok(Tracking {
            tracker: Arc::clone(tracker),
            id,
            reader,
            follows_prefixes,
            is_noloop,
            wake,
            listening: None,
        })
    }

    /// Subscribes to the writes of key-value groups, which otherwise reach only the nodes that hold their keys.
    pub(super) async fn listen(&mut self, groups: &Groups) {
        if self.listening.is_none() {
            self.listening = Some(groups.roles().listen().await);
        }
    }

    /// The client's id, if it wants no invalidations for its own writes.
    pub(super) fn noloop_id(&self) -> Option<u64> {
        self.is_noloop.then_some(self.id)
    }

    /// Notes the keys that the client is about to read. Must be called before they are looked up, so that no Remove in
    /// between is missed.
    pub(super) fn note_reads<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) {
        // A client in broadcast mode is notified whether or not it has read the key.
        if self.follows_prefixes && !self.is_noloop {
            return;
        }
        let mut state = self.tracker.state.lock();
        for key in keys {
            if self.is_noloop {
                // The purge of an earlier write will end the tracking of this read, which the client must learn.
                state.own_writes.retain(|write| {
                    !(write.client == self.id && write.is_confirmed() && key.ends_with(&write.key))
                });
            }
            if !self.follows_prefixes {
                self.note(&mut state, key);
            }
        }
    }

    /// Schedules an invalidation of the key at `until`. A value read in the meantime may expire later, which at worst
    /// costs the client another read.
    pub(super) fn note_expiry(&self, key: &Bytes, until: Instant) {
        let mut state = self.tracker.state.lock();
        if self.follows_prefixes {
            self.note(&mut state, key);
        }
        let before = state.keys.next_expiry();
        // A key that is no longer tracked has already been invalidated.
        state.keys.note_expiry(key, until);
        if state.keys.next_expiry() != before {
            self.tracker.wake.notify_one();
        }
    }

    fn note(&self, state: &mut TrackerState, key: &Bytes) {
        if let Some(replaced) = state.keys.note(key, self.reader) {
            state.notify_readers(replaced);
        }
        while let Some(oldest) = state.keys.pop_excess() {
            state.notify_readers(oldest);
        }
    }

    /// Waits for the next message to the client.
    pub(super) async fn next(&self) -> Reply {
        loop {
            if let Some(message) = self.message() {
                return message;
            }
            self.wake.notified().await;
        }
    }

    /// Takes the message with all pending invalidations. It must be sent after the replies to the client's reads,
    /// because it may refer to their values.
    pub(super) fn message(&self) -> Option<Reply> {
        let mut state = self.tracker.state.lock();
        let client = state.clients.get_mut(&self.id)?;
        client.waiting_bytes = 0;
        match client.to_invalidate.replace(Vec::new()) {
            None => Some(invalidate(Reply::Nil)),
            Some(names) if names.is_empty() => None,
            Some(names) => Some(invalidate(Reply::Array(names.into_iter().map(Reply::Bulk).collect()))),
        }
    }
}

impl Drop for Tracking {
    fn drop(&mut self) {
        let mut state = self.tracker.state.lock();
        state.clients.remove(&self.id);
        if state.clients.is_empty() {
            state.keys.clear();
        }
    }
}

fn invalidate(keys: Reply) -> Reply {
    Reply::Push(vec![Reply::text("invalidate"), keys])
}

/// Parses the options of CLIENT TRACKING ON: the prefixes with BCAST, otherwise `None`; and whether NOLOOP is set.
fn parse_options(mut options: &[Bytes]) -> Result<(Option<Vec<Bytes>>, bool), String> {
    let mut all = false;
    let mut is_noloop = false;
    let mut prefixes = Vec::new();
    while let Some((option, rest)) = options.split_first() {
        options = match (&*option.to_ascii_uppercase(), rest) {
            (b"BCAST", rest) => {
                all = true;
                rest
            }
            (b"NOLOOP", rest) => {
                is_noloop = true;
                rest
            }
            // Ignored: a client is also notified of keys that it does not cache.
            (b"OPTIN" | b"OPTOUT", rest) => rest,
            (b"PREFIX", [prefix, rest @ ..]) => {
                prefixes.push(Bytes::copy_from_slice(prefix));
                rest
            }
            (b"REDIRECT", _) => {
                return Err(
                    "ERR the option REDIRECT of CLIENT TRACKING is not served by this cache".to_owned()
                );
            }
            _ => return Err("ERR syntax error".to_owned()),
        };
    }
    if !all && !prefixes.is_empty() {
        return Err("ERR PREFIX option requires BCAST mode to be enabled".to_owned());
    }
    Ok((all.then_some(prefixes), is_noloop))
}

#[cfg(test)]
mod tests;
