//! Memberships and node configuration in the wire format that the real operator sends.

use groupcache_proto::cluster::{self, Configuration, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::Snapshot;

use crate::plan::{GROUP, Plan};

/// The allowance for message latency that the checker adds to the purge timeout, in milliseconds.
pub const TRAVEL_TIME: u64 = 30;

/// The snapshot as a message for nodes.
#[must_use]
pub fn to_wire(snapshot: &Snapshot, plan: &Plan) -> SignedSnapshot {
    convert::unsigned(&convert::snapshot_to_wire(snapshot, configuration(plan)))
}

/// The configuration of every node.
#[must_use]
pub fn configuration(plan: &Plan) -> Configuration {
    let settings = plan.settings();
    let kind = cluster::loader::Kind::Grpc(cluster::GrpcLoader {
        target: "in-this-process:1".into(),
        authority: String::new(),
    });
    Configuration {
        groups: vec![cluster::Group {
            name: GROUP.into(),
            loader: "source".into(),
            max_bytes: settings.max_bytes,
            hot_percent: settings.hot_percent,
            ttl_ms: plan.ttl.unwrap_or(0),
            negative_ttl_ms: plan.negative_ttl.unwrap_or(0),
            stale_while_revalidate_ms: plan.stale,
            stale_if_error_ms: plan.stale,
            early_refresh_percent: plan.early_refresh_percent,
            ..cluster::Group::default()
        }],
        loaders: vec![cluster::Loader {
            name: "source".into(),
            kind: Some(kind),
            timeout_ms: 2750,
            // The breaker has its own tests. With its defaults it would stay open after the fault that opened it.
            circuit_breaker: Some(cluster::CircuitBreaker {
                failure_percent: 100,
                window_seconds: 1,
                open_seconds: 1,
            }),
            ..cluster::Loader::default()
        }],
        staleness_bound_ms: plan.bound,
        purge_timeout_ms: plan.window - TRAVEL_TIME,
        longest_staleness_bound_ms: 0,
        settings: String::new(),
        access: None,
    }
}
