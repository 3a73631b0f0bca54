//! The receiving end of the streams: what a node has got from each primary.

use std::collections::{BTreeMap, VecDeque};

use groupcache_cluster::operation::value_of;
use groupcache_cluster::stats::Count;
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::layout::{Epoch, Instance, Layout};
use crate::replication::prefix;
use crate::table::Table;
use crate::wire::command::{CallId, Value};
use crate::wire::memory::MemoryMessage;
use crate::wire::message::{Batch, Record};

/// How many epochs the inbox of a failed primary is kept, for callers that ask what became of their writes.
const KEPT_EPOCHS: u64 = 16;

/// The number of counters over which invalidations are spread.
const STRIPES: usize = 256;

pub(crate) struct Inboxes {
    senders: BTreeMap<Instance, Inbox>,
    /// The first layout since which this node has taken part in every one.
    since: Epoch,
    /// Counts invalidations, so that a hot copy that one has overtaken is not kept (O3).
    invalidations: Box<[u32; STRIPES]>,
}

#[derive(Default)]
struct Inbox {
    /// The position of the next record in the current layout.
    next: u64,
    /// The writes that other recipients may lack, with their numbers.
    in_doubt: VecDeque<(u64, Key)>,
    /// Those among them that have deleted an entry with a TTL in a Replicated group.
    deletes_in_doubt: BTreeMap<Key, u64>,
    /// The highest number of a call from each origin.
    calls: BTreeMap<Instance, u64>,
    /// The layout in which the sender last failed.
    failed_in: Option<Epoch>,
}

impl Inbox {
    /// Records that the writes with lower numbers have reached all their recipients.
    fn note_delivered(&mut self, delivered: u64) {
        while let Some((number, key)) = self.in_doubt.pop_front_if(|(number, _)| *number < delivered) {
            if self.deletes_in_doubt.get(&key) == Some(&number) {
                self.deletes_in_doubt.remove(&key);
            }
        }
    }
}

/// A committed write, for this node's tracking clients.
pub(crate) struct Notice {
    /// `None` if notices were lost, so that any key may have changed.
    pub(crate) key: Option<Key>,
    pub(crate) call: Option<CallId>,
}

/// What has become of a batch at its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Receipt {
    Applied,
    /// It was applied up to a record that refers to a value which this node does not have (O9).
    LacksPrefix,
}

impl Default for Inboxes {
    fn default() -> Self {
        Inboxes { senders: BTreeMap::new(), since: Epoch::default(), invalidations: Box::new([0; STRIPES]) }
    }
}

impl Inboxes {
    /// True if the batch has overtaken an earlier one, and must wait for it (O8).
    pub(crate) fn is_early(&self, batch: &Batch) -> bool {
        batch.first > self.senders.get(&batch.sender).map_or(0, |inbox| inbox.next)
    }

    /// Applies the records that have not been applied yet, and passes the notices among them to `notify`. Those about
    /// memory are added to `messages`.
    pub(crate) fn receive(
        &mut self,
        batch: Batch,
        table: &Table,
        now: Instant,
        notify: impl Fn(Notice),
        messages: &mut Vec<MemoryMessage>,
    ) -> Receipt {
        let inbox = self.senders.entry(batch.sender).or_default();
        inbox.note_delivered(batch.delivered);
        // A batch that has timed out can arrive after its retry, and would then undo the writes that have followed.
        let repeated = usize::try_from(inbox.next.saturating_sub(batch.first)).unwrap_or(usize::MAX);
        for record in batch.records.into_iter().skip(repeated) {
            let record = completed(record, table, now);
            if let Record::Write { key, .. } | Record::Invalidate(key) = &record {
                let count = &mut self.invalidations[stripe(key)];
                *count = count.wrapping_add(1);
            }
            match record {
                Record::Write { key, value, call, shared } => {
                    if value.is_none()
                        && let Some(number) = shared
                        && table.contents().settings.is_replicated()
                        && table.expiry(key.as_bytes()).is_some()
                    {
                        inbox.deletes_in_doubt.insert(key.clone(), number);
                    }
                    table.write(&key, value.map(|value| value.into_item(now)), now);
                    table.counters.add(Count::PurgedKeys);
                    inbox.in_doubt.extend(shared.map(|number| (number, key)));
                    if let Some(CallId { origin, number }) = call {
                        let highest = inbox.calls.entry(origin).or_default();
                        *highest = number.max(*highest);
                    }
                }
                Record::Copy(key, value) => table.write_migrated(&key, value.into_item(now), 0, now),
                Record::CopyWithUse(key, value, idle) => {
                    table.write_migrated(&key, value.into_item(now), idle, now);
                }
                Record::Memory(message) => messages.push(message),
                Record::Invalidate(key) => table.write_copy(&key, None, now),
                Record::Notice(key, call) => notify(Notice { key, call }),
                Record::Amend { .. } => return Receipt::LacksPrefix,
            }
            inbox.next += 1;
        }
        Receipt::Applied
    }

    /// O11: true if this node has deleted the key's entry, which had a TTL, and other backups may still serve it.
    pub(crate) fn is_delete_in_doubt(&self, key: &Key) -> bool {
        self.senders.values().any(|inbox| inbox.deletes_in_doubt.contains_key(key))
    }

    /// A number that changes when the key's hot copy is invalidated.
    pub(crate) fn invalidations(&self, key: &Key) -> u32 {
        self.invalidations[stripe(key)]
    }

    /// True if this node has not received the call, and never will, because its primary has failed since it was sent.
    pub(crate) fn has_missed(&self, call: CallId, primary: Instance, sent_in: Epoch) -> bool {
        self.senders.get(&primary).filter(|_| self.since <= sent_in).is_some_and(|inbox| {
            inbox.failed_in > Some(sent_in) && inbox.calls.get(&call.origin) < Some(&call.number)
        })
    }

    /// Records that this node knows nothing of the calls before this layout.
    pub(crate) fn note_gap(&mut self, epoch: Epoch) {
        self.since = epoch;
    }

    /// Continues under the next layout. Returns the keys that failed primaries may have replicated only partly (O6).
    pub(crate) fn advance(&mut self, before: &Layout, next: &Layout) -> Vec<Key> {
        // A Flush commits writes that this node has not received (O10).
        if before.generation != next.generation {
            self.note_gap(next.epoch);
        }
        let mut in_doubt = Vec::new();
        for instance in before.participants.iter().map(|participant| participant.instance) {
            let inbox = self.senders.entry(instance).or_default();
            inbox.next = 0;
            if next.has_lost(instance) {
                inbox.failed_in = Some(next.epoch);
                in_doubt.extend(inbox.in_doubt.drain(..).map(|(_, key)| key));
                inbox.deletes_in_doubt.clear();
            }
        }
        self.senders.retain(|instance, inbox| {
            let is_recent =
                inbox.failed_in.is_some_and(|epoch| epoch.number + KEPT_EPOCHS > next.epoch.number);
            is_recent || !next.has_lost(*instance)
        });
        in_doubt
    }
}

/// Turns [`Record::Amend`] into the write that it stands for, if this node has its prefix.
fn completed(record: Record, table: &Table, now: Instant) -> Record {
    if let Record::Amend { key, prefix, suffix, call, shared } = &record
        && let Some(former) = value_of(table.get(key.as_bytes(), now).as_deref())
        && let Some(bytes) = prefix::complete(*prefix, former, &suffix.bytes)
    {
        let value = Some(Value { bytes, ..suffix.clone() });
        return Record::Write { key: key.clone(), value, call: *call, shared: *shared };
    }
    record
}

fn stripe(key: &Key) -> usize {
    xxh64(key.as_bytes()) as usize % STRIPES
}
