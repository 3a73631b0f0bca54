//! Validates the configuration of a snapshot, and converts it into the groups, loaders and access rules of a node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::settings::Settings;
use groupcache_control::configuration;
use groupcache_group::pool::PoolSettings;
use groupcache_proto::cluster;
use groupcache_ring::SharedRing;
pub use groupcache_settings::MAX_GROUPS;
pub use groupcache_settings::access::{MAX_TOKENS, Token};
use groupcache_settings::change_feed::ChangeFeed;
use groupcache_settings::credentials::Credentials;
pub use groupcache_settings::database::Database;
use groupcache_settings::go_peers::GoPeers;
use groupcache_settings::group::{DEFAULT_LOAD_TIMEOUT_MILLISECONDS, Flush, Group};
pub use groupcache_settings::group::{MAX_KEY_BYTES, MAX_VALUE_BYTES, is_group_name};
use groupcache_settings::intended::Intended;
use groupcache_settings::invalidation::{DirectWrites, MAX_PURGE_TIMEOUT_MILLISECONDS};
use groupcache_settings::redis_port::RedisPort;
pub use groupcache_settings::url::UrlTemplate;
use groupcache_settings::{address, loader};
use groupcache_tls::expected::ServerRequirements;

/// The longest purge timeout. A purge also prevents caching of fetched values for that time.
pub const MAX_PURGE_TIMEOUT: Duration =
    Duration::from_millis(MAX_PURGE_TIMEOUT_MILLISECONDS.unsigned_abs() as u64);

/// Cap on the staleness bounds of previous versions.
const MAX_PREVIOUS_BOUND: Duration = Duration::from_secs(600);

/// A validated configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct ValidConfiguration {
    /// The groups, each with its loader, if it has one.
    pub groups: Vec<(Settings, Option<LoaderSettings>)>,
    /// The groups that have no budget of their own, and the node's memory for all groups.
    pub pool: PoolSettings,
    /// The duration of a read lease.
    pub staleness_bound: Duration,
    /// The longest bound under which a lease may still be valid; at least `staleness_bound`.
    pub longest_bound: Duration,
    /// The access rules of the data port.
    pub access: AccessPolicy,
    /// The names of the groups that clients may not flush.
    pub flush_forbidden: Vec<String>,
    /// The names of the groups that are in the spec, but wait for a Secret.
    pub pending_groups: Vec<String>,
    /// The change feeds that invalidate entries, each with its database.
    pub change_feeds: Vec<(Database, ChangeFeed)>,
    /// Settings for Go processes that are peers of this node.
    pub go_peers: Option<GoPeers>,
    /// The ring that this cluster shares with Go processes.
    pub fleet: Option<SharedRing>,
    /// The default groups for Redis clients that name none.
    pub redis: RedisPort,
    /// The names of groups with which a Redis key must not begin.
    pub ambiguous_redis_prefixes: Vec<String>,
}

/// The access rules of a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AccessPolicy {
    /// The configuration has none. A port that requires tokens rejects every call.
    #[default]
    Unspecified,
    /// No token is required.
    Open,
    /// Callers need one of these tokens, and may do what its rule allows.
    Rules(Vec<Token>),
}

/// The settings of a loader for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct LoaderSettings {
    /// The loader's name.
    pub name: String,
    /// Its protocol and address.
    pub kind: LoaderKind,
    /// The certificate that the loader must present. If `None`, an https URL needs a publicly trusted certificate for
    /// its host, and other addresses use no TLS.
    pub tls: Option<ServerRequirements>,
    /// What nodes present to the loader.
    pub credentials: Credentials,
    /// Additional headers of an HTTP loader that hold tags.
    pub tag_headers: Option<Vec<String>>,
    /// Which responses of an HTTP loader callers share, if the spec says so.
    pub sharing: Option<loader::Sharing>,
    /// Timeout of one load.
    pub timeout: Duration,
    /// Maximum number of loads in flight for one group at this node.
    pub max_in_flight: usize,
    /// Maximum number of queued loads per group.
    pub max_queued: usize,
    /// Maximum time that a load waits in the queue; `None`: as long as its Gets wait.
    pub queue_timeout: Option<Duration>,
    /// Maximum number of attempts per load, including the first; all within the timeout.
    pub max_attempts: u32,
    /// When the circuit breaker stops loads.
    pub breaker: BreakerSettings,
}

/// Settings of a loader's circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BreakerSettings {
    /// The breaker opens when this percentage of the loads in the window has failed.
    pub failure_percent: u32,
    /// The period in which loads are counted.
    pub window: Duration,
    /// Maximum time that the breaker stays open before a load is tried.
    pub open: Duration,
}

/// The protocol and address of a loader.
#[derive(Clone, Debug, PartialEq)]
pub enum LoaderKind {
    /// A service that speaks `groupcache.loader.v1`.
    Grpc {
        /// Host and port.
        target: String,
        /// The `:authority` to send; `None`: the target.
        authority: Option<String>,
    },
    /// A service that responds to GET with the value.
    Http(UrlTemplate),
    /// A query of a database.
    Sql {
        /// The database.
        database: Box<Database>,
        /// The query.
        query: Arc<str>,
        /// Its column with the tags of each row.
        tag_column: Option<String>,
        /// The findings about it that are not reported.
        intended: Intended,
    },
    /// The function of an application that waits for the key.
    Caller,
}

impl LoaderKind {
    /// Whether this loader queries the given database.
    #[must_use]
    pub fn queries(&self, other: &Database) -> bool {
        matches!(self, LoaderKind::Sql { database, .. } if **database == *other)
    }
}

/// Validates a configuration. `group_bytes` is the limit for the sum of the groups' budgets.
///
/// # Errors
/// All errors, each with its field.
pub fn check(wire: &cluster::Configuration, group_bytes: u64) -> Result<ValidConfiguration, Vec<String>> {
    let settings = configuration::settings(wire)?;
    let mut faults = settings.faults();
    if settings.budgets() > group_bytes {
        let budgets = settings.describe_budgets();
        faults.push(format!(
            "{budgets}, but this node has only {group_bytes} bytes for groups: lower maxBytes or raise the memory limit"
        ));
    }
    let mut databases = HashMap::new();
    for database in &settings.databases {
        faults.extend(configuration::database_faults(database));
        databases.insert(database.name.as_str(), database.clone());
    }
    let mut loaders = HashMap::new();
    for loader in &settings.loaders {
        match configuration::certificate(loader) {
            Ok(tls) => drop(loaders.insert(&loader.name, LoaderSettings::of(loader, tls, &databases))),
            Err(found) => faults.extend(found),
        }
    }
    if !faults.is_empty() {
        return Err(faults);
    }
    let purge_timeout = milliseconds(settings.invalidation.purge_timeout_milliseconds);
    let staleness_bound = settings.invalidation.staleness_bound_seconds.duration();
    // An excessive value is no reason to reject the snapshot: at worst, Removes wait longer than necessary.
    let longest_bound = Duration::from_millis(wire.longest_staleness_bound_ms).min(MAX_PREVIOUS_BOUND);
    let direct_writes = settings.invalidation.direct_writes != Some(DirectWrites::Disabled);
    let groups = settings.groups.iter().filter_map(|group| {
        if group.is_key_value() {
            return Some((Settings { purge_timeout, direct_writes, ..Settings::of(group) }, None));
        }
        let loader = if group.is_loaded_by_callers() {
            LoaderSettings::of_callers(group)
        } else {
            loaders.get(&settings.loader_of(group)?.name)?.clone()?
        };
        // Refreshes and fetches from Go processes get this time, including their wait in a queue.
        let load_timeout = loader.timeout + loader.queue_timeout.unwrap_or_default();
        Some((Settings { load_timeout, purge_timeout, direct_writes, ..Settings::of(group) }, Some(loader)))
    });
    let fleet = configuration::fleet(&settings);
    let with_database = |feed: &ChangeFeed| {
        databases.get(feed.database.as_str()).map(|database| (database.clone(), feed.clone()))
    };
    let protected = settings.groups.iter().filter(|group| group.flush == Some(Flush::Forbidden));
    let pooled = settings.groups.iter().filter(|group| group.is_pooled());
    let redis = settings.redis.clone().unwrap_or_default();
    Ok(ValidConfiguration {
        pool: PoolSettings {
            cache_memory: group_bytes,
            groups: pooled.map(|group| group.name.clone()).collect(),
        },
        pending_groups: configuration::pending::groups(wire),
        flush_forbidden: protected.map(|group| group.name.clone()).collect(),
        groups: groups.collect(),
        staleness_bound,
        longest_bound: longest_bound.max(staleness_bound),
        access: match &settings.access {
            _ if wire.access.is_none() => AccessPolicy::Unspecified,
            None => AccessPolicy::Open,
            Some(access) => AccessPolicy::Rules(access.tokens.clone()),
        },
        change_feeds: settings.change_feeds.iter().filter_map(with_database).collect(),
        go_peers: settings.go_peers,
        fleet,
        ambiguous_redis_prefixes: redis.ambiguous_prefixes(&settings.groups),
        redis,
    })
}

impl BreakerSettings {
    fn of(breaker: &loader::CircuitBreaker) -> Self {
        let seconds = |seconds: i32| milliseconds(seconds) * 1000;
        BreakerSettings {
            failure_percent: breaker.failure_percent.unsigned_abs(),
            window: seconds(breaker.window_seconds),
            open: seconds(breaker.open_seconds),
        }
    }
}

impl LoaderSettings {
    /// The settings for a group with `loader: Caller`: its timeout, and defaults for the rest.
    fn of_callers(group: &Group) -> Self {
        let concurrency = loader::Concurrency::default();
        LoaderSettings {
            name: "Caller".to_owned(),
            kind: LoaderKind::Caller,
            tls: None,
            credentials: Credentials::default(),
            tag_headers: None,
            sharing: None,
            timeout: milliseconds(
                group.load_timeout_milliseconds.unwrap_or(DEFAULT_LOAD_TIMEOUT_MILLISECONDS),
            ),
            max_in_flight: concurrency.max_in_flight_per_node.unsigned_abs() as usize,
            max_queued: concurrency.max_queued.unsigned_abs() as usize,
            queue_timeout: None,
            max_attempts: 1,
            breaker: BreakerSettings::of(&loader::CircuitBreaker::default()),
        }
    }

    /// Converts the settings of a loader; `None`: its address is invalid.
    fn of(
        loader: &loader::Loader,
        tls: Option<ServerRequirements>,
        databases: &HashMap<&str, Database>,
    ) -> Option<Self> {
        let kind = match (&loader.grpc, &loader.http, &loader.sql) {
            (Some(grpc), ..) => LoaderKind::Grpc {
                target: address::host_and_port(&grpc.target)?.to_owned(),
                authority: grpc.authority.clone(),
            },
            (None, Some(http), _) => LoaderKind::Http(UrlTemplate::parse(&http.url).ok()?),
            (None, None, Some(sql)) => LoaderKind::Sql {
                database: Box::new(databases.get(sql.database.as_str())?.clone()),
                query: Arc::from(sql.query.as_str()),
                tag_column: sql.tag_column.clone(),
                intended: sql.intended.clone().unwrap_or_default(),
            },
            (None, None, None) => return None,
        };
        let concurrency = &loader.concurrency;
        Some(LoaderSettings {
            name: loader.name.clone(),
            kind,
            tls,
            credentials: loader.credentials.clone().unwrap_or_default(),
            tag_headers: loader.http.as_ref().and_then(|http| http.tag_headers.clone()),
            sharing: loader.http.as_ref().and_then(|http| http.sharing),
            timeout: milliseconds(loader.timeout_milliseconds),
            max_in_flight: concurrency.max_in_flight_per_node.unsigned_abs() as usize,
            max_queued: concurrency.max_queued.unsigned_abs() as usize,
            queue_timeout: concurrency.queue_timeout_milliseconds.map(milliseconds),
            max_attempts: loader.retry.max_attempts.unsigned_abs(),
            breaker: BreakerSettings::of(&loader.circuit_breaker),
        })
    }
}

fn milliseconds(number: i32) -> Duration {
    Duration::from_millis(u64::from(number.unsigned_abs()))
}

#[cfg(test)]
mod tests;
