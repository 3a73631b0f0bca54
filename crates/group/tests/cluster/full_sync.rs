//! Full sync: nodes copy all entries of a replicated group from a peer, in several parts.

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::peer::{Ask, Call};
use groupcache_group::groups::Groups;
use groupcache_ring::Version;
use groupcache_store::value::Key;

use crate::network::{Cluster, GROUP, default_deadline, key};
use crate::replicated::{replicated, replicated_cluster, wait_until_in_sync};

/// A value size at which a few values fill one part of a sync.
const VALUE_BYTES: usize = 60 << 10;

pub(crate) async fn set_large_values(cluster: &Cluster, count: usize) -> Vec<Key> {
    let keys: Vec<Key> = (0..count).map(|n| key(&format!("key-{n}"))).collect();
    let set = keys.iter().map(async |key| {
        let value = Bytes::from(vec![7; VALUE_BYTES]);
        cluster.group(0).set(key.clone(), value, default_deadline()).await.unwrap();
    });
    join_all(set).await;
    keys
}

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
    let group = GROUP.into();
    let version = Version::new(1, 1);
    let deadline = default_deadline();
    let call = Call { group, version, deadline, request: request.into_request() };
    R::answer(node.answer(requester, call, usize::MAX).await.unwrap().answer).unwrap()
}
