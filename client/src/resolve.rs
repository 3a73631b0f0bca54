//! Service discovery: resolves names to node addresses.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use thiserror::Error;

use crate::target::Target;

/// The timeout for one lookup. It is long enough for the resolver to try a second DNS server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);

/// A source of node addresses.
///
/// Implement this trait for service discovery other than DNS, and pass it to
/// [`Builder::connect_resolved`](crate::config::Builder::connect_resolved). The client calls it periodically and after
/// connection failures.
pub trait Resolve: Send + Sync + 'static {
    /// Returns the current addresses of all nodes, in any order. On an error or an empty result, the client keeps using
    /// the previous addresses.
    fn resolve(&self) -> BoxFuture<'_, Result<Vec<SocketAddr>, ResolveError>>;

    /// Returns the host name that resolved to `address`, if any. Calls without TLS send it as their `:authority`, by
    /// which proxies route. Calls with TLS send the [server name](crate::tls::Tls::server_name).
    fn host_of(&self, _address: SocketAddr) -> Option<String> {
        None
    }
}

/// An error resolving node addresses.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct ResolveError(pub String);

/// The default [`Resolve`] implementation, which looks up every address of each target with the system resolver.
#[derive(Debug)]
pub struct Dns {
    targets: Vec<Target>,
    /// The last successful result per target, used when a lookup fails.
    last: Mutex<Vec<Vec<SocketAddr>>>,
}

impl Dns {
    /// Creates a resolver for `targets`.
    #[must_use]
    pub fn new(targets: Vec<Target>) -> Self {
        let last = Mutex::new(vec![Vec::new(); targets.len()]);
        Dns { targets, last }
    }
}

impl Resolve for Dns {
    fn resolve(&self) -> BoxFuture<'_, Result<Vec<SocketAddr>, ResolveError>> {
        Box::pin(async {
            let answers = join_all(self.targets.iter().map(look_up)).await;
            let mut last = self.last.lock();
            let mut errors = Vec::new();
            for (previous, answer) in last.iter_mut().zip(answers) {
                match answer {
                    Ok(addresses) => *previous = addresses,
                    Err(error) => errors.push(error),
                }
            }
            if errors.len() == self.targets.len() {
                return Err(ResolveError(errors.join("; ")));
            }
            Ok(last.iter().flatten().copied().collect())
        })
    }

    fn host_of(&self, address: SocketAddr) -> Option<String> {
        let target = self.last.lock().iter().position(|addresses| addresses.contains(&address))?;
        Some(self.targets[target].host.clone())
    }
}

async fn look_up(target: &Target) -> Result<Vec<SocketAddr>, String> {
    let lookup = tokio::net::lookup_host((target.host.as_str(), target.port));
    match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
        Ok(Ok(addresses)) => Ok(addresses.collect()),
        Ok(Err(error)) => Err(format!("{target} does not resolve: {error}")),
        Err(_) => Err(format!("{target} did not resolve within {} s", LOOKUP_TIMEOUT.as_secs())),
    }
}
