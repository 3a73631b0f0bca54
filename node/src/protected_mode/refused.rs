//! The refusals of protected mode, with their remedies.

use thiserror::Error;

/// Why a client was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum Refused {
    /// It has not connected over loopback.
    #[error(
        "this node has no tokens, so it serves only clients that connect over loopback; start it with --token-dir to \
         require tokens, or with --allow-anonymous to serve everyone who can reach it"
    )]
    OtherMachine,
    /// A web page could have pointed the host of the request at this machine.
    #[error(
        "this node has no tokens, and the request names a host that is not its own, as after DNS rebinding; use \
         localhost or an IP address, or start it with tokens (--token-dir, or `access` for dev) or --allow-anonymous"
    )]
    HostName,
    /// A page of another site has made a browser send a write.
    #[error(
        "this node has no tokens, so it accepts no write whose Origin is another site; start it with tokens \
         (--token-dir, or `access` for dev) or --allow-anonymous"
    )]
    WebPage,
}

impl Refused {
    /// The label for metrics.
    pub(super) const fn reason(self) -> &'static str {
        match self {
            Refused::OtherMachine => "other_machine",
            Refused::HostName => "host_name",
            Refused::WebPage => "web_page",
        }
    }
}
