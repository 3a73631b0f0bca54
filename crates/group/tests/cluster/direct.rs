//! P16: a write involves only the replicas of its key, and still reaches every copy.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::answer::Source;
use groupcache_cluster::failure::SetError;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::settings::{NearCache, Settings};
use groupcache_group::direct::{DirectTiming, DirectWrites};
use groupcache_ring::State;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::near_cache::Client;
use crate::network::{Cluster, GROUP, Message, WINDOW, default_deadline, key, settings, view};
use crate::source::counter;

pub(crate) const TIMING: DirectTiming =
    DirectTiming { grant: Duration::from_secs(3), stable_after: Duration::from_secs(4) };

/// By then a mark has ended.
const AFTER_MARK: Duration = Duration::from_secs(5);

pub(crate) async fn enable(cluster: &Cluster) {
    for node in &cluster.nodes {
        node.leases().enable_direct_writes(TIMING);
    }
    wait_for_direct_writes(cluster, 0..cluster.nodes.len(), true).await;
}

async fn wait_for_direct_writes(cluster: &Cluster, nodes: std::ops::Range<usize>, wanted: bool) {
    let limit = Instant::now() + Duration::from_secs(30);
    while cluster.nodes[nodes.clone()].iter().any(|node| node.allows_direct_writes() != wanted) {
        assert!(Instant::now() < limit, "direct writes never become {wanted}");
        sleep(Duration::from_millis(50)).await;
    }
}

pub(crate) async fn start(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes).await;
    enable(&cluster).await;
    cluster
}

fn sent(cluster: &Cluster, message: Message) -> usize {
    cluster.members.iter().map(|member| cluster.network.count(message, &member.name)).sum()
}

/// Changes a key and removes it. Returns the purges that this has sent.
pub(crate) async fn change(cluster: &Cluster, at: usize, key: &Key) -> usize {
    let before = sent(cluster, Message::Purge);
    cluster.source.bump(key);
    cluster.remove(at, key).await.unwrap();
    sent(cluster, Message::Purge) - before
}

pub(crate) async fn set(cluster: &Cluster, at: usize, key: &Key, value: u64) -> Result<(), SetError> {
    let value = Bytes::copy_from_slice(&value.to_le_bytes());
    cluster.group(at).set(key.clone(), value, default_deadline()).await
}

pub(crate) async fn read(cluster: &Cluster, at: usize, key: &Key) -> u64 {
    counter(&cluster.get(at, key).await.unwrap())
}

async fn make_hot(cluster: &Cluster, at: usize, key: &Key) {
    read(cluster, at, key).await;
    read(cluster, at, key).await;
    assert_eq!(cluster.get(at, key).await.unwrap().source, Source::Hot);
}

#[tokio::test(start_paused = true)]
async fn p16_the_calls_of_a_write_do_not_grow_with_the_cluster() {
    for nodes in [4, 12, 24] {
        let cluster = start(nodes).await;
        let key = cluster.key_owned_by(&[1, 2]);
        make_hot(&cluster, 2, &key).await;
        assert_eq!(change(&cluster, 1, &key).await, 1);
        assert_eq!(change(&cluster, 3, &key).await, 2);
        assert_eq!(read(&cluster, 2, &key).await, 2);
        set(&cluster, 3, &key, 7).await.unwrap();
        assert_eq!(sent(&cluster, Message::Purge), 5);
        assert_eq!(read(&cluster, 0, &key).await, 7);
        assert_eq!(cluster.group(0).explain(&key).replicas, ["n1", "n2"]);
    }
}

/// One second in which 100 keys are removed, and then read twice through a node that is mostly not their replica.
async fn write_and_read_through_any_node(cluster: &Cluster, version: u64) {
    let nodes = cluster.nodes.len();
    for number in 0..100 {
        let key = key(&format!("k{number}"));
        change(cluster, number % nodes, &key).await;
        for _ in 0..2 {
            assert_eq!(read(cluster, (number / 2) % nodes, &key).await, version);
        }
    }
    sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn p16_reads_through_any_node_cause_no_broadcasts_in_a_write_heavy_group() {
    let cluster = start(12).await;
    let broadcasts = || (0..12).map(|at| cluster.group(at).stats().broadcasts_hot_key).sum::<u64>();
    for version in 1..=8 {
        write_and_read_through_any_node(&cluster, version).await;
    }
    let before = broadcasts();
    for version in 9..=12 {
        write_and_read_through_any_node(&cluster, version).await;
    }
    assert_eq!(broadcasts(), before);

    // A key that could overload its owner still gets a copy, and a new one right after a write.
    let hot = cluster.key_owned_by(&[1, 2]);
    for _ in 0..10 {
        read(&cluster, 4, &hot).await;
    }
    assert_eq!(cluster.get(4, &hot).await.unwrap().source, Source::Hot);
    write_and_read_through_any_node(&cluster, 13).await;
    let old = read(&cluster, 4, &hot).await;
    change(&cluster, 0, &hot).await;
    assert_eq!(read(&cluster, 4, &hot).await, old + 1);
    assert_eq!(cluster.get(4, &hot).await.unwrap().source, Source::Hot);

    // Without writes, two Gets are enough again.
    sleep(Duration::from_secs(30)).await;
    read(&cluster, 5, &hot).await;
    read(&cluster, 5, &hot).await;
    assert_eq!(cluster.get(5, &hot).await.unwrap().source, Source::Hot);
}

#[tokio::test(start_paused = true)]
async fn d2_a_copy_ends_with_its_grant_but_states_the_expiry_of_its_value() {
    for ttl in [None, Some(Duration::from_secs(3600))] {
        let cluster = Cluster::with_settings(5, Settings { ttl, ..settings() }).await;
        let key = cluster.key_owned_by(&[1, 2]);
        make_hot(&cluster, 3, &key).await;
        enable(&cluster).await;
        make_hot(&cluster, 4, &key).await;
        let expires = cluster.get(4, &key).await.unwrap().entry.expires;
        assert_eq!(expires.map(|at| at > Instant::now() + Duration::from_secs(3000)), ttl.map(|_| true));
        sleep(AFTER_MARK).await;
        assert_eq!(change(&cluster, 1, &key).await, 1);
        assert_eq!([read(&cluster, 3, &key).await, read(&cluster, 4, &key).await], [1, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn d2_a_node_that_reaches_no_replica_does_not_keep_its_own_load() {
    let cluster = start(5).await;
    let key = cluster.key_owned_by(&[1, 2]);
    cluster.network.block(Message::Fetch, "n1");
    cluster.network.block(Message::Fetch, "n2");
    for _ in 0..3 {
        assert_eq!(read(&cluster, 4, &key).await, 0);
    }
    assert_eq!(change(&cluster, 1, &key).await, 1);
    assert_eq!(read(&cluster, 4, &key).await, 1);
}

#[tokio::test(start_paused = true)]
async fn p4_a_load_that_runs_while_its_node_restricts_itself_is_shared_and_cached() {
    let cluster = Cluster::start(5).await;
    let key = cluster.key_owned_by(&[1, 2]);
    cluster.source.hold_answers(true);
    let answer = async {
        sleep(TIMING.stable_after + Duration::from_secs(2)).await;
        cluster.source.hold_answers(false);
    };
    let gets = (0..20).map(async |step| {
        sleep(TIMING.stable_after * 7 / 8 + Duration::from_millis(200) * step).await;
        read(&cluster, 1, &key).await
    });
    tokio::join!(enable(&cluster), join_all(gets), answer);
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn d2_a_fetch_from_before_the_restriction_is_neither_joined_nor_cached() {
    let cluster = Cluster::start(5).await;
    let key = cluster.key_owned_by(&[1, 2]);
    read(&cluster, 4, &key).await;
    cluster.network.hold(Message::FetchReply, "n1");
    let later = async {
        enable(&cluster).await;
        assert_eq!(change(&cluster, 1, &key).await, 1);
        let release = async {
            sleep(Duration::from_millis(10)).await;
            cluster.network.release(Message::FetchReply, "n1");
        };
        tokio::join!(read(&cluster, 4, &key), release).0
    };
    assert_eq!(tokio::join!(read(&cluster, 4, &key), later), (0, 1));
    assert_eq!(read(&cluster, 4, &key).await, 1);
}

#[tokio::test(start_paused = true)]
async fn d2_no_get_joins_a_fetch_whose_grant_has_ended() {
    let cluster = start(5).await;
    let key = cluster.key_owned_by(&[1, 2]);
    read(&cluster, 4, &key).await;
    cluster.network.hold(Message::FetchReply, "n1");
    let later = async {
        sleep(AFTER_MARK).await;
        assert_eq!(change(&cluster, 1, &key).await, 1);
        let release = async {
            sleep(Duration::from_millis(10)).await;
            cluster.network.release(Message::FetchReply, "n1");
        };
        tokio::join!(read(&cluster, 4, &key), release).0
    };
    assert_eq!(tokio::join!(read(&cluster, 4, &key), later), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn d2_loans_at_other_nodes_than_the_replicas_end_in_time() {
    let cluster = Cluster::start(5).await;
    (0..5).for_each(|at| {
        cluster.change_settings(at, |settings| settings.near_cache = NearCache::Leased);
    });
    let key = cluster.key_owned_by(&[1, 2]);
    let client = Client::connect(&cluster.nodes[4]).await;
    make_hot(&cluster, 4, &key).await;
    assert_eq!(client.borrow(&key).await.unwrap().ttl, None);
    enable(&cluster).await;
    assert!(!client.serves(&key));
    make_hot(&cluster, 4, &key).await;
    assert!(client.borrow(&key).await.unwrap().ttl.unwrap() <= TIMING.grant);
    change(&cluster, 0, &key).await;
    assert!(!client.serves(&key));
}

#[tokio::test(start_paused = true)]
async fn d3_only_the_hot_keys_of_a_call_are_broadcast_and_they_get_new_copies_at_once() {
    let cluster = start(6).await;
    let keys = cluster.keys_owned_by(&[1, 2], 3);
    make_hot(&cluster, 4, &keys[1]).await;
    cluster.source.bump(&keys[1]);
    cluster.group(0).remove(keys.clone(), None, default_deadline()).await.unwrap();
    assert!((1..3).contains(&cluster.group(5).stats().purged_keys));
    assert_eq!(cluster.group(0).stats().broadcasts_hot_key, 1);
    assert_eq!(read(&cluster, 4, &keys[1]).await, 1);
    assert_eq!(cluster.get(4, &keys[1]).await.unwrap().source, Source::Hot);
}

#[tokio::test(start_paused = true)]
async fn d3_a_copy_from_between_the_purge_and_the_value_of_a_set_does_not_stay() {
    let cluster = start(5).await;
    let key = cluster.key_owned_by(&[1, 2]);
    cluster.network.hold(Message::Store, "n1");
    let copy = async {
        cluster.network.wait_for_messages(Message::Store, "n1", 1).await;
        make_hot(&cluster, 4, &key).await;
        cluster.network.release(Message::Store, "n1");
    };
    tokio::join!(set(&cluster, 0, &key, 7), copy).0.unwrap();
    assert_eq!(read(&cluster, 4, &key).await, 7);
    let stats = cluster.group(0).stats();
    assert_eq!((stats.direct_writes, stats.broadcasts_hot_key), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn d3_a_replica_keeps_no_copy_from_a_late_owner_and_caches_again_after_half_a_window() {
    for tenths in [0, 4, 6, 9] {
        let cluster = start(5).await;
        let key = cluster.key_owned_by(&[1, 2]);
        make_hot(&cluster, 2, &key).await;
        cluster.network.hold(Message::Purge, "n1");
        let copy = async {
            sleep(WINDOW * tenths / 10).await;
            read(&cluster, 2, &key).await;
            read(&cluster, 2, &key).await;
            cluster.network.release(Message::Purge, "n1");
        };
        tokio::join!(change(&cluster, 0, &key), copy);
        assert_eq!(read(&cluster, 2, &key).await, 1, "{tenths}");
        if tenths == 0 {
            sleep(WINDOW * 6 / 10).await;
            make_hot(&cluster, 2, &key).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn d3_all_nodes_agree_if_direct_writes_end_before_the_value_of_a_set_arrives() {
    let mut cluster = start(6).await;
    let key = cluster.key_owned_by(&[1, 2]);
    cluster.network.hold(Message::Store, "n1");
    cluster.members[5].state = State::Draining;
    let copy = async {
        cluster.network.wait_for_messages(Message::Store, "n1", 1).await;
        for (node, member) in cluster.nodes.iter().zip(&cluster.members) {
            node.adopt(view(&member.name, 2, &cluster.members));
        }
        sleep(WINDOW / 2).await;
        make_hot(&cluster, 4, &key).await;
        cluster.network.release(Message::Store, "n1");
    };
    tokio::join!(set(&cluster, 0, &key, 7), copy).0.unwrap();
    assert_eq!(read(&cluster, 4, &key).await, read(&cluster, 1, &key).await);
    let stats = cluster.group(0).stats();
    assert_eq!((stats.sets, stats.removes), (1, 0));
    assert_eq!((stats.direct_writes, stats.broadcasts_unstable), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_set_in_a_burst_of_writes_is_not_broadcast() {
    let cluster = start(5).await;
    let burst = PurgeTarget::Keys((0..100_000).map(|number| key(&format!("other-{number}"))).collect());
    let key = cluster.key_owned_by(&[1, 2]);
    cluster.network.hold(Message::Store, "n1");
    let displace = async {
        cluster.network.wait_for_messages(Message::Store, "n1", 1).await;
        // After this Remove, the owner no longer keeps the key's record for the Set.
        change(&cluster, 1, &key).await;
        cluster.read_through(1).purge(&burst, WINDOW, None, false);
        cluster.network.release(Message::Store, "n1");
    };
    tokio::join!(set(&cluster, 0, &key, 7), displace).0.unwrap();
    assert_eq!(cluster.network.count(Message::Purge, "n4"), 0);
    let stats = cluster.group(0).stats();
    assert_eq!((stats.sets, stats.direct_writes, stats.broadcasts_hot_key), (1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_direct_remove_that_gets_no_turn_counts_as_failed() {
    const CALLS: usize = 1_500;
    let cluster = start(5).await;
    let key = cluster.key_owned_by(&[1, 2]);
    let group = cluster.group(0);
    cluster.network.hold(Message::Purge, "n1");
    let running = join_all((0..CALLS).map(|_| cluster.remove(0, &key)));
    let late = async {
        sleep(WINDOW / 10).await;
        let result = group.remove(vec![key.clone()], None, Instant::now() + WINDOW / 10).await;
        cluster.network.release(Message::Purge, "n1");
        result
    };
    let error = tokio::join!(running, late).1.unwrap_err();
    assert!(error.to_string().contains("already running"), "{error}");
    assert_eq!((group.stats().removes, group.stats().removes_partial), (CALLS as u64, 1));
}

#[tokio::test(start_paused = true)]
async fn d8_a_remove_whose_broadcast_is_repeated_counts_once() {
    let cluster = start(6).await;
    let key = cluster.key_owned_by(&[1, 2]);
    make_hot(&cluster, 4, &key).await;
    cluster.network.hold(Message::Purge, "n5");
    let end_direct_writes = async {
        cluster.network.wait_for_messages(Message::Purge, "n5", 1).await;
        let tracked = cluster.nodes[0].track();
        wait_for_direct_writes(&cluster, 0..1, false).await;
        cluster.network.release(Message::Purge, "n5");
        tracked
    };
    tokio::join!(cluster.remove(0, &key), end_direct_writes).0.unwrap();
    assert_eq!(cluster.network.count(Message::Purge, "n5"), 2);
    let stats = cluster.group(0).stats();
    assert_eq!((stats.removes, stats.broadcasts_hot_key, stats.broadcasts_unstable), (1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn d4_a_process_without_direct_writes_serves_only_after_they_have_ended() {
    let mut cluster = start(5).await;
    cluster.replace_process(4, 1, &settings());
    cluster.wait_until_serving().await;
    assert!(cluster.nodes.iter().all(|node| !node.allows_direct_writes()));
    let key = cluster.key_owned_by(&[1, 2]);
    make_hot(&cluster, 4, &key).await;
    sleep(TIMING.stable_after * 3).await;
    change(&cluster, 1, &key).await;
    assert_eq!(read(&cluster, 4, &key).await, 1);
    enable(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn d5_a_handoff_to_former_non_replicas_loses_nothing() {
    let mut cluster = start(6).await;
    let keys = cluster.keys_owned_by(&[4, 5], 20);
    cluster.get_many(4, &keys).await;
    let mut members = cluster.members.clone();
    members[4].state = State::Draining;
    members[5].state = State::Draining;
    cluster.adopt(2, members);
    sleep(WINDOW).await;
    assert_eq!((0..4).map(|at| cluster.group(at).sizes().main_entries).sum::<u64>(), 20);
}

#[tokio::test(start_paused = true)]
async fn d6_direct_writes_wait_for_a_removed_node_as_long_as_it_could_keep_its_entries() {
    let mut cluster = start(5).await;
    cluster.network.isolate("n4");
    cluster.nodes.pop();
    cluster.heartbeats[4].abort();
    cluster.adopt(2, cluster.members[..4].to_vec());
    sleep(Duration::from_secs(590)).await;
    assert!(!cluster.nodes[0].allows_direct_writes());
    wait_for_direct_writes(&cluster, 0..4, true).await;
}

#[tokio::test(start_paused = true)]
async fn d6_direct_writes_resume_once_a_removed_node_is_forgotten_and_it_returns_empty() {
    let mut cluster = start(5).await;
    let all_members = cluster.members.clone();
    let key = cluster.key_owned_by(&[4]);
    read(&cluster, 4, &key).await;
    cluster.network.isolate("n4");
    let removed = cluster.nodes.pop().unwrap();
    cluster.adopt(2, all_members[..4].to_vec());
    sleep(TIMING.stable_after * 3).await;
    assert_eq!(cluster.nodes[0].direct_writes(), DirectWrites::AwaitingVoters);
    for voter in &cluster.nodes[..3] {
        assert_eq!(voter.leases().departed().names(), ["n4"]);
        voter.leases().departed().forget("n4");
    }
    wait_for_direct_writes(&cluster, 0..4, true).await;
    change(&cluster, 0, &key).await;
    assert_eq!(cluster.group(0).stats().direct_writes, 1);

    cluster.nodes.push(removed);
    cluster.network.rejoin("n4");
    cluster.adopt(3, all_members);
    cluster.wait_until_serving().await;
    assert_eq!(read(&cluster, 4, &key).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_says_why_it_broadcasts() {
    let cluster = Cluster::start(5).await;
    let state = |at: usize| cluster.nodes[at].direct_writes();
    assert_eq!(state(0), DirectWrites::StaticMembers);
    cluster.nodes[0].leases().enable_direct_writes(TIMING);
    assert_eq!(state(0), DirectWrites::Settling);
    enable(&cluster).await;
    assert_eq!(state(0), DirectWrites::Allowed);

    let _tracked = cluster.nodes[4].track();
    wait_for_direct_writes(&cluster, 0..5, false).await;
    assert_eq!([state(0), state(4)], [DirectWrites::AwaitingVoters, DirectWrites::Tracking]);

    assert_eq!(cluster.nodes[0].broadcast_setting(GROUP), None);
    cluster.change_settings(0, |settings| settings.direct_writes = false);
    assert_eq!(state(0), DirectWrites::Disabled);
    assert_eq!(cluster.nodes[0].broadcast_setting(GROUP), Some("invalidation.directWrites: Disabled"));
    assert_eq!(Cluster::start(3).await.nodes[0].direct_writes(), DirectWrites::Irrelevant);
}

#[tokio::test(start_paused = true)]
async fn a_tracking_client_is_flushed_until_every_write_reaches_its_node() {
    let cluster = start(5).await;
    let key = cluster.key_owned_by(&[1, 2]);
    let tracked = cluster.nodes[4].track();
    for _ in 0..40 {
        let mut purges = cluster.nodes[4].purges();
        change(&cluster, 1, &key).await;
        sleep(Duration::from_millis(200)).await;
        purges.try_recv().unwrap();
    }
    let mut purges = cluster.nodes[4].purges();
    change(&cluster, 1, &key).await;
    sleep(WINDOW).await;
    assert_eq!(purges.try_recv().unwrap().what, PurgeTarget::Keys([key].into()));
    assert!(purges.is_empty());
    drop(tracked);
    wait_for_direct_writes(&cluster, 0..5, true).await;
}

#[tokio::test(start_paused = true)]
async fn the_setting_turns_direct_writes_off_and_hot_copies_last_again() {
    let cluster = start(5).await;
    (0..5).for_each(|at| cluster.change_settings(at, |settings| settings.direct_writes = false));
    wait_for_direct_writes(&cluster, 0..5, false).await;
    sleep(WINDOW).await;
    let key = cluster.key_owned_by(&[1, 2]);
    make_hot(&cluster, 4, &key).await;
    sleep(AFTER_MARK * 3).await;
    assert_eq!(cluster.get(4, &key).await.unwrap().source, Source::Hot);
    assert_eq!(change(&cluster, 1, &key).await, 4);
    assert_eq!(cluster.group(1).stats().broadcasts_disabled, 1);
}

#[tokio::test(start_paused = true)]
async fn concurrent_sets_at_their_owner_share_broadcasts() {
    let cluster = Cluster::start(5).await;
    cluster.network.delay_up_to(Message::Purge, 5);
    let keys = cluster.keys_owned_by(&[1], 100);
    for result in join_all(keys.iter().map(|key| set(&cluster, 1, key, 7))).await {
        result.unwrap();
    }
    assert!(cluster.network.count(Message::Purge, "n0") < 10);
    for key in &keys {
        assert_eq!(read(&cluster, 0, key).await, 7);
    }
}

#[tokio::test(start_paused = true)]
async fn r8_a_node_whose_lease_has_expired_costs_no_second_round_and_catches_up() {
    let cluster = Cluster::start(5).await;
    let keys = cluster.keys_owned_by(&[4], 3);
    cluster.get_many(4, &keys).await;
    cluster.network.isolate("n4");
    change(&cluster, 3, &keys[0]).await;
    sleep(WINDOW).await;
    let fences = sent(&cluster, Message::Fence);
    assert!(change(&cluster, 3, &keys[1]).await <= 4);
    assert_eq!(sent(&cluster, Message::Fence), fences);
    cluster.network.rejoin("n4");
    cluster.wait_until_serving().await;
    assert_eq!(read(&cluster, 4, &keys[1]).await, 1);
    assert_eq!(cluster.get(4, &keys[2]).await.unwrap().source, Source::Main);
}
