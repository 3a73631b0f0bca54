//! Groups that are removed from the configuration: their memory is freed immediately, even if calls are still in
//! flight.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;

use crate::network::{Cluster, Message, default_deadline, key, settings};
use crate::source::Response;

fn cached_bytes(group: &Group) -> u64 {
    let sizes = group.sizes();
    sizes.main_bytes + sizes.hot_bytes
}

/// Fails if a load in flight keeps the group's cache in memory.
#[tokio::test(start_paused = true)]
async fn a_retired_groups_cache_is_freed_although_a_load_hangs() {
    let renamed = Settings { name: "people".into(), aliases: vec!["g".into()], ..settings() };
    for after in [vec![], vec![renamed]] {
        let cluster = Cluster::start(1).await;
        cluster.source.respond_with(Response::LargeValue(200_000));
        for n in 0..20 {
            cluster.get(0, &key(&format!("{n}"))).await.unwrap();
        }
        cluster.source.hold_answers(true);
        let group = cluster.group(0);
        assert!(cached_bytes(&group) > 1_000_000);
        let retired = Arc::downgrade(&group);
        let loads = cluster.source.loads();
        let get =
            tokio::spawn(async move { group.get(key("cold"), Origin::Client, default_deadline()).await });
        cluster.source.wait_for_loads(loads + 1).await;
        let with_loader = |settings| (settings, cluster.loading());
        cluster.nodes[0].configure(after.into_iter().map(with_loader).collect());
        let retired = retired.upgrade().expect("the load still uses the group");
        assert_eq!(cached_bytes(&retired), 0);
        // The caller still gets its answer, but nothing is kept.
        cluster.source.hold_answers(false);
        assert!(!get.await.unwrap().unwrap().keep);
        assert_eq!(cached_bytes(&retired), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_retired_groups_hot_copies_are_freed_although_a_fetch_hangs() {
    let cluster = Cluster::start(2).await;
    let keys = cluster.keys_owned_by(&[1], 2);
    for _ in 0..3 {
        cluster.get(0, &keys[0]).await.unwrap();
    }
    let group = cluster.group(0);
    assert_eq!(group.sizes().hot_entries, 1);
    cluster.network.hold(Message::Fetch, "n1");
    let retired = group.clone();
    let cold = keys[1].clone();
    let get = tokio::spawn(async move { group.get(cold, Origin::Client, default_deadline()).await });
    cluster.network.wait_for_messages(Message::Fetch, "n1", 2).await;
    cluster.nodes[0].configure(vec![]);
    assert_eq!(cached_bytes(&retired), 0);
    tokio::time::sleep(Duration::from_millis(1)).await;
    cluster.network.release(Message::Fetch, "n1");
    get.await.unwrap().unwrap();
    assert_eq!(cached_bytes(&retired), 0);
}

/// Fails if calls that got the group before it was retired fill its cache again.
#[tokio::test(start_paused = true)]
async fn calls_in_a_retired_group_are_answered_but_keep_nothing() {
    let cluster = Cluster::start(1).await;
    let group = cluster.group(0);
    cluster.nodes[0].configure(vec![]);
    for _ in 0..2 {
        assert!(!group.get(key("k"), Origin::Client, default_deadline()).await.unwrap().keep);
    }
    assert_eq!((cached_bytes(&group), cluster.source.loads()), (0, 2));
}
