//! Data that nodes send with their calls because invalidation depends on it: group names, and the age of voters.

use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{Call, FetchOutcome, HeartbeatRequest, PurgeOutcome};
use tokio::time::{Duration, sleep};

use crate::streams::{call, fetch_request, long_idle_timeout, peers, purge_request, start_node};
use crate::support::Source;

/// Fails if a request has the name of the group but not its aliases.
#[tokio::test]
async fn a_node_rejects_calls_for_a_group_that_it_knows_by_other_names() {
    let source = Source::start().await;
    let (_cluster, a) = start_node(&source).await;
    let peers = peers(long_idle_timeout());
    for (aliases, is_known) in [(vec!["old/users".to_owned()], true), (Vec::new(), false)] {
        let group = GroupName::of_kind("users".into(), &aliases, "");
        let purge = Call { group: group.clone(), ..purge_request("k") };
        let outcome = peers.ask(&a, purge).await.unwrap().answer.outcome;
        assert_eq!(outcome == PurgeOutcome::UnknownGroup, !is_known, "{aliases:?}");
        let fetch = Call { group, ..fetch_request("k") };
        let outcome = peers.ask(&a, fetch).await.unwrap().answer;
        assert_eq!(outcome != FetchOutcome::UnknownGroup, is_known, "{aliases:?}: {outcome:?}");
    }
}

/// Fails if the response lacks the voter's age. A host that was paused would then keep serving old entries.
#[tokio::test]
async fn a_voter_sends_its_age_with_each_lease() {
    let source = Source::start().await;
    let (_cluster, a) = start_node(&source).await;
    let peers = peers(long_idle_timeout());
    let voter_age = async || {
        peers
            .ask(&a, call(HeartbeatRequest::default()))
            .await
            .unwrap()
            .answer
            .uptime
            .expect("the response has no age")
    };
    let before = voter_age().await;
    sleep(Duration::from_millis(2)).await;
    assert!(voter_age().await > before);
}
