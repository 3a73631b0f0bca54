//! The settings of the client and their defaults.

use std::fmt;
use std::time::Duration;

use crate::near::Bounds;
use crate::tls::Tls;
use crate::token::Token;

/// Attempts per call: the first, and one retry at another node after UNAVAILABLE.
pub const MAX_ATTEMPTS: u32 = 2;

/// The settings of a client. Each method names its default.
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
    pub(crate) token: Option<Token>,
    pub(crate) near: Option<Bounds>,
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}

impl Default for Builder {
    fn default() -> Self {
        Builder {
            deadline: Duration::from_secs(5),
            change_deadline: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(1),
            resolve_every: Duration::from_secs(5),
            // Together these are the time for which calls still go to a machine that has vanished: it does not close
            // its connections.
            keepalive_every: Duration::from_secs(2),
            keepalive_timeout: Duration::from_secs(2),
            connections_per_node: 1,
            tls: None,
            token: None,
            near: None,
        }
    }
}

impl Builder {
    /// Time limit of a Get or GetMany, retry included. Default: 5 s.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Time limit of a Set, Remove or Flush, retry included. Default: 10 s. If a node cannot be reached, these calls
    /// take up to the cluster's staleness bound (5 s unless set) and twice its purge timeout (1 s) longer. It also
    /// limits how long [`Client::get_or_fill`](crate::client::Client::get_or_fill) waits for the value of another
    /// caller.
    #[must_use]
    pub fn change_deadline(mut self, deadline: Duration) -> Self {
        self.change_deadline = deadline;
        self
    }

    /// Time limit for connecting to one node, and for a call to wait while no node is connected. Default: 1 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// How often addresses are resolved, in addition to after each failed connection. Default: 5 s.
    #[must_use]
    pub fn resolve_every(mut self, period: Duration) -> Self {
        self.resolve_every = period;
        self
    }

    /// A connection without data for `every` is tested with a ping, and closed if no answer comes within `timeout`.
    /// Default: 2 s each.
    #[must_use]
    pub fn keepalive(mut self, every: Duration, timeout: Duration) -> Self {
        (self.keepalive_every, self.keepalive_timeout) = (every, timeout);
        self
    }

    /// Connections to each node, 1 to 64. On one connection a node accepts 8,192 Gets and about 100 other calls at a
    /// time; more calls wait in the client. Default: 1.
    #[must_use]
    pub fn connections_per_node(mut self, connections: usize) -> Self {
        self.connections_per_node = connections.clamp(1, 64);
        self
    }

    /// TLS for every connection, whatever the addresses say. Default: TLS for addresses with `https://`, with the
    /// authorities that the system trusts.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// The token for each call, if the nodes require one. Default: none.
    #[must_use]
    pub fn token(mut self, token: Token) -> Self {
        self.token = Some(token);
        self
    }

    /// Also keeps answers in this process. They take up to `max_bytes`, and each is kept for at most `max_age`, its
    /// ttl, and one minute. Default: off.
    ///
    /// **Remove does not cover these copies.** A Remove, Set or Flush through this client deletes them at once, also if
    /// it calls the group by another name. If another process makes the call, this client does not notice and returns
    /// the old value for up to `max_age`. The cluster's staleness bound (5 s unless set) is a good choice.
    #[must_use]
    pub fn near_cache(mut self, max_bytes: u64, max_age: Duration) -> Self {
        self.near = Some(Bounds { max_bytes, max_age });
        self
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
        let update = &config["methodConfig"][2];
        assert_eq!((&update["name"][0]["method"], update.get("retryPolicy")), (&"Update".into(), None));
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
}
