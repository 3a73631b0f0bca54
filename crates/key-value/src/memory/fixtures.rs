//! Three nodes for tests, with room for three entries each, whose streams are delivered without tasks or timers.
//!
//! A key is named by its primary, its backup and a number, so `ab1` is stored on the nodes `a` and `b`.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::leases::Leases;
use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_cluster::stats::Counters;
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::layout::fixtures::{instance, layout};
use crate::layout::placement::Placement;
use crate::memory::context::Context;
use crate::memory::manager::MemoryManager;
use crate::memory::reservations::{NoMemory, RequestCount};
use crate::replication::inbox::Inboxes;
use crate::replication::log::{Change, Log};
use crate::replication::stream::{Draft, Ttl};
use crate::table::Table;
use crate::wire::command::Value;
use crate::wire::message::Batch;
use crate::write::key_queues::KeyQueues;

const NODES: &str = "abc";
const MAX_KEYS: u64 = 3;

/// How often a write is evaluated in one step. Each attempt may take an exchange of messages.
const ATTEMPTS: usize = 4;

#[derive(Clone, Copy)]
pub(super) enum Step {
    /// Writes these keys, which spaces separate.
    Set(&'static str),
    /// The same with a TTL of one second.
    SetExpiring(&'static str),
    Remove(&'static str),
    /// A command at the primary uses the key.
    Use(&'static str),
    /// An update has read the key, and has not decided yet.
    Pin(&'static str),
    /// The node that is no replica of the key gets a hot copy.
    Lend(&'static str),
    /// This node gets an entry outside the protocol.
    Plant(char, &'static str),
    ForbidEviction,
    /// This node is in a round, and accepts no writes.
    Prepare(char),
    /// This node neither sends nor receives.
    Pause(char),
    /// Ends the pause and the rounds.
    Resume,
    /// This node does no background work. So as a primary it deletes no expired entries unasked.
    StopWorker(char),
    Wait(Duration),
}

/// What has become of the last write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Ordered,
    Waiting,
    Refused,
}

struct Node {
    table: Arc<Table>,
    log: Log,
    memory: MemoryManager,
    inboxes: Inboxes,
    key_queues: KeyQueues,
    may_write: bool,
    has_worker: bool,
}

impl Node {
    fn new(name: char) -> Self {
        let settings =
            Settings { copies: 2, max_keys: Some(MAX_KEYS), hot_percent: 0, ..Settings::new("g", 1 << 20) };
        let layout = layout(1, NODES);
        let placement = Arc::new(Placement::new(layout, instance(name), &settings));
        let table = Arc::new(Table::new(settings, Leases::standalone(), Arc::new(Counters::new())));
        table.advance(&placement);
        Node {
            memory: MemoryManager::new(&placement, &table.recency, false).unwrap(),
            log: Log::new(table.clone(), placement),
            table,
            inboxes: Inboxes::default(),
            key_queues: KeyQueues::default(),
            may_write: true,
            has_worker: true,
        }
    }

    fn with_memory<T>(
        &mut self,
        current: Option<&Key>,
        now: Instant,
        step: impl FnOnce(&mut MemoryManager, &mut Context<'_>) -> T,
    ) -> T {
        let mut context = Context {
            log: &mut self.log,
            table: &self.table,
            contents: &self.table.contents(),
            key_queues: &self.key_queues,
            current,
            may_write: self.may_write,
            now,
        };
        step(&mut self.memory, &mut context)
    }
}

struct Write {
    key: Key,
    draft: Draft,
    arrival: RequestCount,
}

pub(super) struct Cluster {
    nodes: Vec<Node>,
    now: Instant,
    paused: Option<usize>,
    waiting: Option<Write>,
    pub(super) fate: Fate,
}

fn index(node: char) -> usize {
    NODES.find(node).unwrap()
}

fn draft(ttl: Ttl, now: Instant) -> Draft {
    Draft { item: Value::new("value".into(), Metadata::NONE, None).into_item(now), ttl }
}

impl Cluster {
    pub(super) fn after(steps: &[Step]) -> Self {
        let nodes = NODES.chars().map(Node::new).collect();
        let mut cluster =
            Cluster { nodes, now: Instant::now(), paused: None, waiting: None, fate: Fate::Ordered };
        cluster.run();
        for step in steps {
            cluster.take(*step);
            cluster.run();
        }
        cluster
    }

    /// The names of each node's entries, expired ones included: `ab1 ac1 | ab1 | ac1`.
    pub(super) fn entries(&self) -> String {
        let mut lists = Vec::new();
        for node in &self.nodes {
            let mut names = Vec::new();
            node.table.contents().caches.main.for_each(&mut |entry| {
                names.push(String::from_utf8_lossy(&entry.key_bytes()[..3]).into_owned());
            });
            names.sort();
            lists.push(names.join(" "));
        }
        lists.join(" | ")
    }

    fn take(&mut self, step: Step) {
        let now = self.now;
        match step {
            Step::Set(names) => self.set(names, Ttl::Running),
            Step::SetExpiring(names) => self.set(names, Ttl::Own(Duration::from_secs(1))),
            Step::Remove(name) => {
                let key = self.key(name);
                self.primary(&key).log.append(&key, Change::Write(None), None, now);
            }
            Step::Use(name) => {
                let key = self.key(name);
                let table = &self.primary(&key).table;
                table.note_use(&table.contents(), key.as_bytes());
            }
            Step::Pin(name) => {
                let key = self.key(name);
                self.primary(&key).key_queues.pin(xxh64(key.as_bytes()));
            }
            Step::Lend(name) => {
                let key = self.key(name);
                let borrower = NODES.chars().find(|node| !name.contains(*node)).unwrap();
                assert!(self.primary(&key).log.lend(&key, index(borrower), now));
            }
            Step::Plant(node, name) => {
                self.nodes[index(node)].table.write(
                    &self.key(name),
                    Some(draft(Ttl::Running, now).item),
                    now,
                );
            }
            Step::ForbidEviction => {
                for node in &self.nodes {
                    let settings = Settings::clone(&node.table.contents().settings);
                    node.table.configure(Settings { eviction: Eviction::Forbidden, ..settings });
                }
            }
            Step::Prepare(node) => self.nodes[index(node)].may_write = false,
            Step::Pause(node) => self.paused = Some(index(node)),
            Step::Resume => {
                self.paused = None;
                self.nodes.iter_mut().for_each(|node| node.may_write = true);
            }
            Step::StopWorker(node) => self.nodes[index(node)].has_worker = false,
            Step::Wait(time) => self.now += time,
        }
    }

    fn key(&self, name: &str) -> Key {
        let replicas: Vec<usize> = name.chars().take(2).map(index).collect();
        let placement = self.nodes[0].log.placement();
        let mut keys = (0..1000).map(|salt| format!("{name}-{salt}"));
        let key = keys.find(|key| placement.replicas(xxh64(key.as_bytes()))[..] == replicas);
        Key::new(key.unwrap(), 100).unwrap()
    }

    fn primary(&mut self, key: &Key) -> &mut Node {
        &mut self.nodes[index(key.as_bytes()[0].into())]
    }

    fn set(&mut self, names: &str, ttl: Ttl) {
        for name in names.split(' ') {
            let key = self.key(name);
            let arrival = self.primary(&key).memory.requests();
            self.waiting = Some(Write { key, draft: draft(ttl, self.now), arrival });
            self.run();
        }
    }

    /// Runs the waiting write and the background work until nothing more happens.
    fn run(&mut self) {
        for _ in 0..ATTEMPTS {
            if let Some(write) = self.waiting.take() {
                self.evaluate(write);
            }
            self.exchange();
            for (at, node) in self.nodes.iter_mut().enumerate() {
                if node.has_worker && Some(at) != self.paused {
                    node.with_memory(None, self.now, MemoryManager::maintain);
                }
            }
            self.exchange();
        }
    }

    fn evaluate(&mut self, write: Write) {
        let now = self.now;
        let Write { key, draft, arrival } = &write;
        self.fate = self.primary(key).with_memory(Some(key), now, |memory, context| {
            let reserved = memory.reserve_write(context, key, draft.size(key), *arrival);
            if let Ok(growth) = reserved {
                context.log.append(key, Change::Write(Some(draft.clone())), None, now);
                context.log.note_growth(key, growth);
            }
            memory.send_requests(context);
            match reserved {
                Ok(_) => Fate::Ordered,
                Err(NoMemory::Awaited) => Fate::Waiting,
                Err(NoMemory::Refused) => Fate::Refused,
            }
        });
        if self.fate == Fate::Waiting {
            self.waiting = Some(write);
        }
    }

    /// Delivers batches until there are none, and checks the limits after each.
    fn exchange(&mut self) {
        let mut has_delivered = true;
        while has_delivered {
            has_delivered = false;
            for from in 0..NODES.len() {
                for to in 0..NODES.len() {
                    has_delivered |= self.deliver(from, to);
                    assert!(
                        self.nodes[to].table.contents().caches.main.entries() <= MAX_KEYS,
                        "{}",
                        self.entries()
                    );
                }
            }
        }
    }

    fn deliver(&mut self, from: usize, to: usize) -> bool {
        let now = self.now;
        if Some(from) == self.paused {
            return false;
        }
        let log = &mut self.nodes[from].log;
        if Some(to) == self.paused {
            // The batch stays in flight, and the stream's latency grows.
            log.stream_mut(to).next_batch(|| now);
            return false;
        }
        // Starts over with what was in flight during a pause.
        log.stream_mut(to).resend_complete_values();
        let Some((first, records)) = log.stream_mut(to).next_batch(|| now) else { return false };
        let count = records.len();
        let layout = &log.placement().layout;
        let sender = layout.participants[from].instance;
        let batch = Batch { epoch: layout.epoch, sender, first, delivered: log.delivered(), records };

        let receiver = &mut self.nodes[to];
        let mut messages = Vec::new();
        receiver.inboxes.receive(batch, &receiver.table, now, drop, &mut messages);
        receiver.with_memory(None, now, |memory, context| memory.receive(context, sender, messages));

        let node = &mut self.nodes[from];
        node.log.acknowledge(to, count, now);
        node.log.stream_mut(to).note_round_trip(Duration::ZERO);
        node.with_memory(None, now, MemoryManager::settle);
        true
    }
}
