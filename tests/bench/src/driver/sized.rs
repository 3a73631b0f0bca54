//! The driver for a node with a memory limit, and with two groups of one value each.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, LoadError, LoadRequest, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_member::config as member;
use groupcache_member::memory::{DEFAULT_GROUPS_PERCENT, Memory};
use groupcache_member::program::OwnGroups;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_node::start::members::snapshot;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cluster::Configuration;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::driver::{Ready, serve};

/// A group, and the size of the one value that it has cached.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SizedValue {
    pub(crate) group: &'static str,
    pub(crate) bytes: usize,
}

/// The large value, with this many mebibytes.
pub(crate) fn large(mib: u8) -> SizedValue {
    SizedValue { group: "large", bytes: usize::from(mib) << 20 }
}

pub(crate) const SMALL: SizedValue = SizedValue { group: "small", bytes: 8 << 10 };

const MEMORY_LIMIT: u64 = 256 << 20;
const GROUP_BYTES: u64 = 64 << 20;

/// How long the node may take to cache its values.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run(cluster_address: SocketAddr, mib: u8) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let node = runtime.block_on(start(cluster_address, mib))?;
    let ready = Ready { data: vec![node.data], ..Ready::default() };
    serve(&ready, |_, _| anyhow::bail!("this node makes no calls itself"))
}

async fn start(cluster_address: SocketAddr, mib: u8) -> anyhow::Result<Node> {
    let groups = [large(mib), SMALL].map(|SizedValue { group, bytes }| {
        let load = move |_: LoadRequest| async move { Ok::<_, LoadError>(Loaded::value(vec![0; bytes])) };
        let settings = Settings { max_value_bytes: bytes, ..Settings::new(group, GROUP_BYTES) };
        (settings, Loading::ByLoader(Arc::new(FnLoader::new("sized", load))))
    });
    let local = Config::local("node");
    let configuration = Configuration { staleness_bound_ms: 2_000, ..Configuration::default() };
    let member = member::Config {
        cluster_address,
        fixed: Some(snapshot("node", &format!("node={cluster_address}"), configuration)?),
        memory: Memory::detect(Some(MEMORY_LIMIT), DEFAULT_GROUPS_PERCENT),
        ..local.member
    };
    let config = Config { member, own_groups: Some(OwnGroups(Arc::new(groups))), ..local };
    let node = Node::start(config, Shutdown::new(), None).await?;
    let deadline = Instant::now() + TIMEOUT;
    for SizedValue { group, bytes } in [large(mib), SMALL] {
        let key = Key::new(bytes.to_string(), 1_024)?;
        // A new node caches nothing until it holds a lease.
        while node.groups().cached(group, key.as_bytes(), Origin::Client).is_none() {
            ensure!(Instant::now() < deadline, "the node keeps no values: {:?}", node.readiness().missing());
            if let Some(group) = node.groups().get(group) {
                drop(group.get(key.clone(), Origin::Client, deadline).await);
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(node)
}
