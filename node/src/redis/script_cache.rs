//! The scripts that this node's clients have sent, by their hashes.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;

/// The memory of a script in addition to its text.
const SCRIPT_OVERHEAD: usize = 256;

/// When it is full, the oldest scripts are dropped. Clients send a script again after NOSCRIPT.
#[derive(Debug)]
pub(super) struct ScriptCache {
    max_bytes: usize,
    state: Mutex<Scripts>,
}

#[derive(Debug, Default)]
struct Scripts {
    by_hash: HashMap<Bytes, Bytes>,
    oldest_first: VecDeque<Bytes>,
    bytes: usize,
}

impl ScriptCache {
    pub(super) fn new(max_bytes: usize) -> Self {
        ScriptCache { max_bytes, state: Mutex::default() }
    }

    /// Returns the script's hash.
    pub(super) fn insert(&self, script: &[u8]) -> Bytes {
        let hash = Bytes::from(groupcache_lua::digest(script));
        let mut state = self.state.lock();
        if state.by_hash.contains_key(&hash) {
            return hash;
        }
        state.bytes += script.len() + SCRIPT_OVERHEAD;
        while state.bytes > self.max_bytes
            && let Some(oldest) = state.oldest_first.pop_front()
        {
            state.bytes -= state.by_hash.remove(&oldest).map_or(0, |script| script.len() + SCRIPT_OVERHEAD);
        }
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
        *self.state.lock() = Scripts::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_scripts_make_room() {
        let cache = ScriptCache::new(2 * (SCRIPT_OVERHEAD + 1));
        let hashes = [b"a", b"b", b"b", b"c"].map(|script| cache.insert(script));
        let found = hashes.map(|hash| cache.get(&hash.to_ascii_uppercase()));
        assert_eq!(found, [None, Some("b".into()), Some("b".into()), Some("c".into())]);
    }
}
