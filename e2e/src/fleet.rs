//! Tracks the current address of each cache node by watching the cluster's pods.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cachecluster::{LABEL, NAME};
use crate::caller::Address;
use crate::client_secret;
use crate::endpoints::Endpoints;
use crate::kubectl::Kubectl;
use crate::wait;
use crate::watch::Watch;

/// The time between two reads of the watch's output.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const LIMIT: Duration = Duration::from_secs(30);
const DATA_PORT: u16 = 8080;
const REDIS_PORT: u16 = 6379;
/// The output of the watch for each pod: name, UID, address, readiness.
const LINE: &str =
    r#"{.metadata.name} {.metadata.uid} {.status.podIP} {.status.conditions[?(@.type=="Ready")].status}"#;

/// Follows the pods of the scenario's cluster until it is dropped.
#[derive(Debug)]
pub struct Fleet {
    shared: Arc<FleetState>,
    follower: Option<JoinHandle<()>>,
    _watch: Watch,
}

/// The newest pod of each node, by the node's name.
#[derive(Debug, Default)]
struct FleetState {
    stopped: AtomicBool,
    nodes: Mutex<BTreeMap<String, NewestPod>>,
    ready_redis: Endpoints,
}

/// The newest pod of one node.
#[derive(Clone, Debug)]
struct NewestPod {
    uid: String,
    address: IpAddr,
    data: Address,
    redis: Address,
}

/// A pod that has an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodAddress {
    /// Its UID.
    pub uid: String,
    /// Its address.
    pub address: IpAddr,
}

/// The addresses, for other threads.
#[derive(Clone, Debug)]
pub struct PodAddresses(Arc<FleetState>);

impl Fleet {
    /// Starts the watch, and waits until this many nodes have an address. The scenario's calls then carry their token.
    ///
    /// # Errors
    /// When they get none.
    pub fn follow(kubectl: &Kubectl, nodes: usize) -> Result<Self> {
        let label = format!("{LABEL}={NAME}");
        let watch = Watch::begin(kubectl, "pods", &["pods", "--selector", &label], LINE)?;
        let lines = BufReader::new(watch.log().open().context("opening the log of the watch")?);
        let shared = Arc::new(FleetState::default());
        let reader = Arc::clone(&shared);
        let follower = thread::spawn(move || reader.read_lines(lines));
        let fleet = Self { shared, follower: Some(follower), _watch: watch };
        wait::until(&format!("addresses of {nodes} nodes"), LIMIT, || {
            let newest = fleet.pod_addresses().newest();
            ensure!(newest.len() >= nodes, "{newest:?}");
            Ok(())
        })?;
        client_secret::use_token(kubectl)?;
        Ok(fleet)
    }

    /// The data ports of the nodes, sorted by name. Each address changes when the node's pod is replaced.
    #[must_use]
    pub fn data(&self) -> Vec<Address> {
        self.shared.nodes().values().map(|pod| pod.data.clone()).collect()
    }

    /// Likewise, their Redis ports.
    #[must_use]
    pub fn redis(&self) -> Vec<Address> {
        self.shared.nodes().values().map(|pod| pod.redis.clone()).collect()
    }

    /// The Redis ports of only those nodes whose pods are ready.
    #[must_use]
    pub fn ready_redis(&self) -> Endpoints {
        self.shared.ready_redis.clone()
    }

    /// The addresses, for other threads.
    #[must_use]
    pub fn pod_addresses(&self) -> PodAddresses {
        PodAddresses(Arc::clone(&self.shared))
    }
}

impl PodAddresses {
    /// The newest pod of each name.
    #[must_use]
    pub fn newest(&self) -> Vec<PodAddress> {
        let nodes = self.0.nodes();
        nodes.values().map(|pod| PodAddress { uid: pod.uid.clone(), address: pod.address }).collect()
    }
}

impl FleetState {
    fn nodes(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, NewestPod>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read_lines(&self, mut lines: impl BufRead) {
        let mut line = String::new();
        while !self.stopped.load(Ordering::Relaxed) {
            // A line may arrive in two parts: an incomplete one is kept.
            match lines.read_line(&mut line) {
                Ok(_) if line.ends_with('\n') => {
                    self.note(&line);
                    line.clear();
                }
                _ => thread::sleep(POLL_INTERVAL),
            }
        }
    }

    fn note(&self, line: &str) {
        let mut words = line.split_whitespace();
        let (Some(name), Some(uid), Some(address)) = (words.next(), words.next(), words.next()) else {
            return;
        };
        let Ok(address) = address.parse::<IpAddr>() else { return };
        let [data, redis] = [DATA_PORT, REDIS_PORT].map(|port| SocketAddr::new(address, port));
        if words.next() == Some("True") {
            self.ready_redis.insert(name, redis);
        } else {
            self.ready_redis.remove(name);
        }
        let mut nodes = self.nodes();
        let pod = nodes.entry(name.to_owned()).or_insert_with(|| NewestPod {
            uid: uid.to_owned(),
            address,
            data: data.into(),
            redis: redis.into(),
        });
        uid.clone_into(&mut pod.uid);
        pod.address = address;
        pod.data.set(data);
        pod.redis.set(redis);
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        if let Some(follower) = self.follower.take() {
            follower.join().ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_follows_its_node_to_the_next_pod() {
        let shared = Arc::new(FleetState::default());
        shared.note("quickstart-0 a 10.0.0.1\n");
        let data = shared.nodes()["quickstart-0"].data.clone();

        // A pod without an address, and then with one.
        shared.note("quickstart-0 b \n");
        assert_eq!(data.now(), "10.0.0.1:8080".parse().unwrap());
        shared.note("quickstart-0 b 10.0.0.2\n");

        assert_eq!(data.now(), "10.0.0.2:8080".parse().unwrap());
        assert_eq!(PodAddresses(shared).newest()[0].uid, "b");
    }
}
