//! Peeks: a new owner checks the previous owner's cache before loading a key, and never gets an old value that way.

use std::time::Duration;

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::peer::{Call, FetchOptions, FetchRequest, Request};
use groupcache_cluster::settings::Settings;
use groupcache_ring::{Member, Ring, State};
use groupcache_store::value::{Key, Outcome};
use tokio::time::Instant;

use crate::network::{Cluster, Message, default_deadline, key, member, settings, view};
use crate::source::{Response, counter};

const PEEK_TIME: Duration = Duration::from_millis(50);

/// Three Active nodes and a Joining one, which is known to all.
pub(crate) async fn three_active_and_one_joining(settings: Settings) -> Cluster {
    let mut cluster = Cluster::with_settings(4, settings).await;
    let three = cluster.members[..3].to_vec();
    cluster.adopt(2, three.clone());
    // Waits until all nodes have forgotten the first ring, which they would use for peeks.
    tokio::time::sleep(Duration::from_secs(70)).await;
    cluster.adopt(3, three.into_iter().chain([member(3, State::Joining)]).collect());
    cluster.wait_until_serving().await;
    cluster
}

pub(crate) fn four_active_members() -> Vec<Member> {
    (0..4).map(|at| member(at, State::Active)).collect()
}

/// Prevents nodes from listing their keys to others, which disables handoff.
pub(crate) fn prevent_handoff(cluster: &Cluster) {
    for node in ["n0", "n1", "n2", "n3"] {
        cluster.network.block(Message::Keys, node);
    }
}

/// Keys that the first node owns in a ring of three nodes, and the fourth one in a ring of four.
pub(crate) fn keys_that_move(count: usize) -> Vec<Key> {
    let all = four_active_members();
    let three = four_active_members()[..3].to_vec();
    let four = Ring::new(&all);
    let three = Ring::new(&three);
    let is_moved =
        |key: &Key| three.owner(key.as_bytes()) == Some(0) && four.owner(key.as_bytes()) == Some(3);
    (0..).map(|n| key(&format!("key-{n}"))).filter(is_moved).take(count).collect()
}

/// Makes a fourth node the owner of `count` keys, and returns them. Their previous owner holds the first `loaded` of
/// them.
pub(crate) async fn with_moved_keys(count: usize, loaded: usize) -> (Cluster, Vec<Key>) {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(count);
    prevent_handoff(&cluster);
    for key in &keys[..loaded] {
        cluster.get(0, key).await.unwrap();
    }
    cluster.adopt(4, four_active_members());
    cluster.wait_until_serving().await;
    (cluster, keys)
}

#[tokio::test(start_paused = true)]
async fn a_key_that_the_previous_owner_holds_is_not_loaded_again() {
    let mut cluster =
        three_active_and_one_joining(Settings { ttl: Some(Duration::from_secs(300)), ..settings() }).await;
    let key = &keys_that_move(1)[0];
    prevent_handoff(&cluster);
    let loaded = cluster.get(0, key).await.unwrap().entry;
    cluster.adopt(4, four_active_members());
    cluster.wait_until_serving().await;
    let peeked = cluster.get(3, key).await.unwrap();
    assert_eq!((peeked.source, peeked.keep), (Source::Peer, true));
    assert_eq!((peeked.entry.expires, peeked.entry.loaded), (loaded.expires, loaded.loaded));
    assert_eq!(cluster.get(3, key).await.unwrap().source, Source::Main);
    let stats = cluster.group(3).stats();
    assert_eq!((stats.peeks, stats.peek_hits, stats.fetches), (1, 1, 1));
    assert_eq!(cluster.source.loads(), 1);
    // A peek does not count as a Get.
    assert_eq!(cluster.group(0).stats().peer_gets, 0);
}

#[tokio::test(start_paused = true)]
async fn the_new_owner_answers_other_nodes_with_the_previous_owners_entry() {
    let (cluster, keys) = with_moved_keys(1, 1).await;
    let key = &keys[0];
    let fetched = cluster.get(1, key).await.unwrap();
    assert_eq!((fetched.source, fetched.keep), (Source::Peer, true));
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_key_without_an_entry_is_loaded_and_peeks_end_after_a_minute() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let keys = keys_that_move(2);
    cluster.adopt(4, four_active_members());
    cluster.wait_until_serving().await;
    assert_eq!(cluster.get(3, &keys[0]).await.unwrap().source, Source::Loader);
    assert_eq!((cluster.group(3).stats().peeks, cluster.group(3).stats().peek_hits), (1, 0));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(cluster.get(3, &keys[1]).await.unwrap().source, Source::Loader);
    assert_eq!(cluster.group(3).stats().peeks, 1);
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_previous_owner_delays_one_get_and_is_not_asked_for_a_second() {
    let (cluster, keys) = with_moved_keys(30, 0).await;
    // The previous owner accepts calls but never answers.
    cluster.network.hold(Message::Peek, "n0");
    let started = Instant::now();
    for key in &keys[..20] {
        assert_eq!(cluster.get(3, key).await.unwrap().source, Source::Loader);
    }
    let took = started.elapsed();
    assert!(took >= PEEK_TIME && took <= PEEK_TIME + Duration::from_millis(5), "{took:?}");
    assert_eq!(cluster.network.count(Message::Peek, "n0"), 1);
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.get(3, &keys[20]).await.unwrap();
    assert_eq!(cluster.network.count(Message::Peek, "n0"), 2, "after a second it is asked again");
}

#[tokio::test(start_paused = true)]
async fn a_previous_owner_that_is_short_of_cpu_gets_up_to_a_quarter_of_the_time_of_a_get() {
    for (delay, expected) in [(300, Source::Peer), (2_600, Source::Loader)] {
        let (cluster, keys) = with_moved_keys(1, 1).await;
        *cluster.network.timeout_extension.lock() = Duration::from_secs(3);
        cluster.network.hold(Message::Peek, "n0");
        let answer_late = async {
            tokio::time::sleep(Duration::from_millis(delay)).await;
            cluster.network.release(Message::Peek, "n0");
        };
        assert_eq!(tokio::join!(cluster.get(3, &keys[0]), answer_late).0.unwrap().source, expected);
    }
}

/// Fails if a peer is not asked any more as soon as one peek had no answer in time.
#[tokio::test(start_paused = true)]
async fn a_previous_owner_that_is_slow_only_once_is_asked_again() {
    let (cluster, keys) = with_moved_keys(3, 3).await;
    assert_eq!(cluster.get(3, &keys[0]).await.unwrap().source, Source::Peer);
    cluster.network.hold(Message::Peek, "n0");
    assert_eq!(cluster.get(3, &keys[1]).await.unwrap().source, Source::Loader);
    cluster.network.release(Message::Peek, "n0");
    assert_eq!(cluster.get(3, &keys[2]).await.unwrap().source, Source::Peer);
}

#[tokio::test(start_paused = true)]
async fn k1_a_peek_that_a_purge_overtakes_is_not_kept() {
    let (cluster, keys) = with_moved_keys(1, 1).await;
    let key = &keys[0];
    cluster.network.hold(Message::PeekReply, "n0");
    let before = cluster.spawn_get(3, key);
    cluster.network.wait_for_messages(Message::PeekReply, "n0", 1).await;
    cluster.source.bump(key);
    cluster.remove(1, key).await.unwrap();
    let after = cluster.spawn_get(3, key);
    cluster.source.wait_for_loads(2).await;
    cluster.network.release(Message::PeekReply, "n0");
    let before = before.await.unwrap().unwrap();
    assert_eq!((counter(&before), before.keep), (0, false));
    assert_eq!(
        counter(&after.await.unwrap().unwrap()),
        1,
        "a Get after the purge must not join the earlier peek"
    );
    assert_eq!(counter(&cluster.get(3, key).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn k2_no_node_peeks_for_a_key_inside_its_window() {
    let (cluster, keys) = with_moved_keys(1, 1).await;
    let key = &keys[0];
    cluster.network.hold(Message::Purge, "n0");
    cluster.source.bump(key);
    let group = cluster.group(3);
    let removed = key.clone();
    let remove = tokio::spawn(async move { group.remove(vec![removed], None, default_deadline()).await });
    cluster.network.wait_for_messages(Message::Purge, "n0", 1).await;
    // The previous owner still has the old value.
    assert_eq!(cluster.get(3, key).await.unwrap().source, Source::Loader);
    cluster.network.release(Message::Purge, "n0");
    remove.await.unwrap().unwrap();
    assert_eq!(counter(&cluster.get(3, key).await.unwrap()), 1);
    assert_eq!(cluster.group(3).stats().peeks, 0);
}

#[tokio::test(start_paused = true)]
async fn k3_a_node_without_a_lease_does_not_peek() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let key = &keys_that_move(1)[0];
    cluster.get(0, key).await.unwrap();
    cluster.network.hold_heartbeats();
    cluster.adopt(4, four_active_members());
    assert_eq!(cluster.get(3, key).await.unwrap().source, Source::Loader);
    assert_eq!(cluster.group(3).stats().peeks, 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_lease_answers_no_peek() {
    let mut cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[0]);
    cluster.get(0, &key).await.unwrap();
    assert!(cluster.group(0).held(key.as_bytes()).is_some());
    // It still has its entries, but no lease under the new membership.
    cluster.network.hold_heartbeats();
    cluster.adopt(2, four_active_members()[..2].to_vec());
    assert_eq!(cluster.group(0).sizes().main_entries, 1);
    assert!(cluster.group(0).held(key.as_bytes()).is_none());
    assert!(cluster.read_through(0).handoff_source().held_items(&[key]).is_none());
}

/// Other Gets may join a load of a node without a lease until it calls the loader. They must not get an entry from
/// before their own call.
#[tokio::test(start_paused = true)]
async fn k3_a_load_that_was_queued_without_a_lease_does_not_peek_when_it_arrives() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let key = &keys_that_move(1)[0];
    prevent_handoff(&cluster);
    cluster.get(0, key).await.unwrap();
    cluster.network.hold_heartbeats();
    cluster.adopt(4, four_active_members());
    // By then Gets no longer wait for a lease.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let group = cluster.group(3);
    let mut get = Box::pin(group.get(key.clone(), Origin::Client, default_deadline()));
    assert!(futures::poll!(&mut get).is_pending(), "its load is queued and has not started");
    let leases = cluster.nodes[3].leases();
    let term = leases.heartbeat_plan().unwrap().term;
    for voter in ["n0", "n1"] {
        cluster.nodes[3].granted(voter, term, Instant::now(), Duration::from_secs(5));
    }
    assert!(leases.serves(Instant::now()));
    assert_eq!(get.await.unwrap().source, Source::Loader);
    assert_eq!(group.stats().peeks, 0);
}

#[tokio::test(start_paused = true)]
async fn k3_a_load_that_was_queued_with_a_lease_does_not_peek_once_it_is_lost() {
    let (mut cluster, keys) = with_moved_keys(1, 1).await;
    let key = &keys[0];
    let group = cluster.group(3);
    let mut get = Box::pin(group.get(key.clone(), Origin::Client, default_deadline()));
    assert!(futures::poll!(&mut get).is_pending(), "its load is queued and has not started");
    cluster.network.hold_heartbeats();
    let drain_one = |at| member(at, if at == 1 { State::Draining } else { State::Active });
    cluster.adopt(5, (0..4).map(drain_one).collect());
    assert_eq!(get.await.unwrap().source, Source::Loader);
    assert_eq!(group.stats().peeks, 0);
}

/// Lets a new owner load a key while the previous owner still has an older value, and then asks the new owner again.
/// `first_get` is the first Get at the new owner, whose result it does not keep for long.
async fn peeks_bring_no_older_value(first_get: impl AsyncFn(&Cluster, &Key)) {
    let short = Settings { negative_ttl: Some(Duration::from_secs(5)), ..settings() };
    let mut cluster = three_active_and_one_joining(short).await;
    let key = &keys_that_move(1)[0];
    prevent_handoff(&cluster);
    assert_eq!(counter(&cluster.get(0, key).await.unwrap()), 0);
    cluster.source.bump(key);
    cluster.adopt(4, four_active_members());
    cluster.wait_until_serving().await;
    // The previous owner does not answer the first peek.
    cluster.network.hold(Message::Peek, "n0");
    cluster.network.hold(Message::PeekMany, "n0");
    first_get(&cluster, key).await;
    cluster.network.release(Message::Peek, "n0");
    cluster.network.release(Message::PeekMany, "n0");
    tokio::time::sleep(Duration::from_secs(10)).await;
    let other = keys_that_move(2).remove(1);
    let one = cluster.get(3, key).await;
    let many = cluster.get_many(3, &[key.clone(), other]).await;
    for answer in [&one, &many[0]] {
        let value = matches!(answer.as_ref().unwrap().entry.outcome, Outcome::Value(_));
        assert!(!value || counter(answer.as_ref().unwrap()) == 1, "an older value came back: {answer:?}");
    }
}

/// Fails if a node peeks for a key that it has loaded from the source since the ring changed.
#[tokio::test(start_paused = true)]
async fn a_node_does_not_peek_for_a_key_that_it_has_loaded_since_the_ring_changed() {
    peeks_bring_no_older_value(async |cluster, key| {
        *cluster.source.ttl.lock() = Some(Duration::from_secs(1));
        assert_eq!(counter(&cluster.get(3, key).await.unwrap()), 1);
    })
    .await;
    peeks_bring_no_older_value(async |cluster, key| {
        cluster.source.respond_with(Response::NotFound);
        assert_eq!(cluster.get(3, key).await.unwrap().entry.outcome, Outcome::NotFound);
    })
    .await;
    peeks_bring_no_older_value(async |cluster, key| {
        *cluster.source.ttl.lock() = Some(Duration::ZERO);
        let other = keys_that_move(3).remove(2);
        assert_eq!(counter(cluster.get_many(3, &[key.clone(), other]).await[0].as_ref().unwrap()), 1);
    })
    .await;
}

/// Both the new owner and the previous one need a lease under the new membership.
#[tokio::test(start_paused = true)]
async fn a_node_that_becomes_active_waits_for_its_lease_and_peeks() {
    let mut cluster = three_active_and_one_joining(settings()).await;
    let key = &keys_that_move(1)[0];
    prevent_handoff(&cluster);
    cluster.get(0, key).await.unwrap();
    *cluster.network.timeout_extension.lock() = Duration::from_millis(500);
    cluster.network.hold_heartbeats();
    cluster.adopt(4, four_active_members());
    let renew_late = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        for node in ["n0", "n1", "n2", "n3"] {
            cluster.network.release(Message::Heartbeat, node);
        }
    };
    assert_eq!(tokio::join!(cluster.get(3, key), renew_late).0.unwrap().source, Source::Peer);
    assert_eq!(cluster.source.loads_of(key), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_catches_up_with_a_peer_that_takes_it_for_the_owner() {
    let cluster = three_active_and_one_joining(settings()).await;
    let fetch = FetchRequest { key: keys_that_move(1).remove(0), options: FetchOptions::default() };
    let call = Call {
        group: (&*settings().name).into(),
        version: view("n1", 4, &four_active_members()).version(),
        deadline: default_deadline(),
        request: Request::Fetch(fetch),
    };
    assert!(cluster.nodes[3].should_catch_up(&call));
    assert!(!cluster.nodes[0].should_catch_up(&call), "it has the key");
}
