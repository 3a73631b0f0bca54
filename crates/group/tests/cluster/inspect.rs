//! Inspection: what a group reports about its hottest keys, a single key, and a failed Remove.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::explanation::NotCached;
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;

use crate::network::{Cluster, advance_in_steps, default_deadline, eventually, key, settings};
use crate::source::Response;

/// Gets, waits and loads of a key at each node. Within the first second the rates are the counts.
fn counts(cluster: &Cluster, key: &Key) -> Vec<[f64; 3]> {
    let at_node = |at| {
        let hot = cluster.group(at).hot_keys().into_iter().find(|hot| hot.key == key.as_bytes());
        hot.map_or([0.0; 3], |hot| [hot.gets, hot.waits, hot.loads])
    };
    (0..cluster.nodes.len()).map(at_node).collect()
}

#[tokio::test(start_paused = true)]
async fn a_get_counts_where_it_is_called_and_a_load_at_the_owner() {
    let cluster = Cluster::start(2).await;
    let cached = cluster.key_owned_by(&[1]);
    let uncached = cluster.key_owned_by(&[0]);
    cluster.source.key_responses.lock().insert(uncached.clone(), Response::NotFound);
    for _ in 0..5 {
        cluster.get(0, &cached).await.unwrap();
        cluster.get_many(1, &[cached.clone(), uncached.clone()]).await;
    }
    assert_eq!(counts(&cluster, &cached), [[5.0, 2.0, 0.0], [5.0, 0.0, 1.0]]);
    assert_eq!(counts(&cluster, &uncached), [[0.0, 0.0, 5.0], [5.0, 5.0, 0.0]]);
    let hot = cluster.group(0).hot_keys().into_iter().find(|hot| hot.key == cached.as_bytes()).unwrap();
    assert_eq!((hot.owner.as_deref(), hot.value_bytes.is_some()), (Some("n1"), true));
}

#[tokio::test(start_paused = true)]
async fn many_hits_are_counted_by_a_sample() {
    let cluster = Cluster::start(1).await;
    let key = key("k");
    for _ in 0..20_000 {
        cluster.get(0, &key).await.unwrap();
    }
    let gets = counts(&cluster, &key)[0][0];
    assert!((19_873.0..20_000.0).contains(&gets), "{gets}");
}

#[tokio::test(start_paused = true)]
async fn owners_copies_waiting_gets_and_the_last_load_are_explained() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[1, 2]);
    let explain = |at| cluster.group(at).explain(&key);
    assert_eq!(explain(0).owners, ["n1", "n2"]);
    assert_eq!(
        [0, 1].map(|at| explain(at).not_cached),
        [NotCached::NotOwner, NotCached::NotLoaded].map(Some)
    );
    cluster.source.hold_answers(true);
    let inspect = async {
        eventually(|| explain(1).waiting == 2).await;
        assert_eq!((explain(0).waiting, explain(1).not_cached), (2, Some(NotCached::Loading)));
        advance_in_steps(Duration::from_millis(300)).await;
        cluster.source.hold_answers(false);
    };
    let (answer, ..) =
        tokio::join!(cluster.get(0, &key), cluster.get(0, &key), cluster.get(1, &key), inspect);
    let owner = explain(1);
    assert_eq!((owner.copy, owner.is_hot, owner.not_cached), (Some(answer.unwrap().entry), false, None));
    let took = owner.last_load.unwrap().duration.unwrap();
    let [(rounded, 1)] = cluster.read_through(1).load_times()[..] else { panic!("not one load") };
    assert!(
        took >= Duration::from_millis(300) && (took..=took * 9 / 8).contains(&rounded),
        "{took:?} {rounded:?}"
    );
    assert!(explain(0).is_hot && explain(2).copy.is_none());
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn inspection_explains_why_a_result_was_not_kept() {
    let cluster = Cluster::with_settings(1, Settings { max_value_bytes: 6 << 20, ..settings() }).await;
    for (response, reason) in [
        (Response::Failure, NotCached::LoadFailed),
        (Response::NotFound, NotCached::NoSuchKey),
        (Response::LargeValue(7 << 20), NotCached::TooLarge),
        (Response::LargeValue(5 << 20), NotCached::NoRoom),
        (Response::Value, NotCached::ZeroTtl),
    ] {
        *cluster.source.ttl.lock() = (reason == NotCached::ZeroTtl).then_some(Duration::ZERO);
        cluster.source.respond_with(response);
        let _ = cluster.get(0, &key("k")).await;
        assert_eq!(cluster.group(0).explain(&key("k")).not_cached, Some(reason));
    }
}

#[tokio::test(start_paused = true)]
async fn inspection_explains_why_an_entry_is_gone() {
    let ttl = Duration::from_secs(5);
    let cluster =
        Cluster::with_settings(1, Settings { ttl: Some(ttl), max_keys: Some(1), ..settings() }).await;
    let group = cluster.group(0);
    let k = key("k");
    for reason in [NotCached::Removed, NotCached::Emptied, NotCached::Expired, NotCached::Evicted] {
        advance_in_steps(Duration::from_secs(2)).await;
        cluster.get(0, &k).await.unwrap();
        assert_eq!(group.explain(&k).not_cached, None, "before {reason:?}");
        match reason {
            NotCached::Removed => cluster.remove(0, &k).await.unwrap(),
            NotCached::Emptied => group.flush(None, default_deadline()).await.unwrap(),
            NotCached::Expired => advance_in_steps(ttl).await,
            // A Set, because the record of a load could displace that of the key.
            _ => group.set(key("other"), Bytes::from("v"), default_deadline()).await.unwrap(),
        }
        assert_eq!(group.explain(&k).not_cached, Some(reason));
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_failed_remove_is_remembered_with_its_key_and_nodes() {
    let cluster = Cluster::start(3).await;
    cluster.remove(0, &key("fine")).await.unwrap();
    assert_eq!(cluster.group(0).last_failed_remove(), None);
    ["n1", "n2"].into_iter().for_each(|node| cluster.network.make_unreachable(node));
    let error = cluster.remove(0, &key("k")).await.unwrap_err();
    let failed = cluster.group(0).last_failed_remove().unwrap();
    assert_eq!((failed.key, &failed.reason), (Some(key("k")), &error.to_string()));
    assert!(failed.reason.contains("n1: ") && failed.reason.contains("n2: "), "{}", failed.reason);
}
