//! Membership: which entries a node may keep in each state, and what happens to them when its state changes.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_ring::State;
use tokio::time::Instant;

use crate::network::{Cluster, Message, default_deadline, eventually, key, member, view};

#[tokio::test(start_paused = true)]
async fn g6_a_joining_node_answers_but_keeps_nothing() {
    let mut cluster = Cluster::start(2).await;
    cluster.adopt(2, vec![member(0, State::Joining), member(1, State::Active)]);
    for _ in 0..4 {
        assert_eq!(cluster.get(0, &key("k")).await.unwrap().source, Source::Peer);
        let as_owner = cluster.group(0).get(key("k"), Origin::Peer, default_deadline()).await.unwrap();
        assert_eq!((as_owner.source, as_owner.keep), (Source::Loader, false));
    }
    let sizes = cluster.group(0).sizes();
    assert_eq!((sizes.main_entries, sizes.hot_entries), (0, 0));
    assert_eq!(cluster.network.count(Message::Fetch, "n0"), 0, "it owns nothing");
}

#[tokio::test(start_paused = true)]
async fn k3_at_a_joining_node_no_get_joins_a_load_that_was_sent() {
    let mut cluster = Cluster::start(2).await;
    cluster.adopt(2, vec![member(0, State::Joining), member(1, State::Active)]);
    cluster.source.hold_answers(true);
    let get = || {
        let group = cluster.group(0);
        tokio::spawn(async move { group.get(key("k"), Origin::Peer, default_deadline()).await })
    };
    let first = get();
    cluster.source.wait_for_loads(1).await;
    let gets = [first, get()];
    eventually(|| cluster.group(0).sizes().flights == 2).await;
    assert_eq!(cluster.source.loads(), 1, "the second Get waits until the first load has ended");
    cluster.source.hold_answers(false);
    for get in gets {
        assert!(get.await.unwrap().is_ok());
    }
    assert_eq!(cluster.source.loads(), 2, "the second Get must not get the result of the earlier load");
    let gets = [(), ()].map(|()| {
        let group = cluster.group(0);
        tokio::spawn(async move { group.get(key("k"), Origin::Client, default_deadline()).await })
    });
    for get in gets {
        get.await.unwrap().unwrap();
    }
    assert_eq!(cluster.network.count(Message::Fetch, "n1"), 2);
}

#[tokio::test(start_paused = true)]
async fn k3_a_load_that_started_while_joining_is_not_kept_once_active() {
    let mut cluster = Cluster::start(2).await;
    cluster.adopt(2, vec![member(0, State::Joining), member(1, State::Active)]);
    cluster.source.hold_answers(true);
    let group = cluster.group(0);
    let get = tokio::spawn(async move { group.get(key("k"), Origin::Peer, default_deadline()).await });
    cluster.source.wait_for_loads(1).await;
    cluster.adopt(3, vec![member(0, State::Active), member(1, State::Active)]);
    cluster.source.hold_answers(false);
    assert!(!get.await.unwrap().unwrap().keep);
    assert_eq!(cluster.group(0).sizes().main_entries, 0);
}

#[tokio::test(start_paused = true)]
async fn g2_a_node_serves_no_entries_when_it_is_no_longer_a_member() {
    let mut cluster = Cluster::start(2).await;
    let all = cluster.members.clone();
    let own = cluster.key_owned_by(&[0]);
    let other = cluster.key_owned_by(&[1]);
    for _ in 0..3 {
        cluster.get(0, &own).await.unwrap();
        cluster.get(0, &other).await.unwrap();
    }
    cluster.source.hold_answers(true);
    let group = cluster.group(0);
    let load = tokio::spawn({
        let group = group.clone();
        async move { group.get(key("in flight"), Origin::Peer, default_deadline()).await }
    });
    cluster.source.wait_for_loads(3).await;
    cluster.adopt(2, all[1..].to_vec());
    assert!([&own, &other].iter().all(|key| group.cached(key.as_bytes(), Origin::Client).is_none()));
    cluster.adopt(3, all);
    cluster.source.hold_answers(false);
    assert!(!load.await.unwrap().unwrap().keep, "it started before the node lost its membership");
    cluster.wait_until_serving().await;
    // These snapshots have no history of the voters.
    assert_eq!((group.sizes().main_entries, group.sizes().hot_entries), (0, 0));
    assert!(cluster.get(0, &own).await.unwrap().keep);
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_still_answers_from_its_entries() {
    let mut cluster = Cluster::start(2).await;
    let own = cluster.key_owned_by(&[0]);
    cluster.get(0, &own).await.unwrap();
    cluster.adopt(2, vec![member(0, State::Draining), member(1, State::Active)]);
    cluster.wait_until_serving().await;
    assert_eq!(cluster.get(0, &own).await.unwrap().source, Source::Main);
    let new = key("new");
    assert_eq!(cluster.get(0, &new).await.unwrap().source, Source::Peer);
}

#[tokio::test(start_paused = true)]
async fn an_older_membership_is_ignored() {
    let mut cluster = Cluster::start(2).await;
    let all = cluster.members.clone();
    cluster.adopt(5, all.clone());
    cluster.nodes[0].adopt(view("n0", 4, &all[1..]));
    assert_eq!(cluster.nodes[0].view().unwrap().version().sequence, 5);
    assert_eq!(cluster.group(0).view().unwrap().version().sequence, 5);
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_keys_that_it_does_not_own_only_briefly() {
    let cluster = Cluster::start(3).await;
    // A key of which node 0 is neither the owner nor the second owner.
    let other = cluster.key_owned_by(&[1, 2]);
    let group = cluster.group(0);
    assert!(group.get(other.clone(), Origin::Peer, default_deadline()).await.unwrap().keep);
    assert!(group.cached(other.as_bytes(), Origin::Peer).is_some());
    tokio::time::advance(Duration::from_secs(3)).await;
    assert!(group.cached(other.as_bytes(), Origin::Peer).is_none());
    eventually(|| group.sizes().flights == 0).await;
}

/// Adopts a membership with one more node that joins.
fn add_joining_member(cluster: &mut Cluster, sequence: u64) {
    let mut members = cluster.members.clone();
    members.push(member(members.len(), State::Joining));
    cluster.adopt(sequence, members);
}

#[tokio::test(start_paused = true)]
async fn after_a_change_of_the_membership_a_get_waits_briefly_for_a_lease_instead_of_loading() {
    let mut cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.get(2, &key).await.unwrap();
    cluster.network.hold_heartbeats();
    add_joining_member(&mut cluster, 2);

    let started = Instant::now();
    let release = async {
        tokio::time::sleep(Duration::from_millis(30)).await;
        for node in ["n0", "n1", "n2"] {
            cluster.network.release(Message::Heartbeat, node);
        }
    };
    let keys = [key.clone(), key.clone()];
    let (one, many, other, ()) =
        tokio::join!(cluster.get(2, &key), cluster.get_many(2, &keys), cluster.get(0, &key), release);

    assert_eq!((one.unwrap().source, started.elapsed()), (Source::Main, Duration::from_millis(30)));
    assert!(many.iter().all(|answer| answer.as_ref().unwrap().source == Source::Main), "{many:?}");
    assert_eq!(other.unwrap().source, Source::Peer, "a fetch waits at the owner");
    assert_eq!((cluster.source.loads_of(&key), cluster.group(2).stats().passed_through), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_get_waits_longer_for_the_lease_while_nodes_are_short_of_cpu() {
    for (delay, expected) in [(400, Source::Main), (2_000, Source::Main), (2_200, Source::Loader)] {
        let mut cluster = Cluster::start(3).await;
        let key = cluster.key_owned_by(&[2]);
        cluster.get(2, &key).await.unwrap();
        *cluster.network.timeout_extension.lock() = Duration::from_millis(500);
        cluster.network.hold_heartbeats();
        add_joining_member(&mut cluster, 2);
        let release = async {
            tokio::time::sleep(Duration::from_millis(delay)).await;
            for node in ["n0", "n1", "n2"] {
                cluster.network.release(Message::Heartbeat, node);
            }
        };
        assert_eq!(tokio::join!(cluster.get(2, &key), release).0.unwrap().source, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_get_waits_for_a_missing_lease_only_once_and_only_briefly() {
    let mut cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.get(2, &key).await.unwrap();
    cluster.network.hold_heartbeats();
    add_joining_member(&mut cluster, 2);

    for wait in [100, 0] {
        let started = Instant::now();
        let answer = cluster.get(2, &key).await.unwrap();
        assert_eq!((answer.source, answer.keep), (Source::Loader, false));
        assert_eq!(started.elapsed(), Duration::from_millis(wait));
    }
    for node in ["n0", "n1", "n2"] {
        cluster.network.release(Message::Heartbeat, node);
    }
    eventually(|| cluster.group(2).cached(key.as_bytes(), Origin::Client).is_some()).await;
    cluster.network.hold_heartbeats();
    add_joining_member(&mut cluster, 3);
    let late = cluster.get_with_deadline(2, &key, Instant::now() + Duration::from_millis(20)).await;
    assert_eq!(
        late.unwrap_err(),
        GetError::DeadlineExceeded,
        "the deadline is shorter than the wait for a lease"
    );
}

#[tokio::test(start_paused = true)]
async fn a_set_is_stored_while_its_owner_waits_for_a_lease_under_a_new_membership() {
    let mut cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.network.hold_heartbeats();
    cluster.adopt(2, vec![member(0, State::Draining), member(1, State::Active), member(2, State::Active)]);
    cluster.group(2).set(key.clone(), Bytes::from("new"), default_deadline()).await.unwrap();
    assert!(cluster.group(2).cached(key.as_bytes(), Origin::Client).is_none(), "it has no lease");

    for node in ["n0", "n1", "n2"] {
        cluster.network.release(Message::Heartbeat, node);
    }
    cluster.wait_until_serving().await;
    assert_eq!(cluster.get(2, &key).await.unwrap().entry.value().unwrap(), b"new");
}

#[tokio::test(start_paused = true)]
async fn a_get_stops_waiting_for_a_lease_that_the_node_gives_up() {
    let mut cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[2]);
    cluster.network.hold_heartbeats();
    add_joining_member(&mut cluster, 2);
    let started = Instant::now();
    let release = async {
        tokio::time::sleep(Duration::from_millis(30)).await;
        cluster.nodes[2].release_lease();
    };
    tokio::join!(cluster.get(2, &key), release).0.unwrap();
    assert_eq!(started.elapsed(), Duration::from_millis(30));
}
