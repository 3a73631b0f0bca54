//! Nodes with a memory limit, whose group accepts the largest values.

use groupcache_member::memory::Memory;
use groupcache_proto::cluster::Configuration;

use crate::edit_settings::EditSettings;
use crate::support::{Cluster, Source, apply, changed, start, users};

/// The highest limit that a group can have for its values.
pub(crate) const MAX_VALUE_BYTES: usize = 8 << 20;

fn large_values(source: &Source) -> Configuration {
    let mut configuration = users(source.address);
    configuration.set_group("maxValueBytes", MAX_VALUE_BYTES);
    configuration.set_group("maxBytes", 128 << 20);
    configuration
}

pub(crate) async fn start_nodes(count: usize, source: &Source, memory: u64) -> Cluster {
    let memory = Memory::detect(Some(memory), 75);
    let mut nodes = Vec::new();
    for name in ["a", "b"].iter().take(count) {
        nodes.push(start(changed(name, |member| member.memory = memory)).await);
    }
    let cluster = Cluster { nodes, configuration: large_values(source) };
    for node in &cluster.nodes {
        let pushed = cluster.snapshot(groupcache_ring::Version::new(1, 1));
        assert_eq!(apply(node, pushed).await.faults, Vec::<String>::new());
    }
    cluster.wait_until_serving().await;
    cluster
}
