//! Measures how long a new node takes to sync a key-value group under concurrent writes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant as Wall};

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::answer::Origin;
use groupcache_group::group::Group;
use groupcache_member::membership::Outcome as Adopted;
use groupcache_member::memory::Memory;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cluster::{Configuration, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::{Member, Snapshot, Version};
use groupcache_store::value::{Key, Outcome};
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::driver::resident_bytes;

const GROUP: &str = "whole";
const VALUE_BYTES: usize = 100;

/// The number of callers that fill the group, and of those that write during the sync.
const FILLERS: usize = 256;
const WRITERS: usize = 8;

/// One in this many entries is written repeatedly during the sync.
const WRITE_STRIDE: usize = 100;

const TIMEOUT: Duration = Duration::from_secs(600);

/// The stats of a sync.
#[derive(Clone, Debug, Serialize)]
pub struct CopyResult {
    /// The entries of the new node when it was ready.
    pub entries: u64,
    /// The time from the first membership with the new node until the node was ready.
    pub seconds: f64,
    /// The number of successful Sets and Removes during the sync.
    pub changes: usize,
    /// The resident memory of the process in bytes, with one node and with both.
    pub resident: (u64, u64),
    /// The number of entries that are not what was last Set or removed, at either node.
    pub wrong: usize,
}

/// Fills a node with entries, lets another node join, and then checks all entries at both nodes.
///
/// # Errors
/// If a node cannot be started, or does not become ready.
pub async fn run(entries: usize) -> anyhow::Result<CopyResult> {
    let first = start("a").await?;
    adopt(&[&first], 1)?;
    ready(&first).await?;
    let group = first.groups().get(GROUP).context("the group is missing")?;
    let next = std::sync::atomic::AtomicUsize::new(0);
    let fill = async || {
        while let at = next.fetch_add(1, Ordering::Relaxed)
            && at < entries
        {
            set(&group, at, 0).await?;
        }
        anyhow::Ok(())
    };
    join_all((0..FILLERS).map(|_| fill())).await.into_iter().collect::<anyhow::Result<()>>()?;
    let alone = resident_bytes()?;

    let second = start("b").await?;
    let stop = Arc::new(AtomicBool::new(false));
    let writers = (0..WRITERS).map(|n| tokio::spawn(keep_writing(group.clone(), (n, entries), stop.clone())));
    let writers: Vec<_> = writers.collect();
    let started = Wall::now();
    adopt(&[&first, &second], 2)?;
    ready(&second).await?;
    let seconds = started.elapsed().as_secs_f64();
    let copy = second.groups().get(GROUP).context("the group is missing")?;
    let copied = copy.sizes().main_entries;
    let both = resident_bytes()?;
    stop.store(true, Ordering::Relaxed);
    let mut changes = 0;
    let mut expected = HashMap::new();
    for writer in writers {
        let (count, last_rounds) = writer.await??;
        changes += count;
        expected.extend(last_rounds);
    }
    let is_wrong = |at: &usize| {
        let value = expected.get(at).copied().unwrap_or(Some(0)).map(|round| value(*at, round));
        [&group, &copy].iter().any(|group| cached_value(group, *at) != value)
    };
    let wrong = (0..entries).filter(is_wrong).count();
    first.kill().await;
    second.kill().await;
    Ok(CopyResult { entries: copied, seconds, changes, resident: (alone, both), wrong })
}

/// Writes one caller's entries until `stop` is set. Returns the number of writes, and for each entry the round of its
/// last Set, or `None` if it was removed.
async fn keep_writing(
    group: Arc<Group>,
    (caller, entries): (usize, usize),
    stop: Arc<AtomicBool>,
) -> anyhow::Result<(usize, HashMap<usize, Option<usize>>)> {
    let mut changes = 0;
    let mut last = HashMap::new();
    for round in 1.. {
        for at in (caller * WRITE_STRIDE..entries).step_by(WRITE_STRIDE * WRITERS) {
            if stop.load(Ordering::Relaxed) {
                return Ok((changes, last));
            }
            if (at / WRITE_STRIDE + round).is_multiple_of(3) {
                group.remove(vec![key(at)?], None, soon()).await?;
                last.insert(at, None);
            } else {
                set(&group, at, round).await?;
                last.insert(at, Some(round));
            }
            changes += 1;
        }
    }
    Ok((changes, last))
}

async fn set(group: &Arc<Group>, at: usize, round: usize) -> anyhow::Result<()> {
    Ok(group.set(key(at)?, value(at, round), soon()).await?)
}

fn cached_value(group: &Group, at: usize) -> Option<Bytes> {
    match group.cached(key(at).ok()?.as_bytes(), Origin::Client)?.entry.outcome {
        Outcome::Value(value) => Some(value),
        Outcome::NotFound => None,
    }
}

fn key(at: usize) -> anyhow::Result<Key> {
    Ok(Key::new(format!("key-{at:08}"), 1024)?)
}

fn value(at: usize, round: usize) -> Bytes {
    format!("{at} in round {round}{}", " ".repeat(VALUE_BYTES)).into_bytes()[..VALUE_BYTES].to_vec().into()
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(30)
}

async fn start(name: &str) -> anyhow::Result<Node> {
    let memory = Memory::detect(Some(8 << 30), 80);
    let mut config = Config::local(name);
    config.member.memory = memory;
    Node::start(config, Shutdown::new(), None).await
}

async fn ready(node: &Node) -> anyhow::Result<()> {
    let started = Wall::now();
    while !node.readiness().is_ready() {
        ensure!(started.elapsed() < TIMEOUT, "a node does not become ready: {:?}", node.readiness());
        sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

/// Gives all nodes a membership with these members, in which the first node is the only voter.
fn adopt(nodes: &[&Node], sequence: u64) -> anyhow::Result<()> {
    let members: Vec<Member> = ["a", "b"]
        .iter()
        .zip(nodes)
        .map(|(name, node)| Member::active(*name, node.cluster.to_string()))
        .collect();
    let version = Version::new(1, sequence);
    let snapshot = Snapshot::new("bench", version, version, vec!["a".to_owned()], members)
        .map_err(|errors| anyhow::anyhow!("{errors:?}"))?;
    let group = json!({"name": GROUP, "mode": "Replicated", "eviction": "Allowed", "maxBytes": "2Gi"});
    let settings = json!({"groups": [group], "loaders": []}).to_string();
    let configuration = Configuration { settings, ..Configuration::default() };
    let signed: SignedSnapshot = convert::unsigned(&convert::snapshot_to_wire(&snapshot, configuration));
    for node in nodes {
        if let Adopted::Refused(errors) = node.membership().offer(signed.clone()) {
            anyhow::bail!("a node rejected the membership: {}", errors.join("; "));
        }
    }
    Ok(())
}
