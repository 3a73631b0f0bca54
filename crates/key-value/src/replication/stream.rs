//! The ordered queue of records from a primary to one other node, in one layout.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::wire::command::{CallId, Value};
use crate::wire::message::Record;

/// With this many bytes queued, writes that need the stream wait before they are evaluated.
const MAX_BYTES: usize = 4 << 20;

/// The size of a batch, unless one record is larger. It is small enough to share a connection with heartbeats.
const BATCH_BYTES: usize = 48 << 10;

/// What a record costs apart from its key and value.
const RECORD_BYTES: usize = 128;

/// A value that is not committed yet.
#[derive(Clone, Debug)]
pub(crate) struct Draft {
    pub(crate) item: Item,
    pub(crate) ttl: Ttl,
}

/// O5: a TTL starts when its write commits, however long that takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ttl {
    /// The item's expiry time applies.
    Running,
    /// It starts with this write.
    Own(Duration),
    /// It starts with an earlier write that is not committed either.
    Inherited(Duration),
}

impl Draft {
    /// A TTL that has not started cannot have ended.
    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.ttl == Ttl::Running && self.item.is_expired(now)
    }

    /// The item as it would be if it were committed now.
    pub(crate) fn into_item(mut self, now: Instant) -> Item {
        if let Ttl::Own(ttl) | Ttl::Inherited(ttl) = self.ttl {
            self.item.expires = Some(after(now, ttl));
        }
        self.item
    }
}

/// A [`Record`] whose times are converted when it is sent.
#[derive(Debug)]
pub(crate) enum Queued {
    Write {
        key: Key,
        draft: Option<Draft>,
        call: Option<CallId>,
        number: u64,
        is_shared: bool,
    },
    Copy(Key, Item),
    /// With the number of the write that waits for it.
    Invalidate(Key, u64),
    Notice(Option<Key>, Option<CallId>),
}

impl Queued {
    /// The key and the number of the write that waits for this record.
    pub(crate) fn write(&self) -> Option<(&Key, u64)> {
        match self {
            Queued::Write { key, number, .. } | Queued::Invalidate(key, number) => Some((key, *number)),
            Queued::Copy(..) | Queued::Notice(..) => None,
        }
    }

    fn bytes(&self) -> usize {
        let (key, item) = match self {
            Queued::Write { key, draft, .. } => (Some(key), draft.as_ref().map(|draft| &draft.item)),
            Queued::Copy(key, item) => (Some(key), Some(item)),
            Queued::Invalidate(key, _) => (Some(key), None),
            Queued::Notice(key, _) => (key.as_ref(), None),
        };
        RECORD_BYTES + key.map_or(0, |key| key.as_bytes().len()) + item.map_or(0, Item::bytes)
    }

    fn record(&self, now: Instant) -> Record {
        match self {
            Queued::Write { key, draft, call, number, is_shared } => Record::Write {
                key: key.clone(),
                value: draft.clone().map(|draft| Value::of(&draft.into_item(now), now)),
                call: *call,
                shared: is_shared.then_some(*number),
            },
            Queued::Copy(key, item) => Record::Copy(key.clone(), Value::of(item, now)),
            Queued::Invalidate(key, _) => Record::Invalidate(key.clone()),
            Queued::Notice(key, call) => Record::Notice(key.clone(), *call),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// The records that are not acknowledged.
    queue: VecDeque<Queued>,
    bytes: usize,
    acknowledged: u64,
    /// True while the last attempt to send has failed.
    is_failing: bool,
    /// True if notices were dropped because the queue was full.
    has_dropped_notices: bool,
    /// Wakes the task that sends the stream.
    wake: Arc<Notify>,
}

impl Stream {
    /// Notified when the empty stream gets a record.
    pub(crate) fn signal(&self) -> Arc<Notify> {
        self.wake.clone()
    }

    pub(crate) fn push(&mut self, record: Queued) {
        if matches!(record, Queued::Notice(..)) && self.bytes >= MAX_BYTES {
            self.has_dropped_notices = true;
            return;
        }
        if self.queue.is_empty() {
            self.wake.notify_one();
        }
        self.bytes += record.bytes();
        self.queue.push_back(record);
    }

    /// As many of the records that are not acknowledged as fit into a batch.
    pub(crate) fn batch(&self, now: Instant) -> Vec<Record> {
        let mut bytes = 0;
        let fits = |record: &&Queued| {
            let is_first = bytes == 0;
            bytes += record.bytes();
            is_first || bytes <= BATCH_BYTES
        };
        self.queue.iter().take_while(fits).map(|record| record.record(now)).collect()
    }

    /// Removes the first record, which the receiver has acknowledged.
    pub(crate) fn pop(&mut self) -> Option<Queued> {
        let record = self.queue.pop_front()?;
        self.bytes -= record.bytes();
        self.acknowledged += 1;
        self.is_failing = false;
        if self.bytes < MAX_BYTES && std::mem::take(&mut self.has_dropped_notices) {
            self.push(Queued::Notice(None, None));
        }
        Some(record)
    }

    pub(crate) fn note_failure(&mut self) {
        self.is_failing = true;
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_failing || self.bytes >= MAX_BYTES
    }

    /// True if a migration should wait, so that writes do not queue behind its entries.
    pub(crate) fn is_busy(&self) -> bool {
        self.bytes >= 2 * BATCH_BYTES
    }

    /// The positions of the records that are not acknowledged.
    pub(crate) fn unacknowledged(&self) -> std::ops::Range<u64> {
        self.acknowledged..self.acknowledged + self.queue.len() as u64
    }

    /// The number of the oldest write that the receiver may lack.
    pub(crate) fn oldest_write(&self) -> Option<u64> {
        self.queue.iter().find_map(Queued::write).map(|(_, number)| number)
    }

    /// The notices that the receiver may lack.
    pub(crate) fn into_notices(self) -> impl Iterator<Item = Queued> {
        let dropped = self.has_dropped_notices.then_some(Queued::Notice(None, None));
        self.queue.into_iter().filter(|record| matches!(record, Queued::Notice(..))).chain(dropped)
    }
}
