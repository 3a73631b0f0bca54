//! Full sync: nodes copy all entries of a replicated group from a peer, in several parts.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_group::groups::Groups;
use groupcache_group::peer::{Ask, Call, PurgeRequest, PurgeTarget, RemoveId};
use groupcache_group::replica::{Change, ReplicaAnswer, ReplicaQuestion, Step};
use groupcache_group::value::Key;
use groupcache_ring::{State, Version};
use tokio::time::sleep;

use crate::network::{Cluster, GROUP, default_deadline, key, member};
use crate::replicated::{replicated, replicated_cluster, wait_until_in_sync};

/// A value size at which a few values fill one part of a sync.
const VALUE_BYTES: usize = 60 << 10;

async fn set_large_values(cluster: &Cluster, count: usize) -> Vec<Key> {
    let keys: Vec<Key> = (0..count).map(|n| key(&format!("key-{n}"))).collect();
    let set = keys.iter().map(async |key| {
        let value = Bytes::from(vec![7; VALUE_BYTES]);
        cluster.group(0).set(key.clone(), value, None, None, default_deadline()).await.unwrap();
    });
    join_all(set).await;
    keys
}

/// Fails if the source node drops a sync in progress for a new one, and then restarts it at a later part.
#[tokio::test(start_paused = true)]
async fn many_nodes_that_start_together_all_sync_every_part() {
    let mut cluster = replicated_cluster(12).await;
    let keys = set_large_values(&cluster, 60).await;
    for at in 3..12 {
        cluster.replace_process(at, 1, &replicated());
    }
    cluster.wait_until_serving().await;
    for at in 3..12 {
        wait_until_in_sync(&cluster, at).await;
        assert_eq!(cluster.group(at).sizes().main_entries, keys.len() as u64, "n{at}");
    }
}

/// Sends a request to a node on behalf of another one.
pub(crate) async fn ask<R: Ask>(node: &Groups, requester: &str, request: R) -> R::Answer {
    let (group, version, deadline) = (GROUP.into(), Version::new(1, 1), default_deadline());
    let call = Call { group, version, deadline, request: request.into_request() };
    R::answer(node.answer(requester, call, usize::MAX).await.unwrap().answer).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_sync_in_progress_is_kept_and_only_a_first_part_starts_one() {
    let cluster = replicated_cluster(1).await;
    set_large_values(&cluster, 20).await;
    let request =
        |copy, part| ask(&cluster.nodes[0], "n9", ReplicaQuestion::Part { copy, part, share: None });
    let parts = async |copy, part| match request(copy, part).await {
        ReplicaAnswer::Part(part) => Some(part.parts),
        _ => None,
    };
    assert_eq!(parts(1, 1).await, None, "no copy has started");
    for copy in 1..=4 {
        while parts(copy, 0).await.unwrap() == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    assert_eq!(parts(5, 0).await, None, "there are four copies already");
    sleep(Duration::from_secs(2)).await;
    assert!(parts(1, 1).await.unwrap() > 1);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(parts(5, 0).await, Some(0), "three copies are not read any more, and are evicted");
    assert!(parts(1, 1).await.unwrap() > 1 && parts(2, 1).await.is_none());
}

/// Only node 2 receives a Flush, whose coordinator then disappears. Afterwards the node rejoins.
///
/// Fails if the node's record of writes outlives its entries.
#[tokio::test(start_paused = true)]
async fn a_node_that_returns_gets_the_entries_of_the_others() {
    let mut cluster = replicated_cluster(3).await;
    let present = key("present");
    assert!(cluster.put(0, &present, "value").await);
    let change = |number, step| PurgeRequest {
        what: PurgeTarget::Group,
        window: Duration::from_secs(1),
        source_version: None,
        id: RemoveId(7),
        round: 2,
        store_follows: false,
        change: Some(Change::new(number, step)),
    };
    let highest = ask(&cluster.nodes[2], "n9", change(0, Step::Announce)).await.highest;
    ask(&cluster.nodes[2], "n9", change(highest + (1 << 30), Step::Remove)).await;
    assert_eq!(cluster.group(2).sizes().main_entries, 0);
    let members = |last| vec![member(0, State::Active), member(1, State::Active), member(2, last)];
    cluster.adopt(2, members(State::Joining));
    // The node must not claim to be in sync. If the others lost their entries meanwhile, they would treat its partial
    // copy as complete.
    let answer = ask(&cluster.nodes[2], "n0", ReplicaQuestion::Standing).await;
    let ReplicaAnswer::Standing(standing) = answer else { panic!("this is not the answer to the question") };
    assert!(!standing.remembers);
    cluster.adopt(3, members(State::Active));
    cluster.wait_until_serving().await;
    wait_until_in_sync(&cluster, 2).await;
    cluster.assert_value_everywhere(&present, Some("value")).await;
}
