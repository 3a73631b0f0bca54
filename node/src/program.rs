//! What a node adds to a member of the ring: the loaders, change feeds, the access rules, and Go processes.

use std::sync::Arc;

use groupcache_cluster::clock::Clock;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::Peers;
use groupcache_cluster::view::View;
use groupcache_member::configuration::{AccessPolicy, Token, ValidConfiguration};
use groupcache_member::memory::{Memory, MemoryAccount};
use groupcache_member::peers::PeerClient;
use groupcache_member::program::{Groups, OwnGroups, Program};
use groupcache_ports::client_queue::ClientQueue;
use groupcache_proto::cluster::{FeedState, LoaderState};
use groupcache_sources::feeds::Feeds;
use groupcache_sources::loader_changes::LoaderChanges;
use groupcache_sources::loaders::budget::LoadMemory;
use groupcache_sources::loaders::{CacheLimits, Loaders};
use groupcache_sources::queries::Queries;
use groupcache_sources::secrets::Secrets;
use groupcache_tls::reloader::Reloader;
use groupcache_tls::server_certificate::ServerCertificate;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::access::Access;
use crate::calls::incoming::Incoming;
use crate::data::encrypted;
use crate::go_peers::GoPeers;
use crate::go_peers::owners::NodesAndGoProcesses;
use crate::metrics::Metrics;
use crate::overload::shedder::Shedder;
use crate::redis::database::DatabaseGroups;
use crate::start::config::Config;

/// What a node adds to a member.
pub(crate) struct NodeProgram {
    own_groups: Option<OwnGroups>,
    clock: Clock,
    pub(crate) loaders: Loaders,
    pub(crate) feeds: Feeds,
    queries: Queries,
    loader_changes: LoaderChanges,
    secrets: Secrets,
    /// The memory budget for responses of loaders.
    account: MemoryAccount,
    pub(crate) load_budget: LoadMemory,
    /// The memory budget for requests of applications.
    pub(crate) incoming: Incoming,
    pub(crate) clients: Arc<ClientQueue>,
    pub(crate) shedder: Arc<Shedder>,
    pub(crate) access: Access,
    /// The rules in the file of a node with `--join`. The ring has none until most members have such a file.
    own_rules: Option<Vec<Token>>,
    pub(crate) go: Arc<GoPeers>,
    pub(crate) redis_group: DatabaseGroups,
    /// The certificate of the ports for applications; `None`: they do not use TLS.
    pub(crate) data_certificate: Option<Reloader<ServerCertificate>>,
    pub(crate) metrics: Metrics,
}

impl NodeProgram {
    /// Reads the tokens and the certificate of the data port.
    ///
    /// # Errors
    /// If they are invalid.
    pub(crate) fn new(config: &Config, clock: Clock) -> anyhow::Result<Self> {
        let metrics = Metrics::default();
        let account = config.member.memory.account();
        let load_budget = LoadMemory::of(&account);
        let secrets = Secrets::new(config.secret_dir.clone());
        let loaders = Loaders::new(load_budget.clone(), metrics.loads.clone(), secrets.clone());
        Ok(NodeProgram {
            own_groups: config.own_groups.clone(),
            clock,
            queries: Queries::new(loaders.databases(), metrics.queries.clone()),
            loader_changes: LoaderChanges::new(secrets.clone()),
            feeds: Feeds::new(loaders.databases(), config.feed_slots_stay, metrics.feeds.clone()),
            loaders,
            secrets,
            load_budget,
            incoming: Incoming::of(&account),
            account,
            clients: ClientQueue::new(Handle::current().metrics().num_workers()),
            shedder: Arc::new(Shedder::new(metrics.shed.clone())),
            access: match &config.token_dir {
                Some(folder) => {
                    Access::with_tokens(folder, config.client_secret.as_deref(), metrics.access.clone())?
                }
                None => Access::open(),
            },
            own_rules: own_rules(config),
            go: GoPeers::new(metrics.go.clone(), metrics.member.peers.clone()),
            redis_group: DatabaseGroups::default(),
            data_certificate: encrypted::certificate(config)?,
            metrics,
        })
    }

    /// Starts the tasks that reload the data port's certificate and tokens, and the Secrets of loaders, when their
    /// files change.
    pub(crate) fn watch_files(&self, config: &Config, background: &mut JoinSet<()>) {
        if let (Some(folder), Some(reloader)) = (&config.data_tls_dir, self.data_certificate.clone()) {
            background.spawn(reloader.follow(folder.clone(), config.data_tls_interval));
        }
        if let Some(folder) = &config.token_dir {
            background.spawn(self.access.clone().watch(folder.clone()));
        }
        background.spawn(self.secrets.clone().follow());
    }
}

fn own_rules(config: &Config) -> Option<Vec<Token>> {
    let configuration = config.member.join.as_ref()?.configuration.as_ref()?;
    let access = groupcache_control::configuration::settings(configuration).ok()?.access?;
    Some(access.tokens)
}

impl Program for NodeProgram {
    fn configure(&self, configuration: ValidConfiguration, view: &View) -> Groups {
        // Apply the rules before the groups, so that no group ever serves an unauthorized caller.
        self.access.set_rules(match (configuration.access, &self.own_rules) {
            (AccessPolicy::Unspecified, Some(rules)) => AccessPolicy::Rules(rules.clone()),
            (policy, _) => policy,
        });
        self.access.set_pending_groups(configuration.pending_groups);
        self.access.forbid_flush(configuration.flush_forbidden);
        self.go.update(configuration.go_peers, view);
        self.redis_group.set(configuration.redis, configuration.ambiguous_redis_prefixes);
        self.loader_changes.configure(&configuration.groups);
        self.queries.configure(&configuration.groups, &configuration.change_feeds);
        self.feeds.configure(configuration.change_feeds, &configuration.groups, view);
        if let Some(own_groups) = &self.own_groups {
            return own_groups.0.to_vec();
        }
        let with_loader: Vec<_> = configuration
            .groups
            .iter()
            .filter_map(|(group, loader)| {
                let cache_limits = CacheLimits {
                    max_value_bytes: group.max_value_bytes,
                    ttl: group.ttl,
                    negative_ttl: group.negative_ttl,
                };
                Some((Arc::clone(&group.name), cache_limits, loader.clone()?))
            })
            .collect();
        let mut new_loaders = self.loaders.make(&with_loader).into_iter();
        self.loaders.databases().share_between(view.snapshot().members().len());
        let mut groups = Vec::new();
        for (group, loader) in configuration.groups {
            let loading = loader.and_then(|_| new_loaders.next()).unwrap_or(Loading::None);
            let loading = loading.wrap(|loader| self.feeds.limit(&group.name, loader, &self.queries));
            groups.push((group, loading));
        }
        groups
    }

    fn install(&self, configured: Groups, running: &groupcache_group::groups::Groups) {
        running.configure(configured);
        self.loader_changes.flush_changed(running);
        self.queries.start_checks(running);
        self.shedder.export_counters(running);
        self.metrics.getters.export_counters(running);
    }

    fn loader_states(&self) -> Vec<LoaderState> {
        self.queries.amend(self.loaders.states())
    }

    fn secret_files(&self) -> Vec<String> {
        self.secrets.names()
    }

    fn feed_states(&self) -> Vec<FeedState> {
        self.feeds.states()
    }

    fn memory_account(&self, _: &Memory) -> MemoryAccount {
        self.account.clone()
    }

    fn clock(&self) -> Clock {
        self.clock.clone()
    }

    fn peers(&self, nodes: Arc<PeerClient>, clock: Clock) -> Arc<dyn Peers> {
        Arc::new(NodesAndGoProcesses::new(nodes, Arc::clone(&self.go), clock))
    }
}
