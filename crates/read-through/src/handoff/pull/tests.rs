//! Tables of cases for which offered keys a receiver requests, and what becomes of their entries.

use groupcache_cluster::leases::Leases;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::peer::{NoPeers, PurgeTarget};
use groupcache_cluster::settings::Settings;
use groupcache_memory::account::MemoryAccount;
use groupcache_ring::{Snapshot, Version};
use groupcache_store::cache::Usage;
use groupcache_store::scale::Scale;

use self::Step::*;
use super::*;
use crate::invalidation::purge::purge;

const WINDOW: Duration = Duration::from_secs(1);

/// What happens at the receiver.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// It loads the offered key.
    Load,
    /// It loads that key, but does not cache the result.
    LoadUncached,
    /// Its only slot is taken by another key with this usage.
    Fill(u8),
    Remove,
    Flush,
    Wait(u64),
}

/// A node with room for one entry, beside a donor. Its first window is over (K4).
async fn receiver() -> Puller {
    let settings =
        Settings { max_keys: Some(1), hot_percent: 0, max_key_bytes: 20, ..Settings::new("g", 1 << 20) };
    let loader = Arc::new(FnLoader::new("none", |_| async { Ok(Loaded::not_found()) }));
    let cache = LocalCache::new(
        settings,
        loader,
        crate::cache::getters::Getters::new(None),
        Arc::new(NoPeers),
        Leases::standalone(),
        Scale::FULL,
        &MemoryAccount::unlimited(),
    );
    let members = vec![Member::active("donor", "d:1"), Member::active("me", "m:1")];
    let version = Version::new(1, 1);
    let snapshot = Snapshot::new("u", version, version, Vec::new(), members).unwrap();
    cache.adopt(Arc::new(View::new("me", Arc::new(snapshot))), || ());
    sleep(2 * WINDOW).await;
    Puller::new(cache, Arc::default())
}

/// A key with this prefix, which the receiver owns or not, and which the donor offers with the usage 2.
fn offer(puller: &Puller, prefix: &str, is_owned: bool) -> OfferedKey {
    let view = puller.cache.view().unwrap();
    let mut keys = (0..).map(|n| Key::new(format!("{prefix}-{n}"), 100).unwrap());
    OfferedKey { key: keys.find(|key| is_mine(&view, key) == is_owned).unwrap(), usage: 2.into(), size: 1 }
}

fn item(cache: &LocalCache, key: &Key) -> Item {
    cache.new_entry(key, "value".into(), Some(Duration::from_secs(60)), None).into()
}

fn keep(cache: &LocalCache, key: &Key, usage: Usage) {
    let hash = cache.hasher.hash_one(key);
    let asked = Asked::Donor(cache.purge_state(hash, Instant::now()), usage);
    assert!(cache.keep(CacheKind::Main, key, hash, &item(cache, key), asked));
}

async fn run(puller: &Puller, key: &Key, steps: &[Step]) {
    let cache = &puller.cache;
    for step in steps {
        match *step {
            Load => keep(cache, key, Usage::MIN),
            LoadUncached => cache.recent_loads.note(cache.hasher.hash_one(key), Instant::now()),
            Fill(usage) => keep(cache, &offer(puller, "other", true).key, usage.into()),
            Remove => drop(purge(cache, &PurgeTarget::Keys([key.clone()].into()), WINDOW, None, false)),
            Flush => drop(purge(cache, &PurgeTarget::Group, WINDOW, None, false)),
            Wait(seconds) => sleep(Duration::from_secs(seconds)).await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_requested_only_if_it_is_missing_and_outside_its_window() {
    let cases: &[(&[Step], bool)] = &[
        (&[], true),
        (&[Load], false),
        (&[LoadUncached], false),
        (&[Remove], false),
        (&[Flush], false),
        (&[Remove, Wait(2)], true),
        (&[Fill(5)], true),
    ];
    for (steps, is_requested) in cases {
        let puller = receiver().await;
        let offered = offer(&puller, "key", true);
        run(&puller, &offered.key, steps).await;
        assert_eq!(puller.consider(&offered).is_some(), *is_requested, "{steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_of_another_node_or_beyond_the_limit_is_not_requested() {
    let puller = receiver().await;
    for (prefix, is_owned) in [("key", false), ("longer than the group allows", true)] {
        assert!(puller.consider(&offer(&puller, prefix, is_owned)).is_none(), "{prefix}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_is_cached_unless_it_was_overtaken_or_is_used_too_little() {
    // What happens while the entry is on its way.
    let cases: &[(&[Step], Insertion)] = &[
        (&[], Insertion::Cached),
        (&[Remove], Insertion::Obsolete),
        (&[Remove, Wait(2)], Insertion::Obsolete),
        (&[Flush], Insertion::Obsolete),
        (&[Load], Insertion::Obsolete),
        (&[LoadUncached], Insertion::Obsolete),
        (&[Wait(60)], Insertion::Obsolete),
        (&[Fill(1)], Insertion::Displacing),
        (&[Fill(3)], Insertion::NoSpace),
    ];
    for (steps, expected) in cases {
        let puller = receiver().await;
        let offered = offer(&puller, "key", true);
        let wanted = puller.consider(&offered).unwrap();
        let entry = item(&puller.cache, &offered.key);
        run(&puller, &offered.key, steps).await;
        assert_eq!(puller.insert(&wanted, &entry), *expected, "{steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_asks_for_what_the_rate_allows_in_a_millisecond_and_at_least_one_key() {
    let puller = receiver().await;
    let cases: [(&[usize], usize); 4] =
        [(&[1; 3], 3), (&[488; 100], CALL_COST / 1_000), (&[CALL_COST, 1], 1), (&[1, CALL_COST, 1], 1)];
    for (sizes, expected) in cases {
        let offers: Vec<_> =
            sizes.iter().map(|size| OfferedKey { size: *size, ..offer(&puller, "key", true) }).collect();
        let wanted: Vec<_> = offers.iter().map(|offered| puller.consider(offered).unwrap()).collect();
        assert_eq!(keys_in_one_call(&wanted), expected, "{sizes:?}");
    }
}
