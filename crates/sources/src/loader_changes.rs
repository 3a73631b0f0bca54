//! Flushes a group when a change of its loader's settings gives its values another source, form or tags.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use groupcache_cluster::settings::Settings;
use groupcache_group::groups::Groups;
use groupcache_member::configuration::{LoaderKind, LoaderSettings};
use groupcache_settings::loader::Sharing;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::flushing::start_flush;
use crate::loader_changes::origin::Origin;
use crate::secrets::Secrets;

mod origin;

/// Remembers how the cached values of each group were loaded.
#[derive(Debug)]
pub struct LoaderChanges {
    secrets: Secrets,
    by_group: Mutex<HashMap<Arc<str>, Tracked>>,
}

/// One group. Dropping it ends its flush.
#[derive(Debug)]
struct Tracked {
    origin: Origin,
    format: ValueFormat,
    /// True if the group may hold values of another origin or format, and no flush has started yet.
    is_changed: bool,
    flush: JoinSet<()>,
}

/// The settings that decide the form and the tags of values, and which are cached.
#[derive(Debug, PartialEq)]
enum ValueFormat {
    Rows { database: String, query: Arc<str>, tag_column: Option<String> },
    Responses { path_and_query: String, tag_headers: BTreeSet<String>, shares_all: bool },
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
                shares_all: loader.sharing == Some(Sharing::Always),
            },
        }
    }
}

impl LoaderChanges {
    /// Creates an empty record. `secrets` tells the users of databases.
    #[must_use]
    pub fn new(secrets: Secrets) -> Self {
        LoaderChanges { secrets, by_group: Mutex::default() }
    }

    /// Compares a configuration with the previous one.
    pub fn configure(&self, groups: &[(Settings, Option<LoaderSettings>)]) {
        let mut by_group = self.by_group.lock();
        let mut former = std::mem::take(&mut *by_group);
        for (group, loader) in groups {
            let Some(loader) = loader else { continue };
            let origin = Origin::of(loader, &self.secrets);
            let format = ValueFormat::of(loader);
            let tracked = match former.remove(&group.name) {
                Some(tracked) => {
                    let is_same = tracked.origin.is_same(&origin) && tracked.format == format;
                    Tracked { origin, format, is_changed: tracked.is_changed || !is_same, ..tracked }
                }
                None => Tracked { origin, format, is_changed: false, flush: JoinSet::new() },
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
                tracked.flush = start_flush(group, groups.leases().bound());
            }
        }
    }
}
