//! Leased near caches: what is lent, whom a write waits for, and for how long (P13).

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::peer::{
    Call, ClientCopies, PeerAnswer, Process, PurgeOutcome, PurgeReport, PurgeRequest, PurgeRound,
    PurgeTarget, RemoveId, Request,
};
use groupcache_cluster::settings::{NearCache, QuorumLoss, Settings};
use groupcache_group::leases::predecessor;
use groupcache_group::lending::{Copies, MAX_LEASE, RESUMABLE_LEASE};
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::near_cache::Client;
use crate::network::{Cluster, GROUP, Message, WINDOW, default_deadline, eventually, key, settings, view};
use crate::tags::{prefix, tag};

/// The longest that a write may take if it waits for no lease: that for another batch, and a few timer ticks.
const BRIEF: Duration = Duration::from_millis(25);

/// The node that the clients borrow from. It is also tried as the coordinator, and so is node 0.
const OWNER: usize = 1;

fn set_near_cache(cluster: &Cluster, at: usize, near_cache: NearCache) {
    cluster.change_settings(at, |settings| settings.near_cache = near_cache);
}

/// Three nodes that lend, and a client with a copy of a key.
async fn start_with(settings: Settings) -> (Cluster, Client, Key) {
    let cluster = Cluster::with_settings(3, settings).await;
    (0..3).for_each(|at| set_near_cache(&cluster, at, NearCache::Leased));
    cluster.tag_loads(&["t"]);
    let key = cluster.key_owned_by(&[OWNER]);
    let client = Client::connect(&cluster.nodes[OWNER]).await;
    client.borrow(&key).await.unwrap();
    (cluster, client, key)
}

async fn start() -> (Cluster, Client, Key) {
    start_with(settings()).await
}

#[derive(Clone, Copy, Debug)]
enum Write {
    Remove,
    Set,
    Tag,
    Prefix,
    Flush,
}

impl Write {
    /// Each kind, at each kind of coordinator.
    fn all() -> impl Iterator<Item = (Write, usize)> {
        let kinds = [Write::Remove, Write::Set, Write::Tag, Write::Prefix, Write::Flush];
        kinds.into_iter().flat_map(|write| [(write, 0), (write, OWNER)])
    }

    /// Returns how long it took.
    async fn run(self, cluster: &Cluster, at: usize, key: &Key) -> Duration {
        let started = Instant::now();
        let group = cluster.group(at);
        match self {
            Write::Remove => cluster.remove(at, key).await.unwrap(),
            Write::Set => group.set(key.clone(), Bytes::from("set"), default_deadline()).await.unwrap(),
            Write::Tag => cluster.remove_matching(at, tag("t")).await,
            Write::Prefix => cluster.remove_matching(at, prefix("key-")).await,
            Write::Flush => group.flush(None, default_deadline()).await.unwrap(),
        }
        started.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn n2_every_write_drops_the_copy_within_one_round() {
    for (write, at) in Write::all() {
        let (cluster, client, key) = start().await;
        sleep(MAX_LEASE * 3).await;
        assert!(client.serves(&key), "renewals keep the copy");
        assert_eq!(write.run(&cluster, at, &key).await, Duration::ZERO, "{write:?} at {at}");
        assert!(!client.serves(&key), "{write:?} at {at}");
        assert_eq!(cluster.network.count(Message::Purge, "n1"), usize::from(at != OWNER));
        assert!(client.borrow(&key).await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn n4_a_frozen_client_delays_a_write_once_and_no_node_is_fenced() {
    for (write, at) in Write::all() {
        let (cluster, mut client, key) = start().await;
        client.freeze();
        assert!(write.run(&cluster, at, &key).await <= RESUMABLE_LEASE + BRIEF);
        assert!(!client.serves(&key), "{write:?} at {at}");
        if matches!(write, Write::Set) {
            assert_eq!(client.get(&key).await.entry.value(), Some(&b"set"[..]), "the value was not late");
        }
        assert_eq!(write.run(&cluster, at, &key).await, Duration::ZERO);
        assert_eq!(cluster.network.count(Message::Fence, "n2"), 0);
        sleep(WINDOW).await;
        let stats = cluster.nodes[OWNER].lender().stats();
        assert_eq!((stats.leases, stats.timeouts), (0, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn n4_writes_that_wait_for_a_frozen_client_do_not_delay_other_keys() {
    let (cluster, mut client, held) = start().await;
    client.freeze();
    // More than a node coordinates at a time.
    let waiting = join_all((0..1100).map(|_| Write::Set.run(&cluster, OWNER, &held)));
    let other = async {
        sleep(RESUMABLE_LEASE / 2).await;
        for at in [0, OWNER] {
            assert!(Write::Remove.run(&cluster, at, &key("other")).await < BRIEF);
        }
        assert!(client.serves(&held));
    };
    tokio::join!(waiting, Write::Tag.run(&cluster, 0, &held), other);
}

#[tokio::test(start_paused = true)]
async fn n4_a_write_ends_soon_after_a_slow_client_acknowledges_or_releases() {
    let endings: [fn(&mut Client); 2] = [Client::resume, |client| client.stream.lock().borrower.release()];
    for (at, end) in [0, OWNER].into_iter().flat_map(|at| endings.map(|end| (at, end))) {
        let (cluster, mut client, key) = start().await;
        client.freeze();
        let pause = Duration::from_millis(100);
        let slow = async {
            sleep(pause).await;
            end(&mut client);
        };
        let (took, ()) = tokio::join!(Write::Remove.run(&cluster, at, &key), slow);
        assert!((pause..pause * 2).contains(&took), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn n3_a_remove_that_follows_a_failed_one_waits_for_the_same_client() {
    let (cluster, mut client, key) = start().await;
    client.freeze();
    let first = cluster.group(0).remove(vec![key.clone()], None, Instant::now() + RESUMABLE_LEASE / 2).await;
    let Err(RemoveError::Partial(failures)) = first else { panic!("{first:?}") };
    assert!(failures[0].node == "n1" && failures[0].reason.contains("near cache"), "{failures:?}");
    Write::Remove.run(&cluster, 2, &key).await;
    assert!(!client.serves(&key));
}

#[tokio::test(start_paused = true)]
async fn n3_a_closed_stream_and_an_eviction_forget_no_holder() {
    let (cluster, client, key) = start().await;
    cluster.change_settings(OWNER, |settings| settings.max_bytes = 0);
    sleep(WINDOW * 2).await;
    assert_eq!(cluster.group(OWNER).sizes().main_entries, 0);
    let lease_end = client.stream.lock().lease_end;
    assert!(client.serves(&key));
    drop(client);
    Write::Remove.run(&cluster, 0, &key).await;
    assert!(Instant::now() >= lease_end);
}

#[tokio::test(start_paused = true)]
async fn only_the_holders_of_a_key_hear_of_its_removal_and_only_once() {
    let (cluster, holder, key) = start().await;
    let other = Client::connect(&cluster.nodes[OWNER]).await;
    other.borrow(&cluster.keys_owned_by(&[OWNER], 2)[1]).await.unwrap();
    for _ in 0..2 {
        Write::Remove.run(&cluster, 0, &key).await;
    }
    assert_eq!([holder, other].map(|client| client.stream.lock().received.len()), [1, 0]);
    assert_eq!(cluster.nodes[OWNER].lender().stats().records, 2, "the other key, and the tag");
}

#[tokio::test(start_paused = true)]
async fn n3_a_full_directory_recalls_the_oldest_copies_and_forgets_none_that_is_served() {
    let (cluster, mut frozen, held) = start().await;
    let lender = cluster.nodes[OWNER].lender();
    lender.set_budget(8 << 10);
    frozen.freeze();
    let busy = Client::connect(&cluster.nodes[OWNER]).await;
    let keys = cluster.keys_owned_by(&[OWNER], 400).split_off(1);
    let borrow_all = async || {
        for key in &keys {
            busy.borrow(key).await;
            tokio::task::yield_now().await;
            assert!(lender.stats().records <= lender.stats().max_records);
        }
    };
    borrow_all().await;
    assert!(Write::Remove.run(&cluster, 0, &key("other")).await < BRIEF);
    Write::Remove.run(&cluster, 0, &held).await;
    assert!(!frozen.serves(&held));

    borrow_all().await;
    let newest = keys.iter().rev().take_while(|key| busy.serves(key)).count() as u64;
    let capacity = lender.stats().max_records;
    assert!((capacity * 2 / 3..=capacity).contains(&newest), "{newest} of {capacity}");
    for key in &keys {
        Write::Remove.run(&cluster, OWNER, key).await;
        assert!(!busy.serves(key));
    }
}

#[tokio::test(start_paused = true)]
async fn invalidations_that_pile_up_become_one_recall() {
    let (cluster, mut client, key) = start().await;
    cluster.nodes[OWNER].lender().set_budget(8 << 10);
    client.freeze();
    for _ in 0..1000 {
        cluster.read_through(OWNER).purge(&PurgeTarget::Matching(prefix("other")), WINDOW, None, false);
    }
    client.resume();
    eventually(|| !client.serves(&key)).await;
    assert!(client.stream.lock().received.len() < 50);
    assert!(client.borrow(&key).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn n1_only_an_answer_that_is_still_cached_is_lent() {
    let (cluster, client, key) = start().await;
    let old = client.get(&key).await;
    cluster.source.bump(&key);
    Write::Remove.run(&cluster, 0, &key).await;
    assert_eq!(client.keep(&key, old.clone()), None);
    client.get(&key).await;
    assert_eq!(client.keep(&key, old), None, "another value is cached now");

    let elsewhere = Client::connect(&cluster.nodes[0]).await;
    for _ in 0..5 {
        assert_eq!(elsewhere.borrow(&key).await, None, "the window is open");
    }
    sleep(WINDOW).await;
    for _ in 0..5 {
        elsewhere.borrow(&key).await;
    }
    assert!(elsewhere.serves(&key), "a hot copy is lent");
    Write::Remove.run(&cluster, 2, &key).await;
    assert!(!elsewhere.serves(&key));
}

#[tokio::test(start_paused = true)]
async fn a_loan_ends_when_the_early_refresh_is_due() {
    let ttl = Duration::from_secs(100);
    let (_cluster, client, key) =
        start_with(Settings { ttl: Some(ttl), early_refresh_percent: 50, ..settings() }).await;
    let lent = client.borrow(&key).await.unwrap().ttl.unwrap();
    assert!((ttl * 44 / 100..ttl * 51 / 100).contains(&lent), "{lent:?}");
}

#[tokio::test(start_paused = true)]
async fn n9_a_value_that_is_loaded_during_a_set_does_not_outlast_it() {
    let (cluster, client, key) = start().await;
    cluster.network.hold(Message::Store, "n1");
    let reader = async {
        cluster.network.wait_for_messages(Message::Store, "n1", 1).await;
        assert_eq!(client.borrow(&key).await, None);
        sleep(WINDOW).await;
        assert!(client.borrow(&key).await.is_some(), "the coordinator may have failed");
        cluster.network.release(Message::Store, "n1");
    };
    tokio::join!(Write::Set.run(&cluster, 0, &key), reader);
    eventually(|| !client.serves(&key)).await;
}

#[tokio::test(start_paused = true)]
async fn n5_fencing_a_node_covers_its_clients() {
    for on_quorum_loss in [QuorumLoss::default(), QuorumLoss::ServeStale] {
        let (cluster, mut client, key) = start_with(Settings { on_quorum_loss, ..settings() }).await;
        cluster.network.isolate("n1");
        sleep(MAX_LEASE).await;
        client.freeze();
        Write::Remove.run(&cluster, 0, &key).await;
        assert!(!client.serves(&key));
        client.resume();
        sleep(WINDOW).await;
        assert!(!client.has_lease() && client.borrow(&key).await.is_none());
        cluster.network.rejoin("n1");
        sleep(MAX_LEASE).await;
        assert!(client.borrow(&key).await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_acknowledges_loses_its_lease() {
    let (cluster, client, key) = start().await;
    client.stream.lock().acknowledges = false;
    assert!(Write::Remove.run(&cluster, 0, &key).await <= RESUMABLE_LEASE + BRIEF);
    sleep(MAX_LEASE).await;
    assert!(!client.has_lease());
    assert_eq!(Write::Flush.run(&cluster, 0, &key).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn n7_a_node_that_stops_waits_only_for_frozen_clients() {
    for is_frozen in [false, true] {
        let (cluster, mut client, key) = start().await;
        if is_frozen {
            client.freeze();
        }
        let started = Instant::now();
        cluster.nodes[OWNER].lender().stop().await;
        assert!(!client.serves(&key));
        assert_eq!(started.elapsed() > BRIEF, is_frozen);
        assert_eq!(client.borrow(&key).await, None);
    }
}

fn replace_owner(cluster: &mut Cluster, is_configured: bool) {
    cluster.replace_process(OWNER, 1, &settings());
    if is_configured {
        set_near_cache(cluster, OWNER, NearCache::Leased);
    } else {
        cluster.nodes[OWNER].configure(Vec::new());
    }
}

#[tokio::test(start_paused = true)]
async fn n8_writes_stop_waiting_if_enough_voters_know_that_the_predecessor_has_released_its_lease() {
    for (at, is_configured) in [(0, true), (0, false), (OWNER, true)] {
        for informed in [&[0, 2][..], &[0]] {
            let (mut cluster, _client, key) = start().await;
            cluster.nodes[OWNER].lender().stop().await;
            cluster.nodes[OWNER].release_lease();
            for voter in informed {
                cluster.nodes[*voter].leases().note_released(Process { node: "n1", boot: 1 });
            }
            replace_owner(&mut cluster, is_configured);
            // The Remove is already waiting when the voters answer.
            let ask_voters = async {
                sleep(BRIEF).await;
                predecessor::rule_out(cluster.nodes[OWNER].clone()).await;
            };
            let (took, ()) = tokio::join!(Write::Remove.run(&cluster, at, &key), ask_voters);
            assert_eq!(took <= BRIEF * 3, informed.len() == 2, "{took:?} at {at}, with {informed:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn n8_writes_wait_for_the_clients_of_a_crashed_process() {
    for (at, is_configured) in [(0, true), (0, false), (OWNER, true)] {
        let (mut cluster, mut client, key) = start().await;
        client.freeze();
        replace_owner(&mut cluster, is_configured);
        tokio::spawn(predecessor::rule_out(cluster.nodes[OWNER].clone()));
        assert!(Write::Remove.run(&cluster, at, &key).await <= MAX_LEASE + BRIEF);
        assert!(!client.serves(&key), "at {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_purge_reports_the_copies_until_the_clients_are_done() {
    let (cluster, mut client, key) = start().await;
    let node = &cluster.nodes[OWNER];
    let is_held = async || {
        let what = PurgeTarget::Keys([key.clone()].into());
        let purge = PurgeRequest {
            what,
            window: WINDOW,
            source_version: None,
            id: RemoveId(1),
            round: PurgeRound::First,
            store_follows: false,
            placement: None,
            absent: None,
        };
        let request = Request::Purge(purge);
        let call =
            Call { group: GROUP.into(), version: node.version(), deadline: default_deadline(), request };
        let PeerAnswer::Purge(ack) = node.answer("n0", call, usize::MAX).await.unwrap().answer else {
            panic!("not the answer to a purge");
        };
        matches!(ack.outcome, PurgeOutcome::Purged(PurgeReport { clients: ClientCopies::Held(..), .. }))
    };
    client.freeze();
    assert!(is_held().await);
    assert!(is_held().await);
    client.resume();
    assert!(!is_held().await);
}

#[tokio::test(start_paused = true)]
async fn edits_that_outdate_copies_drop_them() {
    let edits: [fn(&Cluster); 4] = [
        |cluster| set_near_cache(cluster, OWNER, NearCache::Unleased),
        |cluster| cluster.nodes[OWNER].configure(Vec::new()),
        |cluster| cluster.change_settings(OWNER, |settings| settings.ttl = Some(WINDOW)),
        |cluster| cluster.nodes[OWNER].adopt(view("n1", 2, &cluster.members[..1])),
    ];
    for edit in edits {
        let (cluster, client, key) = start().await;
        edit(&cluster);
        eventually(|| !client.serves(&key)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_remove_waits_for_copies_from_before_lending_or_their_alias_ended() {
    let (cluster, _client, key) = start_with(Settings { aliases: vec!["old".into()], ..settings() }).await;
    let mut client = Client::connect(&cluster.nodes[OWNER]).await;
    client.group = "old";
    client.borrow(&key).await.unwrap();
    Write::Remove.run(&cluster, 0, &key).await;
    assert!(
        matches!(&client.stream.lock().received[0].copies, Copies::Purged { group, .. } if &**group == "old")
    );
    client.borrow(&key).await.unwrap();
    client.freeze();
    for node in &cluster.nodes {
        node.configure(vec![(Settings { near_cache: NearCache::Leased, ..settings() }, cluster.loading())]);
    }
    assert_eq!(client.borrow(&key).await, None);
    (0..3).for_each(|at| set_near_cache(&cluster, at, NearCache::Unleased));
    client.group = GROUP;
    assert_eq!(client.borrow(&key).await, None);
    Write::Remove.run(&cluster, 0, &key).await;
    assert!(!client.serves(&key));
}

#[tokio::test(start_paused = true)]
async fn n4_a_remove_does_not_wait_for_the_holders_of_other_keys_in_its_batch() {
    for at in [0, OWNER] {
        let (cluster, mut frozen, held) = start().await;
        let mut slow = Client::connect(&cluster.nodes[OWNER]).await;
        let keys =
            [key("first"), key("before"), held, cluster.keys_owned_by(&[OWNER], 2).remove(1), key("after")];
        slow.borrow(&keys[3]).await.unwrap();
        frozen.freeze();
        slow.freeze();
        let pause = Duration::from_millis(100);
        let removes = join_all(keys.iter().map(|key| Write::Remove.run(&cluster, at, key)));
        let (took, ()) = tokio::join!(removes, async {
            sleep(pause).await;
            slow.resume();
        });
        assert_eq!(cluster.network.count(Message::Purge, "n2"), 2, "all but the first are one batch");
        assert!(took[1] < BRIEF && took[4] < BRIEF && (pause..pause * 2).contains(&took[3]), "{took:?}");
        assert!(!frozen.serves(&keys[2]));
    }
}

#[tokio::test(start_paused = true)]
async fn n10_an_idle_client_keeps_its_copies_unless_its_node_may_have_missed_a_remove() {
    for is_fenced in [false, true] {
        let (cluster, _client, key) = start().await;
        let mut idle = Client::connect(&cluster.nodes[OWNER]).await;
        idle.borrow(&key).await.unwrap();
        idle.freeze();
        if is_fenced {
            cluster.network.isolate("n1");
            Write::Remove.run(&cluster, 0, &key).await;
            // So long that the voters' logs no longer tell the node what it has missed.
            sleep(Duration::from_secs(1000)).await;
            cluster.network.rejoin("n1");
        }
        sleep(MAX_LEASE * 3).await;
        idle.resume();
        eventually(|| idle.has_lease()).await;
        assert_eq!(idle.serves(&key), !is_fenced);
    }
}
