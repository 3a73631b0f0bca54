//! Resolves a loader's name every few seconds. While that fails, the last known addresses are used.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use groupcache_settings::address::is_forbidden;

/// How long addresses are used before the next look-up: pods come and go within seconds, and a look-up is cheap.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The refresh interval after a connection failure.
const SUSPECT_REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout for a lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of addresses that are used for one loader.
const MAX_ADDRESSES: usize = 64;

type LookUp = dyn Fn() -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync;

/// The cached addresses of one name. Cheap to clone; clones share them.
#[derive(Clone, Debug)]
pub struct Resolver {
    shared: Arc<Shared>,
}

struct Shared {
    /// Host and port.
    target: String,
    resolve: Box<LookUp>,
    cache: Mutex<Cache>,
    /// Locked during a look-up, so that all waiters share one.
    looking_up: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Cache {
    addresses: Arc<[SocketAddr]>,
    looked_up: Option<Instant>,
    is_suspect: bool,
    /// The error of the last failed look-up.
    error: String,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared")
            .field("target", &self.target)
            .field("cache", &self.cache)
            .finish_non_exhaustive()
    }
}

impl Resolver {
    /// Resolves `target`, a host and a port, with the system's resolver.
    pub fn system(target: &str) -> Self {
        let host = target.to_owned();
        Resolver::new(target, move || {
            let host = host.clone();
            Box::pin(async move { Ok(tokio::net::lookup_host(host).await?.collect()) })
        })
    }

    /// Resolves `target` with the function `resolve`.
    pub(crate) fn new(
        target: &str,
        resolve: impl Fn() -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync + 'static,
    ) -> Self {
        let cache = Mutex::default();
        let looking_up = tokio::sync::Mutex::default();
        Resolver {
            shared: Arc::new(Shared {
                target: target.to_owned(),
                resolve: Box::new(resolve),
                cache,
                looking_up,
            }),
        }
    }

    /// The host and the port.
    pub(crate) fn target(&self) -> &str {
        &self.shared.target
    }

    /// The known addresses, at least one.
    ///
    /// # Errors
    /// If no address is known yet and the look-up fails.
    pub(crate) async fn addresses(&self) -> io::Result<Arc<[SocketAddr]>> {
        if let Some(addresses) = self.shared.known() {
            if self.shared.is_stale() && self.shared.looking_up.try_lock().is_ok() {
                // In the background: the load does not wait for it.
                let shared = Arc::clone(&self.shared);
                tokio::spawn(async move {
                    if let Err(error) = shared.look_up().await {
                        tracing::warn!(target_name = shared.target, %error, "a loader's name does not resolve; its last addresses are still used");
                    }
                });
            }
            return Ok(addresses);
        }
        let looked_up = self.shared.look_up().await;
        let addresses = looked_up.and_then(|()| {
            self.shared.known().ok_or_else(|| io::Error::other(self.shared.cache.lock().error.clone()))
        });
        addresses
            .map_err(|error| io::Error::other(format!("{} does not resolve: {error}", self.shared.target)))
    }

    /// Notes that a connection has failed, so that the addresses are looked up again soon: they may have changed.
    pub(crate) fn suspect_change(&self) {
        self.shared.cache.lock().is_suspect = true;
    }
}

impl Shared {
    fn known(&self) -> Option<Arc<[SocketAddr]>> {
        let addresses = Arc::clone(&self.cache.lock().addresses);
        if addresses.is_empty() { None } else { Some(addresses) }
    }

    fn is_stale(&self) -> bool {
        let cache = self.cache.lock();
        let interval = if cache.is_suspect { SUSPECT_REFRESH_INTERVAL } else { REFRESH_INTERVAL };
        cache.looked_up.is_none_or(|at| at.elapsed() >= interval)
    }

    async fn look_up(&self) -> io::Result<()> {
        let _guard = self.looking_up.lock().await;
        if !self.is_stale() {
            return Ok(());
        }
        let found = timeout(LOOKUP_TIMEOUT, (self.resolve)()).await;
        let found = found.unwrap_or_else(|_| Err(io::Error::other("the look-up took too long")));
        let found = found.and_then(allowed);
        let mut cache = self.cache.lock();
        cache.looked_up = Some(Instant::now());
        cache.is_suspect = false;
        cache.addresses = found.inspect_err(|error| cache.error = error.to_string())?;
        Ok(())
    }
}

/// Filters out link-local addresses, where cloud metadata services expose credentials.
fn allowed(found: Vec<SocketAddr>) -> io::Result<Arc<[SocketAddr]>> {
    let (refused, mut allowed): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|address| is_forbidden(address.ip()));
    allowed.sort_unstable();
    allowed.dedup();
    allowed.truncate(MAX_ADDRESSES);
    match refused.first() {
        _ if !allowed.is_empty() => Ok(allowed.into()),
        Some(address) => Err(io::Error::other(format!(
            "it is the link-local address {}, which nodes never call; use another name or address",
            address.ip()
        ))),
        None => Err(io::Error::other("it has no address")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Answer = Result<Vec<&'static str>, &'static str>;

    /// A resolver whose look-ups return the answer in the mutex.
    fn resolver() -> (Resolver, Arc<Mutex<Answer>>) {
        let answer: Arc<Mutex<Answer>> = Arc::new(Mutex::new(Ok(vec![])));
        let shared = Arc::clone(&answer);
        let resolver = Resolver::new("users:80", move || {
            let answer = shared.lock().clone();
            Box::pin(async move {
                let found = answer.map_err(io::Error::other)?;
                Ok(found.iter().map(|address| address.parse().unwrap()).collect())
            })
        });
        (resolver, answer)
    }

    async fn current(resolver: &Resolver) -> Vec<String> {
        // The first call may start a look-up in the background, which ends before the second call.
        resolver.addresses().await.unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
        resolver.addresses().await.unwrap().iter().map(ToString::to_string).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn addresses_are_refreshed_and_the_last_ones_are_kept_on_failure() {
        let (resolver, answer) = resolver();
        *answer.lock() = Ok(vec!["127.0.0.2:80", "127.0.0.1:80", "127.0.0.2:80"]);
        assert_eq!(current(&resolver).await, ["127.0.0.1:80", "127.0.0.2:80"]);
        for failure in [Err("no answer"), Ok(vec![])] {
            *answer.lock() = failure;
            tokio::time::sleep(REFRESH_INTERVAL * 100).await;
            assert_eq!(current(&resolver).await, ["127.0.0.1:80", "127.0.0.2:80"]);
        }
        *answer.lock() = Ok(vec!["127.0.0.3:80"]);
        tokio::time::sleep(REFRESH_INTERVAL).await;
        assert_eq!(current(&resolver).await, ["127.0.0.3:80"]);
        *answer.lock() = Ok(vec!["127.0.0.4:80"]);
        resolver.suspect_change();
        tokio::time::sleep(SUSPECT_REFRESH_INTERVAL).await;
        assert_eq!(current(&resolver).await, ["127.0.0.4:80"], "a failed connection causes an early look-up");
    }

    #[tokio::test(start_paused = true)]
    async fn the_error_is_repeated_until_the_next_look_up() {
        let (resolver, answer) = resolver();
        *answer.lock() = Err("no such host");
        let first = resolver.addresses().await.unwrap_err().to_string();
        assert_eq!(first, "users:80 does not resolve: no such host");
        *answer.lock() = Err("another reason");
        assert_eq!(resolver.addresses().await.unwrap_err().to_string(), first);
    }

    #[test]
    fn link_local_addresses_are_removed() {
        let found = |addresses: &[&str]| {
            let found = allowed(addresses.iter().map(|address| address.parse().unwrap()).collect());
            found.map(|allowed| allowed.len()).map_err(|error| error.to_string())
        };
        assert_eq!(found(&["169.254.0.1:80", "127.0.0.1:80"]), Ok(1));
        let error = found(&["169.254.0.1:80"]).unwrap_err();
        assert!(error.contains("is the link-local address 169.254.0.1"), "{error}");
    }
}
