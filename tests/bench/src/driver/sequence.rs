//! The sequence of keys that a caller gets.

use std::sync::atomic::{AtomicBool, Ordering};

/// A function that gets a sequence of keys, and returns the number of Gets.
pub(super) type Gets = Box<dyn Fn(KeySequence<'_>) -> anyhow::Result<u64> + Send + Sync>;

/// The indexes of the keys that one caller gets. The sequence repeats, and ends when the time is up.
#[derive(Debug)]
pub(super) struct KeySequence<'a> {
    order: &'a [u32],
    at: usize,
    stop: &'a AtomicBool,
}

impl<'a> KeySequence<'a> {
    /// The sequence of one of several callers. Each starts at another position of the order.
    pub(super) fn new(caller: usize, callers: usize, order: &'a [u32], stop: &'a AtomicBool) -> Self {
        KeySequence { order, at: order.len() / callers * caller, stop }
    }
}

impl Iterator for KeySequence<'_> {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        self.at = if self.at + 1 < self.order.len() { self.at + 1 } else { 0 };
        (!self.stop.load(Ordering::Relaxed)).then(|| self.order[self.at] as usize)
    }
}
