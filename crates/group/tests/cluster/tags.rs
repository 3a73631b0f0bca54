//! Removal by tag and prefix: which cached entries it drops, when their memory is freed, and when it is refused.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::explanation::NotCached;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::selector::{MAX_SELECTED, RemoveMatchingError, Selector, SelectorError};
use groupcache_cluster::settings::{Mode, Settings};
use groupcache_group::group::Group;
use groupcache_store::metadata::Metadata;
use groupcache_store::tags::TagError;
use groupcache_store::value::{Key, Outcome};
use tokio::time::sleep;

use crate::callers::long_deadline;
use crate::handoff::wait_for_handoff;
use crate::network::{Cluster, WINDOW, advance_in_steps, default_deadline, key, settings};
use crate::peeks::{four_active_members, keys_that_move, three_active_and_one_joining};
use crate::source::Response;
use crate::stale::{MINUTE, fill_all_nodes, get, stale};

pub(crate) fn tag(name: &str) -> Selector {
    Selector::new(vec![name.to_owned()], Vec::new()).unwrap()
}

pub(crate) fn prefix(text: &str) -> Selector {
    Selector::new(Vec::new(), vec![Bytes::from(text.to_owned())]).unwrap()
}

impl Cluster {
    /// Gives these tags to the results of all later loads.
    pub(crate) fn tag_loads(&self, tags: &[&str]) {
        self.source.metadata.lock().set_source_tags(tags);
    }

    pub(crate) async fn remove_matching(&self, at: usize, selector: Selector) {
        self.group(at).remove_matching(selector, long_deadline()).await.unwrap();
    }

    fn is_cached(&self, at: usize, key: &Key) -> bool {
        self.group(at).cached(key.as_bytes(), Origin::Client).is_some()
    }
}

/// Purges this many different tags, without a pause in which a sweep could run.
fn purge_tags(group: &Arc<Group>, round: usize, count: usize) {
    let tags: Vec<String> = (0..count).map(|n| format!("{round}-{n}")).collect();
    for tags in tags.chunks(MAX_SELECTED) {
        let selector = Selector::new(tags.to_vec(), Vec::new()).unwrap();
        group.read_through().unwrap().purge(
            &groupcache_cluster::peer::PurgeTarget::Matching(selector),
            WINDOW,
            None,
            false,
        );
    }
}

#[tokio::test(start_paused = true)]
async fn t1_a_removal_reaches_main_entries_and_hot_copies_at_every_node() {
    for selector in [tag("b"), prefix("key-")] {
        let cluster = Cluster::start(3).await;
        cluster.tag_loads(&["a", "b"]);
        let key = cluster.key_owned_by(&[1]);
        fill_all_nodes(&cluster, &key).await;
        assert_eq!(get(&cluster, 0, &key).await, (Source::Hot, 0));
        assert!(cluster.group(0).explain(&key).metadata.tags().eq(["a", "b"]));
        cluster.source.bump(&key);
        cluster.remove_matching(2, selector).await;
        assert_eq!(cluster.group(1).explain(&key).not_cached, Some(NotCached::Removed));
        assert!(
            cluster.group(2).get_without_loading(key.clone(), default_deadline()).await.unwrap().is_none()
        );
        for at in 0..3 {
            assert_eq!(get(&cluster, at, &key).await.1, 1);
        }
        assert_eq!((cluster.source.loads(), cluster.group(0).stats().purged_tags), (2, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn t1_other_entries_stay_and_the_memory_of_removed_ones_is_freed() {
    let cluster = Cluster::start(1).await;
    let entries: [(&str, &[&str], bool); 7] = [
        ("list", &["x", "product:1"], false),
        ("other", &["product:10", "product:"], true),
        ("untagged", &[], true),
        ("search/", &[], false),
        ("search/tea", &["x"], false),
        ("search", &[], true),
        ("re/search/", &[], true),
    ];
    for (name, tags, _) in entries {
        cluster.tag_loads(tags);
        cluster.get(0, &key(name)).await.unwrap();
    }
    let selector = Selector::new(vec!["product:1".into()], vec!["search/".into()]).unwrap();
    cluster.remove_matching(0, selector).await;
    for left in [7, 4] {
        assert_eq!(cluster.group(0).sizes().main_entries, left);
        for (name, _, stays) in entries {
            assert_eq!(cluster.is_cached(0, &key(name)), stays, "{name}");
        }
        sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(cluster.group(0).explain(&key("list")).not_cached, Some(NotCached::Removed));
}

/// The clock stands still here, so only the order of the calls tells the entries apart.
#[tokio::test(start_paused = true)]
async fn t1_each_removal_drops_the_entry_that_was_loaded_after_the_last() {
    let cluster = Cluster::start(1).await;
    cluster.tag_loads(&["a"]);
    cluster.source.versioned.store(true, std::sync::atomic::Ordering::Relaxed);
    let key = key("k");
    for round in 0..200 {
        let value = if round % 2 == 0 { cluster.source.bump(&key) } else { 0 };
        assert_eq!(get(&cluster, 0, &key).await, (Source::Loader, value));
        assert_eq!(get(&cluster, 0, &key).await, (Source::Main, value), "also with a lower source version");
        // Later rounds also meet sweeps in progress.
        sleep(Duration::from_millis(round / 10)).await;
        cluster.remove_matching(0, tag("a")).await;
        cluster.source.reset(&key);
    }
}

#[tokio::test(start_paused = true)]
async fn t1_stale_and_negative_entries_are_removed_and_not_revalidated() {
    let cluster =
        Cluster::with_settings(1, Settings { negative_ttl: Some(MINUTE * 9), ..stale(MINUTE, MINUTE) }).await;
    cluster.tag_loads(&["a"]);
    cluster.source.metadata.lock().set_etag("same").unwrap();
    let value = key("value");
    let absent = key("absent");
    cluster.source.key_responses.lock().insert(absent.clone(), Response::NotFound);
    cluster.get(0, &value).await.unwrap();
    assert_eq!(cluster.get(0, &absent).await.unwrap().entry.outcome, Outcome::NotFound);
    advance_in_steps(MINUTE).await;
    cluster.source.key_responses.lock().clear();
    cluster.source.bump(&value);
    cluster.remove_matching(0, tag("a")).await;
    cluster.source.respond_with(Response::Failure);
    assert!(cluster.get(0, &value).await.is_err());
    cluster.source.respond_with(Response::Value);
    assert_eq!(get(&cluster, 0, &value).await, (Source::Loader, 1));
    assert_eq!(get(&cluster, 0, &absent).await, (Source::Loader, 0));
}

#[tokio::test(start_paused = true)]
async fn a_revalidation_adds_its_tags_to_the_cached_ones() {
    let cluster = Cluster::with_settings(1, Settings { ttl: Some(MINUTE), ..settings() }).await;
    cluster.source.metadata.lock().set_etag("same").unwrap();
    let key = key("k");
    for (sent, kept) in [(&["a"][..], &["a"][..]), (&[], &["a"]), (&["b"], &["a", "b"])] {
        cluster.tag_loads(sent);
        assert_eq!(get(&cluster, 0, &key).await, (Source::Loader, 0));
        assert_eq!(cluster.group(0).explain(&key).metadata.tags().collect::<Vec<_>>(), kept);
        cluster.source.bump(&key);
        advance_in_steps(MINUTE).await;
    }
    cluster.source.hold_answers(true);
    let revalidation = cluster.spawn_get(0, &key);
    cluster.source.wait_for_loads(4).await;
    cluster.remove_matching(0, tag("a")).await;
    cluster.source.hold_answers(false);
    revalidation.await.unwrap().unwrap();
    assert_eq!(get(&cluster, 0, &key).await, (Source::Loader, 3));
}

#[tokio::test(start_paused = true)]
async fn t5_entries_keep_their_tags_in_a_handoff_and_earlier_removals_do_not_stop_it() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(20);
    for (number, key) in keys.iter().enumerate() {
        cluster.tag_loads(&[["even", "odd"][number % 2]]);
        cluster.get(0, key).await.unwrap();
    }
    cluster.remove_matching(1, tag("another")).await;
    cluster.adopt(4, four_active_members());
    wait_for_handoff(&cluster, 3, 20).await;
    cluster.remove_matching(1, tag("even")).await;
    for (number, key) in keys.iter().enumerate() {
        assert_eq!(cluster.is_cached(3, key), number % 2 == 1);
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_with_unknown_tags_matches_every_tag_and_only_its_own_prefixes() {
    let cluster = Cluster::start(1).await;
    cluster.source.metadata.lock().set_unknown_tags();
    let key = key("k");
    cluster.get(0, &key).await.unwrap();
    cluster.remove_matching(0, prefix("x")).await;
    assert!(cluster.is_cached(0, &key));
    cluster.remove_matching(0, tag("x")).await;
    assert!(!cluster.is_cached(0, &key));
}

#[tokio::test(start_paused = true)]
async fn a_value_whose_tags_are_over_the_limits_is_served_and_not_cached() {
    let cluster = Cluster::start(2).await;
    cluster.tag_loads(&["a", &"b".repeat(256)]);
    let key = cluster.key_owned_by(&[1]);
    for _ in 0..4 {
        assert_eq!(get(&cluster, 0, &key).await, (Source::Peer, 0));
    }
    assert_eq!((cluster.source.loads(), cluster.group(1).stats().oversize), (4, 4));
    assert_eq!(cluster.group(1).explain(&key).not_cached, Some(NotCached::InvalidTags));
}

#[tokio::test(start_paused = true)]
async fn a_source_that_lags_is_not_cached_for_that_long_after_a_removal_of_its_tag() {
    let cluster = Cluster::with_settings(1, Settings { source_lag: WINDOW * 5, ..settings() }).await;
    advance_in_steps(WINDOW * 5).await;
    cluster.remove_matching(0, tag("a")).await;
    for (name, tag, wait, is_kept) in [("1", "a", 4, false), ("2", "b", 0, true), ("3", "a", 2, true)] {
        advance_in_steps(WINDOW * wait).await;
        cluster.tag_loads(&[tag]);
        cluster.get(0, &key(name)).await.unwrap();
        assert_eq!(cluster.is_cached(0, &key(name)), is_kept, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_overflow_drops_tagged_entries_and_running_loads_but_revives_nothing() {
    let cluster = Cluster::start(1).await;
    let [removed, tagged, untagged, running] = ["removed", "tagged", "untagged", "running"].map(key);
    for (key, tags) in [(&removed, &["a"][..]), (&tagged, &["b"]), (&untagged, &[])] {
        cluster.tag_loads(tags);
        cluster.get(0, key).await.unwrap();
    }
    cluster.tag_loads(&["a"]);
    cluster.source.hold_answers(true);
    let load = cluster.spawn_get(0, &running);
    cluster.source.wait_for_loads(4).await;
    cluster.remove_matching(0, tag("a")).await;
    purge_tags(&cluster.group(0), 0, 120_000);
    cluster.source.hold_answers(false);
    load.await.unwrap().unwrap();
    let cached = [&removed, &tagged, &untagged, &running].map(|key| cluster.is_cached(0, key));
    assert_eq!((cached, cluster.group(0).stats().tombstone_overflows), ([false, false, true, false], 1));
}

#[tokio::test(start_paused = true)]
async fn bursts_of_100_000_tags_drop_no_other_entry() {
    let cluster = Cluster::start(1).await;
    cluster.tag_loads(&["a"]);
    cluster.get(0, &key("k")).await.unwrap();
    for burst in 0..2 {
        purge_tags(&cluster.group(0), burst, 100_000);
        sleep(Duration::from_secs(1)).await;
    }
    assert!(cluster.is_cached(0, &key("k")));
    assert_eq!(cluster.group(0).stats().tombstone_overflows, 0);
}

#[tokio::test(start_paused = true)]
async fn a_steady_stream_of_removals_drops_no_other_entry() {
    let cluster = Cluster::start(1).await;
    cluster.tag_loads(&["a"]);
    cluster.get(0, &key("k")).await.unwrap();
    for second in 0..16 {
        purge_tags(&cluster.group(0), second, 5_000);
        sleep(Duration::from_secs(1)).await;
    }
    assert!(cluster.is_cached(0, &key("k")));
    assert_eq!(cluster.group(0).stats().tombstone_overflows, 0);
}

#[tokio::test(start_paused = true)]
async fn a_sweep_frees_every_removed_entry_of_a_large_cache() {
    let loader = FnLoader::new("none", |_| async { Ok(Loaded::value("v")) });
    let group = Group::alone(Settings::new("g", 64 << 20), Arc::new(loader));
    for number in 0..40_000 {
        let key = key(&format!("{}/{number}", number % 4));
        group.get(key, Origin::Client, default_deadline()).await.unwrap();
    }
    group.remove_matching(prefix("0/"), default_deadline()).await.unwrap();
    while group.sizes().main_entries > 36_000 {
        sleep(Duration::from_millis(1)).await;
    }
    assert!((30_001..40_000).contains(&group.sizes().main_entries), "the first sweep is under way");
    group.remove_matching(prefix("1/"), default_deadline()).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(group.sizes().main_entries, 20_000);
}

#[tokio::test(start_paused = true)]
async fn a_removal_fences_an_unreachable_node() {
    let cluster = Cluster::start(3).await;
    cluster.tag_loads(&["a"]);
    let key = cluster.key_owned_by(&[2]);
    fill_all_nodes(&cluster, &key).await;
    cluster.network.make_unreachable("n2");
    cluster.source.bump(&key);
    cluster.remove_matching(0, tag("a")).await;
    assert_eq!(cluster.group(0).stats().removes_barred, 1);
    for at in 0..3 {
        assert_eq!(get(&cluster, at, &key).await.1, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn key_value_groups_and_empty_or_too_many_names_are_refused() {
    let cluster = Cluster::with_settings(1, Settings { mode: Mode::Replicated, ..settings() }).await;
    let refused = cluster.group(0).remove_matching(tag("a"), default_deadline()).await;
    assert_eq!(refused, Err(RemoveMatchingError::KeyValueGroup("g".into())));
    for (tags, prefixes, error) in [
        (vec![], vec![], SelectorError::Count(0)),
        (vec!["a".to_owned(); 1024], vec!["a".into()], SelectorError::Count(1025)),
        (vec![String::new()], vec![], SelectorError::Tag(TagError::Length(0))),
        (vec![], vec!["a".into(), Bytes::new()], SelectorError::Prefix(0)),
        (vec![], vec![vec![0; 1025].into()], SelectorError::Prefix(1025)),
    ] {
        assert_eq!(Selector::new(tags, prefixes), Err(error));
    }
}

/// Metadata with one tag.
pub(crate) fn tagged(name: &str) -> Metadata {
    let mut metadata = Metadata::NONE;
    metadata.set_tags([name]).unwrap();
    metadata
}
