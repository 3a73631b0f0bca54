//! Beside a member of release 0.1, a key-value group refuses to start, and drops nothing.

use std::time::Duration;

use groupcache_group::group::GetError;
use groupcache_group::peer::{
    Answer, Call, LegacyWriteAck, LegacyWriteRequest, PurgeRound, RemoveId, Request,
};
use tokio::time::sleep;

use crate::network::{Cluster, default_deadline, key};
use crate::partitioned::{keys, owned};
use crate::replicated::replicated;

const ADVICE: &str = "upgrade to 0.2 first";

/// Longer than any wait before a group starts empty. The clock is paused.
const GRACE_PERIODS: Duration = Duration::from_secs(30);

/// The answer of `n0` to a Remove of `key-0` in the old protocol, with version 7.
async fn old_write(cluster: &Cluster) -> LegacyWriteAck {
    let request =
        Request::LegacyWrite(LegacyWriteRequest { version: 7, id: RemoveId(1), round: PurgeRound::Second });
    let node = &cluster.nodes[0];
    let call = Call {
        group: cluster.group(0).named(),
        version: node.version(),
        deadline: default_deadline(),
        request,
    };
    match node.answer("n2", call, usize::MAX).await.unwrap().answer {
        Answer::LegacyWrite(ack) => ack,
        other => panic!("{other:?}"),
    }
}

async fn assert_refuses(cluster: &Cluster) {
    for at in 0..2 {
        let reason = cluster.group(at).waiting_for().expect("the node is not ready");
        assert!(reason.contains(ADVICE), "{reason}");
        assert_eq!(cluster.get(at, &key("k")).await, Err(GetError::NotReady));
        for result in [cluster.remove(at, &key("k")).await, cluster.group(at).flush(default_deadline()).await]
        {
            let error = result.unwrap_err().to_string();
            assert!(error.contains("n2") && error.contains(ADVICE), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_majority_of_new_nodes_does_not_start_empty_even_while_the_old_one_is_silent() {
    for settings in [owned(1), owned(2), replicated()] {
        let cluster = Cluster::just_started(3, &settings);
        cluster.network.release_0_1.lock().insert("n2".to_owned());
        sleep(GRACE_PERIODS).await;
        assert_refuses(&cluster).await;
        let ack = old_write(&cluster).await;
        assert!(
            matches!(ack, LegacyWriteAck::Accepted { version: 7, .. }),
            "the old node keeps working, and counts no copy here: {ack:?}"
        );

        cluster.network.isolate("n2");
        sleep(GRACE_PERIODS).await;
        assert_refuses(&cluster).await;

        cluster.network.release_0_1.lock().clear();
        cluster.network.rejoin("n2");
        cluster.wait_for_partitions().await;
        assert!(cluster.put(0, &key("k"), "value").await);
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_node_that_joins_neither_empties_the_group_nor_writes_to_it() {
    for settings in [owned(2), replicated()] {
        let mut cluster = Cluster::key_value_cluster(3, settings.clone()).await;
        let keys = keys(30);
        cluster.put_all(&keys, "value").await;
        cluster.network.release_0_1.lock().insert("n2".to_owned());
        cluster.replace_process(2, 1, &settings);
        sleep(GRACE_PERIODS).await;
        assert!(matches!(old_write(&cluster).await, LegacyWriteAck::Rejected { .. }));

        cluster.network.release_0_1.lock().clear();
        cluster.wait_for_partitions().await;
        cluster.assert_values(&[0, 1, 2], &keys, Some("value")).await;
    }
}
