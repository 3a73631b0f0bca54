//! Converts the settings of a spec to the node configuration, and back.
//!
//! The configuration carries the groups and loaders as JSON, as in the spec. `legacy` reads the first release's format.

use groupcache_proto::cluster;
use groupcache_ring::{Library, SharedRing};
use groupcache_settings::database::Database;
use groupcache_settings::go_peers;
use groupcache_settings::group::{Eviction, Group};
use groupcache_settings::invalidation::{
    DEFAULT_PURGE_TIMEOUT_MILLISECONDS, DEFAULT_STALENESS_BOUND_SECONDS, DirectWrites,
};
use groupcache_settings::loader::{Loader, LoaderTls};
use groupcache_settings::quantity::Quantity;
use groupcache_settings::url::UrlTemplate;
use groupcache_settings::{Settings, address};
use groupcache_tls::expected::ServerRequirements;
use serde_json::{Value, json};

mod access;
pub mod held_back;
mod legacy;
pub mod pending;
mod placeholders;

/// The default staleness bound: a node's read lease expires this long after its last heartbeat.
pub const STALENESS_BOUND_MS: u64 = DEFAULT_STALENESS_BOUND_SECONDS as u64 * 1000;
/// The default timeout of a purge at one node.
pub const PURGE_TIMEOUT_MS: u64 = DEFAULT_PURGE_TIMEOUT_MILLISECONDS as u64;

/// The ledger is a ConfigMap of at most 1 MiB. This many loaders always fit; more must share [`MAX_LOADER_BYTES`].
const LOADERS_OF_ANY_SIZE: usize = 16;
const MAX_LOADER_BYTES: usize = 256 << 10;

/// Validates the settings of a spec and converts them to the node configuration.
///
/// The CustomResourceDefinition rejects most errors at `kubectl apply`. They are checked again here, because the
/// installed definition may be older than this binary.
///
/// # Errors
/// Every violation, with its field and rule.
pub fn configuration(settings: &Settings) -> Result<cluster::Configuration, Vec<String>> {
    let mut faults = settings.faults();
    faults.extend(settings.loaders.iter().filter_map(|loader| certificate(loader).err()).flatten());
    faults.extend(settings.databases.iter().flat_map(database_faults));
    faults.extend(too_many_loader_bytes(settings));
    faults.extend(too_little_memory(settings));
    if faults.is_empty() { Ok(to_wire(settings)) } else { Err(faults) }
}

/// Converts valid settings into the configuration for nodes.
#[must_use]
pub fn to_wire(settings: &Settings) -> cluster::Configuration {
    cluster::Configuration {
        groups: Vec::new(),
        loaders: Vec::new(),
        staleness_bound_ms: settings.invalidation.staleness_bound_seconds.millis(),
        purge_timeout_ms: u64::from(settings.invalidation.purge_timeout_milliseconds.unsigned_abs()),
        // Set by the ledger, which knows which previous bounds are still in effect.
        longest_staleness_bound_ms: 0,
        access: Some(access::rules(settings.access.as_ref())),
        settings: settings_json(settings).to_string(),
    }
}

/// The settings as JSON. Optional settings are left out if they are not set, so that a release that does not know them
/// writes the same text.
fn settings_json(settings: &Settings) -> Value {
    let mut written = json!({"groups": normalized(settings), "loaders": settings.loaders});
    if !settings.databases.is_empty() {
        written["databases"] = json!(settings.databases);
    }
    if !settings.change_feeds.is_empty() {
        written["changeFeeds"] = json!(settings.change_feeds);
    }
    if let Some(go_peers) = &settings.go_peers {
        written["goPeers"] = json!(go_peers);
    }
    if let Some(redis) = settings.redis.as_ref().filter(|redis| redis.group_of(0).is_some()) {
        written["redis"] = json!(redis);
    }
    if settings.invalidation.direct_writes == Some(DirectWrites::Disabled) {
        written["invalidation"] = json!({"directWrites": DirectWrites::Disabled});
    }
    written
}

/// The groups in canonical form: sizes in bytes, and an explicit loader name.
fn normalized(settings: &Settings) -> Vec<Group> {
    let bytes =
        |size: &Quantity| size.whole().map_or_else(|| size.clone(), |bytes| Quantity(bytes.to_string()));
    let normalized = |group: &Group| Group {
        max_bytes: bytes(&group.max_bytes),
        max_value_bytes: bytes(&group.max_value_bytes),
        loader_name: settings
            .loader_of(group)
            .map(|loader| loader.name.clone())
            .or_else(|| group.loader_name.clone()),
        ..group.clone()
    };
    settings.groups.iter().map(normalized).collect()
}

/// Whether two configurations are equivalent, even if different releases wrote them. Ignores previous staleness bounds.
#[must_use]
pub fn is_equivalent(one: &cluster::Configuration, other: &cluster::Configuration) -> bool {
    let normalized = |wire: &cluster::Configuration| {
        let written = settings(wire).map_or_else(|_| wire.clone(), |settings| to_wire(&shortest(settings)));
        cluster::Configuration { access: wire.access.clone(), longest_staleness_bound_ms: 0, ..written }
    };
    one == other || (normalized(one) == normalized(other) && pending::groups(one) == pending::groups(other))
}

/// Drops `eviction` and `copies` where they say what their absence means. [`to_wire`] keeps them, so that all releases
/// write the same text for the same file.
fn shortest(mut settings: Settings) -> Settings {
    for group in &mut settings.groups {
        group.eviction.take_if(|eviction| *eviction == Eviction::Allowed);
        group.copies.take_if(|copies| *copies == 1);
    }
    settings
}

/// Says why `next` must not replace `current`: it changes an immutable field of a key-value group, which would empty
/// the group. In Kubernetes, the API server rejects such a change.
#[must_use]
pub fn immutable_change(current: &cluster::Configuration, next: &cluster::Configuration) -> Option<String> {
    let current = settings(current).ok()?;
    let next = settings(next).ok()?;
    current.groups.iter().filter(|group| group.is_key_value()).find_map(|old| {
        let new = next.groups.iter().find(|group| group.name == old.name)?;
        let field = if new.mode != old.mode {
            "mode"
        } else if !new.is_key_value() {
            "loader"
        } else if new.copies.unwrap_or(1) != old.copies.unwrap_or(1) {
            "copies"
        } else {
            return None;
        };
        Some(format!(
            "groups[{}].{field} must not change, because the group would lose its entries; restore it, or give the group another name",
            old.name
        ))
    })
}

/// Converts a configuration of any release back into settings, without checking them.
///
/// # Errors
/// The parts that this release does not know.
pub fn settings(wire: &cluster::Configuration) -> Result<Settings, Vec<String>> {
    let mut settings = if wire.settings.is_empty() {
        legacy::settings(wire)?
    } else {
        serde_json::from_str(&wire.settings).map_err(|error| {
            vec![format!("this release does not support all of the settings: {error}; upgrade the node")]
        })?
    };
    let written: Value = serde_json::from_str(&wire.settings).unwrap_or_default();
    placeholders::resolve(&mut settings, &written);
    settings.invalidation = legacy::invalidation(wire, settings.invalidation.direct_writes);
    settings.access = wire.access.as_ref().map(access::settings).transpose()?.flatten();
    Ok(settings)
}

/// The ring shared with Go processes, if the settings list any.
#[must_use]
pub fn fleet(settings: &Settings) -> Option<SharedRing> {
    let peers = settings.go_peers.as_ref()?;
    let library = match peers.library {
        go_peers::Library::Golang => Library::Golang,
        go_peers::Library::Mailgun => Library::Mailgun,
        go_peers::Library::GroupcacheGo => Library::GroupcacheGo,
        go_peers::Library::Galaxycache => Library::Galaxycache,
    };
    Some(SharedRing { library, node_url: peers.node_url.clone(), processes: peers.processes.clone() })
}

/// The certificate that nodes expect from a loader. `None` if the loader uses no TLS, or its address is invalid.
///
/// # Errors
/// The errors of the loader's `tls`.
pub fn certificate(loader: &Loader) -> Result<Option<ServerRequirements>, Vec<String>> {
    let Some(tls) = &loader.tls else { return Ok(None) };
    let template = loader.http.as_ref().and_then(|http| UrlTemplate::parse(&http.url).ok());
    let authority = match (&loader.grpc, &template) {
        (Some(grpc), _) => grpc.authority.as_deref().or_else(|| address::host_and_port(&grpc.target)),
        (None, Some(template)) => match template.secured() {
            None => {
                return Err(vec![format!(
                    "loaders[{}].tls requires grpc, or an http.url that starts with https://",
                    loader.name
                )]);
            }
            secured => secured,
        },
        (None, None) => None,
    };
    let Some(authority) = authority else { return Ok(None) };
    requirements(tls, authority, &format!("loaders[{}]", loader.name)).map(Some)
}

/// The errors of a database's `tls`. What comes from Secrets is checked with them.
#[must_use]
pub fn database_faults(database: &Database) -> Vec<String> {
    let Some(tls) = &database.tls else { return Vec::new() };
    let address = database.address.clone().or_else(|| database.inline_url().map(|url| url.address));
    let address = address.as_deref().unwrap_or("localhost");
    let faults =
        ServerRequirements::parse(tls.ca_bundle.as_deref(), tls.server_name.as_deref(), address).err();
    faults.iter().flatten().map(|error| format!("databases[{}].{error}", database.name)).collect()
}

fn too_many_loader_bytes(settings: &Settings) -> Option<String> {
    let bytes = json!(settings.loaders).to_string().len();
    (settings.loaders.len() > LOADERS_OF_ANY_SIZE && bytes > MAX_LOADER_BYTES).then(|| {
        format!("loaders have {bytes} bytes as JSON; more than {LOADERS_OF_ANY_SIZE} loaders may have {MAX_LOADER_BYTES} in total")
    })
}

fn requirements(tls: &LoaderTls, address: &str, path: &str) -> Result<ServerRequirements, Vec<String>> {
    let expected = ServerRequirements::parse(tls.ca_bundle.as_deref(), tls.server_name.as_deref(), address);
    expected.map_err(|faults| faults.iter().map(|error| format!("{path}.{error}")).collect())
}

fn too_little_memory(settings: &Settings) -> Option<String> {
    if settings.groups.is_empty() {
        return None;
    }
    let Some(limit) = settings.resources.as_ref().and_then(|resources| resources.limits.get("memory")) else {
        return Some("resources.limits.memory must be set when there are groups".to_owned());
    };
    let Some(share) = settings.cache_memory() else {
        return Some(format!("resources.limits.memory is {limit}; it must be a valid number of bytes"));
    };
    let percent = settings.memory.cache_percent;
    (settings.budgets() > share).then(|| {
        let budgets = settings.describe_budgets();
        format!("{budgets}; memory.cachePercent ({percent}) of resources.limits.memory is {share}")
    })
}

#[cfg(test)]
mod tests;
