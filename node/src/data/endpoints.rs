//! The endpoints of the data port, as a router.

use std::sync::Arc;

use ::http::Response;
use anyhow::Context;
use axum::Router;
use axum::body::Body;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::any;
use groupcache_member::cluster::ClusterServer;
use groupcache_member::cluster::control::Control;
use groupcache_member::configuration::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use groupcache_ports::deadlines::Refusal;
use groupcache_ports::serving::{Endpoints, Hits};
use groupcache_process::readiness::Readiness;
use groupcache_proto::cache::cache_service_server::{CacheServiceServer, SERVICE_NAME as CACHE};
use groupcache_proto::cache::load_token_service_server::{
    LoadTokenServiceServer, SERVICE_NAME as LOAD_TOKENS,
};
use groupcache_proto::cache::session_service_server::SERVICE_NAME as SESSIONS;
use groupcache_proto::family::group_cache_server::{GroupCacheServer, SERVICE_NAME as FAMILY};
use groupcache_proto::galaxy::galaxy_cache_server::GalaxyCacheServer;
use groupcache_proto::inspect::inspect_service_server::SERVICE_NAME as INSPECT;
use groupcache_proto::inspect::key_service_server::SERVICE_NAME as KEYS;
use groupcache_proto::inspect::replication_service_server::SERVICE_NAME as REPLICATION;
use groupcache_proto::inspect::sizing_service_server::SERVICE_NAME as SIZING;
use groupcache_store::tags::MAX_TOTAL_TAG_BYTES;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tonic_reflection::server::Builder;

use crate::calls::responses::status;
use crate::calls::{CallError, Calls};
use crate::data::gate;
use crate::data::hits::CachedKeys;
use crate::go_peers::GoPeers;
use crate::go_peers::family::FamilyServer;
use crate::go_peers::server::{self, GoPeerServer};
use crate::grpc::load_tokens::{COMPLETE_LOAD, LoadTokenServer};
use crate::grpc::server::DataServer;
use crate::grpc::{
    BATCH, MAX_QUERY_BYTES, SESSION, STREAM, SizeLimits, describe, draining, request_body, session,
};
use crate::http;
use crate::http::problem::error_response;

/// Maximum size of a request without a value: the maximum number of keys, each twice the default length. An incomplete
/// request takes memory before it can be served or rejected.
const MAX_REQUEST_BYTES: usize = 2 << 20;

/// Largest Set, Fill or Update: the largest value, its key, its tags, and the fields around them.
const MAX_SET_BYTES: usize =
    MAX_VALUE_BYTES as usize + MAX_KEY_BYTES as usize + MAX_TOTAL_TAG_BYTES + (8 << 10);

/// The paths of the calls that carry a value and so have their own size limit.
const CALLS_WITH_VALUE: [&str; 3] = [
    "/groupcache.v1.CacheService/Set",
    "/groupcache.v1.CacheService/Fill",
    "/groupcache.v1.CacheService/Update",
];

/// The only cluster port call that the data port also serves. It is read-only, so users without a certificate may call
/// it.
const DESCRIBE: &str = "/groupcache.cluster.v1.ClusterService/Describe";

/// Builds the data port's endpoints and their health reporter. All but health and reflection require a token.
///
/// # Errors
/// If the built-in descriptors for reflection cannot be decoded.
pub fn data(
    calls: &Calls,
    control: Arc<dyn Control>,
    go: &Arc<GoPeers>,
) -> anyhow::Result<(Endpoints, HealthReporter)> {
    let incoming = calls.incoming();
    let access = calls.access();
    let go_peers = GoPeerServer { calls: calls.clone(), go: Arc::clone(go) };
    let (reporter, health) = tonic_health::server::health_reporter();
    let cache =
        |limit| CacheServiceServer::new(DataServer::new(calls.clone())).max_decoding_message_size(limit);
    let load_tokens = LoadTokenServiceServer::new(LoadTokenServer(calls.clone()));
    let family = GroupCacheServer::new(FamilyServer::new(calls.clone()));
    let reflection = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(groupcache_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // Tools need these to decode the details of errors.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
            .with_service_name(CACHE)
            .with_service_name(SESSIONS)
            .with_service_name(LOAD_TOKENS)
            .with_service_name(FAMILY)
            .with_service_name(INSPECT)
            .with_service_name(SIZING)
            .with_service_name(REPLICATION)
            .with_service_name(KEYS)
            .with_service_name("grpc.health.v1.Health")
    };
    // Older tools, grpcurl among them, know only v1alpha.
    let v1 = reflection().build_v1();
    let v1alpha = reflection().build_v1alpha();
    let unary = |limit| from_fn_with_state((incoming.clone(), limit), request_body::reserve_for_call);
    let set = SizeLimits { bytes: MAX_SET_BYTES, value: Some(MAX_VALUE_BYTES as usize) };
    let other_calls = SizeLimits { bytes: MAX_REQUEST_BYTES, value: None };
    let calls_without_value = Routes::new(cache(MAX_REQUEST_BYTES))
        .add_service(load_tokens.clone().max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(family.max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(GalaxyCacheServer::new(go_peers.clone()).max_decoding_message_size(MAX_REQUEST_BYTES))
        .into_axum_router()
        .layer(unary(other_calls));
    let with_value = |router: Router, path| router.route_service(path, cache(MAX_SET_BYTES));
    let set = CALLS_WITH_VALUE
        .into_iter()
        .fold(Router::new(), with_value)
        .route_service(COMPLETE_LOAD, load_tokens.max_decoding_message_size(MAX_SET_BYTES))
        .layer(unary(set));
    let streaming = |limit| from_fn_with_state((incoming.clone(), limit), request_body::reserve_for_messages);
    // A stream may never end, so memory is reserved for each of its messages.
    let streams =
        Router::new().route_service(STREAM, cache(MAX_REQUEST_BYTES)).layer(streaming(MAX_REQUEST_BYTES));
    let batches = Router::new()
        .route_service(BATCH, cache(session::MAX_MESSAGE_BYTES))
        .route(SESSION, any(session::serve).with_state(calls.clone()))
        .layer(streaming(session::MAX_MESSAGE_BYTES));
    let cluster = ClusterServer::new(Arc::clone(calls.groups()), control);
    let describe = any(describe::serve).with_state((calls.clone(), cluster));
    let describe_route = Router::new().route(DESCRIBE, describe).layer(streaming(MAX_QUERY_BYTES));
    // Callers without a token may still check the node's health, and see how to call it.
    let v1 = v1.context("building the reflection service")?.max_decoding_message_size(MAX_QUERY_BYTES);
    let v1alpha =
        v1alpha.context("building the reflection service")?.max_decoding_message_size(MAX_QUERY_BYTES);
    let public = Routes::new(health.max_decoding_message_size(MAX_QUERY_BYTES))
        .add_service(v1)
        .add_service(v1alpha)
        .into_axum_router()
        .reset_fallback()
        .layer(from_fn(draining::end_with_connection))
        .layer(streaming(MAX_QUERY_BYTES));
    let router = calls_without_value
        .merge(set)
        .merge(streams)
        .merge(batches)
        .merge(describe_route)
        .route(server::ROUTE, any(server::serve).with_state(go_peers))
        .route(http::ROUTE, any(http::serve).with_state(calls.clone()))
        .fallback(http::unknown_path)
        .layer(from_fn_with_state(access.clone(), gate::authenticate))
        .merge(public);
    let hits = Some(Arc::new(CachedKeys::new(calls.clone())) as Arc<dyn Hits>);
    Ok((Endpoints { router, refuse, hits, framed: None, guard: None }, reporter))
}

/// Mirrors the node's readiness in the gRPC health service. Runs until dropped.
pub async fn report(reporter: HealthReporter, readiness: Readiness) {
    let mut changes = readiness.follow();
    while let Some(missing) = changes.next().await {
        let status = if missing.is_empty() { ServingStatus::Serving } else { ServingStatus::NotServing };
        for service in ["", CACHE, SESSIONS, LOAD_TOKENS, FAMILY] {
            reporter.set_service_status(service, status).await;
        }
    }
}

/// The response to a request that is rejected before its handler answers.
fn refuse(grpc: bool, refusal: Refusal) -> Response<Body> {
    let error = CallError::from(refusal);
    if grpc { status(&error).into_http() } else { error_response(&error) }
}
