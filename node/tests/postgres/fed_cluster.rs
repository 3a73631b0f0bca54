//! A cluster that follows the change feed of a real PostgreSQL server.

use std::time::Duration;

use groupcache_control::configuration::to_wire;
use groupcache_node::start::config::Config;
use groupcache_proto::cache::GetRequest;
use groupcache_proto::cluster::Configuration;
use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use groupcache_proto::inspect::{FeedStatus, StatusRequest};
use groupcache_ring::Version;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::postgres_server::{Postgres, logins, until};
use crate::support::{
    Cluster, Source, apply, channel, client, config, get, http, metric, snapshot, start, text,
};

/// How long a test waits for a condition.
const LIMIT: Duration = Duration::from_secs(60);

/// A cluster with a change feed, whose values do not expire.
pub(crate) struct FedCluster {
    pub(crate) cluster: Cluster,
    logins: TempDir,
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
        let logins = logins();
        let configuration = configuration(settings);
        let secret_dir = logins.path().to_owned();
        let change = |config| Config { secret_dir: secret_dir.clone(), ..config };
        FedCluster { cluster: Cluster::start_with(count, configuration, change).await, logins }
    }

    /// The value of a key at a node; an empty text if there is none.
    pub(crate) async fn value(&self, node: usize, key: &str) -> String {
        self.value_in(node, "users", key).await.unwrap()
    }

    /// The same in any group, or why the Get failed.
    pub(crate) async fn value_in(&self, node: usize, group: &str, key: &str) -> Result<String, String> {
        let request = GetRequest { group: group.into(), ..get(key.to_owned()) };
        let answer = client(&self.cluster.nodes[node]).await.get(request).await;
        let answer = answer.map_err(|status| status.to_string())?.into_inner();
        if matches!(answer.outcome, Some(groupcache_proto::cache::get_response::Outcome::NotFound(_))) {
            return Ok(String::new());
        }
        Ok(text(&answer))
    }

    /// Waits until all nodes have this value.
    pub(crate) async fn wait_for(&self, key: &str, expected: &str) {
        for node in 0..self.cluster.nodes.len() {
            let waiting = async {
                while self.value_in(node, "users", key).await.as_deref() != Ok(expected) {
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

    /// Gets a key at the first node until it is cached, and returns its `Cache-Status`.
    pub(crate) async fn wait_for_hit(&self, key: &str) -> String {
        until(async || {
            let response =
                http(self.cluster.nodes[0].data, "GET", &format!("/v1/groups/users/keys/{key}"), "").await;
            let status = response.lines().find(|line| line.contains("groupcache; hit")).map(str::to_owned);
            status.ok_or(response)
        })
        .await
    }

    /// Applies other settings at the only node.
    pub(crate) async fn apply(&self, settings: &Value, sequence: u64) {
        let version = Version::new(1, sequence);
        let snapshot = snapshot(version, self.cluster.members(), configuration(settings));
        assert_eq!(apply(&self.cluster.nodes[0], snapshot).await.faults, Vec::<String>::new());
    }

    /// Kills a node, and returns its name.
    pub(crate) async fn kill(&mut self, node: usize) -> String {
        let node = self.cluster.nodes.remove(node);
        let name = node.membership().me().name.to_string();
        node.kill().await;
        name
    }

    /// Starts a node, and makes it a member with a snapshot of this sequence number.
    pub(crate) async fn add(&mut self, name: &str, sequence: u64) {
        let config = Config { secret_dir: self.logins.path().to_owned(), ..config(name) };
        self.cluster.nodes.push(start(config).await);
        for node in &self.cluster.nodes {
            let snapshot = self.cluster.snapshot(Version::new(1, sequence));
            assert_eq!(apply(node, snapshot).await.faults, Vec::<String>::new());
        }
        self.cluster.wait_until_serving().await;
    }

    /// What `groupcachectl check` learns about the feed from a node.
    async fn status(&self, node: usize) -> FeedStatus {
        let mut inspect = InspectServiceClient::new(channel(self.cluster.nodes[node].data).await);
        inspect.status(StatusRequest {}).await.unwrap().into_inner().groups.remove(0).feeds.remove(0)
    }

    /// Waits until each node has been caught up.
    pub(crate) async fn wait_until_caught_up(&self) {
        for node in 0..self.cluster.nodes.len() {
            until(async || {
                let status = self.status(node).await;
                if status.whole { Ok(()) } else { Err(format!("node {node}: {status:?}")) }
            })
            .await;
        }
    }

    /// Waits until the first node is behind because of a finding with this text, and returns the finding.
    pub(crate) async fn wait_for_finding(&self, text: &str) -> String {
        until(async || {
            let status = self.status(0).await;
            let found = status.findings.iter().find(|finding| !status.whole && finding.contains(text));
            found.cloned().ok_or_else(|| format!("{text} is not in {status:?}"))
        })
        .await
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
