//! Callers that cancel and retry at another node: the cancelled call must not undo the retry.

use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::settings::Settings;
use groupcache_store::value::Key;
use tokio::time::sleep;

use crate::network::{Cluster, Message, default_deadline, settings};
use crate::replicated::LONG;

/// Starts a Set at n0, and cancels it while its first messages are in transit.
pub(crate) async fn set_and_cancel(cluster: &Cluster, key: &Key) {
    let counts = ["n1", "n2"].map(|name| (name, cluster.network.count(Message::Purge, name)));
    counts.iter().for_each(|(name, _)| cluster.network.hold(Message::Purge, name));
    let group = cluster.group(0);
    let key = key.clone();
    let set = tokio::spawn(async move {
        group.set(key, Bytes::from("of a cancelled caller"), default_deadline()).await
    });
    for (name, count) in counts {
        cluster.network.wait_for_messages(Message::Purge, name, count + 1).await;
    }
    set.abort();
    assert!(set.await.is_err());
    counts.iter().for_each(|(name, _)| cluster.network.release(Message::Purge, name));
}

/// In a read-through group, the Set has already removed the previous value.
#[tokio::test(start_paused = true)]
async fn a_set_whose_caller_cancels_only_removes_the_key_from_a_read_through_group() {
    let cluster = Cluster::with_settings(3, Settings { ttl: None, ..settings() }).await;
    for owner in 0..3 {
        let key = cluster.key_owned_by(&[owner]);
        set_and_cancel(&cluster, &key).await;
        sleep(LONG).await;
        for at in 0..3 {
            assert!(cluster.group(at).cached(key.as_bytes(), Origin::Client).is_none(), "n{at}");
        }
    }
}
