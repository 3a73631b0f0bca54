//! The startup configuration of a node, built by [`crate::start::flags`] or by code that starts nodes itself.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use groupcache_member::config as member;
use groupcache_member::program::OwnGroups;
use groupcache_tls::mounted;

use crate::start::data_ports::DataPorts;

/// Default maximum age of a client's connection.
pub const DEFAULT_MAX_CONNECTION_AGE: Duration = Duration::from_secs(600);

/// Default time over which a stopping node spreads the closing of client connections.
pub const DEFAULT_SPREAD: Duration = Duration::from_secs(5);

/// Default maximum number of client connections.
pub const DEFAULT_MAX_CONNECTIONS: usize = 4096;

/// Default directory with the values of Secrets. The operator mounts its Secret there without a flag, which an earlier
/// image would not know.
pub const DEFAULT_SECRET_DIR: &str = "/var/run/groupcache/secrets";

/// Whom a node serves if it has no tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnonymousClients {
    /// Programs that connect over loopback.
    ThisMachine,
    /// Programs on any machine, but no web pages.
    AnyMachine,
    /// Everyone who reaches its ports.
    All,
}

/// The startup configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The configuration of the ring member.
    pub member: member::Config,
    /// Address of the data port, for applications.
    pub data_address: SocketAddr,
    /// The data ports of the other nodes, which tools learn from this one.
    pub data_ports: DataPorts,
    /// Address of the port for Redis clients; `None`: no such port.
    pub redis_address: Option<SocketAddr>,
    /// Address of the admin port, for probes and metrics.
    pub admin_address: SocketAddr,
    /// Groups defined in code; `None`: they come with the snapshot.
    pub own_groups: Option<OwnGroups>,
    /// How long the node keeps serving after a shutdown was requested.
    pub drain_delay: Duration,
    /// Time over which the closing of client connections is spread afterwards.
    pub drain_spread: Duration,
    /// Maximum age of a client's connection.
    pub max_connection_age: Duration,
    /// Maximum number of client connections.
    pub max_connections: usize,
    /// Directory with the data port's certificate; `None`: it does not use TLS.
    pub data_tls_dir: Option<PathBuf>,
    /// How often that directory is read.
    pub data_tls_interval: Duration,
    /// Directory with the tokens of the data port's callers; `None`: no token is required.
    pub token_dir: Option<PathBuf>,
    /// The Secret with the generated token, which the node names when it refuses a client.
    pub client_secret: Option<String>,
    /// Whom the node serves if it has no `token_dir`.
    pub anonymous_clients: AnonymousClients,
    /// Directory with the values of Secrets for databases and loaders.
    pub secret_dir: PathBuf,
    /// Whether the database keeps a change feed's position while no node reads it. Otherwise the next reader starts
    /// afresh, and nothing is left behind when the cluster stops.
    pub feed_slots_stay: bool,
    /// Whether the admin port's page shows keys without a token, for local development.
    pub page_shows_keys: bool,
}

impl Config {
    /// A node on free loopback ports, for tests and local development.
    #[must_use]
    pub fn local(name: &str) -> Self {
        let free = SocketAddr::from(([127, 0, 0, 1], 0));
        Config {
            member: member::Config::local(name),
            data_address: free,
            data_ports: DataPorts::Same,
            redis_address: None,
            admin_address: free,
            own_groups: None,
            drain_delay: Duration::ZERO,
            drain_spread: Duration::ZERO,
            max_connection_age: DEFAULT_MAX_CONNECTION_AGE,
            max_connections: DEFAULT_MAX_CONNECTIONS,
            data_tls_dir: None,
            data_tls_interval: mounted::LOOK,
            token_dir: None,
            client_secret: None,
            anonymous_clients: AnonymousClients::ThisMachine,
            secret_dir: PathBuf::from(DEFAULT_SECRET_DIR),
            feed_slots_stay: true,
            page_shows_keys: false,
        }
    }
}
