//! Cluster settings that the kubectl plugin discovers before it runs a command.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tokio::sync::watch;

use crate::cli::check_list::Check;
use crate::tls::Tls;
use crate::token::Token;

/// Discovered settings. Explicit command-line arguments take precedence.
#[derive(Debug, Default)]
pub struct Found {
    /// The nodes to query instead of `--address`, with their display names. Those that start later may be added.
    pub nodes: Option<watch::Receiver<BTreeMap<SocketAddr, String>>>,
    /// The TLS settings, if the nodes use TLS.
    pub tls: Option<Tls>,
    /// The token, if the nodes require one.
    pub token: Option<Token>,
    /// Checks that `status` and `check` show before those of the nodes.
    pub checks: Vec<Check>,
}
