//! The audit of 1,000 keys that are read all the time through three nodes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::stats::Stats;
use groupcache_group::group::Group;
use groupcache_group::memory;
use groupcache_ring::State;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::callers::long_deadline;
use crate::network::{Cluster, key, member, settings};
use crate::random::{random_below, seed_random};
use crate::tags::{prefix, tag};

const NODES: usize = 3;
const KEYS: usize = 1_000;
const TTL: Duration = Duration::from_secs(10);
const GRACE: Duration = Duration::from_secs(30);

/// Each node reads all keys in ten ticks.
const TICK: Duration = Duration::from_millis(100);
const READS_PER_TICK: usize = KEYS / 10;

/// These keys change in turn, and are removed within 50 ticks. The others never change, or without a removal.
const CHANGING: Range<usize> = 0..500;
const CHANGES_PER_TICK: usize = 5;
const MAX_DELAY_TICKS: u64 = 50;

fn name(index: usize) -> String {
    format!("key-{index:06}")
}

/// A cluster with its application.
struct Application {
    cluster: Cluster,
    settings: Settings,
    audit_percent: u32,
    keys: Vec<Key>,
    sequence: u64,
    ticks: u64,
    /// The node that gets no removals.
    failing: Option<usize>,
    has_writers: bool,
    /// Whether it also reads many keys only once.
    is_scanning: bool,
    changes: usize,
    /// The changes that await their removal, by its tick.
    pending: BTreeMap<u64, Vec<(usize, u64)>>,
    removals: JoinSet<()>,
}

impl Application {
    async fn start(audit_percent: u32, settings: Settings) -> Self {
        seed_random(1);
        let settings = Settings { ttl: Some(TTL), max_bytes: 512 << 10, ..settings };
        let cluster = Cluster::with_settings(NODES, settings.clone()).await;
        cluster.source.tags_with_key.store(true, Ordering::Relaxed);
        let application = Application {
            cluster,
            settings,
            audit_percent,
            keys: (0..KEYS).map(|index| key(&name(index))).collect(),
            sequence: 1,
            ticks: 0,
            failing: None,
            has_writers: false,
            is_scanning: false,
            changes: 0,
            pending: BTreeMap::new(),
            removals: JoinSet::new(),
        };
        (0..NODES).for_each(|at| application.configure(at));
        application
    }

    fn configure(&self, at: usize) {
        self.cluster.change_settings(at, |settings| settings.audit_percent = self.audit_percent);
        tokio::spawn(memory::make_room_forever(self.cluster.nodes[at].clone()));
    }

    async fn run(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / TICK.as_millis() {
            self.read();
            if self.has_writers {
                self.write();
            }
            self.ticks += 1;
            sleep(TICK).await;
        }
    }

    fn read(&self) {
        let tick = self.ticks as usize;
        for at in 0..NODES {
            let first = (tick + 3 * at) * READS_PER_TICK % KEYS;
            let mut keys = self.keys[first..first + READS_PER_TICK].to_vec();
            if self.is_scanning {
                keys.extend((0..50).map(|number| key(&format!("scan-{tick}-{at}-{number}"))));
            }
            self.cluster.spawn_get_many(at, &keys, long_deadline());
        }
    }

    fn write(&mut self) {
        for _ in 0..CHANGES_PER_TICK {
            let index = self.changes % CHANGING.end;
            let value = self.cluster.source.bump(&self.keys[index]);
            self.changes += 1;
            self.pending.entry(self.ticks + random_below(MAX_DELAY_TICKS)).or_default().push((index, value));
        }
        let at = (0..NODES).find(|at| self.failing != Some(*at)).unwrap();
        for (index, value) in self.pending.remove(&self.ticks).unwrap_or_default() {
            self.removals.spawn(remove(self.cluster.group(at), index, value, random_below(4)));
        }
    }

    async fn set_state(&mut self, at: usize, state: Option<State>) {
        self.sequence += 1;
        let others = (0..NODES).filter(|other| *other != at).map(|other| member(other, State::Active));
        let mut members: Vec<_> = others.chain(state.map(|state| member(at, state))).collect();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        self.cluster.adopt(self.sequence, members);
        self.run(Duration::from_secs(7)).await;
    }

    async fn restart(&mut self, at: usize) {
        self.failing = Some(at);
        self.set_state(at, Some(State::Draining)).await;
        self.set_state(at, None).await;
        assert_eq!(self.cluster.group(at).stats().audit_missed, 0);
        self.cluster.replace_process(at, self.sequence, &self.settings);
        self.configure(at);
        self.set_state(at, Some(State::Joining)).await;
        self.set_state(at, Some(State::Active)).await;
        self.failing = None;
    }

    fn total(&self, counter: fn(&Stats) -> u64) -> u64 {
        (0..NODES).map(|at| counter(&self.cluster.group(at).stats())).sum()
    }

    /// Changes these keys without a removal. Nearly all must be found in time, and no others may have been.
    async fn assert_finds(&mut self, forgotten: Range<usize>) {
        let before = self.total(|stats| stats.audit_missed);
        for key in &self.keys[forgotten.clone()] {
            self.cluster.source.bump(key);
        }
        self.run(2 * TTL + GRACE).await;
        let found = self.total(|stats| stats.audit_missed) - before;
        assert!((90..=100).contains(&found), "{found} of {forgotten:?}");
        for at in 0..NODES {
            for missed in self.cluster.read_through(at).audit_report().unwrap().missed {
                let allowed = &self.keys[CHANGING.end..forgotten.end];
                assert!(allowed.iter().any(|key| key.as_bytes() == missed.key), "{missed:?}");
            }
        }
    }
}

/// Invalidates a key in one of four ways.
async fn remove(group: Arc<Group>, index: usize, value: u64, way: u64) {
    let name = name(index);
    let value = Bytes::copy_from_slice(&value.to_le_bytes());
    match way {
        0 => drop(group.remove(vec![key(&name)], None, long_deadline()).await.unwrap()),
        1 => group.remove_matching(tag(&name), long_deadline()).await.unwrap(),
        2 => group.remove_matching(prefix(&name), long_deadline()).await.unwrap(),
        _ => {
            let mut metadata = Metadata::NONE;
            metadata.set_tags([&name]).unwrap();
            group.set(key(&name), NewValue { metadata, ..value.into() }, long_deadline()).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn forgotten_changes_are_found_and_no_others_through_restarts_a_partition_and_a_full_cache() {
    let mut application = Application::start(100, settings()).await;
    application.has_writers = true;
    application.run(TTL).await;
    for at in 0..NODES {
        application.restart(at).await;
    }
    application.assert_finds(500..600).await;

    application.failing = Some(2);
    application.run(Duration::from_secs(1)).await;
    application.cluster.network.isolate("n2");
    application.run(2 * TTL).await;
    application.cluster.network.rejoin("n2");
    application.failing = None;
    application.run(TTL).await;
    application.assert_finds(600..700).await;

    application.is_scanning = true;
    application.run(2 * TTL).await;
    application.is_scanning = false;
    assert!(application.total(|stats| stats.evictions) > 1_000);
    application.assert_finds(700..800).await;

    assert!(application.changes >= 10_000 && application.total(|stats| stats.audit_removed) > 1_000);
    application.removals.join_all().await;
}

#[tokio::test(start_paused = true)]
async fn an_audit_of_one_percent_adds_at_most_three_percent_of_loads() {
    for early_refresh_percent in [0, 30] {
        let mut loads = Vec::new();
        for audit_percent in [0, 1] {
            let settings = Settings { early_refresh_percent, ..settings() };
            let mut application = Application::start(audit_percent, settings).await;
            // The worst case: every value has a timestamp.
            for _ in 0..10 * TTL.as_secs() {
                for key in &application.keys {
                    application.cluster.source.bump(key);
                }
                application.run(Duration::from_secs(1)).await;
            }
            loads.push(application.cluster.source.loads());
            let comparisons = application.total(|stats| stats.audit_comparisons);
            assert_eq!(comparisons > 50, audit_percent == 1, "{comparisons}");
        }
        assert!(loads[1] * 100 <= loads[0] * 103, "{loads:?}");
    }
}
