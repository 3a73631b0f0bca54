//! Watches the CacheClusters, and waits until they reach a state.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use futures::{StreamExt, pin_mut};
use groupcache_crds::CacheCluster;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Client, ResourceExt};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::clusters;
use crate::report::RoundStep;

/// The timeout for reaching a state: many times what it takes on two busy cores.
pub(crate) const LIMIT: Duration = Duration::from_secs(1800);
/// The time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The clusters by name.
pub(crate) type Clusters = BTreeMap<String, CacheCluster>;

/// Keeps `clusters` up to date until dropped.
pub(crate) async fn watch_clusters(client: Client, clusters: watch::Sender<Clusters>) {
    let events = watcher(clusters::api(&client), watcher::Config::default());
    let updates = events.default_backoff().applied_objects();
    pin_mut!(updates);
    while let Some(cluster) = updates.next().await {
        match cluster {
            Ok(cluster) => {
                clusters.send_modify(|clusters| drop(clusters.insert(cluster.name_any(), cluster)));
            }
            Err(error) => eprintln!("the watch of clusters failed and will restart: {error}"),
        }
    }
}

/// Waits until each of these clusters satisfies `reached`; returns the time since `since`.
///
/// # Errors
/// After [`LIMIT`], with the state of the first cluster that did not.
pub(crate) async fn wait_for_all(
    mut clusters: watch::Receiver<Clusters>,
    what: RoundStep,
    since: Instant,
    names: &[String],
    reached: impl Fn(&CacheCluster) -> bool,
) -> Result<Duration> {
    let mut last_progress = Instant::now();
    loop {
        let waiting: Vec<String> = {
            let clusters = clusters.borrow_and_update();
            let is_waiting = |name: &&String| !clusters.get(*name).is_some_and(&reached);
            names.iter().filter(is_waiting).cloned().collect()
        };
        let Some(first) = waiting.first() else { return Ok(since.elapsed()) };
        if since.elapsed() > LIMIT {
            let last = clusters
                .borrow()
                .get(first)
                .map_or_else(|| format!("{first} does not exist"), clusters::summary);
            bail!(
                "{what}: {} of {} clusters did not reach this state within {LIMIT:?}; {last}",
                waiting.len(),
                names.len()
            );
        }
        if last_progress.elapsed() > PROGRESS_INTERVAL {
            last_progress = Instant::now();
            eprintln!("  {what}: {} of {} to go", waiting.len(), names.len());
        }
        // Continues after a change, or when it is time to print progress.
        let _ = timeout(Duration::from_secs(1), clusters.changed()).await;
    }
}
