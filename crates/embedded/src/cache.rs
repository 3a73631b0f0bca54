//! Configures and starts the cache of one instance.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use groupcache_cluster::peer::NoPeers;
use groupcache_cluster::settings::{Mode, Settings};
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_member::config::Config;
use groupcache_member::join::Join;
use groupcache_member::member::Member;
use groupcache_member::membership::check_name;
use groupcache_member::metrics::MemberMetrics;
use groupcache_member::peers::IdleTimeout;
use groupcache_ports::shared_port::ApplicationPort;
use groupcache_process::readiness::Readiness;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use crate::definition::{Definition, Expiring, Load};
use crate::error::Error;
use crate::format::Json;
use crate::group::Group;
use crate::group_list::{GroupList, RunningGroups};
pub use crate::running::Running;

/// The default port for discovery and peer-to-peer calls.
const PORT: u16 = 8081;

/// How long a peer may be unresponsive before its keys fail over. It is longer than on dedicated nodes, because the
/// cache competes with the application for CPU.
const PEER_IDLE_TIMEOUT: IdleTimeout =
    IdleTimeout { first: Duration::from_secs(1), next: Duration::from_secs(3) };

/// A builder for the cache of one application instance.
///
/// Configure how the instance [joins](Cache::join) the cluster, add [groups](Cache::group), and then call
/// [`start`](Cache::start). See the [crate documentation](crate) for an example.
pub struct Cache {
    name: String,
    listen: SocketAddr,
    advertise: Option<String>,
    zone: String,
    machine: String,
    join: Option<(Vec<String>, String)>,
    ring_file: Option<PathBuf>,
    list: Arc<GroupList>,
    running_groups: RunningGroups,
}

impl std::fmt::Debug for Cache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cache").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Cache {
    /// Creates a builder for the instance called `name`.
    ///
    /// The name must be unique in the cluster, stay the same across restarts, and consist of 1 to 253 characters from
    /// `[a-z0-9.-]`. It is validated when the cache starts.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Cache {
            name: name.to_owned(),
            listen: SocketAddr::from(([0, 0, 0, 0], PORT)),
            advertise: None,
            zone: String::new(),
            machine: String::new(),
            join: None,
            ring_file: None,
            list: Arc::default(),
            running_groups: RunningGroups::default(),
        }
    }

    /// Sets the seed addresses (`host:port`) at which to discover the other instances.
    ///
    /// All instances must use the same addresses and the same `key`, a shared secret of at least 16 characters that a
    /// process needs in order to join. Without this call, the cache runs standalone.
    #[must_use]
    pub fn join<A: Into<String>>(self, addresses: impl IntoIterator<Item = A>, key: &str) -> Self {
        Cache { join: Some((addresses.into_iter().map(Into::into).collect(), key.to_owned())), ..self }
    }

    /// Persists the cluster membership in `file`, to prevent a split brain after a restart.
    ///
    /// Without it, an instance that is the only seed forms a second cluster if it restarts while the others are
    /// unresponsive. Writes to that cluster are later lost.
    #[must_use]
    pub fn remember_ring_in(self, file: impl Into<PathBuf>) -> Self {
        Cache { ring_file: Some(file.into()), ..self }
    }

    /// Adds a replicated key-value group with JSON values, and returns its handle.
    ///
    /// The group has no loader: it stores what is written with [`Group::set`] or [`Group::get_or_fill`]. Every instance
    /// holds all entries, regardless of `settings.mode`.
    pub fn replicated_group<T>(&mut self, settings: Settings) -> Group<T> {
        self.add_group(Definition::without_loader(Settings { mode: Mode::Replicated, ..settings }, Json))
    }

    /// Adds a group from a [`Definition`], and returns its handle.
    ///
    /// Use this for formats other than JSON, per-value TTLs, batch loaders, loaders that need their deadline, and
    /// partitioned key-value groups.
    pub fn add_group<T, F>(&mut self, definition: Definition<T, F>) -> Group<T, F> {
        let group = Group::new(&definition, Arc::clone(&self.running_groups));
        let Definition { settings, loading, .. } = definition;
        self.list.push((settings, loading));
        group
    }

    /// Sets the TCP and UDP address on which to listen for other instances. Default: `0.0.0.0:8081`.
    #[must_use]
    pub fn listen(self, address: SocketAddr) -> Self {
        Cache { listen: address, ..self }
    }

    /// Sets the `host:port` that other instances use to reach this one. Use it if they cannot reach the address of its
    /// network interface, for example behind NAT.
    #[must_use]
    pub fn advertise(self, address: impl Into<String>) -> Self {
        Cache { advertise: Some(address.into()), ..self }
    }

    /// Names the zone in which this instance runs. With instances in three zones or more, the cluster keeps its quorum
    /// when one zone is lost. The backups of key-value groups are placed in other zones, too.
    #[must_use]
    pub fn zone(self, name: impl Into<String>) -> Self {
        Cache { zone: name.into().trim().to_owned(), ..self }
    }

    /// Names the machine that this instance runs on, which counts like a [zone](Cache::zone) where zones do not
    /// suffice. Default: the instance's IP address, so set it if each container has its own.
    #[must_use]
    pub fn machine(self, name: impl Into<String>) -> Self {
        Cache { machine: name.into(), ..self }
    }

    /// Adds a read-through group with JSON values, and returns its handle.
    ///
    /// The group uses at most `max_bytes` per instance. On a cache miss, the key's owner calls `load`, which returns
    /// `None` if the key does not exist in the data source.
    pub fn group<T, F, R, E>(&mut self, name: &str, max_bytes: u64, load: F) -> Group<T>
    where
        T: Serialize + DeserializeOwned,
        F: Fn(String) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Option<T>, E>> + Send + 'static,
        E: Display,
    {
        self.group_with(Settings::new(name, max_bytes), load)
    }

    /// Like [`Cache::group`], but takes [`Settings`], for example to set a TTL. All instances must use the same
    /// settings.
    pub fn group_with<T, F, R, E>(&mut self, settings: Settings, load: F) -> Group<T>
    where
        T: Serialize + DeserializeOwned,
        F: Fn(String) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Option<T>, E>> + Send + 'static,
        E: Display,
    {
        let load = move |request: Load| {
            let loading = load(request.key);
            async move { Ok::<_, E>(loading.await?.map(Expiring::from)) }
        };
        self.add_group(Definition::with_loader(settings, Json, load))
    }

    /// Starts the cache and returns a handle that keeps it running.
    ///
    /// With [`Cache::join`], wait for [`Running::ready`] before using a group. Joining takes several seconds, and until
    /// the instance has received its first membership, operations fail with [`Error::NotStarted`].
    ///
    /// # Errors
    /// Returns [`Error::Start`] if the port is in use, or if the instance name, an address or the shared key is
    /// invalid.
    pub async fn start(mut self) -> Result<Running, Error> {
        let readiness = Readiness::new();
        let member = match self.config()? {
            Some(config) => {
                let program = self.list.clone();
                let metrics = MemberMetrics::default();
                let member = Member::start(&config, program, metrics, &readiness)
                    .await
                    .context("joining the other instances");
                Some(member.map_err(Error::Start)?)
            }
            None => None,
        };
        Ok(self.run(member, readiness))
    }

    /// Like [`Cache::start`], but shares the application's listener instead of opening another port.
    ///
    /// The returned [`ApplicationPort`] yields the connections that are not from other instances, and can be passed to
    /// `axum::serve`. If the application uses TLS, it performs the handshake on each of these connections itself.
    ///
    /// # Errors
    /// Same as [`Cache::start`]. Also fails if [`Cache::join`] was not called.
    pub async fn start_on(mut self, port: TcpListener) -> Result<(Running, ApplicationPort), Error> {
        let readiness = Readiness::new();
        let Some(config) = self.config()? else {
            return Err(Error::Start(anyhow::anyhow!(
                "Cache::start_on shares the port with other instances: call Cache::join first"
            )));
        };
        let (member, application) =
            Member::share(port, &config, self.list.clone(), &readiness).await.map_err(Error::Start)?;
        Ok((self.run(Some(member), readiness), application))
    }

    /// Returns the member configuration, or `None` for a standalone cache.
    fn config(&mut self) -> Result<Option<Config>, Error> {
        check_name(&self.name).map_err(Error::Start)?;
        let Some((addresses, key)) = self.join.take() else { return Ok(None) };
        let join = Join::new(addresses, &key, None).map_err(Error::Start)?;
        Ok(Some(Config {
            cluster_address: self.listen,
            advertise: self.advertise.take(),
            zone: self.zone.clone(),
            machine: self.machine.clone(),
            join: Some(Join { ring_file: self.ring_file.take(), ..join }),
            idle_timeout: PEER_IDLE_TIMEOUT,
            ..Config::local(&self.name)
        }))
    }

    fn run(self, member: Option<Member>, readiness: Readiness) -> Running {
        let groups = match &member {
            Some(member) => Arc::clone(member.groups()),
            None => {
                let groups = Groups::new(Arc::new(NoPeers), Leases::standalone());
                self.list.change(&groups, |_| {});
                if let Ok(view) = View::alone(&self.name) {
                    groups.adopt(Arc::new(view));
                }
                Arc::new(groups)
            }
        };
        let _ = self.running_groups.set(Arc::clone(&groups));
        Running { member, readiness, groups, list: self.list }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicU32, Ordering};

    use groupcache_group::leases::DEFAULT_BOUND;
    use groupcache_launcher::ports::free_port;

    use super::*;

    async fn count_load(_key: String) -> Result<Option<u32>, Infallible> {
        static LOADS: AtomicU32 = AtomicU32::new(0);
        Ok(Some(LOADS.fetch_add(1, Ordering::Relaxed)))
    }

    /// Fails if instances drop their entries with their leases.
    #[tokio::test]
    async fn instances_keep_their_entries_through_a_pause() {
        let addresses = [free_port(), free_port(), free_port()];
        let mut instances: Vec<(Running, Group<u32>)> = Vec::new();
        for (at, address) in addresses.iter().enumerate() {
            let seeds = addresses.iter().map(ToString::to_string);
            let mut cache =
                Cache::new(&format!("app-{at}")).listen(*address).join(seeds, "the key of these instances");
            let versions = cache.group("versions", 1 << 20, count_load);
            instances.push((cache.start().await.unwrap(), versions));
        }
        let read_all = async || {
            for (running, _) in &instances {
                running.ready().await.unwrap();
            }
            let mut found = Vec::new();
            for key in 0..30 {
                found.push(instances[0].1.get(format!("user-{key}")).await.unwrap());
            }
            found
        };
        let before = read_all().await;
        tokio::time::pause();
        tokio::time::advance(DEFAULT_BOUND + Duration::from_secs(1)).await;
        tokio::time::resume();
        assert!(!instances[0].0.groups.leases().serves_now(), "the lease has outlasted the pause");
        assert_eq!(read_all().await, before, "each load returns a new version");
    }
}
