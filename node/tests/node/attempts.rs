//! The attempts of gRPC writes, as a client in another language would send them, and without a Session.

use std::sync::Arc;
use std::time::Duration;

use axum::routing::any_service;
use groupcache_client::client::{Client, SetOptions};
use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_node::node::Node;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::update_request::Action;
use groupcache_proto::cache::{
    Attempt, AttemptOutcome, FlushRequest, GetRequest, NodeTime, RemoveManyRequest, RemoveRequest,
    SetRequest, UpdateRequest,
};
use tonic::Code;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};

use crate::redis_commands::start_owned;
use crate::streams::StubControl;
use crate::support::{Cluster, Source, client, get, remove, set, text, users, value};

const GROUP: &str = "sessions";

type Service = CacheServiceClient<Channel>;

/// Learns the node's time from an attempt that names none.
async fn time_of(service: &mut Service, group: &str) -> NodeTime {
    let request = SetRequest { group: group.into(), attempt: Some(Attempt::default()), ..set("unused", "v") };
    let result = service.set(request).await.unwrap().into_inner().attempt.unwrap();
    assert_eq!(result.outcome(), AttemptOutcome::Expired);
    result.time.unwrap()
}

fn expiring_at(time: NodeTime) -> Attempt {
    Attempt { expiries: vec![time], may_have_applied: false }
}

fn valid_after(time: NodeTime) -> Attempt {
    expiring_at(NodeTime { milliseconds: time.milliseconds + 600_000, ..time })
}

/// Sends every kind of write of a key with this attempt.
async fn write_in_every_way(service: &mut Service, key: &str, attempt: Attempt) -> Vec<AttemptOutcome> {
    let attempt = Some(attempt);
    let group = GROUP.to_owned();
    let set = SetRequest { group: group.clone(), attempt: attempt.clone(), ..set(key, "late") };
    let update = UpdateRequest {
        group: group.clone(),
        key: set.key.clone(),
        action: Some(Action::Set("late".into())),
        attempt: attempt.clone(),
        ..UpdateRequest::default()
    };
    let remove = RemoveRequest { group: group.clone(), attempt: attempt.clone(), ..remove(key) };
    let keys = vec![set.key.clone(), "other".into()];
    let remove_many = RemoveManyRequest { group: group.clone(), keys, attempt: attempt.clone() };
    let results = [
        service.set(set).await.unwrap().into_inner().attempt,
        service.update(update).await.unwrap().into_inner().attempt,
        service.remove(remove).await.unwrap().into_inner().attempt,
        service.remove_many(remove_many).await.unwrap().into_inner().attempt,
        service.flush(FlushRequest { group, attempt }).await.unwrap().into_inner().attempt,
    ];
    results.into_iter().map(|result| result.unwrap().outcome()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_value_group_applies_only_a_first_attempt_that_has_not_expired() {
    let cluster = start_owned(3, 2).await;
    let mut service = client(&cluster.nodes[0]).await;
    let time = time_of(&mut service, GROUP).await;
    let other_time = time_of(&mut client(&cluster.nodes[1]).await, GROUP).await;
    for primary in 0..2 {
        let key = cluster.key_of(primary, "k");
        let read = GetRequest { group: GROUP.into(), ..get(key.clone()) };
        let plain = SetRequest { group: GROUP.into(), ..set(&key, "new") };
        assert_eq!(service.set(plain).await.unwrap().into_inner().attempt, None);

        for (attempt, expected) in [
            (expiring_at(time), AttemptOutcome::Expired),
            (valid_after(other_time), AttemptOutcome::Expired),
            (Attempt { may_have_applied: true, ..valid_after(time) }, AttemptOutcome::Unknown),
        ] {
            assert_eq!(write_in_every_way(&mut service, &key, attempt).await, [expected; 5]);
            assert_eq!(text(&service.get(read.clone()).await.unwrap().into_inner()), "new");
        }

        assert_eq!(
            write_in_every_way(&mut service, &key, valid_after(time)).await,
            [AttemptOutcome::Applied; 5]
        );
        assert!(matches!(service.get(read).await.unwrap().into_inner().outcome, Some(Outcome::NotFound(_))));
    }
    let stats = cluster.nodes[0].groups().get(GROUP).unwrap().stats();
    assert_eq!([stats.sets_failed, stats.removes_partial], [0, 0], "a refused attempt is no failure");
}

#[tokio::test]
async fn a_read_through_group_stores_no_late_value_and_accepts_any_invalidation() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let node = &cluster.nodes[0];
    let mut service = client(node).await;
    let time = time_of(&mut service, "users").await;
    let second = Attempt { may_have_applied: true, ..valid_after(time) };

    for (attempt, expected, read) in [
        (valid_after(time), AttemptOutcome::Applied, "set"),
        (expiring_at(time), AttemptOutcome::Expired, "before"),
        (second.clone(), AttemptOutcome::Applied, "k"),
    ] {
        service.set(set("k", "before")).await.unwrap();
        let response = service.set(SetRequest { attempt: Some(attempt), ..set("k", "set") }).await.unwrap();
        assert_eq!(response.into_inner().attempt.unwrap().outcome(), expected);
        assert_eq!(value(node, "k").await, read);
    }

    for attempt in [expiring_at(time), second.clone()] {
        service.set(set("k", "before")).await.unwrap();
        let response = service.remove(RemoveRequest { attempt: Some(attempt), ..remove("k") }).await.unwrap();
        assert_eq!(response.into_inner().attempt.unwrap().outcome(), AttemptOutcome::Applied);
        assert_eq!(value(node, "k").await, "k");
    }

    let too_large = SetRequest { attempt: Some(second), ..set("k", vec![0; (1 << 20) + 1]) };
    assert_eq!(service.set(too_large).await.unwrap_err().code(), Code::InvalidArgument);
}

/// Catches: a removal that a client repeats late, and that lets a lagging source's value be cached again.
#[tokio::test]
async fn only_a_first_attempt_of_remove_many_or_flush_clears_a_source_version() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let mut service = client(&cluster.nodes[0]).await;
    let time = time_of(&mut service, "users").await;
    for owner in 0..2 {
        let key = cluster.key_of(owner, "k");
        for is_flush in [false, true] {
            for (may_have_applied, expected) in [(true, Err(Code::FailedPrecondition)), (false, Ok(()))] {
                service.remove(RemoveRequest { source_version: Some(7), ..remove(&key) }).await.unwrap();
                let group = "users".to_owned();
                let attempt = Some(Attempt { may_have_applied, ..valid_after(time) });
                let result = if is_flush {
                    service.flush(FlushRequest { group, attempt }).await.unwrap().into_inner().attempt
                } else {
                    let request = RemoveManyRequest { group, keys: vec![remove(&key).key], attempt };
                    service.remove_many(request).await.unwrap().into_inner().attempt
                };
                assert_eq!(result.unwrap().outcome(), AttemptOutcome::Applied);

                let older = SetRequest { source_version: Some(1), ..set(&key, "older") };
                let stored = service.set(older).await.map(drop).map_err(|status| status.code());
                assert_eq!(stored, expected, "owner {owner}, flush: {is_flush}");
            }
        }
    }
}

/// A Rust client of the node's groups, which can reach only `CacheService`.
async fn client_without_session(node: &Node) -> Client {
    let calls = Calls::new(Arc::clone(node.groups()), Incoming::new(1 << 20), Access::open());
    let (endpoints, _) = endpoints::data(&calls, Arc::new(StubControl), &Arc::default()).unwrap();
    let unimplemented = Routes::default().into_axum_router();
    let allowed = unimplemented.route("/groupcache.v1.CacheService/{method}", any_service(endpoints.router));
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = incoming.local_addr().unwrap().to_string();
    tokio::spawn(Server::builder().add_routes(allowed.into()).serve_with_incoming(incoming));
    let limit = Duration::from_secs(20);
    let builder = Client::builder().connect_timeout(limit).deadline(limit).change_deadline(limit);
    builder.connect(&address).await.unwrap()
}

/// Such a client learns the node's time only from the results of its attempts.
#[tokio::test]
async fn a_client_without_a_session_sets_values_and_repeats_removals() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    client_without_session(node).await.set("users", "k", "set", SetOptions::default()).await.unwrap();
    assert_eq!(value(node, "k").await, "set");

    let client = client_without_session(node).await;
    assert_eq!(client.get("users", "k").await.unwrap().unwrap().bytes, "set");
    client.with_deadline(Duration::ZERO).remove("users", "k").await.unwrap_err();
    client.close().await;
    assert_eq!(client.stats().lost_removals, 0);
    assert_eq!(value(node, "k").await, "k");
}
