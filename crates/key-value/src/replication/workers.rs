//! The background work under one layout: sending the streams, sweeping and transferring entries, and resolving doubts.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, FuturesUnordered};
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_store::cache::{Cache, Caches, Position, StoredEntry};
use groupcache_store::value::Key;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use crate::layout::Epoch;
use crate::layout::placement::Placement;
use crate::node::{Node, RETRY_INTERVAL};
use crate::replication::log::Log;
use crate::wire::command::Command;
use crate::wire::message::{Batch, Request, Response};
use crate::write::forward;

/// How many timeouts a batch may take. Each failure doubles that, so that a large value gets through a slow link.
const MIN_BATCH_TIMEOUTS: u32 = 1;
const MAX_BATCH_TIMEOUTS: u32 = 16;

/// Entries that are visited before other tasks get their turn.
const ENTRIES_PER_STEP: usize = 256;

/// A larger cache is divided into steps on a blocking thread.
const MAX_ENTRIES_INLINE: u64 = 65_536;

/// Doubts that are resolved at the same time, and how long each attempt may take.
const CONCURRENT_REWRITES: usize = 16;
const REWRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Works for each layout in turn, until it is dropped.
pub(crate) async fn run(node: Arc<Node>) {
    let mut active = node.active.subscribe();
    loop {
        active.borrow_and_update();
        let placement = node.replica.lock().log.as_ref().map(|log| log.placement.clone());
        let work = async {
            if let Some(placement) = &placement {
                futures::join!(
                    send_streams(&node, placement),
                    move_entries(&node, placement),
                    resolve_doubts(&node)
                );
            }
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            changed = active.changed() => if changed.is_err() {
                return;
            },
            () = work => {}
        }
    }
}

async fn send_streams(node: &Node, placement: &Placement) {
    let others = (0..placement.layout.participants.len()).filter(|to| Some(*to) != placement.me);
    let streams: FuturesUnordered<_> = others.map(|to| send_stream(node, placement, to)).collect();
    streams.count().await;
}

/// One batch is in flight at a time, so that records arrive in order, and those queued meanwhile share a message.
async fn send_stream(node: &Node, placement: &Placement, to: usize) -> Option<()> {
    let epoch = placement.layout.epoch;
    let name = &placement.layout.participants[to].name;
    let wake = node.replica.lock().log_in(epoch)?.streams[to].wake.clone();
    let mut timeouts = MIN_BATCH_TIMEOUTS;
    loop {
        let batch = {
            let mut replica = node.replica.lock();
            let sender = replica.agreement.instance;
            let log = replica.log_in(epoch)?;
            let (first, records) = log.streams[to].batch(node.now());
            (!records.is_empty()).then(|| Batch { epoch, sender, first, delivered: log.delivered(), records })
        };
        let Some(batch) = batch else {
            wake.notified().await;
            continue;
        };
        let count = batch.records.len();
        let routes = node.router.routes();
        let is_received = match routes.members.iter().find(|member| member.name == *name) {
            Some(member) => {
                node.ask(member, &Request::Replicate(batch), node.timeout() * timeouts).await
                    == Ok(Response::Yes)
            }
            None => false,
        };
        // A node that answers no polls is away, not slow.
        let is_slow = !is_received && !node.router.routes().unreachable.contains(name);
        timeouts = if is_slow { MAX_BATCH_TIMEOUTS.min(timeouts * 2) } else { MIN_BATCH_TIMEOUTS };
        let was_blocked = {
            let mut replica = node.replica.lock();
            let log = replica.log_in(epoch)?;
            let was_blocked = log.streams[to].is_blocked();
            if is_received {
                log.acknowledge(to, count, node.now());
            } else {
                log.streams[to].note_failure();
            }
            was_blocked
        };
        match (is_received, was_blocked) {
            (true, true) => node.changed.notify_waiters(),
            (false, false) => node.survey_wanted.notify_one(),
            _ => {}
        }
        if is_received { node.acknowledged.notify_waiters() } else { sleep(RETRY_INTERVAL).await }
    }
}

/// Waits until `check` is true of the log; `None` if the layout has changed.
pub(crate) async fn wait_for_streams(
    node: &Node,
    epoch: Epoch,
    mut check: impl FnMut(&mut Log) -> bool,
) -> Option<()> {
    loop {
        let acknowledged = node.acknowledged.notified();
        if check(node.replica.lock().log_in(epoch)?) {
            return Some(());
        }
        acknowledged.await;
    }
}

/// Drops the entries that are invalid (L5), and sends the others to the nodes that become their replicas (L4).
async fn move_entries(node: &Node, placement: &Placement) -> Option<()> {
    let layout = &placement.layout;
    let contents = node.table.contents().clone();
    let epoch = layout.epoch;
    if contents.needs_sweep() {
        let is_valid = |entry: &StoredEntry| contents.is_valid(entry.key_bytes(), entry.source_version());
        sweep(node, epoch, Cursor::new(&contents.caches, false).await?, is_valid).await?;
        node.replica.lock().log_in(epoch).map(|_| node.table.note_swept())?;
    }
    let is_valid = |entry: &StoredEntry| contents.is_valid_copy(entry.source_version());
    sweep(node, epoch, Cursor::new(&contents.caches, true).await?, is_valid).await?;
    if layout.target.is_empty() {
        return Some(());
    }
    let mut cursor = Cursor::new(&contents.caches, false).await?;
    while let Some(entries) = cursor.next().await {
        for key in entries.iter().map(StoredEntry::key) {
            wait_for_streams(node, epoch, |log| log.transfer(&key, node.now())).await?;
        }
    }
    for to in layout.target.iter().filter_map(|slot| layout.index_of(&slot.name)) {
        let end = node.replica.lock().log_in(epoch)?.streams[to].unacknowledged().end;
        wait_for_streams(node, epoch, |log| log.streams[to].unacknowledged().start >= end).await?;
    }
    let mut replica = node.replica.lock();
    replica.log_in(epoch)?;
    replica.has_transferred = true;
    node.survey_wanted.notify_one();
    Some(())
}

async fn sweep(
    node: &Node,
    epoch: Epoch,
    mut cursor: Cursor,
    is_valid: impl Fn(&StoredEntry) -> bool,
) -> Option<()> {
    while let Some(mut entries) = cursor.next().await {
        entries.retain(|entry| !is_valid(entry));
        let mut replica = node.replica.lock();
        replica.log_in(epoch)?;
        for cache in node.table.contents().caches.both() {
            // An entry that was replaced since has another stamp.
            let is_same = |entry: &&StoredEntry| cache.version(entry.key_bytes()) == entry.source_version();
            entries.iter().filter(is_same).for_each(|entry| cache.remove(entry.key_bytes()));
        }
    }
    Some(())
}

/// Visits the entries that a cache has all the while, in steps that do not hold up other tasks.
struct Cursor {
    caches: Arc<Caches>,
    is_hot: bool,
    starts: VecDeque<Position>,
}

impl Cursor {
    async fn new(caches: &Arc<Caches>, is_hot: bool) -> Option<Self> {
        let mut cursor = Cursor { caches: caches.clone(), is_hot, starts: VecDeque::new() };
        let is_large = cursor.cache().is_some_and(|cache| cache.entries() > MAX_ENTRIES_INLINE);
        let cut = move || {
            let starts = cursor.cache().map(|cache| cache.cut(ENTRIES_PER_STEP, |_| 1));
            cursor.starts = starts.unwrap_or_default().into();
            cursor
        };
        if USES_BLOCKING_THREADS && is_large {
            tokio::task::spawn_blocking(cut).await.ok()
        } else {
            Some(cut())
        }
    }

    fn cache(&self) -> Option<&Cache> {
        if self.is_hot { self.caches.hot.as_ref() } else { Some(&self.caches.main) }
    }

    async fn next(&mut self) -> Option<Vec<StoredEntry>> {
        let from = self.starts.pop_front()?;
        let mut entries = Vec::new();
        yield_now().await;
        self.cache()?.visit(from, self.starts.front().copied(), &mut |entry| entries.push(entry.clone()));
        Some(entries)
    }
}

/// O6: has the new primaries replicate the keys of which this backup may have another value than they do.
async fn resolve_doubts(node: &Node) {
    let doubts: Vec<Key> = node.replica.lock().doubts.iter().cloned().collect();
    let rewrite = |key: Key| async move {
        while forward::run(node, &key, &Command::Rewrite, None, Instant::now() + REWRITE_TIMEOUT)
            .await
            .is_err()
        {
            sleep(RETRY_INTERVAL).await;
        }
        node.replica.lock().doubts.remove(&key);
    };
    stream::iter(doubts).for_each_concurrent(CONCURRENT_REWRITES, rewrite).await;
}
