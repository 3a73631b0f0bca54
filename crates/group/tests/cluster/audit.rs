//! The audit of single keys: each verdict, and what an audit may cost.

use std::sync::atomic::Ordering;
use std::time::Duration;

use groupcache_cluster::answer::Source;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::stats::Stats;
use groupcache_group::memory;
use groupcache_store::value::Key;
use tokio::time::sleep;

use crate::callers::long_deadline;
use crate::direct::{read, set};
use crate::network::{Cluster, key, settings};
use crate::source::Response;
use crate::tags::{prefix, tag};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(200);
const GRACE: Duration = Duration::from_secs(30);

/// Two nodes. `n0` owns the key and has cached it.
async fn start_with(settings: Settings, prepare: impl FnOnce(&Cluster)) -> (Cluster, Key) {
    let cluster = Cluster::with_settings(2, settings).await;
    for at in 0..2 {
        cluster.change_settings(at, |settings| settings.audit_percent = 100);
    }
    prepare(&cluster);
    sleep(2 * SECOND).await;
    let key = cluster.key_owned_by(&[0]);
    cluster.get(0, &key).await.unwrap();
    (cluster, key)
}

async fn start() -> (Cluster, Key) {
    start_with(expiring(), |cluster| cluster.tag_loads(&["old"])).await
}

fn expiring() -> Settings {
    Settings { ttl: Some(TTL), ..settings() }
}

/// Reads the key at its owner once a second.
async fn read_for(cluster: &Cluster, key: &Key, time: Duration) {
    for _ in 0..time.as_secs() {
        sleep(SECOND).await;
        cluster.get(0, key).await.unwrap();
        cluster.wait_until_idle().await;
    }
}

/// Reads the key until it is loaded again, which no Get may wait for.
async fn read_until_audit(cluster: &Cluster, key: &Key) {
    let loads = cluster.source.loads();
    while cluster.source.loads() == loads {
        sleep(SECOND).await;
        assert_eq!(cluster.get(0, key).await.unwrap().source, Source::Main);
        cluster.wait_until_idle().await;
    }
}

/// A key whose change the audit has just seen.
async fn with_suspect() -> (Cluster, Key) {
    let (cluster, key) = start().await;
    cluster.source.bump(&key);
    cluster.tag_loads(&["new"]);
    read_until_audit(&cluster, &key).await;
    (cluster, key)
}

fn stats(cluster: &Cluster) -> Stats {
    cluster.group(0).stats()
}

/// The verdicts: removed, missed, unstable and inconclusive.
fn verdicts(cluster: &Cluster) -> [u64; 4] {
    let stats = stats(cluster);
    [stats.audit_removed, stats.audit_missed, stats.audit_unstable, stats.audit_inconclusive]
}

#[tokio::test(start_paused = true)]
async fn a_change_without_a_remove_is_named_after_the_grace_period_and_removed_everywhere() {
    let (cluster, key) = start().await;
    for _ in 0..3 {
        read(&cluster, 1, &key).await;
    }
    cluster.source.bump(&key);
    read_until_audit(&cluster, &key).await;
    read_for(&cluster, &key, GRACE - SECOND).await;
    assert_eq!((verdicts(&cluster), cluster.source.loads()), ([0; 4], 2));
    assert_eq!(read(&cluster, 1, &key).await, 0, "the hot copy has the old value");
    read_until_audit(&cluster, &key).await;
    sleep(SECOND).await;
    assert_eq!(verdicts(&cluster), [0, 1, 0, 0]);
    assert_eq!(read(&cluster, 1, &key).await, 1);
    let missed = cluster.read_through(0).audit_report().unwrap().missed;
    assert_eq!((missed.len(), &missed[0].key[..]), (1, key.as_bytes()));
    assert_eq!(cluster.group(0).explain(&key).missed_remove, Some(missed[0].at));
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_is_stale_before_the_audit_is_turned_on_is_found() {
    let cluster = Cluster::with_settings(2, expiring()).await;
    let key = cluster.key_owned_by(&[0]);
    read(&cluster, 0, &key).await;
    cluster.source.bump(&key);
    sleep(TTL / 4).await;
    let before = cluster.group(0).explain(&key);
    cluster.change_settings(0, |settings| settings.audit_percent = 100);
    sleep(SECOND).await;
    let after = cluster.group(0).explain(&key);
    assert!(before.next_audit.is_none() && after.next_audit.is_some());
    assert_eq!(after.copy, before.copy);
    read_until_audit(&cluster, &key).await;
    read_for(&cluster, &key, GRACE + 2 * SECOND).await;
    assert_eq!(verdicts(&cluster), [0, 1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn any_removal_of_the_old_value_within_the_grace_period_clears_a_suspect() {
    for removal in ["key", "tag", "prefix", "set", "flush"] {
        let (cluster, key) = with_suspect().await;
        read_for(&cluster, &key, GRACE - SECOND).await;
        match removal {
            "key" => cluster.remove(1, &key).await.unwrap(),
            "tag" => cluster.remove_matching(1, tag("old")).await,
            "prefix" => cluster.remove_matching(1, prefix("key")).await,
            "set" => set(&cluster, 1, &key, 1).await.unwrap(),
            _ => cluster.group(1).flush(None, long_deadline()).await.unwrap(),
        }
        read_for(&cluster, &key, GRACE).await;
        let [removed, missed, unstable, inconclusive] = verdicts(&cluster);
        assert_eq!((removed + inconclusive, missed, unstable), (1, 0, 0), "{removal}");
    }
}

#[tokio::test(start_paused = true)]
async fn removals_of_other_keys_and_tags_clear_no_suspect() {
    let (cluster, suspect) = with_suspect().await;
    cluster.remove(1, &key("other")).await.unwrap();
    cluster.remove_matching(1, tag("other")).await;
    cluster.remove_matching(1, prefix("other")).await;
    read_for(&cluster, &suspect, GRACE + 2 * SECOND).await;
    assert_eq!(verdicts(&cluster), [0, 1, 0, 0]);
}

/// Catches: a merged record of other purges that is taken for the key's own, or an own one that is lost in a merge.
#[tokio::test(start_paused = true)]
async fn a_verdict_depends_only_on_the_keys_own_removals_long_after_their_records_are_merged() {
    for removal in ["none", "key", "tag", "prefix"] {
        let (cluster, suspect) = with_suspect().await;
        tokio::spawn(memory::make_room_forever(cluster.nodes[0].clone()));
        match removal {
            "key" => cluster.remove(1, &suspect).await.unwrap(),
            "tag" => cluster.remove_matching(1, tag("old")).await,
            "prefix" => cluster.remove_matching(1, prefix("key")).await,
            _ => {}
        }
        for round in 0..10 {
            let others = (0..1_000).map(|n| key(&format!("other/{round}/{n}"))).collect();
            cluster.group(1).remove(others, None, long_deadline()).await.unwrap();
            cluster.remove_matching(1, tag("other")).await;
            cluster.remove_matching(1, prefix("other")).await;
            sleep(2 * SECOND).await;
        }
        sleep(100 * SECOND).await;
        read_for(&cluster, &suspect, SECOND).await;
        let expected = if removal == "none" { [0, 1, 0, 0] } else { [1, 0, 0, 0] };
        assert_eq!(verdicts(&cluster), expected, "{removal}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_was_deleted_or_created_counts_as_changed() {
    let (cluster, key) = start().await;
    cluster.source.respond_with(Response::NotFound);
    read_until_audit(&cluster, &key).await;
    read_for(&cluster, &key, GRACE + SECOND).await;
    assert_eq!(verdicts(&cluster), [0, 1, 0, 0]);

    let negative = Settings { negative_ttl: Some(TTL), ..expiring() };
    let (cluster, key) =
        start_with(negative, |cluster| cluster.source.respond_with(Response::NotFound)).await;
    cluster.source.respond_with(Response::Value);
    read_for(&cluster, &key, TTL).await;
    assert_eq!(verdicts(&cluster), [0, 1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_value_with_a_timestamp_is_unstable_and_costs_two_loads_for_each_sample() {
    let (cluster, key) = start().await;
    for _ in 0..5 * TTL.as_secs() {
        cluster.source.bump(&key);
        read_for(&cluster, &key, SECOND).await;
    }
    let Stats { audit_comparisons, audit_unstable, audit_missed, .. } = stats(&cluster);
    assert!(audit_comparisons >= 5 && audit_unstable >= audit_comparisons - 1 && audit_missed == 0);
    assert!(cluster.source.loads() as u64 <= 1 + 2 * audit_comparisons);
}

/// Catches: a set that another process serializes in another order.
#[tokio::test(start_paused = true)]
async fn the_same_bytes_in_another_order_are_no_change() {
    let (cluster, key) = start_with(expiring(), |cluster| {
        cluster.source.bump(&cluster.key_owned_by(&[0]));
    })
    .await;
    while cluster.source.bump(&key) < 0x100 {}
    read_for(&cluster, &key, TTL).await;
    assert!(verdicts(&cluster) == [0; 4] && stats(&cluster).audit_same > 0);
}

#[tokio::test(start_paused = true)]
async fn only_values_of_the_same_variant_are_compared() {
    let python = "application/octet-stream;py=";
    for (old, new, missed) in [
        ("application/json; version=1".to_owned(), "application/json; version=2".to_owned(), 0),
        (format!("{python}first.abc~"), format!("{python}second.abc~"), 0),
        (format!("{python}first.abc~"), format!("{python}first.xyz"), 1),
    ] {
        let (cluster, key) =
            start_with(expiring(), |cluster| cluster.source.metadata.lock().set_content_type(old).unwrap())
                .await;
        cluster.source.bump(&key);
        cluster.source.metadata.lock().set_content_type(&new).unwrap();
        read_for(&cluster, &key, TTL).await;
        assert_eq!(verdicts(&cluster), [0, missed, 0, 0], "{new}");
    }
}

#[tokio::test(start_paused = true)]
async fn there_is_no_verdict_after_a_change_of_the_membership_or_while_a_feed_is_late() {
    let (mut cluster, key) = with_suspect().await;
    cluster.adopt(2, cluster.members.clone());
    read_for(&cluster, &key, GRACE + 2 * SECOND).await;
    assert_eq!(verdicts(&cluster), [0, 0, 0, 1]);

    let (cluster, key) = with_suspect().await;
    cluster.source.has_late_feed.store(true, Ordering::Relaxed);
    read_for(&cluster, &key, GRACE + 2 * SECOND).await;
    assert_eq!(verdicts(&cluster), [0, 0, 0, 1]);
}

/// A key whose ETag never changes.
async fn with_fixed_etag(ttl: Duration) -> (Cluster, Key) {
    let settings = Settings { ttl: Some(ttl), ..settings() };
    start_with(settings, |cluster| cluster.source.metadata.lock().set_etag("same").unwrap()).await
}

#[tokio::test(start_paused = true)]
async fn a_change_that_keeps_the_etag_is_found() {
    let (cluster, key) = with_fixed_etag(TTL).await;
    cluster.source.bump(&key);
    read_for(&cluster, &key, TTL).await;
    assert_eq!(verdicts(&cluster), [0, 1, 0, 0]);
    assert_eq!(read(&cluster, 0, &key).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_timestamp_that_the_etag_ignores_is_unstable() {
    let (cluster, key) = with_fixed_etag(10 * SECOND).await;
    // Most entries of suspects are then no samples.
    cluster.change_settings(0, |settings| settings.audit_percent = 30);
    for _ in 0..600 {
        cluster.source.bump(&key);
        read_for(&cluster, &key, SECOND).await;
    }
    let [_, missed, unstable, _] = verdicts(&cluster);
    assert!(missed == 0 && unstable > 0, "{missed} missed, {unstable} unstable");
}

#[tokio::test(start_paused = true)]
async fn a_value_with_a_ttl_of_zero_is_still_revalidated() {
    let (cluster, key) = with_fixed_etag(TTL).await;
    *cluster.source.ttl.lock() = Some(Duration::ZERO);
    cluster.remove(0, &key).await.unwrap();
    sleep(GRACE).await;
    read_for(&cluster, &key, 4 * SECOND).await;
    assert_eq!(cluster.source.conditional_loads.load(Ordering::SeqCst), 3);
}

#[tokio::test(start_paused = true)]
async fn a_failed_audit_fails_no_get_and_is_not_repeated() {
    let (cluster, key) = start().await;
    cluster.source.respond_with(Response::Failure);
    read_for(&cluster, &key, TTL * 85 / 100).await;
    assert_eq!((cluster.source.loads(), stats(&cluster).audit_comparisons), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn a_failed_audit_leaves_the_early_refresh_in_place() {
    let (cluster, key) = start_with(Settings { early_refresh_percent: 20, ..expiring() }, |_| ()).await;
    cluster.source.respond_with(Response::Failure);
    read_until_audit(&cluster, &key).await;
    cluster.source.respond_with(Response::Value);
    read_until_audit(&cluster, &key).await;
}

#[tokio::test(start_paused = true)]
async fn an_audit_waits_while_ordinary_loads_take_half_of_the_source() {
    let (cluster, key) = start().await;
    cluster.source.capacity.store(0, Ordering::Relaxed);
    read_for(&cluster, &key, TTL * 80 / 100).await;
    cluster.source.capacity.store(2, Ordering::Relaxed);
    cluster.source.hold_answers(true);
    let ordinary = cluster.spawn_get(0, &cluster.keys_owned_by(&[0], 2)[1]);
    for _ in 0..3 {
        sleep(SECOND).await;
        cluster.get(0, &key).await.unwrap();
    }
    cluster.source.hold_answers(false);
    ordinary.await.unwrap().unwrap();
    assert_eq!((cluster.source.loads_of(&key), stats(&cluster).loads_shed), (1, 0));
    read_until_audit(&cluster, &key).await;
    assert_eq!(stats(&cluster).audit_same, 1);
}

#[tokio::test(start_paused = true)]
async fn suspects_are_bounded_and_charged_and_given_up_without_a_read() {
    let (cluster, _) = start().await;
    tokio::spawn(memory::make_room_forever(cluster.nodes[0].clone()));
    let counted = || memory::usage(&cluster.nodes[0]).iter().map(|(_, bytes)| bytes).sum::<u64>();
    let keys = cluster.keys_owned_by(&[0], 8_000);
    for key in &keys {
        read(&cluster, 0, key).await;
        cluster.source.bump(key);
    }
    sleep(TTL * 80 / 100).await;
    let before = counted();
    for key in &keys {
        read(&cluster, 0, key).await;
        cluster.wait_until_idle().await;
    }
    sleep(2 * SECOND).await;
    let Stats { audit_comparisons, audit_inconclusive, .. } = stats(&cluster);
    assert!(audit_comparisons == 8_000 && (1..7_000).contains(&audit_inconclusive), "{audit_inconclusive}");
    assert!((1_000_000..2_000_000).contains(&(counted() - before)), "{}", counted() - before);
    sleep(Duration::from_secs(700)).await;
    assert_eq!(verdicts(&cluster), [0, 0, 0, 8_000]);
}
