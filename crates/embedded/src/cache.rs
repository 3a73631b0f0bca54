//! Configures and starts the cache of one instance.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use groupcache_group::group::{Mode, Settings};
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_group::peer::NoPeers;
use groupcache_group::view::View;
use groupcache_member::config::Config;
use groupcache_member::join::Join;
use groupcache_member::member::Member;
use groupcache_member::membership::check_name;
use groupcache_member::metrics::MemberMetrics;
use groupcache_member::peers::IdleTimeout;
use groupcache_member::ports::shared_port::ApplicationPort;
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

/// The port on which instances find and call each other.
const PORT: u16 = 8081;

/// The time for which another instance may be silent before it counts as unreachable, and its keys are loaded
/// elsewhere. It is longer than between nodes, because an application does other work on the same processors.
const PEER_IDLE_TIMEOUT: IdleTimeout =
    IdleTimeout { first: Duration::from_secs(1), next: Duration::from_secs(3) };

/// The configuration of a cache: how it finds the other instances, and its groups.
pub struct Cache {
    name: String,
    listen: SocketAddr,
    advertise: Option<String>,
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
    /// Configures the cache of the instance `name`. Each instance needs a name of its own, and keeps it when it
    /// restarts: 1 to 253 of `[a-z0-9.-]`.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Cache {
            name: name.to_owned(),
            listen: SocketAddr::from(([0, 0, 0, 0], PORT)),
            advertise: None,
            join: None,
            ring_file: None,
            list: Arc::default(),
            running_groups: RunningGroups::default(),
        }
    }

    /// Finds the other instances at these addresses, each `host:port`. All instances have the same list, and the same
    /// `key` of 16 characters or more, without which no process can join.
    #[must_use]
    pub fn join<A: Into<String>>(self, addresses: impl IntoIterator<Item = A>, key: &str) -> Self {
        Cache { join: Some((addresses.into_iter().map(Into::into).collect(), key.to_owned())), ..self }
    }

    /// Remembers the ring in this file. Without it, an instance at the only address to join from begins a second ring
    /// if it restarts while the others do not respond, and changes in that ring are lost later.
    #[must_use]
    pub fn remember_ring_in(self, file: impl Into<PathBuf>) -> Self {
        Cache { ring_file: Some(file.into()), ..self }
    }

    /// Adds a group without a source. It holds the values of [`Group::set`] and [`Group::get_or_fill`], and every
    /// instance has a copy of all of them.
    pub fn replicated_group<T>(&mut self, settings: Settings) -> Group<T> {
        self.add_group(Definition::without_loader(Settings { mode: Mode::Replicated, ..settings }, Json))
    }

    /// Adds a group of any kind: with another format than JSON, with a ttl for each value, with a loader that knows its
    /// deadline or takes many keys, or without a loader.
    pub fn add_group<T, F>(&mut self, definition: Definition<T, F>) -> Group<T, F> {
        let group = Group::new(&definition.settings, Arc::clone(&self.running_groups));
        self.list.push(definition.settings, definition.loader);
        group
    }

    /// Listens at this address for other instances, over TCP and UDP. The default is port 8081 of every interface.
    #[must_use]
    pub fn listen(self, address: SocketAddr) -> Self {
        Cache { listen: address, ..self }
    }

    /// Tells other instances to call this one at this host and port, if they cannot reach the address of its interface.
    #[must_use]
    pub fn advertise(self, address: impl Into<String>) -> Self {
        Cache { advertise: Some(address.into()), ..self }
    }

    /// Adds a group that takes at most `max_bytes` in each instance. `load` reads a missing key from the source, and
    /// returns `None` if the source has no such key.
    pub fn group<T, F, R, E>(&mut self, name: &str, max_bytes: u64, load: F) -> Group<T>
    where
        T: Serialize + DeserializeOwned,
        F: Fn(String) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Option<T>, E>> + Send + 'static,
        E: Display,
    {
        self.group_with(Settings::new(name, max_bytes), load)
    }

    /// Adds a group as [`Cache::group`] does, with a ttl and other settings. All instances need the same settings.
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

    /// Starts the cache. Its groups answer at once. Until this instance has found the others, which takes some seconds,
    /// every Get asks the source, and nothing is kept; [`Running::ready`] waits for that.
    ///
    /// # Errors
    /// If the port is in use, or the name, an address or the key is invalid.
    pub async fn start(mut self) -> Result<Running, Error> {
        let readiness = Readiness::new();
        let member = match self.config()? {
            Some(config) => {
                let (program, metrics) = (self.list.clone(), MemberMetrics::default());
                let member = Member::start(&config, program, metrics, &readiness)
                    .await
                    .context("joining the other instances");
                Some(member.map_err(Error::Start)?)
            }
            None => None,
        };
        Ok(self.run(member, readiness))
    }

    /// Starts the cache on a port that the application has bound for itself, so that it needs no other one. The
    /// application gets back the connections of its own clients, for `axum::serve` or others. They may use TLS: the
    /// application then makes the handshake on each connection that it gets.
    ///
    /// # Errors
    /// As [`Cache::start`], or if [`Cache::join`] was not called.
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

    /// The configuration of the member that joins the others; `None` if this instance is alone.
    fn config(&mut self) -> Result<Option<Config>, Error> {
        check_name(&self.name).map_err(Error::Start)?;
        let Some((addresses, key)) = self.join.take() else { return Ok(None) };
        let join = Join::new(addresses, &key, None).map_err(Error::Start)?;
        Ok(Some(Config {
            cluster_address: self.listen,
            advertise: self.advertise.take(),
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
