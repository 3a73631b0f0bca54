//! The groups that an application has defined, before its cache starts and while it runs.

use std::fmt;
use std::sync::{Arc, OnceLock};

use groupcache_group::group::Settings;
use groupcache_group::groups::Groups;
use groupcache_group::loader::Loader;
use groupcache_group::view::View;
use groupcache_member::configuration::ValidConfiguration;
use groupcache_member::program::{self, Program};
use parking_lot::Mutex;

/// The groups of a cache; empty until the cache is started.
pub(crate) type RunningGroups = Arc<OnceLock<Arc<Groups>>>;

/// The definitions of the groups. They are applied under their lock, so that a change of the ring at the same time does
/// not bring an earlier list back.
#[derive(Default)]
pub(crate) struct GroupList(Mutex<program::Groups>);

impl fmt::Debug for GroupList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.lock().iter().map(|(settings, _)| &settings.name)).finish()
    }
}

impl GroupList {
    /// Adds a group before the start.
    pub(crate) fn push(&self, settings: Settings, loader: Arc<dyn Loader>) {
        self.0.lock().push((settings, loader));
    }

    /// Changes the list, and lets the `running` groups follow it.
    pub(crate) fn change<R>(&self, running: &Groups, change: impl FnOnce(&mut program::Groups) -> R) -> R {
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

    fn install(&self, _: program::Groups, running: &Groups) {
        self.change(running, |_| {});
    }
}
