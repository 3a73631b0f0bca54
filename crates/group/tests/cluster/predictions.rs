//! Compares a group's predicted hit ratios with those of real groups of the other sizes.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, LoadRequest, Loaded};
use groupcache_cluster::prediction::{CURRENT, MEMORY_FACTORS};
use groupcache_cluster::selector::Selector;
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_store::value::Key;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, advance, sleep};

/// For about 500 entries. About half of the keys are sampled.
const MEMORY: f64 = (4 << 20) as f64;
const VALUE_BYTES: usize = 8_000;

const GETS: u32 = 6_000;
const GETS_PER_SECOND: u32 = 150;

/// A key with approximately the Zipf distribution of exponent 0.8.
pub(crate) fn skewed(random: &mut SmallRng, keys: u32) -> u32 {
    (random.random::<f64>().powi(5) * f64::from(keys)) as u32
}

/// What ends the life of entries, apart from eviction.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Invalidation {
    None,
    Expiry,
    Removes,
    Prefixes,
    Flushes,
}

fn group(factor: f64, ttl: Option<Duration>) -> Arc<Group> {
    let loader = FnLoader::new("zeros", |_: LoadRequest| async { Ok(Loaded::value(vec![0; VALUE_BYTES])) });
    Group::alone(Settings { ttl, ..Settings::new("g", (MEMORY * factor) as u64) }, Arc::new(loader))
}

fn key(number: u32) -> Key {
    Key::new(format!("{}/{number}", number % 16), 64).unwrap()
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

async fn invalidate(group: &Arc<Group>, invalidation: Invalidation, second: u32, keys: u32) {
    match invalidation {
        Invalidation::Removes => {
            let keys = (second % 16..keys).step_by(16).map(key).collect();
            group.remove(keys, None, deadline()).await.unwrap();
        }
        Invalidation::Prefixes => {
            let selector = Selector::new(Vec::new(), vec![format!("{}/", second % 16).into()]).unwrap();
            group.remove_matching(selector, deadline()).await.unwrap();
        }
        Invalidation::Flushes if second.is_multiple_of(16) => group.flush(None, deadline()).await.unwrap(),
        Invalidation::Flushes | Invalidation::Expiry | Invalidation::None => {}
    }
}

#[tokio::test(start_paused = true)]
async fn predictions_are_within_three_points_however_entries_are_invalidated() {
    use Invalidation::*;
    const KEYS: u32 = 2_000;
    let mut wrong = Vec::new();
    for invalidation in [None, Expiry, Removes, Prefixes, Flushes] {
        let ttl = (invalidation == Expiry).then_some(Duration::from_secs(12));
        let groups = MEMORY_FACTORS.map(|factor| group(factor, ttl));
        let mut random = SmallRng::seed_from_u64(1);
        for second in 0..GETS / GETS_PER_SECOND {
            let keys: Vec<Key> = (0..GETS_PER_SECOND).map(|_| key(skewed(&mut random, KEYS))).collect();
            for group in &groups {
                for key in &keys {
                    group.get(key, Origin::Client, deadline()).await.unwrap();
                }
                invalidate(group, invalidation, second, KEYS).await;
            }
            sleep(Duration::from_secs(1)).await;
            let _ = groups[CURRENT].read_through().unwrap().prediction();
        }
        let predicted = groups[CURRENT].read_through().unwrap().prediction().total.hit_ratios().unwrap();
        let real = groups.map(|group| group.stats().main_hits as f64 / f64::from(GETS));
        println!("{invalidation:?}: predicted {predicted:.3?}, real {real:.3?}");
        if predicted.iter().zip(real).any(|(predicted, real)| (predicted - real).abs() > 0.03) {
            wrong.push(invalidation);
        }
    }
    assert_eq!(wrong, []);
}

/// Most of these hits are too many to be simulated.
#[tokio::test(start_paused = true)]
async fn a_busy_group_that_always_hits_predicts_the_misses_at_half_its_size() {
    let group = group(1.0, None);
    let keys: Vec<Key> = (0..380).map(key).collect();
    let mut random = SmallRng::seed_from_u64(1);
    for _ in 0..4 {
        for _ in 0..15_000 {
            group.get(&keys[random.random_range(0..keys.len())], Origin::Client, deadline()).await.unwrap();
        }
        advance(Duration::from_secs(1)).await;
        let _ = group.read_through().unwrap().prediction();
    }
    let fitting = MEMORY / 2.0 / group.sizes().bytes() as f64;
    let [half, current, ..] = group.read_through().unwrap().prediction().recent.hit_ratios().unwrap();
    println!("predicted {half:.3} where {fitting:.3} of the entries fit");
    assert!(current > 0.98 && (half - fitting).abs() < 0.05);
}

#[tokio::test(start_paused = true)]
async fn expired_entries_are_not_counted_as_evicted_and_a_flush_keeps_the_count() {
    let group = group(1.0, Some(Duration::from_secs(5)));
    for number in 0..10 {
        group.get(&key(number), Origin::Client, deadline()).await.unwrap();
    }
    sleep(Duration::from_secs(10)).await;
    group.flush(None, deadline()).await.unwrap();
    assert_eq!((group.stats().expirations, group.stats().evictions), (10, 0));
}
