//! Client-side caching (CLIENT TRACKING): notifies clients when a key they may have read is removed, Set or expires.
//!
//! One table holds the tracked keys of all clients. When it is full, the oldest keys are invalidated and evicted.

mod invalidation;
mod keys;
mod own_writes;
mod selection;
mod subscriber;

use std::collections::{HashMap, VecDeque};
use std::mem;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::purges::Purge;
use groupcache_group::direct::Tracked;
use groupcache_group::groups::Groups;
use groupcache_group::roles::Listening;
use groupcache_memory::working_memory::WorkingMemory;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep, sleep_until};

use crate::access::Caller;
use crate::calls::Calls;
use crate::redis::database::Database;
use crate::redis::reply::Reply;
use crate::redis::tracking::invalidation::Invalidation;
use crate::redis::tracking::keys::{Readers, TrackedKeys, UntrackedKey};
use crate::redis::tracking::own_writes::OwnWrite;
use crate::redis::tracking::selection::{Mode, Selection};
use crate::redis::tracking::subscriber::{Interest, Subscriber, names_of};

pub(super) use keys::TrackedName;
pub(super) use selection::Caching;

/// Maximum number of purges queued for repetition. Further ones are merged into one for all keys of their group.
const MAX_PURGES: usize = 1024;

/// The interval between checks for changes of the clients' rights and groups.
const SCOPE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Sends invalidation messages to tracking clients.
#[derive(Debug)]
pub(super) struct Tracker {
    calls: Calls,
    database: Database,
    budget: WorkingMemory,
    state: Mutex<TrackerState>,
    /// Notified when a key expires before all others, or a write of a NOLOOP client has ended.
    wake: Notify,
}

#[derive(Debug)]
struct TrackerState {
    keys: TrackedKeys,
    clients: HashMap<u64, Subscriber>,
    next_id: u64,
    /// The writes of NOLOOP clients whose purges have not arrived.
    own_writes: Vec<Arc<OwnWrite>>,
}

impl Tracker {
    /// Tracks keys in at most `max_bytes` of the budget.
    pub(super) fn new(calls: Calls, database: Database, max_bytes: usize, budget: WorkingMemory) -> Self {
        let state = TrackerState {
            keys: TrackedKeys::new(max_bytes, &budget),
            clients: HashMap::new(),
            next_id: 0,
            own_writes: Vec::new(),
        };
        Tracker { calls, database, budget, state: Mutex::new(state), wake: Notify::new() }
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
                        let missed = mem::take(&mut has_missed).then(|| self.purges_of_all_groups(purge.window));
                        let mut state = self.state.lock();
                        for purge in missed.into_iter().flatten().chain([purge]) {
                            let own_writes = own_writes::take_matching(&mut state.own_writes, &purge);
                            self.handle_purge(&mut state, &purge, &own_writes, false);
                            repeat_later(&mut repeats, purge, own_writes);
                        }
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
                        state.notify_readers(&expired);
                    }
                }
                () = self.wake.notified() => {}
            }
        }
    }

    /// Tells clients to drop their keys when their rights or their groups change. Runs until dropped.
    pub(super) async fn follow_configuration(&self) {
        loop {
            sleep(SCOPE_CHECK_INTERVAL).await;
            self.state.lock().clients.values_mut().for_each(Subscriber::check_scope);
        }
    }

    fn purges_of_all_groups(&self, window: Duration) -> Vec<Arc<Purge>> {
        let names = self.calls.groups().all().into_iter().map(|group| names_of(&group));
        names.map(|names| Arc::new(Purge { names, what: PurgeTarget::Group, window })).collect()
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
        let prefixes = purge.names.iter().map(|name| Bytes::from(format!("{name}:")));
        let prefixes: Vec<_> = prefixes.chain(needs_no_prefix.then(Bytes::new)).collect();
        let group = &purge.names[0];
        let PurgeTarget::Keys(keys) = &purge.what else { return state.notify_group_change(group, &prefixes) };
        for key in keys.iter() {
            let key = key.as_bytes();
            let writers: Vec<_> =
                own_writes.iter().filter(|write| write.key == key).map(|write| write.client).collect();
            for prefix in &prefixes {
                let name = TrackedName { group: Arc::clone(group), name: [&**prefix, key].concat().into() };
                state.notify_change(&name, &writers, is_repeat);
            }
        }
    }
}

/// A purge that is repeated when its window is over.
struct Repeat {
    at: Instant,
    purge: Arc<Purge>,
    own_writes: Vec<Arc<OwnWrite>>,
}

fn repeat_later(repeats: &mut VecDeque<Repeat>, mut purge: Arc<Purge>, own_writes: Vec<Arc<OwnWrite>>) {
    if purge.window.is_zero() {
        return;
    }
    // In their order, even if a window has become shorter.
    let last = repeats.back().map(|repeat| repeat.at);
    let at = last.into_iter().chain([Instant::now() + purge.window]).max();
    if repeats.len() >= MAX_PURGES {
        if let Some(merged) = (MAX_PURGES..repeats.len()).find(|at| repeats[*at].purge.names == purge.names) {
            repeats.remove(merged);
        }
        purge = Arc::new(Purge { what: PurgeTarget::Group, ..Purge::clone(&purge) });
    }
    repeats.extend(at.map(|at| Repeat { at, purge, own_writes }));
}

impl TrackerState {
    /// Notifies the clients that may have read a key, or subscribe to its prefix, except for its `writers`. A repeated
    /// purge notifies those of them that have read the key again, because it ends their tracking.
    fn notify_change(&mut self, name: &TrackedName, writers: &[u64], is_repeat: bool) {
        let readers = self.keys.remove(name);
        for (id, client) in &mut self.clients {
            if writers.contains(id) && !(is_repeat && readers.contains(client.reader)) {
                continue;
            }
            if client.is_interested(name, readers) {
                client.invalidate_key(name);
            }
        }
    }

    /// Notifies the clients that may have any key of a group. The names of its keys start with one of `prefixes`.
    fn notify_group_change(&mut self, group: &str, prefixes: &[Bytes]) {
        self.clients.values_mut().for_each(|client| client.invalidate_group(group, prefixes));
        let mut need_names: Vec<_> =
            self.clients.values_mut().filter(|client| client.has_read_group(group)).collect();
        for UntrackedKey { name, readers } in self.keys.drain_group(group) {
            let affected = need_names.iter_mut().filter(|client| client.has_read(&name, readers));
            affected.for_each(|client| client.invalidate_key(&name));
        }
    }

    /// Notifies the clients that may have read a key that is no longer tracked.
    fn notify_readers(&mut self, UntrackedKey { name, readers }: &UntrackedKey) {
        let affected = self.clients.values_mut().filter(|client| client.has_read(name, *readers));
        affected.for_each(|client| client.invalidate_key(name));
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

/// The ways in which a session can send a message at the moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    /// Before the replies to running reads.
    pub(super) ahead: bool,
    /// After the replies to all commands so far.
    pub(super) in_order: bool,
}

/// A message for the client, and how it must be sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Push {
    Ahead(Reply),
    InOrder(Reply),
}

/// The tracking of one client, which ends when this is dropped.
#[derive(Debug)]
pub(super) struct Tracking {
    tracker: Arc<Tracker>,
    id: u64,
    reader: Readers,
    follows_prefixes: bool,
    is_noloop: bool,
    pub(super) selection: Selection,
    wake: Arc<Notify>,
    listening: Option<Listening>,
    /// Set once the client may have keys of a read-through group, whose direct writes would skip this node.
    tracked: OnceLock<Tracked>,
    /// What has to follow the replies to earlier reads.
    after_replies: Invalidation,
}

impl Tracking {
    /// Starts to track keys. `options`: those of CLIENT TRACKING ON.
    pub(super) fn begin(
        tracker: &Arc<Tracker>,
        caller: Option<Caller>,
        options: &[Bytes],
    ) -> Result<Self, String> {
        let Options { interest, mode, is_noloop } = parse_options(options)?;
        let follows_prefixes = matches!(interest, Interest::Prefixes(_));
        let mut state = tracker.state.lock();
        // The bit that the fewest other clients have.
        let sharing = |bit: &u32| state.clients.values().filter(|other| other.reader.0 == 1 << bit).count();
        let reader = Readers(1 << (0..u64::BITS).min_by_key(sharing).unwrap_or_default());
        let id = state.next_id;
        state.next_id += 1;
        let client = Subscriber::new(
            tracker.calls.clone(),
            tracker.database.clone(),
            caller,
            interest,
            reader,
            &tracker.budget,
        );
        let wake = Arc::clone(&client.wake);
        state.clients.insert(id, client);
        drop(state);
        Ok(Tracking {
            tracker: Arc::clone(tracker),
            id,
            reader,
            follows_prefixes,
            is_noloop,
            selection: Selection::new(mode),
            wake,
            listening: None,
            tracked: OnceLock::new(),
            after_replies: Invalidation::default(),
        })
    }

    /// Applies the options of another CLIENT TRACKING ON. The client keeps its copies, so their keys stay tracked.
    pub(super) fn change(&mut self, options: &[Bytes]) -> Result<(), String> {
        let Options { interest, mode, is_noloop } = parse_options(options)?;
        self.follows_prefixes = matches!(interest, Interest::Prefixes(_));
        self.is_noloop = is_noloop;
        self.selection = Selection::new(mode);
        if let Some(client) = self.tracker.state.lock().clients.get_mut(&self.id) {
            client.set_interest(interest);
        }
        Ok(())
    }

    /// Subscribes to the writes that would otherwise reach only the nodes that hold their keys. That makes
    /// writes more expensive, so with OPTIN it waits for the first CLIENT CACHING YES.
    pub(super) async fn listen(&mut self, groups: &Groups) {
        if self.follows_prefixes {
            self.tracked.get_or_init(|| groups.track());
        }
        if self.listening.is_none() && self.selection.is_cached() {
            self.listening = Some(groups.roles().listen().await);
        }
    }

    /// Continues with the rights of another token.
    pub(super) fn set_caller(&self, caller: Caller) {
        if let Some(client) = self.tracker.state.lock().clients.get_mut(&self.id) {
            client.set_caller(caller);
        }
    }

    /// The client's id, if it wants no invalidations for its own writes.
    pub(super) fn noloop_id(&self) -> Option<u64> {
        self.is_noloop.then_some(self.id)
    }

    /// Notes the keys that the client is about to read and may cache. Must be called before they are looked up, so
    /// that no Remove in between is missed.
    pub(super) fn note_reads(&self, keys: &[TrackedName]) {
        let groups = self.tracker.calls.groups();
        if self.tracked.get().is_none()
            && keys.iter().filter_map(|key| groups.get(&*key.group)).any(|group| !group.is_key_value())
        {
            self.tracked.get_or_init(|| groups.track());
        }
        // A client in broadcast mode is notified whether or not it has read the key.
        if self.follows_prefixes && !self.is_noloop {
            return;
        }
        let mut state = self.tracker.state.lock();
        for key in keys {
            if self.is_noloop {
                // The purge of an earlier write will end the tracking of this read, which the client must learn.
                state.own_writes.retain(|write| {
                    !(write.client == self.id && write.is_confirmed() && key.name.ends_with(&write.key))
                });
            }
            if !self.follows_prefixes {
                self.note(&mut state, key);
            }
        }
    }

    /// Schedules an invalidation of the key at `until`. A value read in the meantime may expire later, which at worst
    /// costs the client another read.
    pub(super) fn note_expiry(&self, key: &TrackedName, until: Instant) {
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

    fn note(&self, state: &mut TrackerState, key: &TrackedName) {
        if let Some(client) = state.clients.get_mut(&self.id) {
            client.note_read(&key.group);
        }
        if let Some(replaced) = state.keys.note(key, self.reader) {
            state.notify_readers(&replaced);
        }
        while let Some(oldest) = state.keys.pop_excess() {
            state.notify_readers(&oldest);
        }
    }

    /// Waits for the next message to the client.
    pub(super) async fn next(&mut self, delivery: Delivery) -> Push {
        loop {
            if let Some(push) = self.take_push(delivery) {
                return push;
            }
            self.wake.notified().await;
        }
    }

    /// An invalidation goes ahead of running reads, so that it does not wait for their loads. It always follows their
    /// replies too, because they may carry the old value.
    fn take_push(&mut self, delivery: Delivery) -> Option<Push> {
        if delivery.in_order
            && let Some(message) = mem::take(&mut self.after_replies).message()
        {
            return Some(Push::InOrder(message));
        }
        if !delivery.ahead && !delivery.in_order {
            return None;
        }
        let pending = self.tracker.state.lock().clients.get_mut(&self.id)?.take_pending();
        let message = pending.message()?;
        if !delivery.ahead {
            return Some(Push::InOrder(message));
        }
        self.after_replies.merge(pending);
        Some(Push::Ahead(message))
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

/// The options of CLIENT TRACKING ON.
struct Options {
    interest: Interest,
    mode: Mode,
    is_noloop: bool,
}

fn parse_options(mut options: &[Bytes]) -> Result<Options, String> {
    let mut all = false;
    let mut is_noloop = false;
    let mut opts_in = false;
    let mut opts_out = false;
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
            (b"OPTIN", rest) => {
                opts_in = true;
                rest
            }
            (b"OPTOUT", rest) => {
                opts_out = true;
                rest
            }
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
    if prefixes.is_empty() {
        prefixes.push(Bytes::new());
    }
    let mode = match (all, opts_in, opts_out) {
        (false, true, false) => Mode::OptIn,
        (false, false, true) => Mode::OptOut,
        // Also for options that contradict each other: one invalidation too many is harmless.
        _ => Mode::All,
    };
    let interest = if all { Interest::Prefixes(prefixes) } else { Interest::Reads };
    Ok(Options { interest, mode, is_noloop })
}

#[cfg(test)]
mod tests;
