//! Flushes a group when a change of its loader's settings gives its values another form or other tags.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use groupcache_group::group::{Group, Settings};
use groupcache_group::groups::Groups;
use groupcache_group::peer::PurgeTarget;
use groupcache_member::configuration::{LoaderKind, LoaderSettings};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The pause after a flush that has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Remembers how the cached values of each group were loaded.
#[derive(Debug, Default)]
pub struct LoaderChanges {
    by_group: Mutex<HashMap<Arc<str>, Tracked>>,
}

/// One group. Dropping it ends its flush.
#[derive(Debug)]
struct Tracked {
    format: ValueFormat,
    /// True if the group may hold values of another format, and no flush has started yet.
    is_changed: bool,
    flush: JoinSet<()>,
}

/// The settings that cached values depend on. A new address, timeout or credential leads to the same values.
#[derive(Debug, PartialEq)]
enum ValueFormat {
    Rows { database: String, query: Arc<str>, tag_column: Option<String> },
    Responses { path_and_query: String, tag_headers: BTreeSet<String> },
    Grpc,
    Caller,
}

impl ValueFormat {
    fn of(loader: &LoaderSettings) -> Self {
        match &loader.kind {
            LoaderKind::Sql { database, query, tag_column, .. } => ValueFormat::Rows {
                database: database.name.clone(),
                query: Arc::clone(query),
                tag_column: tag_column.clone(),
            },
            LoaderKind::Grpc { .. } => ValueFormat::Grpc,
            LoaderKind::Caller => ValueFormat::Caller,
            LoaderKind::Http(url) => ValueFormat::Responses {
                path_and_query: url.path_and_query().to_owned(),
                tag_headers: loader
                    .tag_headers
                    .iter()
                    .flatten()
                    .map(|name| name.to_ascii_lowercase())
                    .collect(),
            },
        }
    }
}

impl LoaderChanges {
    /// Compares a configuration with the previous one.
    pub fn configure(&self, groups: &[(Settings, Option<LoaderSettings>)]) {
        let mut by_group = self.by_group.lock();
        let mut former = std::mem::take(&mut *by_group);
        for (group, loader) in groups {
            let Some(format) = loader.as_ref().map(ValueFormat::of) else { continue };
            let tracked = match former.remove(&group.name) {
                Some(tracked) if tracked.format == format => tracked,
                Some(tracked) => Tracked { format, is_changed: true, ..tracked },
                None => Tracked { format, is_changed: false, flush: JoinSet::new() },
            };
            by_group.insert(Arc::clone(&group.name), tracked);
        }
    }

    /// Drops the values that were loaded with earlier settings. Call it once the groups use their new loaders.
    pub fn flush_changed(&self, groups: &Groups) {
        for (name, tracked) in self.by_group.lock().iter_mut() {
            if std::mem::take(&mut tracked.is_changed)
                && let Some(group) = groups.get(name)
            {
                group.purge(&PurgeTarget::Group, group.settings().purge_timeout, None, false);
                // Others may still copy values from a node with the old settings, until the last node has flushed.
                tracked.flush = JoinSet::new();
                tracked.flush.spawn(flush(group, groups.leases().bound()));
            }
        }
    }
}

/// Flushes a group on all nodes, until that succeeds.
async fn flush(group: Arc<Group>, staleness_bound: Duration) {
    // Allow time for the read lease of an unreachable node to expire.
    let timeout = staleness_bound + group.settings().purge_timeout * 4;
    while let Err(error) = group.flush(Instant::now() + timeout).await {
        tracing::warn!(group = &*group.settings().name, %error, "values of the previous loader may remain at other nodes");
        sleep(RETRY_INTERVAL).await;
    }
}
