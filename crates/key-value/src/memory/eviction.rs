//! A full node nominates its least recently used entries, and their primaries delete them (E1).

use std::collections::{BTreeMap, VecDeque};

use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{Size, Victim};
use groupcache_store::value::Key;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::memory::context::Context;
use crate::replication::log::{Change, Commit};
use crate::wire::memory::{LastUse, MemoryMessage};

/// The most evictions that wait for other nodes. Writes queue behind their records.
const MAX_IN_FLIGHT: usize = 2048;

/// After this many nominations in a row whose entries were all kept, the node waits for [`Evictions::resume`].
const MAX_FRUITLESS: usize = 16;

pub(super) struct Evictions {
    /// The evictions that wait for each participant.
    in_flight: Vec<InFlight>,
    /// Other nodes' nominations. They wait while this node accepts no writes.
    received: VecDeque<(usize, Vec<LastUse>)>,
    fruitless: usize,
}

#[derive(Default)]
struct InFlight {
    nominations: VecDeque<Size>,
    /// This node's deletes, whose first recipient the participant is.
    deletes: VecDeque<(oneshot::Receiver<()>, Size)>,
    /// What both will free here.
    size: Size,
}

/// The entries that a node is about to nominate to one primary.
#[derive(Default)]
struct Nomination {
    entries: Vec<LastUse>,
    size: Size,
}

/// What a primary has done with a victim.
#[derive(PartialEq, Eq)]
enum Verdict {
    Evicted,
    /// It was last used this many ticks ago.
    Kept(u32),
}

impl Evictions {
    pub(super) fn new(participants: usize) -> Self {
        let in_flight = (0..participants).map(|_| InFlight::default()).collect();
        Evictions { in_flight, received: VecDeque::new(), fruitless: 0 }
    }

    pub(super) fn resume(&mut self) {
        self.fruitless = 0;
    }

    /// Starts evictions until they cover the shortfall, or has tried `steps` victims. Returns how many it has tried.
    pub(super) fn start(&mut self, context: &mut Context<'_>, shortfall: Size, steps: usize) -> usize {
        self.forget_finished();
        let in_flight = self.in_flight(context);
        let steps = steps.min(MAX_IN_FLIGHT.saturating_sub(in_flight.entries as usize));
        let mut missing = shortfall - in_flight;
        let mut nominations: BTreeMap<usize, Nomination> = BTreeMap::new();
        let mut tried = 0;
        while missing != Size::ZERO
            && tried < steps
            && self.fruitless < MAX_FRUITLESS
            && let Some(Victim { key, size, idle, version }) = next_victim(context)
        {
            tried += 1;
            let hash = xxh64(key.as_bytes());
            let placement = context.log.placement();
            let Some(primary) = placement.primary(hash) else { break };
            let is_own = Some(primary) == placement.me;
            let belongs_here =
                is_own || placement.me.is_some_and(|me| placement.recipients(hash).contains(&me));
            if !belongs_here || !context.contents.is_valid(key.as_bytes(), version) {
                context.contents.caches.main.remove(key.as_bytes());
            } else if !is_own {
                let nomination = nominations.entry(primary).or_default();
                nomination.entries.push(LastUse { key, idle });
                nomination.size += size;
            } else if self.evict(context, &key, hash, size) != Verdict::Evicted {
                continue;
            }
            missing -= size;
        }
        self.nominate(context, nominations);
        tried
    }

    pub(super) fn note_nomination(&mut self, from: usize, entries: Vec<LastUse>) {
        self.received.push_back((from, entries));
    }

    /// Records the answer to the oldest nomination to this primary.
    pub(super) fn note_answer(&mut self, from: usize, kept: usize) {
        let node = &mut self.in_flight[from];
        let Some(size) = node.nominations.pop_front() else { return };
        node.size -= size;
        self.fruitless = if kept as u64 == size.entries { self.fruitless + 1 } else { 0 };
    }

    /// Decides on the nominations of other nodes.
    pub(super) fn answer(&mut self, context: &mut Context<'_>) {
        while let Some((from, mut entries)) = self.received.pop_front() {
            entries.retain_mut(|entry| match self.judge(context, entry) {
                Verdict::Evicted => false,
                Verdict::Kept(idle) => {
                    entry.idle = idle;
                    true
                }
            });
            context.log.tell(from, MemoryMessage::Kept(entries));
        }
    }

    /// Forgets the deletes that have committed or failed.
    pub(super) fn forget_finished(&mut self) {
        for node in &mut self.in_flight {
            while let Some((_, freed)) =
                node.deletes.pop_front_if(|(commit, _)| commit.try_recv() != Err(TryRecvError::Empty))
            {
                node.size -= freed;
            }
        }
    }

    /// What the evictions in flight will free. Those that wait for a failed node do not count.
    fn in_flight(&self, context: &Context<'_>) -> Size {
        let nodes = self.in_flight.iter().enumerate();
        nodes.filter(|(at, _)| !context.log.stream(*at).is_failing()).map(|(_, node)| node.size).sum()
    }

    fn nominate(&mut self, context: &mut Context<'_>, nominations: BTreeMap<usize, Nomination>) {
        for (primary, Nomination { entries, size }) in nominations {
            self.in_flight[primary].nominations.push_back(size);
            self.in_flight[primary].size += size;
            context.log.tell(primary, MemoryMessage::Nominate(entries));
        }
    }

    fn judge(&mut self, context: &mut Context<'_>, nominated: &LastUse) -> Verdict {
        let key = &nominated.key;
        let size = context.log.latest_size(key, context.now);
        let is_pending = context.log.is_pending(key.as_bytes());
        if is_pending && size.is_none() {
            // Replicas often choose the same victim.
            return Verdict::Evicted;
        }
        if is_pending || context.is_pinned(key.as_bytes()) {
            return Verdict::Kept(0);
        }
        let Some(size) = size else {
            context.log.append(key, Change::Write(None), None, context.now);
            return Verdict::Evicted;
        };
        let idle = context.cache().idle(key.as_bytes(), context.tick()).unwrap_or(0);
        // The nodes' clocks differ a little, so only a clearly later use counts.
        if idle < nominated.idle / 2 || !context.may_evict() {
            return Verdict::Kept(idle);
        }
        self.evict(context, key, xxh64(key.as_bytes()), size)
    }

    fn evict(&mut self, context: &mut Context<'_>, key: &Key, hash: u64, size: Size) -> Verdict {
        // Reports of uses can be dropped, and hot copies hide the most used keys. If a borrower still
        // reads the key, it asks again.
        if context.log.is_lent(hash, key) {
            context.log.append(key, Change::Recall, None, context.now);
            context.cache().note_use(key.as_bytes(), 0, context.tick());
            return Verdict::Kept(0);
        }
        context.table.count_eviction();
        if let Commit::Pending(commit) = context.log.append(key, Change::Write(None), None, context.now)
            && let Some(recipient) = context.log.placement().recipients(hash).first()
        {
            self.in_flight[*recipient].deletes.push_back((commit, size));
            self.in_flight[*recipient].size += size;
        }
        Verdict::Evicted
    }
}

fn next_victim(context: &Context<'_>) -> Option<Victim> {
    let log = &*context.log;
    let placement = log.placement();
    let is_failing = |node: usize| log.stream(node).is_failing();
    let has_failures = (0..placement.layout.participants.len()).any(is_failing);
    let is_blocked = |key: &[u8]| {
        let hash = xxh64(key);
        placement.primary(hash).into_iter().chain(placement.recipients(hash)).any(is_failing)
    };
    let is_excluded =
        |key: &[u8]| log.is_pending(key) || context.is_pinned(key) || (has_failures && is_blocked(key));
    context.cache().victim(context.tick(), &|key| !is_excluded(key))
}
