//! Hooks for the node or application that hosts a member.

use std::fmt;
use std::sync::Arc;

use groupcache_cluster::clock::Clock;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::Peers;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_proto::cluster::{FeedState, LoaderState};

use crate::clock::boot_time;
use crate::configuration::ValidConfiguration;
use crate::memory::{Memory, MemoryAccount};
use crate::peers::PeerClient;

/// The groups of a member, each with its loader.
pub type Groups = Vec<(Settings, Loading)>;

/// The host of a member. A node adds loader clients, access rules and Go peers; an application adds its own groups.
pub trait Program: Send + Sync + 'static {
    /// Applies a new configuration, and returns the groups that the member serves from now on. Called before any group
    /// uses the new configuration.
    fn configure(&self, configuration: ValidConfiguration, view: &View) -> Groups;

    /// Updates the `running` groups to those that `configure` returned. A host that also changes its groups at other
    /// times installs its latest ones instead.
    fn install(&self, configured: Groups, running: &groupcache_group::groups::Groups) {
        running.configure(configured);
    }

    /// The health of the loaders, for the operator.
    fn loader_states(&self) -> Vec<LoaderState> {
        Vec::new()
    }

    /// The names of the Secret files, for the operator.
    fn secret_files(&self) -> Vec<String> {
        Vec::new()
    }

    /// The state of the change feeds, for the operator.
    fn feed_states(&self) -> Vec<FeedState> {
        Vec::new()
    }

    /// The account for memory in flight. A host that charges its own uses to it returns the one that it has made.
    fn memory_account(&self, memory: &Memory) -> MemoryAccount {
        memory.account()
    }

    /// The clock for leases and TTLs. Except in tests, it must keep running while the host is suspended.
    fn clock(&self) -> Clock {
        boot_time()
    }

    /// The client for all key owners, for hosts where some owners are not nodes. `clock` is the groups' clock.
    fn peers(&self, nodes: Arc<PeerClient>, clock: Clock) -> Arc<dyn Peers> {
        drop(clock);
        nodes
    }
}

/// Groups whose loaders run in this process, as in an application that embeds the cache.
#[derive(Clone)]
pub struct OwnGroups(pub Arc<[(Settings, Loading)]>);

impl fmt::Debug for OwnGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(settings, _)| &settings.name)).finish()
    }
}

impl Program for OwnGroups {
    fn configure(&self, _: ValidConfiguration, _: &View) -> Groups {
        self.0.to_vec()
    }
}
