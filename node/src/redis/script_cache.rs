//! The scripts that this node's clients have sent, by their hashes.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use parking_lot::Mutex;

/// The memory of a script in addition to its text.
const SCRIPT_OVERHEAD: usize = 256;

/// When it is full, the oldest scripts are dropped. Clients send a script again after NOSCRIPT.
#[derive(Debug)]
pub(super) struct ScriptCache {
    max_bytes: usize,
    state: Mutex<Scripts>,
}

#[derive(Debug)]
struct Scripts {
    by_hash: HashMap<Bytes, Bytes>,
    oldest_first: VecDeque<Bytes>,
    charge: Charge,
}

impl Scripts {
    fn new(budget: &WorkingMemory) -> Self {
        Scripts {
            by_hash: HashMap::new(),
            oldest_first: VecDeque::new(),
            charge: budget.charge(Purpose::Client),
        }
    }
}

impl ScriptCache {
    pub(super) fn new(max_bytes: usize, budget: &WorkingMemory) -> Self {
        ScriptCache { max_bytes, state: Mutex::new(Scripts::new(budget)) }
    }

    /// Returns the script's hash.
    pub(super) fn insert(&self, script: &[u8]) -> Bytes {
        let hash = Bytes::from(groupcache_lua::digest(script));
        let mut state = self.state.lock();
        if state.by_hash.contains_key(&hash) {
            return hash;
        }
        let mut bytes = state.charge.bytes() + script.len() + SCRIPT_OVERHEAD;
        while bytes > self.max_bytes
            && let Some(oldest) = state.oldest_first.pop_front()
        {
            bytes -= state.by_hash.remove(&oldest).map_or(0, |script| script.len() + SCRIPT_OVERHEAD);
        }
        state.charge.resize(bytes);
        state.by_hash.insert(hash.clone(), Bytes::copy_from_slice(script));
        state.oldest_first.push_back(hash.clone());
        hash
    }

    /// `hash` may be in either case.
    pub(super) fn get(&self, hash: &[u8]) -> Option<Bytes> {
        let hash: [u8; 40] = hash.try_into().ok()?;
        self.state.lock().by_hash.get(&hash.map(|digit| digit.to_ascii_lowercase())[..]).cloned()
    }

    pub(super) fn len(&self) -> usize {
        self.state.lock().by_hash.len()
    }

    pub(super) fn clear(&self) {
        let mut state = self.state.lock();
        *state = Scripts::new(state.charge.budget());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_scripts_make_room() {
        let budget = WorkingMemory::unlimited();
        let cache = ScriptCache::new(2 * (SCRIPT_OVERHEAD + 1), &budget);
        let hashes = [b"a", b"b", b"b", b"c"].map(|script| cache.insert(script));
        let found = hashes.map(|hash| cache.get(&hash.to_ascii_uppercase()));
        assert_eq!(found, [None, Some("b".into()), Some("b".into()), Some("c".into())]);
        assert_eq!(budget.taken(), 2 * (SCRIPT_OVERHEAD + 1));
    }
}
