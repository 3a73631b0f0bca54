//! Client settings and their defaults.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;

use crate::clock::{self, Clock};
use crate::near::Bounds;
use crate::simulation::Host;
use crate::tls::Tls;
use crate::token::{Token, TokenVariableError};
use crate::zone::Zone;

/// The maximum number of attempts that end with `UNAVAILABLE`: the first, plus one retry on another node.
pub const MAX_ATTEMPTS: u32 = 2;

type SocketHook = dyn Fn(&TcpStream) + Send + Sync;

/// Configures and connects a [`Client`](crate::client::Client).
///
/// Create a builder with [`Client::builder`](crate::client::Client::builder), change the settings you need, and call
/// [`connect`](Builder::connect).
#[derive(Clone)]
pub struct Builder {
    pub(crate) deadline: Duration,
    pub(crate) change_deadline: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) resolve_every: Duration,
    pub(crate) keepalive_every: Duration,
    pub(crate) keepalive_timeout: Duration,
    pub(crate) connections_per_node: usize,
    pub(crate) tls: Option<Tls>,
    /// The host name by which the user addressed the node.
    pub(crate) host: Option<String>,
    pub(crate) token: Option<Token>,
    /// It is reported when the client starts, because an explicit token may still replace the variable.
    pub(crate) token_error: Option<TokenVariableError>,
    pub(crate) zone: Zone,
    pub(crate) near: Option<Bounds>,
    pub(crate) leased_bytes: Option<u64>,
    pub(crate) loads_when_unreachable: bool,
    pub(crate) shares_gets: bool,
    pub(crate) repeats_removals: bool,
    pub(crate) on_connect: Option<Arc<SocketHook>>,
    pub(crate) simulated: Option<Arc<dyn Host>>,
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}

impl Default for Builder {
    fn default() -> Self {
        let token = Token::from_environment();
        Builder {
            deadline: Duration::from_secs(5),
            change_deadline: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(1),
            resolve_every: Duration::from_secs(5),
            // The sum of these two is how long calls keep going to a host that died without closing its connections.
            keepalive_every: Duration::from_secs(2),
            keepalive_timeout: Duration::from_secs(2),
            connections_per_node: 1,
            tls: None,
            host: None,
            token: token.clone().unwrap_or_default(),
            token_error: token.err(),
            zone: Zone::from_environment(),
            near: None,
            leased_bytes: None,
            loads_when_unreachable: false,
            shares_gets: true,
            repeats_removals: true,
            on_connect: None,
            simulated: None,
        }
    }
}

impl Builder {
    /// Sets the timeout for reads (Get and GetMany), including the getter and the retry. Default: 5 s.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets the timeout for writes (Set, Remove, Flush and atomic operations), including the retry. Default: 10 s.
    ///
    /// Allow for unreachable nodes, which delay a write by up to the cluster's staleness bound (5 s by default) plus
    /// twice its purge timeout (1 s by default). This timeout also limits how long
    /// [`Client::get_or_fill`](crate::client::Client::get_or_fill) waits for another caller's value.
    #[must_use]
    pub fn change_deadline(mut self, deadline: Duration) -> Self {
        self.change_deadline = deadline;
        self
    }

    /// Sets the timeout for connecting to a node. It also limits how long a call waits while no node is connected.
    /// Default: 1 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets how often addresses are re-resolved. They are also re-resolved after a connection failure. Default: 5 s.
    #[must_use]
    pub fn resolve_every(mut self, period: Duration) -> Self {
        self.resolve_every = period;
        self
    }

    /// Configures HTTP/2 keepalive. A connection that has been idle for `every` is pinged, and is closed unless the
    /// node responds within `timeout`. Default: 2 s each.
    ///
    /// A proxy answers pings itself. So while calls are waiting, a node that has been silent for half of `every` also
    /// gets a probe, with the same `timeout`.
    #[must_use]
    pub fn keepalive(mut self, every: Duration, timeout: Duration) -> Self {
        self.keepalive_every = every;
        self.keepalive_timeout = timeout;
        self
    }

    /// Sets the number of connections to each node, clamped to 1 to 64. Default: 1.
    ///
    /// Each connection carries up to 8,192 concurrent Gets and about 100 other calls. Further calls are queued in the
    /// client.
    #[must_use]
    pub fn connections_per_node(mut self, connections: usize) -> Self {
        self.connections_per_node = connections.clamp(1, 64);
        self
    }

    /// Sets the zone of this process, as the nodes name it. Groups with a copy in each zone are then read in this one.
    /// An empty name means none. Default: the environment variable `GROUPCACHE_ZONE`.
    #[must_use]
    pub fn zone(mut self, zone: &str) -> Self {
        self.zone = Zone::new(zone);
        self
    }

    /// Enables TLS for all connections, regardless of the address scheme.
    ///
    /// By default, TLS is enabled if an address starts with `https://`, and the system's root certificates are trusted.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets the bearer token to send with every call. Default: the environment variable `GROUPCACHE_TOKEN`.
    #[must_use]
    pub fn token(mut self, token: Token) -> Self {
        self.token = Some(token);
        self.token_error = None;
        self
    }

    /// Makes [`get_or_load`](crate::client::Client::get_or_load) run its getter directly if the cluster is
    /// [unavailable](crate::error::GetError::Unavailable). Default: disabled.
    ///
    /// Such loads are not cached, and get a new [deadline](Builder::deadline). The client runs one at a time for each
    /// key, and the calls that arrive meanwhile share the next. [`connect`](Builder::connect) succeeds even if it
    /// reaches no node.
    #[must_use]
    pub fn load_when_unreachable(mut self, enabled: bool) -> Self {
        self.loads_when_unreachable = enabled;
        self
    }

    /// Keeps up to `max_bytes` of results in this process, for groups with `nearCache: Leased`. It replaces
    /// [`near_cache`](Builder::near_cache). Default: disabled.
    ///
    /// # Consistency
    ///
    /// Once a Remove, Set or Flush by any client has succeeded, this cache does not return the old value. The write
    /// waits until this client has dropped its copy, or until its lease has expired, which takes about 1 s. So do not
    /// block the runtime's threads, and call [`close`](crate::client::Client::close) before the process exits.
    #[must_use]
    pub fn leased_near_cache(mut self, max_bytes: u64) -> Self {
        self.leased_bytes = Some(max_bytes).filter(|bytes| *bytes > 0);
        self.near = None;
        self
    }

    /// Enables the TTL-only near cache, which caches the results of all groups in this process. It replaces
    /// [`leased_near_cache`](Builder::leased_near_cache). Default: disabled.
    ///
    /// The near cache holds up to `max_bytes`. An entry expires after `max_age`, its TTL or one minute, whichever is
    /// shortest.
    ///
    /// # Consistency
    ///
    /// **Invalidations from other clients do not reach the near cache**, so this client can return a stale value for up
    /// to `max_age`. The cluster's staleness bound (5 s by default) is a good value for `max_age`.
    ///
    /// A Remove, Set or Flush through this client invalidates its near cache immediately, including entries cached
    /// under an alias of the group.
    #[must_use]
    pub fn near_cache(mut self, max_bytes: u64, max_age: Duration) -> Self {
        self.near = Some(Bounds { max_bytes, max_age });
        self.leased_bytes = None;
        self
    }

    /// Sets whether many concurrent Gets of one key may share a call. A load generator turns this off, so that each Get
    /// reaches a node. Default: enabled.
    #[must_use]
    pub fn share_gets(mut self, enabled: bool) -> Self {
        self.shares_gets = enabled;
        self
    }

    /// Sets whether the client repeats, in the background, the invalidation of a removal, a Flush or a Set that has
    /// failed or whose future was dropped. Default: enabled.
    ///
    /// The call still fails, and the old value may be served until the repeat arrives. A repeat never stores a value,
    /// and changes nothing in a key-value group. A call that a node has rejected for good is not repeated.
    ///
    /// The client keeps up to 10,000 keys and 1,000 tags or prefixes, until it is
    /// [closed](crate::client::Client::close). It logs what it gives up, and [counts](crate::client::Client::stats) it.
    #[must_use]
    pub fn repeat_failed_removals(mut self, enabled: bool) -> Self {
        self.repeats_removals = enabled;
        self
    }

    /// Calls `hook` with each socket that the client has connected, for example to set socket options.
    #[must_use]
    pub fn on_connect(mut self, hook: impl Fn(&TcpStream) + Send + Sync + 'static) -> Self {
        self.on_connect = Some(Arc::new(hook));
        self
    }

    /// Runs the client on a host of the project's simulation.
    #[doc(hidden)]
    #[must_use]
    pub fn simulated(mut self, host: Arc<dyn Host>) -> Self {
        self.simulated = Some(host);
        self
    }

    pub(crate) fn clock(&self) -> Clock {
        match self.simulated.clone() {
            Some(host) => Arc::new(move || host.now()),
            None => clock::system(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::throttle::{MAX_TOKENS, TOKEN_RATIO};

    #[test]
    fn the_service_config_for_other_languages_matches_this_client() {
        let config: serde_json::Value = serde_json::from_str(include_str!("../service-config.json")).unwrap();
        let method = &config["methodConfig"][0];
        assert_eq!(method["retryPolicy"]["maxAttempts"], MAX_ATTEMPTS);
        assert_eq!(method["timeout"], format!("{}s", Builder::default().deadline.as_secs()));
        let change = &config["methodConfig"][1];
        assert_eq!(change["retryPolicy"], method["retryPolicy"]);
        assert_eq!(change["timeout"], format!("{}s", Builder::default().change_deadline.as_secs()));
        assert_eq!(change["name"].as_array().map(Vec::len), Some(1));
        assert_eq!(change["name"][0]["method"], "RemoveMatching");
        // A retry of any other write could undo a later one.
        let writes = &config["methodConfig"][2];
        let names: Vec<_> = writes["name"].as_array().unwrap().iter().map(|name| &name["method"]).collect();
        assert_eq!(names, ["Set", "Remove", "RemoveMany", "Flush", "Update"]);
        assert_eq!(writes["timeout"], change["timeout"]);
        assert_eq!(writes.get("retryPolicy"), None);
        // An entry without a method applies to all methods without an entry of their own: a stream would end at the
        // deadline of a Get.
        for stream in ["Stream", "Batch"] {
            let has_stream = |entry: &&serde_json::Value| {
                entry["name"]
                    .as_array()
                    .is_some_and(|names| names.iter().any(|name| name["method"] == stream))
            };
            let entry = config["methodConfig"].as_array().unwrap().iter().find(has_stream);
            assert_eq!(entry.expect("streams have an entry of their own").get("timeout"), None);
        }
        assert_eq!(config["retryThrottling"]["maxTokens"], MAX_TOKENS);
        assert_eq!(config["retryThrottling"]["tokenRatio"], TOKEN_RATIO);
    }

    /// Catches: a call that waits for a hung node for ever, and a new method that nobody has judged safe to retry.
    #[test]
    fn the_service_config_limits_and_retries_every_call_with_load_tokens() {
        const SERVICE: &str = "groupcache.v1.LoadTokenService";
        let config: serde_json::Value = serde_json::from_str(include_str!("../service-config.json")).unwrap();
        let entries = config["methodConfig"].as_array().unwrap();
        // A token that a lost GetOrLoad has taken expires, a token completes only one load, and a renewal is
        // idempotent. GetOrLoad outlasts the longest load timeout, 60 s.
        let timeouts = [("GetOrLoad", "65s"), ("CompleteLoad", "5s"), ("RenewLoad", "5s")];
        for (method, timeout) in timeouts {
            let name = serde_json::json!({ "service": SERVICE, "method": method });
            let entry = entries.iter().find(|entry| entry["name"].as_array().unwrap().contains(&name));
            let entry = entry.unwrap_or_else(|| panic!("{method} has no entry"));
            assert_eq!(entry["timeout"], timeout, "{method}");
            assert_eq!(entry["retryPolicy"], entries[0]["retryPolicy"], "{method}");
        }
        let descriptors: prost_types::FileDescriptorSet =
            prost::Message::decode(groupcache_proto::DESCRIPTORS).unwrap();
        let mut services = descriptors.file.iter().flat_map(|file| &file.service);
        for method in &services.find(|service| service.name() == "LoadTokenService").unwrap().method {
            let method = method.name();
            assert!(timeouts.iter().any(|(name, _)| *name == method), "add {method} to service-config.json");
        }
    }
}
