//! Gets: request coalescing, unreachable owners, failed loads, and cancelled callers.

use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::{GetError, Origin, Source};
use groupcache_cluster::loader::LoadError;
use groupcache_store::value::Outcome;
use tokio::time::Instant;

use crate::callers::assert_all_gets_ended;
use crate::network::{Cluster, GROUP, Message, default_deadline, eventually, key, settings, view};
use crate::source::Response;

#[tokio::test(start_paused = true)]
async fn a_thousand_gets_of_an_uncached_key_at_three_nodes_cause_one_load() {
    let cluster = Cluster::start(3).await;
    let key = key("cold");
    let answers = join_all((0..1000).map(|n| cluster.get(n % 3, &key))).await;
    assert!(answers.iter().all(Result::is_ok));
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn nodes_without_a_lease_load_a_key_once_at_a_time() {
    let cluster = Cluster::just_started(3, &settings());
    let key = key("cold");
    cluster.source.hold_answers(true);
    let gets: Vec<_> = (0..1000)
        .map(|n| {
            let group = cluster.group(n % 3);
            let key = key.clone();
            tokio::spawn(async move { group.get(key, Origin::Client, default_deadline()).await })
        })
        .collect();
    cluster.source.wait_for_loads(1).await;
    eventually(|| {
        (0..3).map(|at| cluster.group(at).stats().gets).sum::<u64>() == 1000
            && cluster.network.count(Message::Fetch, "n0")
                + cluster.network.count(Message::Fetch, "n1")
                + cluster.network.count(Message::Fetch, "n2")
                > 600
    })
    .await;
    assert_eq!(cluster.source.loads(), 1);
    cluster.source.hold_answers(false);
    for get in gets {
        assert!(!get.await.unwrap().unwrap().keep, "a node without a lease keeps nothing");
    }
    assert_eq!(cluster.source.loads(), 2, "the load in flight, and one for all Gets that came during it");
}

#[tokio::test(start_paused = true)]
async fn a_load_is_finished_and_kept_after_its_caller_has_cancelled() {
    let cluster = Cluster::start(1).await;
    let key = key("slow");
    cluster.source.hold_answers(true);
    let group = cluster.group(0);
    let leader = tokio::spawn({
        let group = group.clone();
        let key = key.clone();
        async move { group.get(key, Origin::Client, default_deadline()).await }
    });
    cluster.source.wait_for_loads(1).await;
    leader.abort();
    assert!(leader.await.unwrap_err().is_cancelled());
    eventually(|| group.stats().abandoned == 1).await;
    cluster.source.hold_answers(false);
    eventually(|| group.sizes().main_entries == 1).await;
    assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Main);
    assert_eq!(cluster.source.loads(), 1);
}

#[tokio::test(start_paused = true)]
async fn every_get_ends_at_its_own_deadline() {
    let cluster = Cluster::start(2).await;
    cluster.source.hold_answers(true);
    let key = cluster.key_owned_by(&[1]);
    let started = Instant::now();
    let waits = [30u64, 10, 20].map(|ms| {
        let group = cluster.group(0);
        let key = key.clone();
        async move {
            let deadline = started + Duration::from_millis(ms);
            assert_eq!(
                group.get(key, Origin::Client, deadline).await,
                Err(GetError::DeadlineExceeded.into())
            );
            assert!(Instant::now() <= deadline + Duration::from_millis(2));
        }
    });
    join_all(waits).await;
    assert_eq!(cluster.source.loads(), 1);
    assert_eq!(cluster.group(0).stats().deadline_exceeded, 3);
    assert_eq!(
        cluster.get_with_deadline(0, &key, started).await,
        Err(GetError::DeadlineExceeded),
        "over before the call"
    );
}

#[tokio::test(start_paused = true)]
async fn a_load_without_an_answer_fails_at_its_timeout() {
    let cluster = Cluster::start(1).await;
    cluster.source.hold_answers(true);
    let started = Instant::now();
    let error = cluster.get(0, &key("stuck")).await.unwrap_err();
    assert!(error.to_string().contains("source: no answer within 5s"), "{error}");
    assert_eq!(started.elapsed().as_secs(), 5);
    eventually(|| cluster.group(0).sizes().flights == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_the_loader_fails_all_waiting_gets_but_no_later_one() {
    let cluster = Cluster::start(2).await;
    cluster.source.respond_with(Response::Panic);
    let key = cluster.key_owned_by(&[1]);
    let answers = join_all((0..20).map(|n| cluster.get(n % 2, &key))).await;
    for answer in answers {
        let error = answer.unwrap_err();
        assert!(error.to_string().contains("source: the loader panicked"), "{error}");
    }
    assert_eq!(cluster.source.loads(), 1);
    cluster.source.respond_with(Response::Value);
    assert!(cluster.get(0, &key).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn two_nodes_that_each_see_only_the_other_as_a_member_do_not_hang() {
    let cluster = Cluster::start(2).await;
    // Each node sees the other as the only Active member.
    cluster.nodes[0].adopt(view("n0", 2, &cluster.members[1..]));
    cluster.nodes[1].adopt(view("n1", 2, &cluster.members[..1]));
    let key = key("crossed");
    let answers = join_all((0..10).map(|n| cluster.get(n % 2, &key))).await;
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");
}

#[tokio::test(start_paused = true)]
async fn two_members_that_each_consider_the_other_the_owner_do_not_hang() {
    let cluster = Cluster::start(2).await;
    let a = &cluster.members[0];
    let b = &cluster.members[1];
    let draining = |m: &groupcache_ring::Member| groupcache_ring::Member {
        state: groupcache_ring::State::Draining,
        ..m.clone()
    };
    cluster.nodes[0].adopt(view("n0", 2, &[draining(a), b.clone()]));
    cluster.nodes[1].adopt(view("n1", 2, &[a.clone(), draining(b)]));
    let key = key("crossed");
    let answers = join_all((0..10).map(|n| cluster.get(n % 2, &key))).await;
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    assert!(cluster.source.loads() <= 2, "at most one at each node");
}

#[tokio::test(start_paused = true)]
async fn all_nodes_ask_the_second_owner_if_the_owner_is_unreachable() {
    let cluster = Cluster::start(4).await;
    let key = cluster.key_owned_by(&[0, 1]);
    cluster.network.make_unreachable("n0");
    let answers = join_all((0..300).map(|n| cluster.get(1 + n % 3, &key))).await;
    assert!(answers.iter().all(Result::is_ok));
    assert_eq!(cluster.source.loads(), 1);
    assert_eq!(cluster.group(2).stats().second_owner_fetches, 1);
    let entry = cluster.group(1).cached(key.as_bytes(), Origin::Peer).unwrap().entry;
    assert_eq!(entry.remaining(Instant::now()), None, "kept as long as at the owner: it is the only copy");
}

#[tokio::test(start_paused = true)]
async fn silent_owners_are_asked_once_even_if_their_timeouts_add_up_to_the_load_timeout() {
    let mut settings = settings();
    settings.load_timeout = Duration::from_secs(1);
    let cluster = Cluster::with_settings(3, settings).await;
    let key = cluster.key_owned_by(&[0, 1]);
    // The timeout of a node that is short of CPU.
    let timeout = Duration::from_millis(650);
    cluster.network.time_out_fetches("n0", timeout);
    cluster.network.time_out_fetches("n1", timeout);
    let answer = cluster.get_with_deadline(2, &key, Instant::now() + timeout * 3).await;
    assert_eq!(answer.unwrap().source, Source::Loader);
    assert_eq!(["n0", "n1"].map(|node| cluster.network.count(Message::Fetch, node)), [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn without_reachable_owners_a_node_loads_a_key_itself_and_keeps_it_briefly() {
    let cluster = Cluster::start(4).await;
    let key = cluster.key_owned_by(&[0, 1]);
    cluster.network.make_unreachable("n0");
    cluster.network.make_unreachable("n1");
    let answers = join_all((0..300).map(|n| cluster.get(2 + n % 2, &key))).await;
    assert!(answers.iter().all(|a| a.as_ref().unwrap().source == Source::Loader));
    assert_eq!(cluster.source.loads(), 2, "one for each node");
    assert_eq!(cluster.group(2).stats().fetch_failures, 2);
    assert_eq!(cluster.get(2, &key).await.unwrap().source, Source::Main);
    tokio::time::advance(Duration::from_secs(3)).await;
    assert_eq!(cluster.get(2, &key).await.unwrap().source, Source::Loader);
}

#[tokio::test(start_paused = true)]
async fn an_owner_that_does_not_know_the_group_yet_is_skipped() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1, 0]);
    cluster.nodes[1].configure(Vec::new());
    assert_eq!(cluster.get(0, &key).await.unwrap().source, Source::Loader);
}

#[tokio::test(start_paused = true)]
async fn a_missing_key_and_a_failed_load_at_the_owner_are_not_retried() {
    let cluster = Cluster::start(3).await;
    let key = cluster.key_owned_by(&[1, 2]);
    cluster.source.respond_with(Response::NotFound);
    assert_eq!(cluster.get(0, &key).await.unwrap().entry.outcome, Outcome::NotFound);
    assert_eq!(cluster.source.loads(), 1);
    assert_eq!(cluster.group(0).stats().not_found, 1);
    cluster.source.respond_with(Response::Failure);
    let failed = LoadError::Failed { code: 14, message: "source: it is down".into() };
    assert_eq!(cluster.get(0, &key).await, Err(GetError::Load(failed)));
    assert_eq!(cluster.source.loads(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_request_of_a_peer_is_never_forwarded() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    let answer = cluster.group(0).get(key, Origin::Peer, default_deadline()).await.unwrap();
    assert_eq!(answer.source, Source::Loader);
    assert_eq!(cluster.network.count(Message::Fetch, "n1"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_without_waiting_gets_is_cancelled() {
    let cluster = Cluster::start(2).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.network.hold(Message::Fetch, "n1");
    let deadline = Instant::now() + Duration::from_millis(10);
    assert_eq!(cluster.get_with_deadline(0, &key, deadline).await, Err(GetError::DeadlineExceeded));
    eventually(|| cluster.group(0).sizes().flights == 0).await;
    assert_eq!(cluster.source.loads(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_membership_is_not_ready() {
    let cluster = Cluster::just_started(1, &settings());
    let groups = groupcache_group::groups::Groups::new(
        std::sync::Arc::new(groupcache_cluster::peer::NoPeers),
        groupcache_group::leases::Leases::standalone(),
    );
    groups.configure(vec![(settings(), cluster.loading())]);
    let group = groups.get(GROUP).unwrap();
    assert_eq!(group.get(key("k"), Origin::Client, default_deadline()).await, Err(GetError::NotReady.into()));
    assert_eq!(group.stats().not_ready, 1);
}

#[tokio::test(start_paused = true)]
async fn every_get_is_counted_with_one_result() {
    let cluster = Cluster::start(3).await;
    for round in 0..6 {
        cluster.source.respond_with(match round {
            0 | 1 => Response::Value,
            2 => Response::NotFound,
            3 => Response::Failure,
            4 => Response::LargeValue(3 << 20),
            _ => Response::Panic,
        });
        let keys: Vec<_> = (0..40).map(|n| key(&format!("{}-{n}", round.max(1)))).collect();
        join_all((0..400).map(|n| cluster.get(n % 3, &keys[n % 40]))).await;
        cluster.source.hold_answers(round == 4);
        let soon = Instant::now() + Duration::from_millis(50);
        join_all((0..30).map(|n| cluster.get_with_deadline(n % 3, &keys[n % 40], soon))).await;
        cluster.source.hold_answers(false);
    }
    let mut gets = 0;
    for at in 0..3 {
        let s = cluster.group(at).stats();
        assert_all_gets_ended(&s);
        assert!(s.joined > 0 && s.failed > 0 && s.fetches > 0 && s.loaded > 0, "{s:?}");
        gets += s.gets;
    }
    assert_eq!(gets, 6 * 430);
}

#[tokio::test(start_paused = true)]
async fn the_caller_that_loads_a_large_value_shares_it_with_the_cache() {
    let cluster = Cluster::start(1).await;
    cluster.source.respond_with(Response::LargeValue(300 << 10));
    let key = key("large");
    let loaded = cluster.get(0, &key).await.unwrap();
    let hit = cluster.get(0, &key).await.unwrap();
    assert_eq!(cluster.source.loads(), 1);
    assert_eq!(loaded.entry.value().unwrap().as_ptr(), hit.entry.value().unwrap().as_ptr());
}
