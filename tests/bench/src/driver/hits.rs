//! Gets of cached keys in one process: a group of this cache, the Rust crate `groupcache`, and stores.

use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use groupcache_cluster::answer::{Answer, Origin};
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_store::value::{Key, Outcome};
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::driver::loader::BenchLoader;
use crate::driver::sequence::{Gets, KeySequence};
use crate::driver::stores::{self, MAX_BYTES};
use crate::driver::{Ready, resident_bytes, rust_groupcache, serve, timed};
use crate::keys;

/// A cache in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Store {
    /// This cache's `Group::get` with string keys, as in applications that embed it.
    Get,
    /// This cache's `Group::cached`, the lookup with which a node serves hits.
    Cached,
    /// The Rust crate groupcache.
    Groupcache,
    /// The store quick_cache.
    QuickCache,
    /// The store moka.
    Moka,
}

/// Fills a cache with a number of keys, and returns the function that gets them. It calls `filled` before it allocates
/// anything else, so that the memory of the entries can be measured.
type Fill = fn(usize, &Arc<Runtime>, filled: &mut dyn FnMut()) -> anyhow::Result<Gets>;

pub(super) fn run(store: Store, count: usize, order: &Path) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let fill: Fill = match store {
        Store::Get => get,
        Store::Cached => cached,
        Store::Groupcache => rust_groupcache::fill,
        Store::QuickCache => quick,
        Store::Moka => moka,
    };
    let before = resident_bytes()?;
    let mut after = Ok(0);
    let gets = fill(count, &Arc::new(runtime), &mut || after = resident_bytes())?;
    let ready = Ready { bytes: after?.saturating_sub(before), ..Ready::default() };
    let order = keys::read(order)?;
    serve(&ready, |callers, length| {
        timed(length, |stop| {
            std::thread::scope(|scope| {
                let call = |caller| {
                    let indexes = KeySequence::new(caller, callers, &order, stop);
                    scope.spawn(|| gets(indexes))
                };
                let threads: Vec<_> = (0..callers).map(call).collect();
                threads.into_iter().map(|thread| thread.join().expect("a caller panicked")).sum()
            })
        })
    })
}

/// Gets the keys with a synchronous function, which returns whether it found the right value. Returns the number of
/// Gets.
fn get_all(indexes: KeySequence<'_>, is_found: impl Fn(usize) -> bool) -> anyhow::Result<u64> {
    let mut count = 0;
    for index in indexes {
        ensure!(black_box(is_found(index)), "a Get of key {index} missed, or its value is wrong");
        count += 1;
    }
    Ok(count)
}

fn names(count: usize) -> Vec<Bytes> {
    (0..count).map(|index| keys::name(index).into()).collect()
}

fn quick(count: usize, _: &Arc<Runtime>, filled: &mut dyn FnMut()) -> anyhow::Result<Gets> {
    let store = stores::quick(count);
    for index in 0..count {
        store.insert(keys::name(index).into(), keys::value(index).into());
        store.get(keys::name(index).as_bytes()).context("an entry that was inserted is missing")?;
    }
    filled();
    let names = names(count);
    Ok(Box::new(move |indexes| {
        get_all(indexes, |index| {
            store.get(&*names[index]).is_some_and(|value| keys::is_value_of(&value, index))
        })
    }))
}

fn moka(count: usize, _: &Arc<Runtime>, filled: &mut dyn FnMut()) -> anyhow::Result<Gets> {
    let store = stores::moka();
    for index in 0..count {
        store.insert(keys::name(index).into(), keys::value(index).into());
        store.get(keys::name(index).as_bytes()).context("an entry that was inserted is missing")?;
    }
    store.run_pending_tasks();
    filled();
    let names = names(count);
    Ok(Box::new(move |indexes| {
        get_all(indexes, |index| {
            store.get(&*names[index]).is_some_and(|value| keys::is_value_of(&value, index))
        })
    }))
}

/// Whether an answer of a group has the value of the key with this index.
fn has_value_of(answer: &Answer, index: usize) -> bool {
    matches!(&answer.entry.outcome, Outcome::Value(value) if keys::is_value_of(value, index))
}

/// A group with all keys in its cache. A second load of a key fails.
fn group(count: usize, runtime: &Runtime) -> anyhow::Result<Arc<Group>> {
    let loader = BenchLoader::default();
    let group = Group::alone(Settings::new(keys::GROUP, MAX_BYTES), loader.for_groups());
    runtime.block_on(async {
        for index in 0..count {
            let key = Key::new(keys::name(index), 1_024)?;
            group.get(key, Origin::Client, soon()).await.context("a load failed")?;
            group.cached(keys::name(index).as_bytes(), Origin::Client).context("a value was not kept")?;
        }
        loader.end();
        Ok(group)
    })
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

fn cached(count: usize, runtime: &Arc<Runtime>, filled: &mut dyn FnMut()) -> anyhow::Result<Gets> {
    let group = group(count, runtime)?;
    filled();
    let names = names(count);
    Ok(Box::new(move |indexes| {
        let found = |index: usize| group.cached(&names[index], Origin::Client);
        get_all(indexes, |index| found(index).is_some_and(|answer| has_value_of(&answer, index)))
    }))
}

fn get(count: usize, runtime: &Arc<Runtime>, filled: &mut dyn FnMut()) -> anyhow::Result<Gets> {
    let group = group(count, runtime)?;
    filled();
    let names: Vec<String> = (0..count).map(keys::name).collect();
    let runtime = Arc::clone(runtime);
    Ok(Box::new(move |indexes| {
        let deadline = soon();
        // A hit never waits. Entering the runtime once for all Gets does not change the results.
        runtime.block_on(async {
            let mut count = 0;
            for index in indexes {
                let answer = group.get(&names[index], Origin::Client, deadline).await?;
                ensure!(black_box(has_value_of(&answer, index)), "the value of key {index} is wrong");
                count += 1;
            }
            Ok(count)
        })
    }))
}
