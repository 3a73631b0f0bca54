//! The memory-bounded table of keys that clients have read and may have cached.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use groupcache_ring::hash::xxh64;
use tokio::time::{Duration, Instant};

/// The memory of a tracked key beyond its name: its share of the tables below.
const KEY_BYTES: usize = 160;

/// However short memory is, the table may have 1/16 of its limit.
const SHORTAGE_DIVISOR: usize = 16;

/// The expiry of a key that has none.
const NEVER: u64 = u64::MAX;

/// A set of clients, as a bitmask. With more than 64 clients, several share a bit and each is notified of the others'
/// keys: a copy may be invalidated early, but never late.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Readers(pub(super) u64);

impl Readers {
    pub(super) fn contains(self, client: Readers) -> bool {
        self.0 & client.0 != 0
    }
}

/// A key as clients write it. The same name can mean keys of different groups in different databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::redis) struct TrackedName {
    /// The canonical name of the key's group.
    pub(in crate::redis) group: Arc<str>,
    pub(in crate::redis) name: Bytes,
}

impl TrackedName {
    fn id(&self) -> u64 {
        xxh64(&self.name) ^ xxh64(self.group.as_bytes()).rotate_left(1)
    }
}

/// A key that is no longer tracked, and the clients that may have copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UntrackedKey {
    pub(super) name: TrackedName,
    pub(super) readers: Readers,
}

#[derive(Debug)]
struct TrackedKey {
    group: Arc<str>,
    name: Box<[u8]>,
    readers: Readers,
    /// The number of keys that were tracked before this one.
    age: u64,
    /// The earliest expiry of its values.
    expires: u64,
}

impl TrackedKey {
    fn is(&self, other: &TrackedName) -> bool {
        *self.name == *other.name && self.group == other.group
    }
}

/// The tracked keys of all clients.
#[derive(Debug)]
pub(super) struct TrackedKeys {
    max_bytes: usize,
    charge: Charge,
    /// By the hash of the group and the name.
    keys: HashMap<u64, TrackedKey>,
    /// The same hashes, the oldest key first.
    by_age: BTreeMap<u64, u64>,
    /// The hashes of keys that expire, the first one first.
    by_expiry: BTreeSet<(u64, u64)>,
    by_group: HashMap<Arc<str>, HashSet<u64>>,
    next_age: u64,
    /// Expiries are in milliseconds after this time, which takes half of the memory of an `Instant`.
    started: Instant,
}

impl TrackedKeys {
    pub(super) fn new(max_bytes: usize, budget: &WorkingMemory) -> Self {
        let keys = HashMap::new();
        let by_age = BTreeMap::new();
        let by_expiry = BTreeSet::new();
        TrackedKeys {
            max_bytes,
            charge: budget.charge(Purpose::Client),
            keys,
            by_age,
            by_expiry,
            by_group: HashMap::new(),
            next_age: 0,
            started: Instant::now(),
        }
    }

    /// Records that a client reads a key. Evicts and returns any other key with the same hash.
    pub(super) fn note(&mut self, name: &TrackedName, reader: Readers) -> Option<UntrackedKey> {
        let hash = name.id();
        if let Some(known) = self.keys.get_mut(&hash)
            && known.is(name)
        {
            known.readers.0 |= reader.0;
            return None;
        }
        let replaced = self.take(hash);
        let key = TrackedKey {
            group: Arc::clone(&name.group),
            name: (*name.name).into(),
            readers: reader,
            age: self.next_age,
            expires: NEVER,
        };
        self.by_age.insert(key.age, hash);
        self.next_age += 1;
        self.charge.resize(self.charge.bytes() + KEY_BYTES + key.name.len());
        self.by_group.entry(Arc::clone(&key.group)).or_default().insert(hash);
        self.keys.insert(hash, key);
        replaced
    }

    /// Notes when a value of a tracked key expires. Of several expiries the earliest counts.
    pub(super) fn note_expiry(&mut self, name: &TrackedName, at: Instant) {
        let hash = name.id();
        // Rounded up: at the time of the message the value must have expired.
        let at = at.saturating_duration_since(self.started).as_nanos().div_ceil(1_000_000);
        let at = u64::try_from(at).unwrap_or(NEVER);
        if let Some(key) = self.keys.get_mut(&hash)
            && key.is(name)
            && at < key.expires
        {
            self.by_expiry.remove(&(key.expires, hash));
            self.by_expiry.insert((at, hash));
            key.expires = at;
        }
    }

    /// When the next key expires.
    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.started.checked_add(Duration::from_millis(self.by_expiry.first()?.0))
    }

    /// Stops tracking a key, and returns the clients that may have copies.
    pub(super) fn remove(&mut self, name: &TrackedName) -> Readers {
        let hash = name.id();
        let is_known = self.keys.get(&hash).is_some_and(|key| key.is(name));
        if is_known {
            self.take(hash).map_or_else(Readers::default, |key| key.readers)
        } else {
            Readers::default()
        }
    }

    /// Stops tracking the keys of a group, one for each step of the iterator.
    pub(super) fn drain_group(&mut self, group: &str) -> impl Iterator<Item = UntrackedKey> {
        self.by_group.remove(group).into_iter().flatten().filter_map(|hash| self.take(hash))
    }

    /// Evicts the oldest key if the table exceeds its memory limit, or connections need the memory.
    pub(super) fn pop_excess(&mut self) -> Option<UntrackedKey> {
        let divisor = if self.charge.budget().is_low() { SHORTAGE_DIVISOR } else { 1 };
        if self.charge.bytes() <= self.max_bytes / divisor {
            return None;
        }
        let (_, hash) = self.by_age.first_key_value()?;
        self.take(*hash)
    }

    /// Removes the next expired key.
    pub(super) fn pop_expired(&mut self, now: Instant) -> Option<UntrackedKey> {
        if self.next_expiry()? > now {
            return None;
        }
        let (_, hash) = self.by_expiry.first()?;
        self.take(*hash)
    }

    /// Removes all keys.
    pub(super) fn clear(&mut self) {
        *self = TrackedKeys::new(self.max_bytes, self.charge.budget());
    }

    fn take(&mut self, hash: u64) -> Option<UntrackedKey> {
        let key = self.keys.remove(&hash)?;
        self.by_age.remove(&key.age);
        self.by_expiry.remove(&(key.expires, hash));
        self.charge.resize(self.charge.bytes() - KEY_BYTES - key.name.len());
        if self.keys.len() < self.keys.capacity() / 4 {
            self.keys.shrink_to(2 * self.keys.len());
        }
        if let Some(hashes) = self.by_group.get_mut(&key.group) {
            hashes.remove(&hash);
            // Otherwise each group that once filled the table would keep that memory.
            if hashes.len() < hashes.capacity() / 4 {
                hashes.shrink_to_fit();
            }
        }
        Some(UntrackedKey {
            name: TrackedName { group: key.group, name: key.name.into() },
            readers: key.readers,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Readers = Readers(1);
    const SECOND: Readers = Readers(2);

    fn key(name: &'static str) -> TrackedName {
        TrackedName { group: "g".into(), name: name.into() }
    }

    fn untracked(name: &'static str, readers: u64) -> Option<UntrackedKey> {
        Some(UntrackedKey { name: key(name), readers: Readers(readers) })
    }

    /// Catches: memory for each client that reads a key, and a limit that forgets the keys that were just read.
    #[tokio::test]
    async fn the_oldest_keys_are_evicted_when_there_are_too_many() {
        let mut keys = TrackedKeys::new(3 * (KEY_BYTES + 1), &WorkingMemory::unlimited());
        for name in ["a", "b", "c"] {
            assert_eq!((keys.note(&key(name), FIRST), keys.note(&key(name), SECOND)), (None, None));
        }
        assert_eq!(keys.pop_excess(), None);
        keys.note(&key("d"), SECOND);
        assert_eq!((keys.pop_excess(), keys.pop_excess()), (untracked("a", 3), None));
        assert_eq!((keys.remove(&key("a")), keys.remove(&key("d"))), (Readers(0), SECOND));
        keys.clear();
        assert_eq!((keys.charge.bytes(), keys.remove(&key("b"))), (0, Readers(0)));
    }

    /// Catches: one expiry entry per Get of a key, which would crowd out other keys.
    #[tokio::test(start_paused = true)]
    async fn a_key_that_is_read_often_expires_once() {
        let mut keys = TrackedKeys::new(1 << 10, &WorkingMemory::unlimited());
        let start = Instant::now();
        keys.note(&key("a"), FIRST);
        for seconds in [3, 2, 4] {
            keys.note_expiry(&key("a"), start + Duration::from_secs(seconds));
        }
        let expiry = start + Duration::from_secs(2);
        assert_eq!(keys.next_expiry(), Some(expiry));
        assert_eq!(keys.pop_expired(expiry - Duration::from_millis(1)), None);
        assert_eq!(keys.pop_expired(expiry), untracked("a", 1));
        assert_eq!(
            (keys.next_expiry(), keys.keys.len(), keys.by_age.len(), keys.charge.bytes()),
            (None, 0, 0, 0)
        );
    }

    /// Catches: a key that loses its readers to another one, which then get no message.
    #[tokio::test]
    async fn of_two_keys_with_the_same_hash_one_is_evicted() {
        let mut keys = TrackedKeys::new(1 << 10, &WorkingMemory::unlimited());
        keys.note(&key("a"), FIRST);
        // No two short names have the same hash, so the first one is renamed.
        keys.keys.get_mut(&key("a").id()).unwrap().name = (*b"b").into();
        assert_eq!(keys.remove(&key("a")), Readers(0));
        assert_eq!(keys.note(&key("a"), SECOND), untracked("b", 1));
        assert_eq!(keys.remove(&key("a")), SECOND);
    }

    #[tokio::test]
    async fn the_oldest_keys_make_way_for_connections() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(1_000);
        let mut keys = TrackedKeys::new(1_000, &budget);
        keys.note(&key("a"), FIRST);
        let _connections = budget.try_charge(Purpose::Client, 700).unwrap();
        keys.note(&key("b"), FIRST);
        assert_eq!((keys.pop_excess(), keys.pop_excess()), (untracked("a", 1), None));
    }
}
