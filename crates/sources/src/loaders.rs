//! Clients for the user's loaders, implementing the group crate's `Loader` trait.
//!
//! * [`grpc`]: loaders that implement `groupcache.loader.v1`. `connections` manages the connections, `activity` detects
//!   unresponsive ones, and `batch_limit` adapts the batch size.
//! * [`http`]: loaders that respond to GET. `pool` manages the connections, and [`freshness`] derives the TTL from the
//!   headers. [`vary`] tells which headers of callers a response depends on.
//! * `sql`: PostgreSQL queries. [`databases`] holds their connection pools, and `database_server` connects.
//! * `credentials`: how the node authenticates to a loader.
//! * `resolver` resolves a loader's name and rejects forbidden addresses; `dialer` connects with TCP and TLS.
//! * `source`: the trait that all three kinds implement. Each [`failure`] has a [`verdict`].
//! * [`guard`] wraps a loader for one group with a timeout, a `queue`, `retry`, a `pause`, a `balancer` and a
//!   [`breaker`]. [`health`] is derived from the results. `batch_split` falls back to single loads, and `stopwatch`
//!   pauses the timeout while a load waits for this node's own resources.
//! * `permits` orders the queue's loads, and `limit` adapts how many are in flight.
//! * [`budget`]: the memory budget for responses, which `body` reads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::caller::CallerLoader;
use groupcache_cluster::loading::Loading;
use groupcache_member::configuration::{LoaderKind, LoaderSettings};
use groupcache_postgres::query::Query;
use groupcache_proto::cluster::{LoaderReach, LoaderState};
use groupcache_proto::inspect::LastRequest;
use groupcache_store::value::Key;
use parking_lot::Mutex;

use crate::loaders::budget::LoadMemory;
use crate::loaders::credentials::Credentials;
use crate::loaders::databases::Databases;
use crate::loaders::dialer::Dialer;
use crate::loaders::grpc::GrpcLoader;
use crate::loaders::guard::Guard;
use crate::loaders::health::Health;
use crate::loaders::http::HttpLoader;
use crate::loaders::metrics::LoadMetrics;
use crate::loaders::resolver::Resolver;
use crate::loaders::source::Source;
use crate::loaders::sql::SqlLoader;
use crate::secrets::Secrets;

mod activity;
mod balancer;
mod batch_limit;
mod batch_split;
mod body;
pub mod breaker;
pub mod budget;
mod connections;
pub(crate) mod credentials;
mod database_server;
pub mod databases;
pub mod dialer;
pub mod failure;
pub mod freshness;
pub mod grpc;
pub mod guard;
pub mod health;
pub mod http;
mod limit;
pub mod metrics;
mod pause;
mod permits;
pub mod pool;
mod queue;
pub mod resolver;
mod retry;
mod short_reads;
pub(crate) mod source;
mod sql;
mod stopwatch;
pub mod tag_headers;
#[cfg(test)]
mod test_servers;
pub mod vary;
pub mod verdict;

/// The User-Agent header of requests to loaders.
pub const AGENT: &str = concat!("groupcache-node/", env!("CARGO_PKG_VERSION"));

/// The limits of a group's cache that its loader must know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheLimits {
    /// Larger values are returned, but not cached.
    pub max_value_bytes: usize,
    /// Maximum age of values; `None`: unlimited.
    pub ttl: Option<Duration>,
    /// Maximum age of the result "no such key"; `None`: it is not cached.
    pub negative_ttl: Option<Duration>,
}

/// The loader of one group, with the settings that it was created from.
type LoaderEntry = ((CacheLimits, LoaderSettings), Arc<Guard>);

/// The active loaders. A loader that is unaffected by a configuration change keeps its connections and in-flight loads.
#[derive(Debug)]
pub struct Loaders {
    budget: LoadMemory,
    metrics: LoadMetrics,
    secrets: Secrets,
    databases: Databases,
    by_group: Mutex<HashMap<Arc<str>, LoaderEntry>>,
    /// These outlast every change of their groups, because waiting calls have offered their getters to them.
    callers: Mutex<HashMap<Arc<str>, Arc<CallerLoader>>>,
}

impl Loaders {
    /// Creates an empty set. `budget` limits the memory for responses, and `secrets` provides the credentials for
    /// loaders and databases.
    #[must_use]
    pub fn new(budget: LoadMemory, metrics: LoadMetrics, secrets: Secrets) -> Self {
        let databases = Databases::new(secrets.clone());
        Loaders { budget, metrics, secrets, databases, by_group: Mutex::default(), callers: Mutex::default() }
    }

    /// Returns the loader of each group, in the given order. Loaders of other groups are dropped.
    pub fn make(&self, groups: &[(Arc<str>, CacheLimits, LoaderSettings)]) -> Vec<Loading> {
        // Creating loaders does not block, so the lock is held only briefly.
        let mut by_group = self.by_group.lock();
        let mut callers = self.callers.lock();
        callers.retain(|name, _| groups.iter().any(|(group, ..)| group == name));
        let mut updated = HashMap::new();
        let mut loaders: Vec<Loading> = Vec::new();
        for (group, cache_limits, settings) in groups {
            let origin = (*cache_limits, settings.clone());
            let guard = match by_group.remove(group) {
                Some((former, guard)) if former == origin => Some(guard),
                _ => self.guard(group, *cache_limits, settings).map(Arc::new),
            };
            let Some(guard) = guard else {
                loaders.push(Loading::by_callers(callers.entry(Arc::clone(group)).or_default().clone()));
                continue;
            };
            self.metrics.begin(&[group]);
            loaders.push(Loading::ByLoader(guard.clone()));
            updated.insert(Arc::clone(group), (origin, guard));
        }
        for removed in by_group.keys().filter(|group| !updated.contains_key(*group)) {
            self.metrics.end(&[removed]);
        }
        self.databases.retain(|database| groups.iter().any(|(.., loader)| loader.kind.queries(database)));
        *by_group = updated;
        loaders
    }

    /// The connection pools of the SQL loaders.
    #[must_use]
    pub fn databases(&self) -> Databases {
        self.databases.clone()
    }

    /// Reads something from the guard of each group.
    pub fn by_group<T>(&self, read: impl Fn(&Guard) -> T) -> Vec<(Arc<str>, T)> {
        self.by_group.lock().iter().map(|(group, (_, guard))| (Arc::clone(group), read(guard))).collect()
    }

    /// The timeout of a group's loader, excluding time in the queue.
    #[must_use]
    pub fn timeout(&self, group: &str) -> Option<Duration> {
        self.by_group.lock().get(group).map(|((_, settings), _)| settings.timeout)
    }

    /// The last request for a key to the HTTP loader of a group, if it is on record.
    #[must_use]
    pub fn last_request(&self, group: &str, key: &Key) -> Option<LastRequest> {
        let guard = Arc::clone(&self.by_group.lock().get(group)?.1);
        guard.last_request(key)
    }

    /// What the responses of a group's loader have shown to be wrong with its settings.
    #[must_use]
    pub fn finding(&self, group: &str) -> Option<String> {
        self.by_group.lock().get(group)?.1.finding()
    }

    /// The health of the loaders, by group.
    #[must_use]
    pub fn states(&self) -> Vec<LoaderState> {
        let by_group = self.by_group.lock();
        let mut states: Vec<LoaderState> = by_group
            .iter()
            .map(|(group, ((_, settings), guard))| state(group, &settings.name, guard.health()))
            .collect();
        states.sort_by(|a, b| a.group.cmp(&b.group));
        states
    }

    /// `None` if callers load the values: one caller's failures must not open a breaker for the others.
    fn guard(&self, group: &Arc<str>, cache_limits: CacheLimits, settings: &LoaderSettings) -> Option<Guard> {
        let name = settings.name.clone();
        let budget = self.budget.group();
        let credentials = Credentials::new(settings.credentials.clone(), self.secrets.clone());
        let source: Box<dyn Source> = match &settings.kind {
            LoaderKind::Grpc { target, authority } => {
                let resolver = Resolver::system(target);
                let authority = authority.as_deref();
                let dialer = Dialer::grpc(settings.tls.as_ref(), settings.timeout);
                let calls = settings.max_in_flight;
                Box::new(GrpcLoader::new(name, resolver, authority, dialer, calls, credentials, budget))
            }
            LoaderKind::Caller => return None,
            LoaderKind::Http(template) => {
                let resolver = Resolver::system(&template.target());
                let template = template.clone();
                Box::new(HttpLoader::new(settings, template, resolver, cache_limits, credentials, budget))
            }
            LoaderKind::Sql { database, query, tag_column, .. } => {
                let query = Query::new(query, settings.timeout).with_tag_column(tag_column.clone());
                Box::new(SqlLoader::new(name, self.databases.get(database), query, budget))
            }
        };
        Some(Guard::around(source, group, settings, &self.metrics).with_refusals(self.budget.refusals()))
    }
}

fn state(group: &str, loader: &str, health: Health) -> LoaderState {
    let (reach, failure) = match health {
        Health::NotAsked => (LoaderReach::NotAsked, String::new()),
        Health::Answers => (LoaderReach::Answers, String::new()),
        Health::Fails(_, failure) => (LoaderReach::Fails, failure.to_string()),
    };
    LoaderState {
        group: group.to_owned(),
        loader: loader.to_owned(),
        reach: reach.into(),
        failure,
        findings: Vec::new(),
    }
}
