//! A full node nominates its least recently used entries, and their primaries delete them (E1).

use std::collections::VecDeque;

use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{Size, Victim};
use groupcache_store::value::Key;

use crate::memory::budget::headroom;
use crate::memory::context::{Context, Custody};
use crate::memory::expiry;
use crate::memory::removals::{Cause, InFlight, MAX_IN_FLIGHT, Nominations, Removals};
use crate::replication::log::Change;
use crate::wire::memory::{LastUse, MemoryMessage};

/// After this many nominations in a row whose entries were all kept, the node waits for [`Evictions::resume`].
const MAX_FRUITLESS: usize = 16;

#[derive(Default)]
pub(super) struct Evictions {
    /// Other nodes' nominations. They wait while this node accepts no writes.
    received: VecDeque<(usize, Vec<LastUse>)>,
    fruitless: usize,
}

/// What a primary has done with a victim.
#[derive(PartialEq, Eq)]
enum Verdict {
    Evicted,
    /// It was last used this many ticks ago.
    Kept(u32),
}

impl Evictions {
    pub(super) fn resume(&mut self) {
        self.fruitless = 0;
    }

    /// Starts evictions until they cover the shortfall, or has tried `steps` victims. Returns how many it has tried.
    ///
    /// E6: victims that wait for a slow node do not count, so others are evicted besides. Such victims are taken only
    /// up to the headroom, which keeps the slow node's keys from pushing out all others.
    pub(super) fn start(
        &mut self,
        context: &mut Context<'_>,
        removals: &mut Removals,
        slow_nodes: &[usize],
        shortfall: Size,
        steps: usize,
    ) -> usize {
        let InFlight { soon, mut late, .. } = removals.in_flight(context.log, slow_nodes);
        let headroom = headroom(context.cache().limit());
        // If one node after another turns slow, the evictions in addition must not add up.
        let uncounted = late.min(shortfall.max(headroom + headroom));
        let mut missing = shortfall - soon - (late - uncounted);
        let steps = steps.min(MAX_IN_FLIGHT.saturating_sub(soon.entries) as usize);
        let mut nominations = Nominations::default();
        let mut tried = 0;
        while missing != Size::ZERO && tried < steps && self.fruitless < MAX_FRUITLESS {
            let has_enough_late = late.exceeds(headroom) || late.entries >= MAX_IN_FLIGHT;
            let avoided = if has_enough_late { slow_nodes } else { &[] };
            let victim = context.cache().victim(context.tick(), &|key| context.may_remove(key, avoided));
            let Some(Victim { key, size, idle, version }) = victim else { break };
            tried += 1;
            let is_late = match context.custody(&key, version) {
                Custody::Stray => {
                    context.contents.caches.main.remove(key.as_bytes());
                    false
                }
                Custody::Backup { primary } => {
                    nominations.add(primary, LastUse { key, idle }, size);
                    slow_nodes.contains(&primary)
                }
                Custody::Primary => {
                    if evict(context, removals, &key, size) != Verdict::Evicted {
                        continue;
                    }
                    let placement = context.log.placement();
                    slow_nodes.iter().any(|node| placement.recipients(xxh64(key.as_bytes())).contains(node))
                }
            };
            if is_late {
                late += size;
            } else {
                missing -= size;
            }
        }
        removals.nominate(context.log, nominations, Cause::Eviction);
        tried
    }

    pub(super) fn note_nomination(&mut self, from: usize, entries: Vec<LastUse>) {
        self.received.push_back((from, entries));
    }

    /// Records that a primary has kept so many of the victims that were nominated to it.
    pub(super) fn note_answer(&mut self, nominated: Size, kept: usize) {
        self.fruitless = if kept as u64 == nominated.entries { self.fruitless + 1 } else { 0 };
    }

    /// Decides on the nominations of other nodes.
    pub(super) fn answer(&mut self, context: &mut Context<'_>, removals: &mut Removals) {
        while let Some((from, mut entries)) = self.received.pop_front() {
            entries.retain_mut(|entry| match judge(context, removals, entry) {
                Verdict::Evicted => false,
                Verdict::Kept(idle) => {
                    entry.idle = idle;
                    true
                }
            });
            context.log.tell(from, MemoryMessage::Kept(entries));
        }
    }
}

fn judge(context: &mut Context<'_>, removals: &mut Removals, nominated: &LastUse) -> Verdict {
    let key = &nominated.key;
    let size = context.log.latest_size(key, context.now);
    let is_pending = context.log.is_pending(key.as_bytes());
    if is_pending && size.is_none() {
        // Replicas often choose the same victim.
        return Verdict::Evicted;
    }
    if context.is_pinned(key.as_bytes()) {
        return Verdict::Kept(0);
    }
    // The pending change may be a recall of hot copies, which is no use of the key: counting it would keep unread
    // entries longer than newer ones. If it is a write, it counts as a use when it is applied.
    if is_pending {
        return postpone(context, key);
    }
    if context.log.awaits_delete(key, context.now) {
        let size = context.stored_size(key).unwrap_or_default();
        expiry::delete(context, removals, key, size);
        return Verdict::Evicted;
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
    evict(context, removals, key, size)
}

fn evict(context: &mut Context<'_>, removals: &mut Removals, key: &Key, size: Size) -> Verdict {
    let hash = xxh64(key.as_bytes());
    // Reports of uses can be dropped, and hot copies hide the most used keys. If a borrower still reads the key, it
    // asks again.
    if context.log.is_lent(hash, key) {
        context.log.append(key, Change::Recall, None, context.now);
        return postpone(context, key);
    }
    context.table.count_eviction();
    let awaited = context.log.awaited_nodes(hash);
    let commit = context.log.append(key, Change::Write(None), None, context.now);
    removals.note_delete(awaited, commit, Cause::Eviction, size);
    Verdict::Evicted
}

/// Keeps an entry that may be in use. That is no use of it: after a scan through other nodes all entries are lent, and
/// would then outrank those that were written since.
fn postpone(context: &Context<'_>, key: &Key) -> Verdict {
    let cache = context.cache();
    // A few entries do not tell what is recent at the full node that has nominated this one.
    let idle = if cache.size().exceeds(cache.limit() / 2) { cache.recent_idle(context.tick()) } else { 0 };
    cache.note_use(key.as_bytes(), idle, context.tick());
    Verdict::Kept(cache.idle(key.as_bytes(), context.tick()).unwrap_or(0))
}
