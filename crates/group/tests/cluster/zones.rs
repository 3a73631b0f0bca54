//! Zone copies: reads stay in their zone, and a lost node or zone costs the source little.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::Source;
use groupcache_cluster::caller::{Attempts, CallerLoader, GetterCall};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_ring::State;
use groupcache_ring::zones::ZonedRing;
use groupcache_store::value::{Key, Outcome};
use tokio::time::{sleep, timeout};

use crate::direct;
use crate::network::{Cluster, GROUP, Message, key, settings};
use crate::source::{Response, counter};

const NODES: usize = 12;

/// Node `n` is in zone `n % 3`, so each zone has a voter.
async fn start(zone_copies: bool, settings: Settings) -> Cluster {
    let mut cluster = Cluster::with_settings(NODES, settings).await;
    assign_zones(&mut cluster, zone_copies).await;
    direct::enable(&cluster).await;
    cluster
}

pub(crate) async fn assign_zones(cluster: &mut Cluster, zone_copies: bool) {
    let mut members = cluster.members.clone();
    for (at, member) in members.iter_mut().enumerate() {
        member.zone = format!("z{}", at % 3);
        cluster.change_settings(at, |settings| settings.zone_copies = zone_copies);
    }
    cluster.adopt(2, members);
    cluster.wait_until_serving().await;
}

fn keys() -> Vec<Key> {
    (0..120).map(|number| key(&format!("k{number}"))).collect()
}

/// Reads all keys at all these nodes at once.
async fn read_all(cluster: &Cluster, nodes: impl Iterator<Item = usize>, expected: u64) {
    let keys = keys();
    for answer in join_all(nodes.map(|at| cluster.get_many(at, &keys))).await.into_iter().flatten() {
        assert_eq!(counter(&answer.unwrap()), expected);
    }
}

fn cross_zone_bytes(cluster: &Cluster) -> u64 {
    (0..NODES).map(|at| cluster.group(at).stats().cross_zone_bytes).sum()
}

#[tokio::test(start_paused = true)]
async fn a_key_is_loaded_once_crosses_into_each_zone_once_and_is_removed_from_all() {
    let cluster = start(true, Settings { hot_percent: 0, ..settings() }).await;
    for _ in 0..3 {
        read_all(&cluster, 0..NODES, 0).await;
    }
    assert_eq!(cluster.source.loads(), keys().len());
    assert_eq!(cross_zone_bytes(&cluster), keys().len() as u64 * 2 * 8);
    sleep(direct::TIMING.grant * 2).await;
    for key in keys() {
        cluster.source.bump(&key);
        cluster.remove(0, &key).await.unwrap();
    }
    assert_eq!(cluster.group(0).stats().direct_writes, keys().len() as u64);
    read_all(&cluster, 0..NODES, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_zone_that_crashes_and_returns_causes_no_load() {
    let mut cluster = start(true, settings()).await;
    read_all(&cluster, 0..3, 0).await;
    for at in (0..NODES).step_by(3) {
        cluster.network.isolate(&format!("n{at}"));
    }
    read_all(&cluster, (0..NODES).filter(|at| at % 3 != 0), 0).await;
    for at in (0..NODES).step_by(3) {
        cluster.replace_process(at, 2, &settings());
        cluster.change_settings(at, |settings| settings.zone_copies = true);
        cluster.network.rejoin(&format!("n{at}"));
    }
    // At once: the new processes have no lease yet.
    read_all(&cluster, 0..NODES, 0).await;
    cluster.wait_until_serving().await;
    read_all(&cluster, 0..NODES, 0).await;
    assert_eq!(cluster.source.loads(), keys().len());
}

#[tokio::test(start_paused = true)]
async fn a_restarted_owner_finds_the_copy_at_a_slow_replica_behind_a_silent_one() {
    let mut cluster = start(true, settings()).await;
    let key = cluster.key_owned_by(&[3, 1, 2]);
    cluster.get(2, &key).await.unwrap();
    cluster.replace_process(3, 2, &settings());
    cluster.change_settings(3, |settings| settings.zone_copies = true);
    cluster.network.hold(Message::Peek, "n1");
    cluster.network.hold(Message::Peek, "n2");
    let answer_late = async {
        sleep(Duration::from_millis(350)).await;
        cluster.network.release(Message::Peek, "n2");
    };
    tokio::join!(cluster.get(3, &key), answer_late).0.unwrap();
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn without_copies_a_lost_zone_causes_one_load_per_key() {
    let cluster = start(false, settings()).await;
    for at in (0..NODES).step_by(3) {
        cluster.network.isolate(&format!("n{at}"));
    }
    for _ in 0..2 {
        read_all(&cluster, (0..NODES).filter(|at| at % 3 != 0), 0).await;
        sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(cluster.source.loads(), keys().len());
}

/// A key that node 0 owns, and that node 1 keeps for the zone of node 4.
fn key_through_zone_replica(cluster: &Cluster) -> Key {
    let key = cluster.key_owned_by(&[0, 1]);
    assert_eq!(ZonedRing::new(&cluster.members).zone_replica(key.as_bytes(), "z1"), Some(1));
    key
}

#[tokio::test(start_paused = true)]
async fn d3_a_grant_through_a_purged_zone_replica_is_seen_at_the_owner() {
    let cluster = start(true, settings()).await;
    let key = key_through_zone_replica(&cluster);
    cluster.get(4, &key).await.unwrap();
    cluster.source.bump(&key);
    cluster.network.hold(Message::Purge, "n0");
    let copy = async {
        cluster.network.wait_for_messages(Message::Purge, "n0", 1).await;
        assert_eq!(counter(&cluster.get(4, &key).await.unwrap()), 0);
        cluster.network.release(Message::Purge, "n0");
    };
    tokio::join!(cluster.remove(1, &key), copy).0.unwrap();
    assert_eq!(counter(&cluster.get(4, &key).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stale_zone_copy_is_served_while_the_owner_refreshes_it() {
    let ttl = Duration::from_secs(5);
    let cluster =
        start(true, Settings { ttl: Some(ttl), stale_while_revalidate: ttl * 10, ..settings() }).await;
    let key = key_through_zone_replica(&cluster);
    cluster.get(1, &key).await.unwrap();
    cluster.source.bump(&key);
    sleep(ttl).await;
    for _ in 0..2 {
        assert_eq!(cluster.get(1, &key).await.unwrap().source, Source::Stale);
        sleep(Duration::from_millis(200)).await;
    }
    let answer = cluster.get(1, &key).await.unwrap();
    assert_eq!((counter(&answer), answer.source, cluster.source.loads()), (1, Source::Main, 2));
}

#[tokio::test(start_paused = true)]
async fn d3_an_owner_without_a_lease_does_not_peek_for_a_grant_during_a_write() {
    let cluster = start(true, settings()).await;
    let key = cluster.key_owned_by(&[3, 1]);
    cluster.get(1, &key).await.unwrap();
    cluster.get(6, &key).await.unwrap();
    cluster.heartbeats[3].abort();
    sleep(Duration::from_secs(6)).await;
    cluster.source.bump(&key);
    cluster.network.hold(Message::Purge, "n1");
    let fetch = async {
        sleep(Duration::from_millis(10)).await;
        let answer = cluster.get(6, &key).await.unwrap();
        cluster.network.release(Message::Purge, "n1");
        answer
    };
    let (removed, answer) = tokio::join!(cluster.remove(0, &key), fetch);
    removed.unwrap();
    assert_eq!(counter(&answer), 1, "Gets from after the Remove could have joined this fetch");
}

#[tokio::test(start_paused = true)]
async fn a_zone_copy_does_not_bring_back_what_the_source_has_withdrawn() {
    let ttl = Duration::from_secs(10);
    let cluster = start(true, Settings { ttl: Some(ttl), early_refresh_percent: 50, ..settings() }).await;
    let key = key_through_zone_replica(&cluster);
    cluster.get(1, &key).await.unwrap();
    cluster.source.respond_with(Response::Moved);
    sleep(ttl * 6 / 10).await;
    cluster.get(0, &key).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    cluster.get(0, &key).await.unwrap_err();
}

fn early_refresh(ttl: Duration, early_refresh_percent: u32) -> Settings {
    Settings { ttl: Some(ttl), early_refresh_percent, ..settings() }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_read_only_at_its_zone_replica_is_refreshed_early() {
    const TTLS: u32 = 5;
    let ttl = Duration::from_secs(20);
    for percent in [10, 50] {
        let cluster = start(true, early_refresh(ttl, percent)).await;
        let key = key_through_zone_replica(&cluster);
        cluster.get(0, &key).await.unwrap();
        // A copy that is made later is due at another time than the owner's entry.
        sleep(ttl / 3).await;
        cluster.get(1, &key).await.unwrap();
        for _ in 0..TTLS * 100 {
            sleep(ttl / 100).await;
            assert_eq!(cluster.get(1, &key).await.unwrap().source, Source::Main, "{percent}");
        }
        let loads = cluster.source.loads();
        assert!(loads <= TTLS as usize * 5 / 2, "{loads} loads");
        assert!(cluster.network.count(Message::Fetch, "n0") <= loads * 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_zone_replica_rarely_asks_an_owner_whose_refreshes_fail() {
    let ttl = Duration::from_secs(100);
    let cluster = start(true, early_refresh(ttl, 50)).await;
    let key = key_through_zone_replica(&cluster);
    cluster.get(1, &key).await.unwrap();
    cluster.source.respond_with(Response::Failure);
    for _ in 0..890 {
        sleep(ttl / 1000).await;
        cluster.get(1, &key).await.unwrap();
    }
    let fetches = cluster.network.count(Message::Fetch, "n0");
    assert!((4..30).contains(&fetches), "{fetches} fetches");
}

#[tokio::test(start_paused = true)]
async fn a_get_with_a_getter_takes_it_to_the_owner_when_the_zone_copy_is_due() {
    let ttl = Duration::from_secs(100);
    let cluster = start(true, early_refresh(ttl, 50)).await;
    let key = key_through_zone_replica(&cluster);
    cluster.get(1, &key).await.unwrap();
    let loader = CallerLoader::default();
    let group = cluster.group(1);
    group.configure(Settings::clone(&group.settings()), &Loading::by_callers(Arc::new(loader.clone())));
    let attempts = Attempts::default();
    let getter = attempts.getter(GetterCall::only(GROUP.into()));
    let relays = || cluster.network.count(Message::Relay, "n0");

    let offer = loader.offer(&getter, vec![key.clone()]);
    cluster.get(1, &key).await.unwrap();
    drop(offer);
    sleep(ttl * 6 / 10).await;
    cluster.get(1, &key).await.unwrap();
    assert_eq!(relays(), 0);

    let _offer = loader.offer(&getter, vec![key.clone()]);
    for _ in 0..3 {
        cluster.get(1, &key).await.unwrap();
    }
    assert_eq!(relays(), 1);
    cluster.source.wait_for_loads(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_deleted_row_stays_gone_for_as_long_as_another_zone_has_a_copy() {
    let ttl = Duration::from_secs(600);
    for negative_ttl in [None, Some(Duration::from_secs(1))] {
        let cluster = start(true, Settings { negative_ttl, ..early_refresh(ttl, 50) }).await;
        let key = key_through_zone_replica(&cluster);
        cluster.get(1, &key).await.unwrap();
        sleep(ttl * 55 / 100).await;
        cluster.source.respond_with(Response::NotFound);
        cluster.get(0, &key).await.unwrap();
        for pause in [2, 90, 90] {
            sleep(Duration::from_secs(pause)).await;
            assert!(cluster.group(1).held(key.as_bytes()).is_some());
            assert_eq!(cluster.get(0, &key).await.unwrap().entry.outcome, Outcome::NotFound);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn k6_two_nodes_that_take_turns_as_the_zone_replica_do_not_wait_for_each_other() {
    let mut cluster = Cluster::start(NODES).await;
    assign_zones(&mut cluster, true).await;
    let mut members = cluster.members.clone();
    let key = cluster.key_owned_by(&[0, 4, 7]);
    cluster.network.hold(Message::Fetch, "n0");
    cluster.network.hold(Message::Fetch, "n4");
    let mut gets = Vec::new();
    for (sequence, reader, asked, state) in [(3, 7, "n4", State::Draining), (4, 4, "n7", State::Active)] {
        gets.push(cluster.spawn_get(reader, &key));
        cluster.network.wait_for_messages(Message::Fetch, asked, 1).await;
        sleep(Duration::from_millis(10)).await;
        members[4].state = state;
        cluster.adopt(sequence, members.clone());
        cluster.wait_until_serving().await;
    }
    cluster.network.release(Message::Fetch, "n4");
    cluster.network.release(Message::Fetch, "n0");
    for get in gets {
        timeout(Duration::from_secs(1), get)
            .await
            .expect("the fetches wait for each other")
            .unwrap()
            .unwrap();
    }
    assert_eq!(cluster.source.loads(), 1);
}
