//! Copies a whole group, or a node's share of it, from one node to another, part by part.
//!
//! Each part is requested by a short call of its own. So when a part arrives, the copying node still remembers changes
//! that reached it, but not yet the other node, and does not undo them.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::{StreamExt, stream};
use groupcache_cluster::answer::Origin;
use groupcache_cluster::peer::PeerError;
use groupcache_cluster::replica::{Part, ReplicaAnswer, ReplicaQuestion, WantedShare};
use groupcache_cluster::simulation::{USES_BLOCKING_THREADS, random_state};
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::View;
use groupcache_ring::Member;
use groupcache_store::cache::{Cache, Caches, Position, StoredEntry};
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::legacy::share::Holdings;
use crate::legacy::state::cache_of;
use crate::legacy::{CacheKind, KeyValueEngine, KeyValueGroup};

/// Bytes of keys and values in one part; a single entry may be larger.
pub(super) const PART_BYTES: usize = 512 << 10;

/// A part is not sent if it has grown to this size since the cache was cut, by entries that this node has copied.
const MAX_PART_BYTES: usize = 4 * PART_BYTES;

/// Bytes that an entry takes in a part beside its key and value.
const ENTRY_OVERHEAD: usize = 32;

/// The size of an entry in a part. One that is left out counts a little, so that no part takes long to read.
pub(super) fn size_in_part(entry: &StoredEntry, is_wanted: bool) -> usize {
    ENTRY_OVERHEAD + if is_wanted { entry.size() } else { 0 }
}

/// Most copies that other nodes make from this one at the same time, and how long an unused one is kept. A node that
/// makes a copy requests a part at least every second.
const MAX_COPIES: usize = 4;
const MAX_IDLE: Duration = Duration::from_secs(3);

/// Concurrent requests for parts.
const CONCURRENT_PARTS: usize = 4;

/// How long the other node may take to list its keys, and the pause between two requests meanwhile.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

/// How often one part is requested before the copy is abandoned.
const MAX_TRIES: usize = 5;

/// The copies that other nodes make from this one, each with the entries as they were when it began. Later changes
/// reach those nodes anyway.
#[derive(Debug, Default)]
pub(super) struct OutgoingCopies(Mutex<Vec<OutgoingCopy>>);

#[derive(Clone, Debug)]
struct OutgoingCopy {
    id: u64,
    used: Instant,
    /// True once its last part was requested. It then makes room for another copy.
    is_ending: bool,
    /// `None` while the cache is being cut into parts.
    parts: Option<Arc<Parts>>,
}

/// The parts of a copy. They name ranges of the cache: a list of the keys could take as much memory as the cache.
#[derive(Debug)]
struct Parts {
    starts: Vec<Position>,
    /// The caches that were cut.
    caches: Weak<Caches>,
    /// The highest change that was known then.
    highest: u64,
    /// In an Owned group: the keys that the other node lacks.
    wanted: Option<Holdings>,
}

impl Parts {
    /// Reads the entries of one part; `None` if they have become too many.
    fn read(&self, part: u32, main: &Cache, now: Instant) -> Option<Vec<(Key, Item)>> {
        let Some((at, from)) = usize::try_from(part).ok().and_then(|at| Some((at, *self.starts.get(at)?)))
        else {
            return Some(Vec::new());
        };
        let (mut entries, mut bytes, mut older_bytes, mut is_complete) = (Vec::new(), 0, 0, true);
        main.visit(from, self.starts.get(at + 1).copied(), &mut |entry| {
            // Entries that are newer than the copy reach the other node anyway. They must not make a part too large.
            let is_newer = entry.source_version() > Some(self.highest);
            if entry.freshness.is_expired(now)
                || (is_newer && bytes > PART_BYTES)
                || !is_wanted(&self.wanted, entry)
            {
                return;
            }
            is_complete &= older_bytes <= MAX_PART_BYTES;
            if is_complete {
                bytes += size_in_part(entry, true);
                older_bytes += if is_newer { 0 } else { size_in_part(entry, true) };
                entries.push((entry.key(), entry.item()));
            }
        });
        is_complete.then_some(entries)
    }
}

fn is_wanted(wanted: &Option<Holdings>, entry: &StoredEntry) -> bool {
    wanted.as_ref().is_none_or(|wanted| wanted.contains(entry.key_bytes()))
}

/// The state of this node before it asks another one for entries. They are stored only if this node knows all changes
/// that the other one may not have made then.
#[derive(Clone, Copy, Debug)]
pub(super) struct CopyFence {
    lapses: u64,
    asked: Instant,
}

impl OutgoingCopies {
    /// Finds a copy, or begins one. Returns its parts if they are known already, and whether the caller has to cut the
    /// cache into parts. Returns `None` if there is no room for another copy, or if it is unknown and not requested
    /// from its first part on: it would have other parts now.
    fn find_or_begin(&self, id: u64, part: u32, now: Instant) -> Option<(Option<Arc<Parts>>, bool)> {
        self.remove_idle(now);
        let mut copies = self.0.lock();
        if let Some(copy) = copies.iter_mut().find(|copy| copy.id == id) {
            copy.used = now;
            copy.is_ending |=
                copy.parts.as_ref().is_some_and(|parts| part as usize + 1 >= parts.starts.len());
            return Some((copy.parts.clone(), false));
        }
        if part > 0 || copies.iter().filter(|copy| !copy.is_ending).count() >= MAX_COPIES {
            return None;
        }
        copies.push(OutgoingCopy { id, used: now, is_ending: false, parts: None });
        Some((None, true))
    }

    fn set_parts(&self, id: u64, parts: Parts) {
        if let Some(copy) = self.0.lock().iter_mut().find(|copy| copy.id == id) {
            copy.parts = Some(Arc::new(parts));
        }
    }

    /// Removes copies that are no longer used.
    pub(super) fn remove_idle(&self, now: Instant) {
        self.0.lock().retain(|copy| now.saturating_duration_since(copy.used) < MAX_IDLE);
    }
}

impl KeyValueGroup {
    /// Returns one part of a copy; it says "0 parts" while the cache is being cut. `None` if this node does not hold
    /// the whole group, may not serve it, has new caches since the copy began, has another ring than the `share` of the
    /// `asker`, or has no room for another copy.
    pub(super) fn copy_part(
        self: &Arc<Self>,
        id: u64,
        part: u32,
        (asker, share): (&str, Option<&WantedShare>),
    ) -> Option<Part> {
        let whole = &self.engine;
        let has_ring = |view: &View| share.is_none_or(|share| share.ring == view.holders_hash());
        let view = self.view().filter(|view| has_ring(view) && whole.may_answer())?;
        let now = self.leases.clock().now();
        let (parts, begin) = whole.outgoing_copies.find_or_begin(id, part, now)?;
        if begin {
            let (group, copies) = (self.clone(), self.settings().copies);
            let wanted =
                share.map(|share| Holdings::new(&view, asker, copies).without(&share.former_ring, asker));
            let cut = move || {
                let whole = &group.engine;
                whole.outgoing_copies.set_parts(id, group.cut_into_parts(whole, wanted));
            };
            // This takes long, so the other node asks again.
            if USES_BLOCKING_THREADS { drop(tokio::task::spawn_blocking(cut)) } else { cut() }
        }
        let state = self.state.load_full();
        let entries =
            parts.as_ref().map_or(Some(Vec::new()), |parts| parts.read(part, &state.caches.main, now))?;
        let highest = whole.changes.lock().note_highest(0);
        // This is checked after the entries were read, to be sure that none was missing.
        let now = self.leases.clock().now();
        let is_complete = whole.may_answer()
            && self.view().is_some_and(|view| has_ring(&view))
            && state.may_serve_to(Origin::Peer, now)
            && Arc::ptr_eq(&self.state.load().caches, &state.caches)
            && parts.as_ref().is_none_or(|parts| parts.caches.as_ptr() == Arc::as_ptr(&state.caches));
        let parts = parts.map_or(0, |parts| u32::try_from(parts.starts.len()).unwrap_or(u32::MAX));
        is_complete.then_some(Part { parts, highest, entries })
    }

    /// Cuts the cache into parts of about the same size.
    fn cut_into_parts(&self, whole: &KeyValueEngine, wanted: Option<Holdings>) -> Parts {
        let highest = whole.changes.lock().note_highest(0);
        let caches = self.state.load_full().caches.clone();
        let starts = caches.main.cut(PART_BYTES, |entry| size_in_part(entry, is_wanted(&wanted, entry)));
        Parts { starts, caches: Arc::downgrade(&caches), highest, wanted }
    }

    /// Copies all entries, or those of a `share`, from a member that is whole. Returns false if that fails.
    pub(super) async fn copy_from(
        &self,
        member: &Member,
        share: Option<&WantedShare>,
        progress: impl Fn(u32, u32),
    ) -> bool {
        let (copy, started) = (random_state().hash_one(0u8), Instant::now());
        let take = |part| self.take_part(member, ReplicaQuestion::Part { copy, part, share: share.cloned() });
        let parts = loop {
            match take(0).await {
                Some(parts) if parts > 0 => break parts,
                Some(_) if started.elapsed() < LIST_TIMEOUT => sleep(PAUSE).await,
                _ => return false,
            }
        };
        let mut rest = std::pin::pin!(stream::iter((1..parts).map(take)).buffer_unordered(CONCURRENT_PARTS));
        let mut stored = 1;
        while let Some(of_parts) = rest.next().await {
            // A node of an earlier release may have started a new list, with other parts.
            if of_parts != Some(parts) {
                return false;
            }
            stored += 1;
            progress(stored, parts);
        }
        true
    }

    /// Requests a part and stores it. Returns the number of parts.
    async fn take_part(&self, member: &Member, question: ReplicaQuestion) -> Option<u32> {
        let whole = &self.engine;
        for _ in 0..MAX_TRIES {
            let fence = self.copy_fence(whole)?;
            match self.ask_member(member, question.clone()).await {
                Ok(ReplicaAnswer::Part(part)) if self.store_part(whole, &part, fence) => {
                    return Some(part.parts);
                }
                Ok(ReplicaAnswer::Part(_)) | Err(PeerError::DeadlineExceeded) => {}
                other => {
                    tracing::debug!(group = %self.name, member = member.name, ?other, "could not copy the group");
                    return None;
                }
            }
        }
        None
    }

    /// Stores the entries of a part, except those for which this node knows a later change. Returns false if it cannot
    /// tell.
    fn store_part(&self, whole: &KeyValueEngine, part: &Part, fence: CopyFence) -> bool {
        whole.changes.lock().note_highest(part.highest);
        part.entries.iter().all(|(key, entry)| {
            let stored = self.store_copied(whole, CacheKind::Main, key, entry, fence);
            self.counters.add_many(Count::TakenOver, u64::from(stored == Some(true)));
            stored.is_some()
        })
    }

    /// The fence for entries that are requested now. `None` at a node of an Owned group that is not whole: it may be
    /// about to drop its entries.
    pub(super) fn copy_fence(&self, whole: &KeyValueEngine) -> Option<CopyFence> {
        let fence =
            CopyFence { lapses: whole.lapses.load(Ordering::Acquire), asked: self.leases.clock().now() };
        (!whole.has_shares() || whole.may_answer()).then_some(fence)
    }

    /// Stores an entry from another node, unless a later change of its key is known. Returns whether it is stored;
    /// `None` if this node cannot tell, or may keep nothing.
    pub(super) fn store_copied(
        &self,
        whole: &KeyValueEngine,
        kind: CacheKind,
        key: &Key,
        entry: &Item,
        fence: CopyFence,
    ) -> Option<bool> {
        let (hash, now) = (self.change_hash(key.as_bytes()), self.leases.clock().now());
        let number = entry.source_version.unwrap_or_default();
        self.update_in_order(whole, kind, key, Some(entry), now, |changes, state, prepared| {
            let is_fenced = whole.lapses.load(Ordering::Acquire) != fence.lapses
                || !changes.remembers_since(fence.asked, state.settings.purge_timeout);
            let cache = cache_of(&state.caches, kind).filter(|_| !is_fenced)?;
            let is_newer = changes.accepts_copy(hash, cache.version(key.as_bytes()), number)
                && state.caches.version(key.as_bytes()) <= Some(number);
            let is_stored = is_newer && prepared.is_some_and(|prepared| cache.insert(prepared, now));
            if is_stored {
                state.caches.remove_before(key.as_bytes(), number);
            }
            Some(is_stored)
        })?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use groupcache_cluster::settings::{Mode, Settings};
    use groupcache_store::value::{Entry, Outcome};

    use super::*;

    /// Fails if an entry goes into a cache that a new configuration has just replaced.
    #[test]
    fn a_new_budget_during_a_copy_loses_no_entry() {
        const ENTRIES: u64 = 20_000;
        let settings =
            |mib: u64| Settings { mode: Mode::Replicated, ..Settings::new("g", (32 + mib % 2) << 20) };
        let group = KeyValueGroup::alone(settings(0));
        let (whole, over) = (&group.engine, AtomicBool::new(false));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for number in 1..=ENTRIES {
                    let key = Key::new(number.to_le_bytes().to_vec(), 8).unwrap();
                    let (outcome, loaded) = (Outcome::Value("v".into()), Instant::now());
                    let entry = Entry { outcome, loaded, expires: None, source_version: Some(number) };
                    let part = Part { parts: 1, highest: number, entries: vec![(key, entry.into())] };
                    assert!(group.store_part(whole, &part, group.copy_fence(whole).unwrap()));
                }
                over.store(true, Ordering::Release);
            });
            for mib in 1.. {
                group.configure(settings(mib));
                if over.load(Ordering::Acquire) {
                    break;
                }
            }
        });
        let mut entry = 0;
        group.state.load().caches.main.for_each(&mut |_| entry += 1);
        assert_eq!(entry, ENTRIES);
    }
}
