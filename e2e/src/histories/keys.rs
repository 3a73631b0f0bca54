//! The keys of the clients, and the choice of their next calls.

use std::hash::{BuildHasher, RandomState};

use groupcache_history::history::History;
use groupcache_history::operation::{Call, Operation, Value};
use groupcache_history::workload::Usage;

use crate::key_value::{Fullness, Group};

/// The number of keys that keep a group full, and their largest size.
const PAGES: usize = 400;
const PAGE_BYTES: u64 = 48 << 10;

/// A full group has this many hot keys of each usage. A random one is used for this many ticks, so that keys with hot
/// copies become idle, and are used again around the time of their eviction.
const HOT_KEYS_WHEN_FULL: usize = 4;
const HOT_TICKS: u64 = 4;

#[derive(Debug)]
pub(super) struct Key {
    /// With the group's prefix.
    pub(super) name: String,
    pub(super) group: Group,
    pub(super) history: History,
    usage: Usage,
}

impl Key {
    /// A page is padded with dots.
    pub(super) fn encode(&self, value: Value) -> String {
        let padding = if self.usage == Usage::Page { random(PAGE_BYTES) } else { 0 };
        value.to_string() + &".".repeat(padding as usize)
    }
}

#[derive(Debug, Default)]
pub(super) struct Keys {
    pub(super) all: Vec<Key>,
    /// Indexes in `all`.
    hot: Vec<usize>,
    pages: Vec<usize>,
    hasher: RandomState,
}

impl Keys {
    pub(super) fn new(groups: &[Group]) -> Self {
        let mut keys = Keys::default();
        for &group in groups {
            let usages = match group.fullness {
                Fullness::Free => Usage::WITH_FREE_MEMORY.to_vec(),
                Fullness::Evicting | Fullness::Refusing => {
                    [Usage::WHEN_FULL.repeat(HOT_KEYS_WHEN_FULL), vec![Usage::Page; PAGES]].concat()
                }
            };
            for usage in usages {
                let key = keys.add(group, usage);
                let list = if usage == Usage::Page { &mut keys.pages } else { &mut keys.hot };
                list.push(key);
            }
        }
        keys
    }

    pub(super) fn operations(&self, group: Group) -> impl Iterator<Item = &Operation> {
        self.all.iter().filter(move |key| key.group == group).flat_map(|key| key.history.operations())
    }

    /// A call to the hot key of this tick. If that is busy, a read of any key, which may have been lost or come back.
    pub(super) fn choose(&mut self, tick: u64) -> Option<(usize, Call)> {
        let turn = if self.pages.is_empty() { tick } else { self.hasher.hash_one(tick / HOT_TICKS) };
        let slot = turn as usize % self.hot.len();
        self.hot[slot] = self.replace_if_full(self.hot[slot]);
        self.next_call(self.hot[slot]).or_else(|| {
            let key = random(self.all.len() as u64) as usize;
            (!self.all[key].history.is_busy() && random(4) == 0).then_some((key, Call::Get))
        })
    }

    /// A call to any page.
    pub(super) fn choose_page(&mut self, _tick: u64) -> Option<(usize, Call)> {
        let slot = random(self.pages.len() as u64) as usize;
        self.pages[slot] = self.replace_if_full(self.pages[slot]);
        self.next_call(self.pages[slot])
    }

    fn next_call(&self, key: usize) -> Option<(usize, Call)> {
        let Key { history, usage, .. } = &self.all[key];
        (!history.is_busy()).then(|| (key, usage.next_call(history, random)))
    }

    fn replace_if_full(&mut self, key: usize) -> usize {
        let Key { group, usage, ref history, .. } = self.all[key];
        if history.is_full() { self.add(group, usage) } else { key }
    }

    fn add(&mut self, group: Group, usage: Usage) -> usize {
        let index = self.all.len();
        self.all.push(Key {
            name: format!("{}:key-{index}", group.name),
            group,
            history: History::default(),
            usage,
        });
        index
    }
}

fn random(below: u64) -> u64 {
    RandomState::new().hash_one(()) % below
}
