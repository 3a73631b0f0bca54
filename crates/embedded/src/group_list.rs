//! The list of groups that the application has defined.

use std::fmt;
use std::sync::{Arc, OnceLock};

use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_member::configuration::ValidConfiguration;
use groupcache_member::program::{self, Program};
use parking_lot::Mutex;

/// The groups of a cache; empty until the cache is started.
pub(crate) type RunningGroups = Arc<OnceLock<Arc<Groups>>>;

/// A group's definition, without its types.
pub(crate) type ListedGroup = (Settings, Loading);

/// The group definitions. They are applied while holding the lock, so that a concurrent membership change cannot
/// restore an older list.
#[derive(Default)]
pub(crate) struct GroupList(Mutex<Vec<ListedGroup>>);

impl fmt::Debug for GroupList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.lock().iter().map(|(settings, _)| &settings.name)).finish()
    }
}

impl GroupList {
    /// Adds a group before the cache starts.
    pub(crate) fn push(&self, group: ListedGroup) {
        self.0.lock().push(group);
    }

    /// Modifies the list and applies it to the `running` groups.
    pub(crate) fn change<R>(&self, running: &Groups, change: impl FnOnce(&mut Vec<ListedGroup>) -> R) -> R {
        let mut list = self.0.lock();
        let result = change(&mut list);
        running.configure(list.clone());
        result
    }
}

impl Program for GroupList {
    fn configure(&self, _: ValidConfiguration, _: &View) -> program::Groups {
        Vec::new()
    }

    /// Lets unit tests advance the time of leases.
    #[cfg(test)]
    fn clock(&self) -> groupcache_cluster::clock::Clock {
        groupcache_cluster::clock::Clock::runtime()
    }

    fn install(&self, _: program::Groups, running: &Groups) {
        self.change(running, |_| {});
    }
}
