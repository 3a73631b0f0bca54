//! Records the fetches and peeks of one process, by key. They show what a peer's Get waits for at that process.

use std::collections::HashMap;

use groupcache_cluster::peer::{Call, Request};
use groupcache_store::value::Key;
use parking_lot::Mutex;

/// The fetches and peeks that a process has sent.
#[derive(Debug, Default)]
pub struct OutgoingCalls {
    keys: Mutex<HashMap<Key, KeyCalls>>,
}

#[derive(Debug, Default)]
struct KeyCalls {
    open: Vec<Forwarding>,
    peek_hits: u64,
}

/// Whether the receiver of a call may forward it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forwarding {
    /// It must answer by itself.
    Never,
    /// It is the sender's zone replica.
    AsZoneReplica,
}

impl Forwarding {
    /// What this call allows.
    #[must_use]
    pub fn of(call: &Call) -> Self {
        match &call.request {
            Request::Fetch(fetch) if fetch.options.forward => Forwarding::AsZoneReplica,
            Request::FetchMany(fetch) if fetch.options.forward => Forwarding::AsZoneReplica,
            _ => Forwarding::Never,
        }
    }
}

impl OutgoingCalls {
    /// Records a call. It is open until the guard is dropped.
    #[must_use]
    pub fn open<'a>(&'a self, keys: &'a [Key], forwarding: Forwarding) -> OpenCall<'a> {
        for key in keys {
            self.keys.lock().entry(key.clone()).or_default().open.push(forwarding);
        }
        OpenCall { calls: self, keys, forwarding }
    }

    /// True if a call for the key is open for which a peer's Get can wait without a cycle: one that is not forwarded.
    #[must_use]
    pub fn has_call_to_wait_for(&self, key: &Key) -> bool {
        self.keys.lock().get(key).is_some_and(|calls| calls.open.contains(&Forwarding::Never))
    }

    /// Records that a peek has returned an entry.
    pub fn record_peek_hit(&self, key: &Key) {
        self.keys.lock().entry(key.clone()).or_default().peek_hits += 1;
    }

    /// The number of peeks that have returned an entry for the key.
    #[must_use]
    pub fn peek_hits(&self, key: &Key) -> u64 {
        self.keys.lock().get(key).map_or(0, |calls| calls.peek_hits)
    }
}

/// A call that waits for its answer.
#[derive(Debug)]
pub struct OpenCall<'a> {
    calls: &'a OutgoingCalls,
    keys: &'a [Key],
    forwarding: Forwarding,
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        for key in self.keys {
            if let Some(calls) = self.calls.keys.lock().get_mut(key)
                && let Some(at) = calls.open.iter().position(|open| *open == self.forwarding)
            {
                calls.open.swap_remove(at);
            }
        }
    }
}
