//! The longest pause of a Get, a load and a Remove while a large cache grows, turns over and shrinks.
//!
//! One group runs on one thread, so a pause includes the steps of its background tasks. Pauses are measured in CPU
//! time, which other processes do not affect.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_store::value::Key;
use rustix::time::{ClockId, clock_gettime};
use serde::Serialize;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_secs(3_600);
const SHORT_TTL: Duration = Duration::from_secs(1);
const VALUE: &[u8] = &[b'v'; 40];

/// One of this many keys is read again, and one is removed.
const REUSE_INTERVAL: u64 = 16;

/// The result of one phase.
#[derive(Debug, Serialize)]
pub struct Phase {
    /// What happens to the cache.
    pub name: &'static str,
    /// The entries at the end.
    pub entries: u64,
    /// The longest pause, in milliseconds.
    pub longest_millis: f64,
}

struct Caller {
    group: Arc<Group>,
    next_key: u64,
    phases: Vec<Phase>,
}

impl Caller {
    async fn run_until(&mut self, name: &'static str, is_done: impl Fn(&Caller) -> bool) -> Result<()> {
        let key = |number: u64| Key::new(format!("{number:020}"), usize::MAX);
        let mut longest = Duration::ZERO;
        let mut last = thread_time()?;
        while !self.next_key.is_multiple_of(1_024) || !is_done(self) {
            let deadline = Instant::now() + TIMEOUT;
            self.next_key += 1;
            self.group.get(key(self.next_key)?, Origin::Client, deadline).await?;
            if self.next_key.is_multiple_of(REUSE_INTERVAL) {
                self.group.get(key(self.next_key - 1)?, Origin::Client, deadline).await?;
                self.group.remove(vec![key(self.next_key - 2)?], None, deadline).await?;
            }
            let now = thread_time()?;
            longest = longest.max(now - last);
            last = now;
        }
        self.phases.push(Phase {
            name,
            entries: self.entries(),
            longest_millis: longest.as_secs_f64() * 1e3,
        });
        Ok(())
    }

    fn entries(&self) -> u64 {
        self.group.sizes().main_entries
    }
}

/// Runs all phases with a cache for this many entries.
///
/// # Errors
/// If a call fails.
pub fn run(entries: u64) -> Result<Vec<Phase>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    runtime.block_on(async {
        let loader = Arc::new(FnLoader::new("constant", |_| async { Ok(Loaded::value(VALUE)) }));
        let settings = |max_bytes| Settings { ttl: Some(TTL), ..Settings::new("pauses", max_bytes) };
        let group = Group::alone(settings(entries * 1_000), loader.clone());
        let mut caller = Caller { group: group.clone(), next_key: 0, phases: Vec::new() };
        caller.run_until("grows", |caller| caller.entries() >= entries).await?;

        let bytes = group.sizes().main_bytes;
        let loading = Loading::ByLoader(loader);
        group.configure(settings(bytes), &loading);
        caller.run_until("turns over", |_| group.stats().evictions >= entries).await?;

        group.configure(settings(bytes / 2), &loading);
        caller.run_until("is halved", |_| group.sizes().main_bytes <= bytes / 2).await?;

        let first = caller.next_key;
        group.configure(Settings { ttl: Some(SHORT_TTL), ..settings(bytes) }, &loading);
        caller.run_until("has a short TTL", |caller| caller.next_key >= first + entries / 5).await?;
        Ok(caller.phases)
    })
}

fn thread_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ThreadCPUTime).try_into()?)
}
