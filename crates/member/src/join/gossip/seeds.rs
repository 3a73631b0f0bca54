//! The seeds: addresses that a process contacts to join. Names are resolved periodically, because addresses change.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::sync::watch;

/// Interval between resolutions of a name.
const RESOLVE_EVERY: Duration = Duration::from_secs(5);

/// The current addresses of the seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds {
    /// The addresses of all names.
    pub addresses: BTreeSet<SocketAddr>,
    /// The number of names that have never resolved. Each counts as one address; otherwise a process without DNS would
    /// mistake the few addresses it knows for the complete set.
    pub unknown: usize,
}

impl Seeds {
    /// The number of addresses, including unknown ones.
    #[must_use]
    pub fn count(&self) -> usize {
        self.addresses.len() + self.unknown
    }
}

impl FromIterator<SocketAddr> for Seeds {
    fn from_iter<I: IntoIterator<Item = SocketAddr>>(addresses: I) -> Self {
        Seeds { addresses: addresses.into_iter().collect(), unknown: 0 }
    }
}

/// Resolves `host:port` names periodically, for as long as it is polled. `me` is this process's advertised address.
pub async fn look_up(names: Vec<String>, me: SocketAddr, found: watch::Sender<Seeds>) {
    let mut names: BTreeMap<String, ResolvedName> =
        names.into_iter().map(|name| (name, ResolvedName::default())).collect();
    loop {
        for (name, resolved) in &mut names {
            resolved.update(name, lookup_host(name.as_str()).await.map(Iterator::collect), me);
        }
        let seeds = seeds(names.values());
        found.send_if_modified(|present| {
            let changed = *present != seeds;
            *present = seeds;
            changed
        });
        tokio::time::sleep(RESOLVE_EVERY).await;
    }
}

/// The last addresses of a name.
#[derive(Debug, Default)]
struct ResolvedName {
    addresses: BTreeSet<SocketAddr>,
    is_reported: bool,
}

impl ResolvedName {
    /// Applies the result of a lookup. On an error, the previous addresses are kept.
    fn update(&mut self, name: &str, result: io::Result<Vec<SocketAddr>>, me: SocketAddr) {
        let result = result.and_then(|found| {
            let found: BTreeSet<_> =
                found.into_iter().filter(SocketAddr::is_ipv4).map(|seed| as_others_see(seed, me)).collect();
            let none =
                || io::Error::other("it has no IPv4 address, and members find each other over IPv4 only");
            if found.is_empty() { Err(none()) } else { Ok(found) }
        });
        match result {
            Ok(found) => self.addresses = found,
            Err(error) if !self.is_reported => {
                self.is_reported = true;
                tracing::warn!(name, %error, "the address of a seed cannot be resolved; trying again");
            }
            Err(_) => {}
        }
    }
}

fn seeds<'a>(names: impl Iterator<Item = &'a ResolvedName>) -> Seeds {
    let mut seeds = Seeds::default();
    for name in names {
        seeds.addresses.extend(&name.addresses);
        seeds.unknown += usize::from(name.addresses.is_empty());
    }
    seeds
}

/// Replaces a loopback address with the one that others see. On Debian and similar systems, a host resolves its own
/// name to 127.0.1.1.
fn as_others_see(seed: SocketAddr, me: SocketAddr) -> SocketAddr {
    let is_this_machine = seed.ip().is_loopback() && !me.ip().is_loopback();
    if is_this_machine { SocketAddr::new(me.ip(), seed.port()) } else { seed }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str) -> SocketAddr {
        address.parse().expect("an address")
    }

    /// Catches: a process that does not recognize itself among the seeds, and therefore does not start a ring.
    #[test]
    fn its_own_name_resolves_to_the_address_that_others_know() {
        let mut known = ResolvedName::default();
        known.update("a:8081", Ok(vec![at("127.0.1.1:8081"), at("[::1]:8081")]), at("10.0.0.1:8081"));
        assert_eq!(seeds([&known].into_iter()), [at("10.0.0.1:8081")].into_iter().collect());
        // Processes that all run on one host use loopback addresses.
        known.update("a:8081", Ok(vec![at("127.0.0.1:8081")]), at("127.0.0.2:8081"));
        assert_eq!(seeds([&known].into_iter()), [at("127.0.0.1:8081")].into_iter().collect());
    }

    /// Catches: a process that mistakes the only name it can resolve for the only seed, and bootstraps a ring alone.
    #[test]
    fn an_unresolved_name_counts_as_an_address_and_errors_keep_the_last_addresses() {
        let me = at("10.0.0.1:8081");
        let mut one = ResolvedName::default();
        let mut other = ResolvedName::default();
        one.update("a:8081", Ok(vec![me]), me);
        other.update("b:8081", Err(io::Error::other("no answer")), me);
        assert_eq!(seeds([&one, &other].into_iter()).count(), 2);
        other.update("b:8081", Ok(vec![at("[fd00::2]:8081")]), me);
        assert_eq!(seeds([&one, &other].into_iter()).unknown, 1);
        other.update("b:8081", Ok(vec![at("10.0.0.2:8081"), at("10.0.0.3:8081")]), me);
        other.update("b:8081", Err(io::Error::other("no answer")), me);
        let found = seeds([&one, &other].into_iter());
        assert_eq!((found.count(), found.unknown), (3, 0));
    }
}
