//! Groups with `onQuorumLoss: ServeStale`: an isolated node serves stale copies, but only to its own clients.

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::settings::{QuorumLoss, Settings};
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::callers::long_deadline;
use crate::network::{Cluster, Message, default_deadline, settings};
use crate::source::counter;

fn serve_stale() -> Settings {
    Settings { on_quorum_loss: QuorumLoss::ServeStale, ..settings() }
}

/// Three nodes. The last one is isolated, and has missed a Remove of the returned key, which it owns.
async fn with_missed_remove() -> (Cluster, Key) {
    let cluster = Cluster::with_settings(3, serve_stale()).await;
    let key = cluster.key_owned_by(&[2]);
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 0);
    cluster.network.isolate("n2");
    cluster.source.bump(&key);
    cluster.group(0).remove(vec![key.clone()], None, long_deadline()).await.unwrap();
    assert!(!cluster.nodes[2].leases().serves(Instant::now()));
    (cluster, key)
}

#[tokio::test(start_paused = true)]
async fn clients_of_an_isolated_node_get_stale_copies_until_it_returns() {
    let (cluster, key) = with_missed_remove().await;
    tokio::time::sleep(DEFAULT_BOUND * 3).await;
    let stale = cluster.get(2, &key).await.unwrap();
    assert_eq!((counter(&stale), stale.source), (0, Source::Main));
    assert_eq!(cluster.group(2).stats().lapses, 0);
    cluster.network.rejoin("n2");
    cluster.wait_until_serving().await;
    let again = cluster.get(2, &key).await.unwrap();
    assert_eq!((counter(&again), again.source, again.keep), (1, Source::Loader, true));
    assert_eq!(cluster.group(2).stats().lapses, 0, "it has caught up");
    assert_eq!(counter(&cluster.get(1, &key).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_drops_stale_copies_even_if_the_setting_has_changed() {
    let (cluster, key) = with_missed_remove().await;
    cluster.nodes[2].configure(vec![(settings(), cluster.loading())]);
    cluster.network.rejoin("n2");
    cluster.wait_until_serving().await;
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 1);
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_answers_peers_with_no_stale_copy() {
    let (cluster, key) = with_missed_remove().await;
    for message in [Message::Fetch, Message::FetchMany, Message::Peek, Message::Keys, Message::PeekMany] {
        cluster.network.release(message, "n2");
    }
    let fetched = cluster.get(1, &key).await.unwrap();
    assert_eq!((counter(&fetched), fetched.source, fetched.keep), (1, Source::Peer, false));
    let other = cluster.keys_owned_by(&[2], 2).remove(1);
    let many = cluster.get_many(1, &[key.clone(), other]).await;
    assert_eq!(counter(many[0].as_ref().unwrap()), 1);
    let group = cluster.group(2);
    assert!(group.held(key.as_bytes()).is_none());
    assert!(cluster.read_through(2).handoff_source().held_items(&[key]).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_peers_get_joins_no_load_of_an_isolated_nodes_clients() {
    let (cluster, _) = with_missed_remove().await;
    let key = cluster.keys_owned_by(&[2], 2).remove(1);
    let before = cluster.source.loads();
    let get = |origin| {
        let group = cluster.group(2);
        let key = key.clone();
        tokio::spawn(async move { group.get(key, origin, default_deadline()).await.unwrap() })
    };
    cluster.source.hold_answers(true);
    let from_client = get(Origin::Client);
    cluster.source.wait_for_loads(before + 1).await;
    // The node misses a Remove, and a peer's Get comes after it.
    cluster.source.bump(&key);
    let from_peer = get(Origin::Peer);
    cluster.source.wait_for_loads(before + 2).await;
    cluster.source.hold_answers(false);
    assert_eq!((counter(&from_client.await.unwrap()), counter(&from_peer.await.unwrap())), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_load_that_started_while_isolated_is_not_kept_after_the_return() {
    let (cluster, _) = with_missed_remove().await;
    let key = cluster.keys_owned_by(&[2], 2).remove(1);
    let before = cluster.source.loads();
    cluster.source.hold_answers(true);
    let get = {
        let group = cluster.group(2);
        let key = key.clone();
        tokio::spawn(async move { group.get(key, Origin::Client, default_deadline()).await.unwrap() })
    };
    cluster.source.wait_for_loads(before + 1).await;
    cluster.source.bump(&key);
    cluster.group(0).remove(vec![key.clone()], None, long_deadline()).await.unwrap();
    cluster.network.rejoin("n2");
    cluster.wait_until_serving().await;
    cluster.source.hold_answers(false);
    get.await.unwrap();
    assert_eq!(counter(&cluster.get(2, &key).await.unwrap()), 1);
}
