//! Removal by tag and by key prefix: what it costs, and how it affects the Gets of other keys.
//!
//! One group runs alone in this process, so the results show the work of a node without the network.

use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use futures::future::BoxFuture;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{LoadRequest, LoadResult, Loaded, Loader, SourceAnswer};
use groupcache_cluster::selector::Selector;
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use serde::Serialize;
use tokio::time::{Instant, interval, sleep};

/// The entries of each small tag, and the most entries of the large tag and of the large prefix.
const SMALL: usize = 10;
const LARGE: usize = 500_000;

/// How many calls of each kind are timed.
const CALLS: usize = 200;

/// How long Gets are timed without removals, and under a stream of removals.
const PERIOD: Duration = Duration::from_secs(10);

/// The result of a run.
#[derive(Debug, Serialize)]
pub struct TagsResult {
    /// The number of entries.
    pub entries: usize,
    /// The median duration of a Remove of one key, in microseconds.
    pub remove_key_micros: f64,
    /// The median duration of the removal of a tag of 10 entries, in microseconds.
    pub remove_tag_micros: f64,
    /// The Gets of other keys in each phase.
    pub phases: Vec<Phase>,
}

/// The latency of hits during one phase.
#[derive(Debug, Serialize)]
pub struct Phase {
    /// What happens meanwhile.
    pub name: String,
    /// The duration. For a large removal, it lasts until the memory is free.
    pub seconds: f64,
    /// The 50th, 99th and 99.99th percentiles, in nanoseconds.
    pub nanos: [u64; 3],
    /// The resident memory of the process at the end, in MiB.
    pub resident_mib: u64,
}

impl std::fmt::Display for TagsResult {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let TagsResult { entries, remove_key_micros: key, remove_tag_micros: tag, phases } = self;
        writeln!(
            f,
            "{entries} entries: Remove of a key {key:.1} us, of a tag of {SMALL} entries {tag:.1} us"
        )?;
        writeln!(
            f,
            "{:<32}{:>9}{:>9}{:>9}{:>11}{:>9}",
            "other Gets, ns", "seconds", "p50", "p99", "p99.99", "MiB"
        )?;
        for Phase { name, seconds, nanos: [p50, p99, p9999], resident_mib } in phases {
            writeln!(f, "{name:<32}{seconds:>9.1}{p50:>9}{p99:>9}{p9999:>11}{resident_mib:>9}")?;
        }
        Ok(())
    }
}

/// Gives the key `KIND/NUMBER` the tag `KIND`, and a tag that it shares with nine neighbors.
struct Source;

impl Loader for Source {
    fn name(&self) -> &'static str {
        "bench"
    }

    fn load(&self, request: LoadRequest, _: Metadata) -> BoxFuture<'_, LoadResult> {
        Box::pin(async move {
            let key = request.key.to_bytes();
            let mut answer = SourceAnswer::from(Loaded::value(Bytes::from_static(&[b'v'; 32])));
            answer.metadata.set_source_tags([&key[..1], &key[..key.len() - 1]]);
            Ok(answer)
        })
    }
}

fn key(kind: char, number: usize) -> String {
    format!("{kind}/{number:09}")
}

fn small_tag(kind: char, number: usize) -> String {
    format!("{kind}/{number:08}")
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

async fn remove_tag(group: &Group, tag: String) -> Result<()> {
    Ok(group.remove_matching(Selector::new(vec![tag], Vec::new())?, deadline()).await?)
}

/// Fills a group with `entries` entries and removes some of them: `t` by tag, `p` by prefix and `s` in small parts.
/// The keys of kind `o` are read meanwhile.
///
/// # Errors
/// When a call fails, or a removal drops other entries.
pub async fn run(entries: usize) -> Result<TagsResult> {
    ensure!(entries >= 100_000, "the benchmark needs at least 100000 entries");
    let large = LARGE.min(entries / 3);
    let small = 2 * CALLS * SMALL;
    let others = entries - 2 * large - small;
    let group = Group::alone(Settings::new("bench", entries as u64 * 1024), Arc::new(Source));
    for (kind, count) in [('t', large), ('p', large), ('s', small), ('o', others)] {
        for number in 0..count {
            group.get(&key(kind, number), Origin::Client, deadline()).await?;
        }
    }
    let idle = async {
        sleep(PERIOD).await;
        Ok(())
    };
    let mut phases = vec![during(&group, others, "no removal".into(), idle).await?];
    let by_tag = Selector::new(vec!["t".into()], Vec::new())?;
    let by_prefix = Selector::new(Vec::new(), vec!["p/".into()])?;
    for (name, selector) in [("tag", by_tag), ("prefix", by_prefix)] {
        let remaining = group.sizes().main_entries - large as u64;
        let removal = async {
            group.remove_matching(selector, deadline()).await?;
            while group.sizes().main_entries > remaining {
                sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        };
        phases.push(during(&group, others, format!("a {name} of {large} entries"), removal).await?);
    }
    let (remove_key_micros, remove_tag_micros) = time_calls(&group).await?;
    let stream = async {
        let mut ticks = interval(Duration::from_millis(1));
        for number in 0..PERIOD.as_millis() as usize {
            ticks.tick().await;
            remove_tag(&group, small_tag('x', number)).await?;
        }
        Ok(())
    };
    phases.push(during(&group, others, "1000 tags per second".into(), stream).await?);
    Ok(TagsResult { entries, remove_key_micros, remove_tag_micros, phases })
}

/// The median durations of a Remove of a key and of a small tag, in microseconds.
async fn time_calls(group: &Arc<Group>) -> Result<(f64, f64)> {
    let mut keys = Vec::new();
    let mut tags = Vec::new();
    for number in 0..CALLS {
        let start = Instant::now();
        group.remove(vec![Key::new(key('s', number), 64)?], None, deadline()).await?;
        keys.push(start.elapsed());
        let start = Instant::now();
        remove_tag(group, small_tag('s', CALLS + number)).await?;
        tags.push(start.elapsed());
    }
    let median = |mut times: Vec<Duration>| times.select_nth_unstable(CALLS / 2).1.as_secs_f64() * 1e6;
    Ok((median(keys), median(tags)))
}

/// Times hits on a thread of their own while `work` runs.
async fn during(
    group: &Arc<Group>,
    keys: usize,
    name: String,
    work: impl Future<Output = Result<()>>,
) -> Result<Phase> {
    let start = Instant::now();
    let done = Arc::new(AtomicBool::new(false));
    let reader = tokio::task::spawn_blocking({
        let group = Arc::clone(group);
        let done = Arc::clone(&done);
        move || time_hits(&group, keys, &done)
    });
    let result = work.await;
    done.store(true, Ordering::Relaxed);
    let nanos = reader.await??;
    result?;
    Ok(Phase { name, seconds: start.elapsed().as_secs_f64(), nanos, resident_mib: resident_mib() })
}

/// The percentiles of [`Phase::nanos`], up to a millisecond.
fn time_hits(group: &Group, keys: usize, done: &AtomicBool) -> Result<[u64; 3]> {
    const STEP_NANOS: usize = 10;
    let mut counts = vec![0_u64; 1_000_000 / STEP_NANOS + 1];
    let mut number = 0;
    let last = counts.len() - 1;
    while !done.load(Ordering::Relaxed) {
        number = (number + 7919) % keys;
        let key = key('o', number);
        let start = std::time::Instant::now();
        let hit = black_box(group.cached(key.as_bytes(), Origin::Client));
        counts[(start.elapsed().as_nanos() as usize / STEP_NANOS).min(last)] += 1;
        hit.ok_or_else(|| anyhow!("{key} is gone, although no removal matched it"))?;
    }
    let total: u64 = counts.iter().sum();
    Ok([5000, 9900, 9999].map(|share| {
        let mut seen = 0;
        let below = counts.iter().take_while(|count| {
            seen += **count;
            seen * 10_000 < total * share
        });
        (below.count() * STEP_NANOS) as u64
    }))
}

/// 0 on systems other than Linux.
fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next()?.parse().ok());
    kib.unwrap_or(0_u64) >> 10
}
