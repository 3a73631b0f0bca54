//! What another program, such as the plugin of kubectl, has found out about a cluster before a command runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::cli::check_list::Check;
use crate::tls::Tls;
use crate::token::Token;

/// Additions to the command line. Its own arguments come first.
#[derive(Debug, Default)]
pub struct Found {
    /// The nodes to ask in place of those of `--address`, each with its name for messages.
    pub nodes: Option<BTreeMap<SocketAddr, String>>,
    /// The TLS settings, if the nodes use TLS.
    pub tls: Option<Tls>,
    /// The token, if the nodes require one.
    pub token: Option<Token>,
    /// Checks that `status` and `check` show before those of the nodes.
    pub checks: Vec<Check>,
}
