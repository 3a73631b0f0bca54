//! Records the calls of applications on a few keys at a time, and replaces a key when its history is full.

use std::time::Duration;

use crate::check::{Violation, check};
use crate::guarantee::Guarantee;
use crate::history::History;
use crate::operation::{Call, Operation, Outcome};

/// The histories of one group. Keys are numbered from 0.
#[derive(Clone, Debug)]
pub struct Recorder {
    histories: Vec<History>,
    /// The key that is in use in each slot.
    slots: Vec<usize>,
}

/// A call that has not ended.
#[derive(Clone, Copy, Debug)]
pub struct Started {
    /// The number of its key.
    pub key: usize,
    /// The call.
    pub call: Call,
    index: usize,
}

impl Recorder {
    /// A recorder that has this many keys in use at a time.
    #[must_use]
    pub fn new(slots: usize) -> Self {
        Recorder { histories: vec![History::default(); slots], slots: (0..slots).collect() }
    }

    /// Records a client's call on the key in a slot; `None` if the key has too many calls in progress.
    pub fn begin(
        &mut self,
        slot: usize,
        client: usize,
        now: Duration,
        choose: impl FnOnce(&History) -> Call,
    ) -> Option<Started> {
        if self.histories[self.slots[slot]].is_full() {
            self.slots[slot] = self.histories.len();
            self.histories.push(History::default());
        }
        let key = self.slots[slot];
        let history = &mut self.histories[key];
        if history.is_busy() {
            return None;
        }
        let call = choose(history);
        Some(Started { key, call, index: history.begin(client, call, now) })
    }

    /// Records a read of any key, which shows what a late write has done to one that is no longer in use.
    pub fn begin_read(&mut self, key: usize, client: usize, now: Duration) -> Started {
        Started { key, call: Call::Get, index: self.histories[key].begin(client, Call::Get, now) }
    }

    /// Records the end of a call.
    pub fn end(&mut self, started: Started, outcome: Outcome, now: Duration) -> Operation {
        self.histories[started.key].end(started.index, outcome, now)
    }

    /// The number of keys so far.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.histories.len()
    }

    /// The operations on all keys.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.histories.iter().flat_map(History::operations)
    }

    /// The first key whose history violates the guarantee.
    #[must_use]
    pub fn first_violation(&self, guarantee: &Guarantee) -> Option<(usize, Violation)> {
        for (key, history) in self.histories.iter().enumerate() {
            if let Err(violation) = check(history.operations(), guarantee) {
                return Some((key, violation));
            }
        }
        None
    }
}
