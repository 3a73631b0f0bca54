//! Changes of a full group's limits, and expiry in a group that is not full.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, Loaded, Loader};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use tokio::time::{Instant, sleep};

const MIB: u64 = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);

fn loader() -> Arc<dyn Loader> {
    Arc::new(FnLoader::new("constant", |_| async { Ok(Loaded::value(vec![7; 1_000])) }))
}

/// Gets the keys, and returns the number of loads.
async fn read(group: &Arc<Group>, keys: Range<u32>) -> u64 {
    let before = group.stats().loads;
    for key in keys {
        group.get(&format!("{key:05}"), Origin::Client, Instant::now() + SECOND).await.unwrap();
    }
    group.stats().loads - before
}

#[tokio::test(start_paused = true)]
async fn no_change_of_a_limit_drops_an_entry_that_still_fits() {
    let loader = loader();
    let settings = Settings { max_value_bytes: 2_000, ..Settings::new("g", MIB) };
    let group = Group::alone(settings.clone(), loader.clone());
    read(&group, 0..2_000).await;
    let entries = group.sizes().main_entries;
    assert!((800..1_000).contains(&entries), "{entries}");
    for changed in [
        Settings { max_bytes: 2 * MIB, ..settings.clone() },
        Settings { max_keys: Some(2_000), ..settings.clone() },
        Settings { hot_percent: 0, ..settings.clone() },
        Settings { hot_percent: 50, ..settings.clone() },
        Settings { max_value_bytes: 400_000, ..settings.clone() },
        Settings { max_key_bytes: 8_192, ..settings },
    ] {
        group.configure(changed.clone(), &Loading::ByLoader(loader.clone()));
        sleep(2 * SECOND).await;
        assert_eq!(group.sizes().main_entries, entries, "{changed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_shrinks_to_a_lower_limit_and_keeps_the_most_used_entries() {
    let loader = loader();
    let group = Group::alone(Settings::new("g", 2 * MIB), loader.clone());
    read(&group, 0..1_700).await;
    read(&group, 0..400).await;
    group.configure(Settings::new("g", MIB), &Loading::ByLoader(loader));
    sleep(SECOND / 100).await;
    assert!((MIB * 99 / 100..=MIB).contains(&group.sizes().main_bytes));
    assert_eq!(read(&group, 0..400).await, 0);
}

#[tokio::test(start_paused = true)]
async fn expired_entries_are_freed_after_their_stale_time_and_are_no_evictions() {
    let settings =
        Settings { ttl: Some(10 * SECOND), stale_if_error: 10 * SECOND, ..Settings::new("g", MIB) };
    let group = Group::alone(settings, loader());
    read(&group, 0..100).await;
    sleep(18 * SECOND).await;
    assert_eq!(group.sizes().main_entries, 100);
    sleep(4 * SECOND).await;
    assert_eq!(group.sizes().main_bytes, 0);
    assert_eq!(group.stats().evictions, 0);
}
