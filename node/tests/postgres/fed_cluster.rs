//! A cluster that follows the change feed of a real PostgreSQL server.

use std::time::Duration;

use groupcache_control::configuration::to_wire;
use groupcache_node::start::config::Config;
use groupcache_proto::cluster::Configuration;
use groupcache_ring::Version;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::postgres_server::{Postgres, logins};
use crate::support::{Cluster, Source, apply, client, get, metric, snapshot, text};

/// How long a test waits for a condition.
const LIMIT: Duration = Duration::from_secs(60);

/// A cluster with a change feed, whose values do not expire.
pub(crate) struct FedCluster {
    pub(crate) cluster: Cluster,
    _logins: TempDir,
}

/// The settings of a cluster: the group `users` with this loader, and tables of the publication `cache`.
pub(crate) fn settings(server: &Postgres, loader: &Value, tables: &Value) -> Value {
    let address = server.database().address;
    json!({
        "groups": [{"name": "users", "maxBytes": "16Mi", "negativeTtlSeconds": 3600}],
        "loaders": [loader],
        "databases": [{"name": "shop", "address": address, "database": "postgres", "secretName": "login"}],
        "changeFeeds": [{"database": "shop", "publication": "cache", "tables": tables}],
        "invalidation": {"stalenessBoundSeconds": 2},
    })
}

/// What nodes get of these settings.
pub(crate) fn configuration(settings: &Value) -> Configuration {
    to_wire(&serde_json::from_value(settings.clone()).unwrap())
}

/// A loader that is a query of the database.
pub(crate) fn sql(query: &str) -> Value {
    json!({"name": "users", "sql": {"database": "shop", "query": query}, "timeoutMilliseconds": 60_000})
}

/// A loader that is a service.
pub(crate) fn service(source: &Source) -> Value {
    json!({"name": "users", "grpc": {"target": source.address}, "timeoutMilliseconds": 60_000})
}

impl FedCluster {
    /// Starts nodes, and waits until they follow all changes.
    pub(crate) async fn start(count: usize, settings: &Value) -> Self {
        let fed = Self::start_unfed(count, settings).await;
        for node in 0..count {
            fed.wait_for_metric(node, "groupcache_feed_whole", 1).await;
        }
        fed
    }

    /// Starts nodes without waiting for the feed.
    pub(crate) async fn start_unfed(count: usize, settings: &Value) -> Self {
        let (logins, configuration) = (logins(), configuration(settings));
        let secret_dir = logins.path().to_owned();
        let change = |config| Config { secret_dir: secret_dir.clone(), ..config };
        FedCluster { cluster: Cluster::start_with(count, configuration, change).await, _logins: logins }
    }

    /// The value of a key at a node; an empty text if there is none.
    pub(crate) async fn value(&self, node: usize, key: &str) -> String {
        let answer =
            client(&self.cluster.nodes[node]).await.get(get(key.to_owned())).await.unwrap().into_inner();
        if matches!(answer.outcome, Some(groupcache_proto::cache::get_response::Outcome::NotFound(_))) {
            return String::new();
        }
        text(&answer)
    }

    /// Waits until all nodes have this value.
    pub(crate) async fn wait_for(&self, key: &str, expected: &str) {
        for node in 0..self.cluster.nodes.len() {
            let waiting = async {
                while self.value(node, key).await != expected {
                    sleep(Duration::from_millis(2)).await;
                }
            };
            let is_in_time = timeout(LIMIT, waiting).await.is_ok();
            assert!(
                is_in_time,
                "{key} is {:?} at node {node}, not {expected:?}",
                self.value(node, key).await
            );
        }
    }

    /// Applies other settings at the only node.
    pub(crate) async fn apply(&self, settings: &Value, sequence: u64) {
        let version = Version::new(1, sequence);
        let snapshot = snapshot(version, self.cluster.members(), configuration(settings));
        assert_eq!(apply(&self.cluster.nodes[0], snapshot).await.faults, Vec::<String>::new());
    }

    /// What a node tells the operator about the feed.
    pub(crate) async fn findings(&self, node: usize) -> Vec<String> {
        let snapshot = self.cluster.snapshot(Version::new(1, 1));
        apply(&self.cluster.nodes[node], snapshot).await.feeds.remove(0).findings
    }

    /// The value of a metric of the feed.
    pub(crate) async fn metric(&self, node: usize, name: &str) -> u64 {
        metric(&self.cluster.nodes[node], &format!("{name}{{database=\"shop\"}}")).await
    }

    /// Waits until a metric of the feed has at least this value.
    pub(crate) async fn wait_for_metric(&self, node: usize, name: &str, least: u64) {
        let waiting = async {
            while self.metric(node, name).await < least {
                sleep(Duration::from_millis(10)).await;
            }
        };
        assert!(timeout(LIMIT, waiting).await.is_ok(), "{name} is less than {least} at node {node}");
    }
}
