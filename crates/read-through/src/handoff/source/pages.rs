//! Lists the keys of one receiver in pages, most used first.
//!
//! Sorting the keys would take memory in proportion to the cache. Instead the donor scans it once for each class of
//! usage, and all of its state is in the cursor.

use std::collections::BTreeMap;

use groupcache_cluster::handoff::{Cursor, OfferedKey, Page};
use groupcache_cluster::view::View;
use groupcache_ring::State;
use groupcache_store::cache::{Cache, Position, Record, Usage};
use groupcache_store::value::Key;
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::owners::is_owner;
use crate::steps::for_each_yielding;

/// A page ends with the step in which it reaches this many keys.
const KEYS_PER_PAGE: usize = 1024;

/// The size of a page's entries, unless it has only one.
const BYTES_PER_PAGE: usize = 1 << 20;

/// The steps of a scan for one page. They take a few milliseconds, however few keys they find.
const STEPS_PER_PAGE: usize = 32;

/// One scan of the cache.
#[derive(Clone, Copy)]
enum Pass {
    /// Counts the receiver's entries, so that it can report its progress and its losses.
    Count,
    /// Lists those of this class.
    List(Usage),
    /// Lists those that were used meanwhile, and so may have risen to a class whose scan was over.
    ListUsed,
    /// Makes them the first to be evicted.
    Demote,
}

/// The entries of a cache that one receiver owns.
pub(super) struct Listing<'a> {
    pub(super) main: &'a Cache,
    pub(super) view: &'a View,
    pub(super) receiver: &'a str,
    pub(super) now: Instant,
}

impl Listing<'_> {
    /// The page that starts at the cursor. It has keys of one pass only.
    pub(super) async fn page(&self, mut cursor: Cursor) -> Page {
        let mut keys = Vec::new();
        for _ in 0..STEPS_PER_PAGE {
            let Some(pass) = self.pass_at(&cursor) else {
                return Page { keys, total: cursor.total, next: None };
            };
            let started = cursor.started;
            match pass {
                Pass::Count => self.count(&mut cursor),
                Pass::List(class) => self.list(&mut cursor, &mut keys, |entry| entry.usage(started) == class),
                Pass::ListUsed => self.list(&mut cursor, &mut keys, |entry| {
                    entry.used() >= started && entry.usage(started) > Usage::MIN
                }),
                Pass::Demote => self.demote(&mut cursor).await,
            }
            let is_full = keys.len() >= KEYS_PER_PAGE || size_of_all(&keys) >= BYTES_PER_PAGE;
            let is_new_pass = Position::from(cursor.position) == Position::default();
            // The total is sent on its own, so that the receiver has it even if it cannot copy anything.
            let has_news = !keys.is_empty() || (matches!(pass, Pass::Count) && cursor.total > 0);
            if is_full || !cursor.first_key.is_empty() || (is_new_pass && has_news) {
                break;
            }
            yield_now().await;
        }
        Page { keys, total: cursor.total, next: Some(cursor) }
    }

    /// `None` after the last pass.
    fn pass_at(&self, cursor: &Cursor) -> Option<Pass> {
        if cursor.pass > 0 && cursor.total == 0 {
            return None;
        }
        let classes =
            (u8::from(Usage::MIN)..=u8::from(Usage::MAX)).rev().map(|class| Pass::List(class.into()));
        // A node that is leaving needs no memory, and wants the usage back if it stays after all.
        let demote = (self.view.my_state() == Some(State::Active)).then_some(Pass::Demote);
        [Pass::Count]
            .into_iter()
            .chain(classes)
            .chain([Pass::ListUsed])
            .chain(demote)
            .nth(cursor.pass as usize)
    }

    fn is_offered(&self, entry: &Record<'_>) -> bool {
        !entry.freshness().is_expired(self.now)
            && entry.value_len().is_some()
            && is_owner(self.view, self.receiver, entry.key_bytes())
    }

    fn count(&self, cursor: &mut Cursor) {
        let from = cursor.position.into();
        let next = self.main.scan(from, &mut |entry| cursor.total += u64::from(self.is_offered(entry)));
        advance(cursor, next);
    }

    /// Adds the matching keys of one step. If they are too large for the page, it takes the lowest ones, and the cursor
    /// stays at this step.
    fn list(&self, cursor: &mut Cursor, keys: &mut Vec<OfferedKey>, matches: impl Fn(&Record<'_>) -> bool) {
        let mut bytes = size_of_all(keys);
        let mut lowest = BTreeMap::new();
        let mut first_left_out: Option<Key> = None;
        let next = self.main.scan(cursor.position.into(), &mut |entry| {
            let is_in_range = |key: &[u8]| {
                key >= &cursor.first_key[..] && first_left_out.as_ref().is_none_or(|end| key < end.as_bytes())
            };
            if !matches(entry) || !is_in_range(entry.key_bytes()) || !self.is_offered(entry) {
                return;
            }
            bytes += entry.plain_size();
            lowest.insert(entry.key(), (entry.usage(cursor.started), entry.plain_size()));
            while bytes > BYTES_PER_PAGE
                && keys.len() + lowest.len() > 1
                && let Some((key, (_, size))) = lowest.pop_last()
            {
                bytes -= size;
                first_left_out = Some(key);
            }
        });
        keys.extend(lowest.into_iter().map(|(key, (usage, size))| OfferedKey { key, usage, size }));
        match first_left_out {
            Some(key) => cursor.first_key = key.to_bytes(),
            None => advance(cursor, next),
        }
    }

    async fn demote(&self, cursor: &mut Cursor) {
        let (keys, next) = self.main.select_keys(cursor.position.into(), |entry| {
            is_owner(self.view, self.receiver, entry.key_bytes())
        });
        for_each_yielding(keys, |key| self.main.demote(key.as_bytes())).await;
        advance(cursor, next);
    }
}

/// Moves the cursor to the next step, or to the next pass if there is none.
fn advance(cursor: &mut Cursor, next: Option<Position>) {
    cursor.first_key.clear();
    cursor.position = next.unwrap_or_default().into();
    cursor.pass += u32::from(next.is_none());
}

fn size_of_all(keys: &[OfferedKey]) -> usize {
    keys.iter().map(|offered| offered.size).sum()
}

#[cfg(test)]
mod tests;
