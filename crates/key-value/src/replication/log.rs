//! The writes that a primary has ordered and not committed yet (O1, O2).
//!
//! A write commits when all its recipients and the borrowers of its key have acknowledged it, and the earlier writes of
//! its key have committed. So a slow node delays only the keys that it holds.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;
use groupcache_cluster::simulation::{Rule, is_off, random_state};
use groupcache_cluster::stats::Count;
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::Size;
use groupcache_store::value::Key;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::layout::placement::{Nodes, Placement};
use crate::replication::hot_copies::HotCopyDirectory;
use crate::replication::prefix;
use crate::replication::stream::{Draft, Queued, Stream, Ttl};
use crate::replication::window::Window;
use crate::table::Table;
use crate::wire::command::CallId;
use crate::wire::memory::MemoryMessage;
use crate::wire::message::Prefix;

/// The directory of hot copies may take this fraction of the group's memory.
const DIRECTORY_SHARE: u64 = 32;

/// O5: a backup starts a TTL when it gets the write. It gets the write again if the commit is later than usual by this
/// fraction of the TTL, and by at least this time.
const LATE_TTL_SHARE: u32 = 16;
const MIN_LATENESS: Duration = Duration::from_millis(50);

/// How often that may happen to one write, so that it commits even if a backup stays slow.
const MAX_TTL_RESTARTS: u8 = 2;

#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// Only waits for the earlier writes, on which its result depends.
    Keep,
    /// Only invalidates the hot copies.
    Recall,
    /// Stores a value, or removes the key.
    Write(Option<Draft>),
}

/// Whether a change has committed.
#[derive(Debug)]
pub(crate) enum Commit {
    Done,
    /// Resolves when it has, and fails if the change is abandoned.
    Pending(oneshot::Receiver<()>),
}

/// Whether a migration must send an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transfer {
    Unneeded,
    Due,
    StreamsBusy,
}

struct PendingWrite {
    number: u64,
    change: Change,
    call: Option<CallId>,
    /// The number of the records that it waits for: its own, or that of a restart of its TTL.
    awaited: u64,
    missing_acks: usize,
    /// When it was last queued for its recipients.
    sent: Instant,
    ttl_restarts: u8,
    /// What its commit adds to this node's entries.
    growth: Size,
    done: oneshot::Sender<()>,
}

impl PendingWrite {
    /// True if a notable part of its TTL may have passed at a backup.
    fn is_late(&self, round_trip: Duration, now: Instant) -> bool {
        let Change::Write(Some(Draft { ttl: Ttl::Own(ttl), .. })) = self.change else { return false };
        let tolerance = round_trip * 2 + MIN_LATENESS.max(ttl / LATE_TTL_SHARE);
        now.saturating_duration_since(self.sent) > tolerance
    }
}

pub(crate) struct Log {
    table: Arc<Table>,
    placement: Arc<Placement>,
    pending: HashMap<Key, VecDeque<PendingWrite>, RandomState>,
    /// One for each participant.
    streams: Vec<Stream>,
    hot_copies: HotCopyDirectory,
    next_number: u64,
    /// The last delete of an entry with a TTL in a Replicated group, until the backups know that it is delivered.
    unconfirmed_delete: Option<u64>,
    /// The sum for all pending writes.
    growth: Size,
}

impl Log {
    pub(crate) fn new(table: Arc<Table>, placement: Arc<Placement>) -> Self {
        let others = placement.layout.participants.len().saturating_sub(1);
        let window = Window::new(table.contents().settings.max_bytes, others);
        Log {
            table,
            pending: HashMap::with_hasher(random_state()),
            streams: placement.layout.participants.iter().map(|_| Stream::new(window.clone())).collect(),
            placement,
            hot_copies: HotCopyDirectory::default(),
            next_number: 1,
            unconfirmed_delete: None,
            growth: Size::ZERO,
        }
    }

    pub(crate) fn placement(&self) -> &Arc<Placement> {
        &self.placement
    }

    pub(crate) fn stream(&self, node: usize) -> &Stream {
        &self.streams[node]
    }

    pub(crate) fn stream_mut(&mut self, node: usize) -> &mut Stream {
        &mut self.streams[node]
    }

    /// The key's value after all pending writes.
    pub(crate) fn latest(&self, key: &Key, now: Instant) -> Option<Draft> {
        match self.last_write(key) {
            Some(Change::Write(draft)) => draft.as_ref().filter(|draft| !draft.is_expired(now)).cloned(),
            _ => self.table.get(key.as_bytes(), now).map(|item| Draft { item, ttl: Ttl::Running }),
        }
    }

    /// O11: true if that value has expired, and its delete is not ordered yet.
    pub(crate) fn awaits_delete(&self, key: &Key, now: Instant) -> bool {
        let has_expired = match self.last_write(key) {
            Some(Change::Write(draft)) => draft.as_ref().is_some_and(|draft| draft.is_expired(now)),
            _ => self.table.expiry(key.as_bytes()).is_some_and(|expiry| expiry <= now),
        };
        has_expired && self.placement.orders_expiry()
    }

    /// Orders that delete.
    pub(crate) fn expire(&mut self, key: &Key, now: Instant) -> Commit {
        self.table.count_expiration();
        self.append(key, Change::Write(None), None, now)
    }

    /// What the key's entry takes after all pending writes.
    pub(crate) fn latest_size(&self, key: &Key, now: Instant) -> Option<Size> {
        match self.last_write(key) {
            Some(Change::Write(draft)) => draft.as_ref().map(|draft| draft.size(key)),
            _ => self.table.contents().caches.manual().size_of(key.as_bytes(), now),
        }
    }

    /// What the pending writes will add to this node's entries.
    pub(crate) fn growth(&self) -> Size {
        self.growth
    }

    /// Records what the write that was just appended adds, if it is pending.
    pub(crate) fn note_growth(&mut self, key: &Key, growth: Size) {
        if growth != Size::ZERO
            && let Some(write) = self.pending.get_mut(key).and_then(VecDeque::back_mut)
        {
            write.growth = growth;
            self.growth += growth;
        }
    }

    pub(crate) fn tell(&mut self, node: usize, message: MemoryMessage) {
        self.streams[node].push(Queued::Memory(message));
    }

    /// The memory of the directory of hot copies.
    pub(crate) fn directory_bytes(&self) -> usize {
        self.hot_copies.bytes() as usize
    }

    pub(crate) fn is_lent(&self, hash: u64, key: &Key) -> bool {
        self.hot_copies.is_lent(hash, key)
    }

    /// The key's last pending [`Change::Write`].
    fn last_write(&self, key: &Key) -> Option<&Change> {
        let mut changes = self.pending.get(key)?.iter().map(|write| &write.change);
        changes.rfind(|change| matches!(change, Change::Write(_)))
    }

    pub(crate) fn is_pending(&self, key: &[u8]) -> bool {
        self.pending.contains_key(key)
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.pending.is_empty()
    }

    /// True if a write of the key would only fill a queue.
    pub(crate) fn is_blocked(&self, hash: u64) -> bool {
        if !self.streams.iter().any(Stream::is_blocked) {
            return false;
        }
        self.awaited_nodes(hash).iter().any(|node| self.streams[*node].is_blocked())
    }

    /// The nodes that would have to acknowledge a write of the key.
    pub(crate) fn awaited_nodes(&self, hash: u64) -> Nodes {
        let mut nodes = self.placement.recipients(hash);
        nodes.extend_from_slice(self.hot_copies.borrowers(hash));
        nodes
    }

    /// Orders a change after all earlier ones of its key.
    pub(crate) fn append(&mut self, key: &Key, change: Change, call: Option<CallId>, now: Instant) -> Commit {
        let number = self.next_number;
        self.next_number += 1;
        let missing_acks = self.send(key, &change, call, number, now);
        if missing_acks == 0 && !self.is_pending(key.as_bytes()) {
            self.commit(key, change, call, now);
            return Commit::Done;
        }
        if is_off(Rule::ShowCommitted)
            && let Change::Write(draft) = &change
        {
            self.table.write(key, draft.clone().map(|draft| draft.into_item(now)), now);
        }
        let (done, commit) = oneshot::channel();
        let write = PendingWrite {
            number,
            change,
            call,
            awaited: number,
            missing_acks,
            sent: now,
            ttl_restarts: 0,
            growth: Size::ZERO,
            done,
        };
        self.pending.entry(key.clone()).or_insert_with(|| VecDeque::with_capacity(1)).push_back(write);
        Commit::Pending(commit)
    }

    /// Queues the records of a change, and returns how many must be acknowledged.
    fn send(&mut self, key: &Key, change: &Change, call: Option<CallId>, number: u64, now: Instant) -> usize {
        if matches!(change, Change::Keep) || self.streams.len() == 1 {
            return 0;
        }
        let hash = xxh64(key.as_bytes());
        let mut recipients = Nodes::new();
        if let Change::Write(draft) = change {
            recipients = self.placement.recipients(hash);
            let is_shared = recipients.len() > 1;
            if draft.is_none()
                && is_shared
                && self.placement.copies().is_none()
                && self.table.expiry(key.as_bytes()).is_some()
            {
                self.unconfirmed_delete = Some(number);
            }
            let sent = draft.as_ref().filter(|_| !recipients.is_empty());
            let prefix = sent.and_then(|draft| self.known_prefix(key, draft, now));
            for node in &recipients {
                // The migration may not have copied the entry yet.
                let prefix = prefix.filter(|_| !self.placement.newcomers(hash).contains(node));
                let write =
                    Queued::Write { key: key.clone(), draft: draft.clone(), call, number, is_shared, prefix };
                self.streams[*node].push(write);
            }
        }
        let mut borrowers = self.hot_copies.take(hash, key);
        // A recipient drops its hot copy when it applies the write.
        borrowers.retain(|node| !recipients.contains(node) && !is_off(Rule::RecallCopies));
        for node in &borrowers {
            self.streams[*node].push(Queued::Invalidate(key.clone(), number));
        }
        if is_off(Rule::AwaitBackups) { 0 } else { recipients.len() + borrowers.len() }
    }

    /// O9: the part of a new value that the backups should have.
    fn known_prefix(&self, key: &Key, draft: &Draft, now: Instant) -> Option<Prefix> {
        let new = draft.item.value()?;
        if new.len() < prefix::MIN_BYTES {
            return None;
        }
        prefix::find(self.latest(key, now)?.item.value()?, new)
    }

    /// Records that a node has received the first `count` records of its stream.
    pub(crate) fn acknowledge(&mut self, node: usize, count: usize, now: Instant) {
        for _ in 0..count {
            let Some(record) = self.streams[node].pop() else { return };
            let Some((key, number)) = record.write() else { continue };
            let Some(writes) = self.pending.get_mut(key) else { continue };
            let first = writes.partition_point(|write| write.awaited < number);
            for write in writes.range_mut(first..).take_while(|write| write.awaited == number) {
                write.missing_acks -= 1;
            }
            let round_trip = self.streams[node].round_trip();
            let mut ready = writes.iter().take_while(|write| write.missing_acks == 0);
            if ready.any(|write| write.is_late(round_trip, now)) && writes[0].ttl_restarts < MAX_TTL_RESTARTS
            {
                self.restart_ttl(key, now);
            }
            self.commit_ready(key, now);
        }
    }

    /// O5: sends the key's last write again, which is the one that its backups hold, and lets all its pending writes
    /// wait for that. Streams are ordered, so that acknowledgement covers the ones that they still lack.
    fn restart_ttl(&mut self, key: &Key, now: Instant) {
        let Some(last) = self.last_write(key).cloned() else { return };
        let number = self.next_number;
        self.next_number += 1;
        let missing_acks = self.send(key, &last, None, number, now);
        for write in self.pending.get_mut(key).into_iter().flatten() {
            write.awaited = number;
            write.missing_acks = missing_acks;
            write.sent = now;
            write.ttl_restarts += 1;
        }
    }

    /// Records that a batch to a node has failed.
    pub(crate) fn note_failure(&mut self, node: usize) {
        self.streams[node].note_failure();
    }

    /// Commits the key's leading writes that all their recipients have acknowledged.
    fn commit_ready(&mut self, key: &Key, now: Instant) {
        while let Some(writes) = self.pending.get_mut(key)
            && let Some(write) = writes.pop_front_if(|write| write.missing_acks == 0)
        {
            if let Change::Write(Some(Draft { ttl: Ttl::Own(_), .. })) = &write.change {
                start_inherited_ttls(writes, now);
            }
            if writes.is_empty() {
                self.pending.remove(key);
            }
            self.growth -= write.growth;
            self.commit(key, write.change, write.call, now);
            // The caller may have given up.
            let _ = write.done.send(());
        }
    }

    /// O1: readers see a value only now. Before, a failover could have lost a value that they had seen.
    fn commit(&mut self, key: &Key, change: Change, call: Option<CallId>, now: Instant) {
        let Change::Write(draft) = change else { return };
        self.table.write(key, draft.map(|draft| draft.into_item(now)), now);
        self.table.counters.add(Count::PurgedKeys);
        for node in &self.placement.listeners {
            if Some(*node) == self.placement.me {
                self.table.announce(Some(key));
            } else {
                self.streams[*node].push(Queued::Notice(Some(key.clone()), call));
            }
        }
    }

    /// The number below which all writes have reached all their recipients.
    pub(crate) fn delivered(&self) -> u64 {
        self.streams.iter().filter_map(Stream::oldest_write).min().unwrap_or(self.next_number)
    }

    /// O11: the backups of a Replicated group ask this node about a deleted key until a batch tells them that the
    /// delete is delivered. An idle stream has no batch, so it gets one with an empty report of uses.
    pub(crate) fn confirm_deletes(&mut self) {
        if self.unconfirmed_delete.is_none_or(|number| number >= self.delivered()) {
            return;
        }
        self.unconfirmed_delete = None;
        for node in 0..self.streams.len() {
            if Some(node) != self.placement.me {
                self.tell(node, MemoryMessage::Used(Vec::new()));
            }
        }
    }

    /// Records that a node keeps a hot copy. Returns false if it must not.
    pub(crate) fn lend(&mut self, key: &Key, node: usize, now: Instant) -> bool {
        let hash = xxh64(key.as_bytes());
        // O3: the pending write has sent its invalidations already, and would commit without one for this copy.
        if self.is_pending(key.as_bytes()) {
            return false;
        }
        let max_bytes = self.table.contents().settings.max_bytes / DIRECTORY_SHARE;
        if let Some((hash, victim)) = self.hot_copies.victim(hash, max_bytes) {
            if self.is_blocked(hash) {
                return false;
            }
            self.append(&victim, Change::Recall, None, now);
        }
        self.hot_copies.lend(hash, key, node)
    }

    pub(crate) fn transfer_state(&self, key: &Key) -> Transfer {
        let hash = xxh64(key.as_bytes());
        // A pending write is on its way to the new replicas, and this older value must not follow it.
        if !self.placement.is_primary(hash) || self.last_write(key).is_some() {
            return Transfer::Unneeded;
        }
        match &self.placement.newcomers(hash)[..] {
            [] => Transfer::Unneeded,
            newcomers if newcomers.iter().any(|node| self.streams[*node].is_busy()) => Transfer::StreamsBusy,
            _ => Transfer::Due,
        }
    }

    /// Sends an entry whose transfer is due to the nodes that become its replicas.
    ///
    /// O11: that includes an expired one. A new primary without it would not delete it at the backups that stay.
    pub(crate) fn transfer(&mut self, key: &Key, now: Instant) {
        let Some(item) = self.table.stored(key.as_bytes()) else { return };
        if item.is_expired(now) && !self.placement.orders_expiry() {
            return;
        }
        let idle = self.table.contents().caches.manual().idle(key.as_bytes(), self.table.recency.tick());
        let idle = idle.filter(|_| !is_off(Rule::OrderEvictions));
        for node in self.placement.newcomers(xxh64(key.as_bytes())) {
            self.streams[node].push(Queued::Copy(key.clone(), item.clone(), idle));
        }
    }

    /// Continues under the next layout. Unless that empties the group, the pending writes of keys that keep their
    /// primary are replicated again, so that they outlast the failure of a backup. All hot copies end.
    pub(crate) fn advance(&mut self, next: Arc<Placement>, now: Instant) {
        let keeps_entries = self.placement.layout.generation == next.layout.generation;
        let next = Log {
            next_number: self.next_number,
            unconfirmed_delete: self.unconfirmed_delete,
            ..Log::new(self.table.clone(), next)
        };
        let before = std::mem::replace(self, next);
        for (participant, stream) in before.placement.layout.participants.iter().zip(before.streams) {
            let node = self.placement.layout.index_of(&participant.name);
            if let Some(node) = node.filter(|node| self.placement.listeners.contains(node)) {
                stream.into_notices().for_each(|notice| self.streams[node].push(notice));
            }
        }
        // O10: the pending writes count as made just before the Flush.
        if !keeps_entries {
            for write in before.pending.into_values().flatten() {
                let _ = write.done.send(());
            }
            return;
        }
        let stays = |key: &Key| self.placement.is_primary(xxh64(key.as_bytes()));
        let kept = before.pending.into_iter().filter(|(key, _)| stays(key));
        let mut writes: Vec<(Key, PendingWrite)> = kept
            .flat_map(|(key, writes)| writes.into_iter().map(move |write| (key.clone(), write)))
            .collect();
        // `delivered` relies on ascending numbers in each stream.
        writes.sort_unstable_by_key(|(_, write)| write.number);
        let keys: Vec<Key> = writes.iter().map(|(key, _)| key.clone()).collect();
        for (key, mut write) in writes {
            self.growth += write.growth;
            write.awaited = write.number;
            write.sent = now;
            write.missing_acks = self.send(&key, &write.change, write.call, write.number, now);
            self.pending.entry(key).or_default().push_back(write);
        }
        for key in &keys {
            self.commit_ready(key, now);
        }
    }
}

/// Starts the TTL of the writes that keep the expiry of the one that commits now.
fn start_inherited_ttls(writes: &mut VecDeque<PendingWrite>, now: Instant) {
    for write in writes {
        match &mut write.change {
            Change::Write(Some(draft)) if matches!(draft.ttl, Ttl::Inherited(_)) => {
                *draft = Draft { item: draft.clone().into_item(now), ttl: Ttl::Running };
            }
            Change::Write(_) => return,
            Change::Keep | Change::Recall => {}
        }
    }
}

#[cfg(test)]
mod tests;
