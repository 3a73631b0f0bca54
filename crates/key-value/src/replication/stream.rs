//! The ordered queue of records from a primary to one other node, in one layout.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_store::cache::Size;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::replication::window::{InFlight, Window};
use crate::table::entry_size;
use crate::wire::command::{CallId, Value};
use crate::wire::memory::MemoryMessage;
use crate::wire::message::{Prefix, Record};

/// With this many bytes queued beyond the window, writes that need the stream wait before they are evaluated.
const MAX_BYTES: usize = 4 << 20;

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

    /// What its entry takes under this key.
    pub(crate) fn size(&self, key: &Key) -> Size {
        entry_size(key, &self.item)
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
        /// The part of the value that is not sent.
        prefix: Option<Prefix>,
    },
    /// With the ticks since its last use, if the receiver understands them.
    Copy(Key, Item, Option<u32>),
    Memory(MemoryMessage),
    /// With the number of the write that waits for it.
    Invalidate(Key, u64),
    Notice(Option<Key>, Option<CallId>),
}

impl Queued {
    /// The key and the number of the write that waits for this record.
    pub(crate) fn write(&self) -> Option<(&Key, u64)> {
        match self {
            Queued::Write { key, number, .. } | Queued::Invalidate(key, number) => Some((key, *number)),
            Queued::Copy(..) | Queued::Memory(_) | Queued::Notice(..) => None,
        }
    }

    fn bytes(&self) -> usize {
        let (key, item) = match self {
            Queued::Write { key, draft, .. } => (Some(key), draft.as_ref().map(|draft| &draft.item)),
            Queued::Copy(key, item, _) => (Some(key), Some(item)),
            Queued::Memory(message) => return RECORD_BYTES + message.bytes(),
            Queued::Invalidate(key, _) => (Some(key), None),
            Queued::Notice(key, _) => (key.as_ref(), None),
        };
        RECORD_BYTES + key.map_or(0, |key| key.as_bytes().len()) + item.map_or(0, Item::bytes)
    }

    /// What the record takes of the window.
    fn sent_bytes(&self) -> usize {
        match self {
            Queued::Write { prefix: Some(prefix), .. } => self.bytes() - prefix.bytes,
            _ => self.bytes(),
        }
    }

    fn record(&self, now: Instant) -> Record {
        match self {
            Queued::Write { key, draft, call, number, is_shared, prefix } => {
                let key = key.clone();
                let value = draft.clone().map(|draft| Value::of(&draft.into_item(now), now));
                let shared = is_shared.then_some(*number);
                match (value, *prefix) {
                    (Some(value), Some(prefix)) => {
                        let suffix = Value { bytes: value.bytes.slice(prefix.bytes..), ..value };
                        Record::Amend { key, prefix, suffix, call: *call, shared }
                    }
                    (value, _) => Record::Write { key, value, call: *call, shared },
                }
            }
            Queued::Memory(message) => Record::Memory(message.clone()),
            Queued::Copy(key, item, Some(idle)) => {
                Record::CopyWithUse(key.clone(), Value::of(item, now), *idle)
            }
            Queued::Copy(key, item, None) => Record::Copy(key.clone(), Value::of(item, now)),
            Queued::Invalidate(key, _) => Record::Invalidate(key.clone()),
            Queued::Notice(key, call) => Record::Notice(key.clone(), *call),
        }
    }
}

#[derive(Debug)]
struct SentBatch {
    /// The position after its last record.
    end: u64,
    at: Instant,
}

#[derive(Debug)]
pub(crate) struct Stream {
    /// The records that are not acknowledged.
    queue: VecDeque<Queued>,
    bytes: usize,
    acknowledged: u64,
    /// The numbers of the writes that wait for these records.
    writes: VecDeque<u64>,
    window: Window,
    /// The batches in flight.
    batches: VecDeque<SentBatch>,
    /// How long the last acknowledgement has taken.
    last_round_trip: Option<Duration>,
    in_flight_bytes: usize,
    unsent_bytes: usize,
    /// What has been acknowledged since the window was last adapted.
    acknowledged_bytes: usize,
    /// True while the last attempt to send has failed.
    is_failing: bool,
    /// True if notices were dropped because the queue was full.
    has_dropped_notices: bool,
    /// Wakes the task that sends the stream.
    wake: Arc<Notify>,
}

impl Stream {
    pub(super) fn new(window: Window) -> Self {
        Stream {
            queue: VecDeque::new(),
            bytes: 0,
            acknowledged: 0,
            writes: VecDeque::new(),
            window,
            batches: VecDeque::new(),
            last_round_trip: None,
            in_flight_bytes: 0,
            unsent_bytes: 0,
            acknowledged_bytes: 0,
            is_failing: false,
            has_dropped_notices: false,
            wake: Arc::default(),
        }
    }

    /// Notified when a new record makes a batch due.
    pub(crate) fn signal(&self) -> Arc<Notify> {
        self.wake.clone()
    }

    pub(crate) fn push(&mut self, record: Queued) {
        if matches!(record, Queued::Notice(..)) && self.is_full() {
            self.has_dropped_notices = true;
            return;
        }
        let was_due = self.is_batch_due();
        self.bytes += record.bytes();
        self.unsent_bytes += record.sent_bytes();
        self.writes.extend(record.write().map(|(_, number)| number));
        self.queue.push_back(record);
        if !was_due && self.is_batch_due() {
            self.wake.notify_one();
        }
    }

    fn is_batch_due(&self) -> bool {
        let in_flight = InFlight { batches: self.batches.len(), bytes: self.in_flight_bytes };
        self.unsent_bytes > 0 && self.window.admits(in_flight, self.unsent_bytes)
    }

    /// Puts the next batch in flight, if one is due. Returns the position of its first record, and the records.
    pub(crate) fn next_batch(&mut self, now: impl FnOnce() -> Instant) -> Option<(u64, Vec<Record>)> {
        if !self.is_batch_due() {
            return None;
        }
        let now = now();
        let first = self.batches.back().map_or(self.acknowledged, |batch| batch.end);
        let mut records = Vec::new();
        let mut bytes = 0;
        for record in self.queue.range((first - self.acknowledged) as usize..) {
            if bytes > 0 && bytes + record.sent_bytes() > self.window.batch_bytes() {
                break;
            }
            bytes += record.sent_bytes();
            records.push(record.record(now));
        }
        self.batches.push_back(SentBatch { end: first + records.len() as u64, at: now });
        self.unsent_bytes -= bytes;
        self.in_flight_bytes += bytes;
        Some((first, records))
    }

    /// Removes the first record, which the receiver has acknowledged.
    pub(crate) fn pop(&mut self) -> Option<Queued> {
        let record = self.queue.pop_front()?;
        self.bytes -= record.bytes();
        if self.batches.is_empty() {
            self.unsent_bytes -= record.sent_bytes();
        } else {
            self.in_flight_bytes -= record.sent_bytes();
        }
        self.acknowledged_bytes += record.sent_bytes();
        self.acknowledged += 1;
        self.batches.pop_front_if(|batch| batch.end == self.acknowledged);
        if record.write().is_some() {
            self.writes.pop_front();
        }
        self.is_failing = false;
        if !self.is_full() && std::mem::take(&mut self.has_dropped_notices) {
            self.push(Queued::Notice(None, None));
        }
        Some(record)
    }

    /// Records how long the acknowledgement of the records that were just removed has taken.
    pub(crate) fn note_round_trip(&mut self, time: Duration) {
        self.last_round_trip = Some(time);
        let bytes = std::mem::take(&mut self.acknowledged_bytes);
        self.window.note_acknowledged(bytes, self.in_flight_bytes + self.unsent_bytes, time);
    }

    /// How long an acknowledgement takes at present; `None` before the first batch.
    pub(crate) fn latency(&self, now: Instant) -> Option<Duration> {
        let unanswered = self.batches.front().map(|batch| now.saturating_duration_since(batch.at));
        unanswered.max(self.last_round_trip)
    }

    /// The round trip of the idle link; zero until it is known.
    pub(crate) fn round_trip(&self) -> Duration {
        self.window.round_trip()
    }

    /// Starts again from the first record that is not acknowledged.
    pub(crate) fn note_failure(&mut self) {
        self.is_failing = true;
        self.window.note_failure();
        self.rewind();
    }

    /// O9: the same with complete values, because the receiver lacks the prefix of one.
    pub(crate) fn resend_complete_values(&mut self) {
        for record in &mut self.queue {
            if let Queued::Write { prefix, .. } = record {
                self.unsent_bytes += prefix.take().map_or(0, |prefix| prefix.bytes);
            }
        }
        self.rewind();
    }

    fn rewind(&mut self) {
        self.batches.clear();
        self.unsent_bytes += std::mem::take(&mut self.in_flight_bytes);
    }

    fn is_full(&self) -> bool {
        self.bytes >= self.window.bytes() + MAX_BYTES
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_failing || self.is_full()
    }

    /// True if a migration should wait, so that writes do not queue behind its entries.
    pub(crate) fn is_busy(&self) -> bool {
        self.bytes >= self.window.bytes() + self.window.batch_bytes()
    }

    /// The positions of the records that are not acknowledged.
    pub(crate) fn unacknowledged(&self) -> std::ops::Range<u64> {
        self.acknowledged..self.acknowledged + self.queue.len() as u64
    }

    /// The number of the oldest write that the receiver may lack.
    pub(crate) fn oldest_write(&self) -> Option<u64> {
        self.writes.front().copied()
    }

    /// The notices that the receiver may lack.
    pub(crate) fn into_notices(self) -> impl Iterator<Item = Queued> {
        let dropped = self.has_dropped_notices.then_some(Queued::Notice(None, None));
        self.queue.into_iter().filter(|record| matches!(record, Queued::Notice(..))).chain(dropped)
    }
}
