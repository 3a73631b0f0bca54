//! Tests that take over a minute, which `cargo xtask test` runs only with `--all`.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use groupcache_embedded::{Cache, Definition, Expiring, Group, Json, Load, Running, Settings};
use groupcache_launcher::ports::free_port;
use tokio::time::{sleep, timeout};

const SECRET: &str = "the key of these instances";
const INSTANCES: usize = 5;
const KEYS: u64 = 20;

struct Instance {
    running: Running,
    direct: Group<u32>,
    broadcast: Group<u32>,
}

/// Every key has the source's current `version` as its value.
fn definition(name: &str, version: &Arc<AtomicU32>) -> Definition<u32, Json> {
    let version = Arc::clone(version);
    Definition::with_loader(Settings::new(name, 1 << 20), Json, move |_: Load| {
        let value = version.load(Ordering::Relaxed);
        async move { Ok::<_, Infallible>(Some(Expiring { value, ttl: None })) }
    })
}

async fn start(version: &Arc<AtomicU32>) -> Vec<Instance> {
    let addresses: Vec<SocketAddr> = (0..INSTANCES).map(|_| free_port()).collect();
    let mut instances = Vec::new();
    for (at, address) in addresses.iter().enumerate() {
        let join = addresses.iter().map(ToString::to_string);
        let mut cache = Cache::new(&format!("app-{at}")).listen(*address).join(join, SECRET);
        let direct = cache.add_group(definition("direct", version));
        let broadcast = cache.add_group(definition("broadcast", version).direct_writes(false));
        instances.push(Instance { running: cache.start().await.unwrap(), direct, broadcast });
    }
    for instance in &instances {
        instance.running.ready().await.unwrap();
    }
    instances
}

async fn wait_for_direct_writes(instances: &[Instance]) {
    for instance in instances {
        while !instance.running.metrics_text().contains("\ngroupcache_direct_writes 1") {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Removes all keys of a group through its first instance. Returns the purges at all instances.
async fn remove_all(groups: &[&Group<u32>]) -> u64 {
    let purges = || groups.iter().map(|group| group.stats().unwrap().purged_keys).sum::<u64>();
    let before = purges();
    for key in 0..KEYS {
        groups[0].remove(key.to_string()).await.unwrap();
    }
    purges() - before
}

async fn assert_all_read(groups: &[&Group<u32>], expected: u32) {
    for group in groups {
        for key in 0..KEYS {
            assert_eq!(group.get(key.to_string()).await.unwrap(), Some(expected), "key {key}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_remove_involves_only_the_replicas_unless_the_group_turns_that_off() {
    let version = Arc::new(AtomicU32::new(0));
    let instances = start(&version).await;
    timeout(Duration::from_secs(120), wait_for_direct_writes(&instances)).await.unwrap();
    let direct: Vec<_> = instances.iter().map(|instance| &instance.direct).collect();
    let broadcast: Vec<_> = instances.iter().map(|instance| &instance.broadcast).collect();

    for (groups, nodes_per_key) in [(&direct, 2), (&broadcast, INSTANCES as u64)] {
        assert_all_read(groups, version.load(Ordering::Relaxed)).await;
        let changed = version.fetch_add(1, Ordering::Relaxed) + 1;
        assert_eq!(remove_all(groups).await, KEYS * nodes_per_key);
        assert_all_read(groups, changed).await;
    }

    // The second Gets have made hot copies, which a Remove must reach, too.
    let changed = version.fetch_add(1, Ordering::Relaxed) + 1;
    remove_all(&direct).await;
    assert_all_read(&direct, changed).await;
}
