//! Compares a node's keys with their other replicas when it becomes a participant of a layout that keeps its entries.
//!
//! A joining node gets here, because it first activates a layout without itself. It lists the keys that it has, usually
//! none. If a replica lacks one, the primary replicates it again. Nodes of release 0.8 send such lists too, and wait
//! for the answers.

use std::collections::BTreeMap;

use groupcache_ring::hash::xxh64;
use groupcache_store::cache::Position;
use groupcache_store::value::Key;

use crate::memory::context::Context;
use crate::replication::log::Change;
use crate::wire::memory::MemoryMessage;

pub(super) struct Repair {
    /// How far this node has listed its keys; `None` at the end.
    position: Option<Position>,
    unanswered: usize,
    /// Lists and answers. They wait while this node accepts no writes.
    lists: Vec<(usize, Vec<Key>)>,
    missing: Vec<Key>,
}

impl Repair {
    pub(super) fn new(is_needed: bool) -> Self {
        Repair {
            position: is_needed.then(Position::default),
            unanswered: 0,
            lists: Vec::new(),
            missing: Vec::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.position.is_none() && self.unanswered == 0 && self.missing.is_empty()
    }

    pub(super) fn note_list(&mut self, from: usize, keys: Vec<Key>) {
        self.lists.push((from, keys));
    }

    pub(super) fn note_answer(&mut self, missing: Vec<Key>) {
        self.unanswered = self.unanswered.saturating_sub(1);
        self.missing.extend(missing);
    }

    /// Takes the next step. This node must accept writes.
    pub(super) fn advance(&mut self, context: &mut Context<'_>) {
        while let Some((from, mut keys)) = self.lists.pop() {
            keys.retain(|key| context.log.latest_size(key, context.now).is_none());
            keys.iter().for_each(|key| rewrite(context, key));
            context.log.tell(from, MemoryMessage::Lacks(keys));
        }
        while let Some(key) = self.missing.pop() {
            rewrite(context, &key);
        }
        if let Some(from) = self.position.filter(|_| self.unanswered == 0) {
            self.list(context, from);
            context.table.recency.has_work.notify_one();
        }
    }

    fn list(&mut self, context: &mut Context<'_>, from: Position) {
        let placement = context.log.placement();
        let mut lists: BTreeMap<usize, Vec<Key>> = BTreeMap::new();
        self.position = context.contents.caches.main.scan(from, &mut |entry| {
            let replicas = placement.replicas(xxh64(entry.key_bytes()));
            let Some((primary, backups)) = replicas.split_first() else { return };
            let others = if Some(*primary) == placement.me { backups } else { &replicas[..1] };
            for node in others {
                lists.entry(*node).or_default().push(entry.key());
            }
        });
        self.unanswered += lists.len();
        for (node, keys) in lists {
            context.log.tell(node, MemoryMessage::Holds(keys));
        }
    }
}

/// Replicates the key's entry or its absence, if this node is its primary.
fn rewrite(context: &mut Context<'_>, key: &Key) {
    if context.log.placement().is_primary(xxh64(key.as_bytes())) {
        let latest = context.log.latest(key, context.now);
        context.log.append(key, Change::Write(latest), None, context.now);
    }
}
