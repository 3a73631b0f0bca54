//! The bounded list of removals that have failed, and the count of those that are given up.
//!
//! `docs/design/resent-writes.md` states the rules, A6 and A8.

use std::collections::{HashMap, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// With keys of 100 bytes, a full list takes about 3 MB.
const MAX_KEYS: usize = 10_000;

/// Tags and prefixes together. Each leaves a tombstone on every node.
const MAX_SELECTORS: usize = 1_000;

const MAX_FLUSHES: usize = 1_000;

/// No group allows longer keys. Tags, prefixes and the names of groups are shorter.
const MAX_NAME_BYTES: usize = 8 << 10;

/// What a removal names, and so which call repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum RemovalKind {
    Key,
    /// It is repeated as a Set, because the token may not allow Remove.
    KeyOfSet,
    Tag,
    Prefix,
    Flush,
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Removal {
    pub(super) kind: RemovalKind,
    pub(super) group: String,
    /// Empty for a Flush.
    pub(super) name: Bytes,
}

/// How a repeat has ended.
#[derive(Debug)]
pub(super) enum RepeatOutcome {
    /// No old value is left.
    Done,
    /// A node has rejected it for good, with this message.
    Rejected(String),
    /// A later repeat may succeed.
    Failed,
}

/// Why removals are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    ListFull,
    Rejected,
    Closed,
}

/// It has one consumer, which calls `begin` and `end` in turn. A removal stays in the list between the two.
#[derive(Debug)]
pub(super) struct PendingRemovals {
    is_enabled: bool,
    added: Notify,
    list: Mutex<List>,
}

#[derive(Debug, Default)]
struct List {
    queue: VecDeque<Arc<Removal>>,
    failures: HashMap<Arc<Removal>, Failures>,
    keys: usize,
    selectors: usize,
    flushes: usize,
    is_closed: bool,
    lost: u64,
    /// The causes that have been logged since the list was last empty.
    logged: Vec<Loss>,
}

/// The failed calls of one removal.
#[derive(Debug)]
struct Failures {
    /// The highest that they have stated, or 0.
    source_version: u64,
    /// True if one has failed since the last repeat began. That repeat may precede its change of the source.
    has_new: bool,
}

impl PendingRemovals {
    pub(super) fn new(is_enabled: bool) -> Self {
        PendingRemovals { is_enabled, added: Notify::new(), list: Mutex::default() }
    }

    pub(super) fn add(&self, kind: RemovalKind, group: &str, name: &[u8], source_version: Option<u64>) {
        if !self.is_enabled || name.len().max(group.len()) > MAX_NAME_BYTES {
            return;
        }
        // A copy, because the name may be part of a much larger buffer.
        let removal = Removal { kind, group: group.to_owned(), name: Bytes::copy_from_slice(name) };
        let added = self.list.lock().add(removal, source_version.unwrap_or(0));
        match added {
            Ok(()) => self.added.notify_one(),
            Err(loss) => self.lose(1, loss, format_args!("group {group:?}")),
        }
    }

    pub(super) async fn wait_for_any(&self) {
        while self.len() == 0 {
            self.added.notified().await;
        }
    }

    /// Returns the next removal to repeat, and its source version.
    pub(super) fn begin(&self) -> Option<(Arc<Removal>, u64)> {
        let mut list = self.list.lock();
        let removal = list.queue.front()?.clone();
        let failures = list.failures.get_mut(&removal)?;
        failures.has_new = false;
        Some((removal, failures.source_version))
    }

    /// Drops that removal, or moves it to the back, so that one which keeps failing does not block the others.
    pub(super) fn end(&self, outcome: &RepeatOutcome) {
        if let RepeatOutcome::Rejected(message) = outcome {
            self.lose(1, Loss::Rejected, message);
        }
        let mut list = self.list.lock();
        // The list may have been closed meanwhile.
        let Some(removal) = list.queue.pop_front() else { return };
        if matches!(outcome, RepeatOutcome::Failed) || list.failures[&removal].has_new {
            list.queue.push_back(removal);
            return;
        }
        list.failures.remove(&removal);
        *list.count_of(removal.kind) -= 1;
        if list.queue.is_empty() {
            *list = List { lost: list.lost, ..List::default() };
        }
    }

    /// Gives up what is left, and whatever is added later.
    pub(super) fn close(&self) {
        let mut list = self.list.lock();
        let left = std::mem::take(&mut list.queue).len();
        list.failures = HashMap::new();
        list.is_closed = true;
        drop(list);
        if left > 0 {
            self.lose(left, Loss::Closed, format_args!("{left} pending"));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.list.lock().queue.len()
    }

    pub(super) fn lost(&self) -> u64 {
        self.list.lock().lost
    }

    fn lose(&self, count: usize, loss: Loss, detail: impl Display) {
        let mut list = self.list.lock();
        list.lost += count as u64;
        if list.logged.contains(&loss) {
            return;
        }
        list.logged.push(loss);
        drop(list);
        let cause = match loss {
            Loss::ListFull => "too many are pending",
            Loss::Rejected => "a node has refused the repeat",
            Loss::Closed => "the client is closed",
        };
        tracing::warn!(
            "failed removals are lost, so old values may be served until they expire: {cause} ({detail})"
        );
    }
}

impl List {
    fn add(&mut self, removal: Removal, source_version: u64) -> Result<(), Loss> {
        if self.is_closed {
            return Err(Loss::Closed);
        }
        if let Some(failures) = self.failures.get_mut(&removal) {
            failures.source_version = failures.source_version.max(source_version);
            failures.has_new = true;
            return Ok(());
        }
        let limit = match removal.kind {
            RemovalKind::Key | RemovalKind::KeyOfSet => MAX_KEYS,
            RemovalKind::Tag | RemovalKind::Prefix => MAX_SELECTORS,
            RemovalKind::Flush => MAX_FLUSHES,
        };
        let count = self.count_of(removal.kind);
        if *count == limit {
            return Err(Loss::ListFull);
        }
        *count += 1;
        let removal = Arc::new(removal);
        self.queue.push_back(removal.clone());
        self.failures.insert(removal, Failures { source_version, has_new: true });
        Ok(())
    }

    fn count_of(&mut self, kind: RemovalKind) -> &mut usize {
        match kind {
            RemovalKind::Key | RemovalKind::KeyOfSet => &mut self.keys,
            RemovalKind::Tag | RemovalKind::Prefix => &mut self.selectors,
            RemovalKind::Flush => &mut self.flushes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list_of(keys: &[&str]) -> PendingRemovals {
        let pending = PendingRemovals::new(true);
        for key in keys {
            pending.add(RemovalKind::Key, "g", key.as_bytes(), None);
        }
        pending
    }

    #[test]
    fn a_removal_that_fails_during_its_repeat_is_repeated_again_with_the_highest_version() {
        let pending = list_of(&["k"]);
        assert_eq!(pending.begin().unwrap().1, 0);
        pending.add(RemovalKind::Key, "g", b"k", Some(7));
        pending.add(RemovalKind::Key, "g", b"k", Some(5));
        pending.end(&RepeatOutcome::Done);

        assert_eq!(pending.begin().unwrap().1, 7);
        pending.end(&RepeatOutcome::Done);
        assert_eq!(pending.len(), 0);
    }

    #[test]
    fn a_removal_that_keeps_failing_does_not_block_the_others() {
        let pending = list_of(&["first", "second"]);
        pending.begin();
        pending.end(&RepeatOutcome::Failed);

        assert_eq!(pending.begin().unwrap().0.name, "second");
        assert_eq!(pending.len(), 2);
    }

    #[test]
    fn a_repeat_can_end_after_the_list_was_closed() {
        let pending = list_of(&["k"]);
        pending.begin();
        pending.close();
        pending.end(&RepeatOutcome::Failed);

        assert_eq!(pending.len(), 0);
        assert_eq!(pending.lost(), 1);
    }
}
