//! Prepares a node for gossip-based discovery (`--join`): its address, identity, certificate and socket.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::join::gossip::Gossip;
use crate::join::gossip::cipher::Cipher;
use crate::join::gossip::process::Process;
use crate::join::gossip::seeds::{self, Seeds};
use anyhow::{Context, ensure};
use futures::future::{BoxFuture, join_all};
use groupcache_proto::cluster::Configuration;
use groupcache_tls::authority::Authority;
use groupcache_tls::reloader::Reloader;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::join::leader::bootstrap::EarlierRing;
use crate::join::leader::client::LeaderClient;
use crate::join::leader::{Leader, LocalStatus};
use crate::membership::Membership;
use crate::membership::file::SnapshotFile;
use crate::shared_key::SharedKey;

pub mod forget;
pub mod gossip;
pub mod leader;

/// Timeout and retry interval for determining this process's address.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The reason for rejecting an address.
const ONLY_IPV4: &str = "members find each other over IPv4 only";

/// How a node finds the other members by gossip.
#[derive(Clone, Debug)]
pub struct Join {
    /// The seeds: cluster addresses (`host:port`) of some members, possibly including this one.
    pub addresses: Vec<String>,
    /// The key that all members share.
    pub key: SharedKey,
    /// The groups and loaders from this node's configuration file; `None` to use those of the other members.
    pub configuration: Option<Configuration>,
    /// File in which this node records its ring, so that it does not bootstrap a second one after a restart.
    pub ring_file: Option<PathBuf>,
}

impl Join {
    /// Validates the seed addresses and the key.
    ///
    /// # Errors
    /// If the key is too short to be secure, there is no address, or an address is invalid.
    pub fn new(
        mut addresses: Vec<String>,
        key: &str,
        configuration: Option<Configuration>,
    ) -> anyhow::Result<Self> {
        let key = SharedKey::new(key)?;
        for address in &mut addresses {
            *address = address.trim().to_owned();
        }
        addresses.retain(|address| !address.is_empty());
        for address in &addresses {
            let is_ipv6 = address.parse::<SocketAddr>().is_ok_and(|address| address.is_ipv6());
            ensure!(!is_ipv6, "the seed address {address} is not an IPv4 address: {ONLY_IPV4}");
            let port = address
                .rsplit_once(':')
                .and_then(|(host, port)| port.parse::<u16>().ok().filter(|_| !host.is_empty()));
            ensure!(port.is_some_and(|port| port > 0), "the seed address {address:?} is not HOST:PORT");
        }
        ensure!(!addresses.is_empty(), "no seed address was given");
        Ok(Join { addresses, key, configuration, ring_file: None })
    }
}

/// A process that is prepared to join, but has not started the gossip yet.
pub(crate) struct PendingJoin {
    pub(crate) process: Process,
    pub(crate) credentials: Reloader,
    authority: Authority,
    socket: tokio::net::UdpSocket,
    join: Join,
}

impl PendingJoin {
    /// Binds the UDP port with the cluster port's number, issues the certificate and determines this process's address.
    ///
    /// # Errors
    /// If the port is in use, or this process has no address that others can reach.
    pub(crate) async fn prepare(
        join: &Join,
        name: &str,
        bound: SocketAddr,
        advertise: Option<&str>,
    ) -> anyhow::Result<Self> {
        let socket =
            UdpSocket::bind(bound).with_context(|| format!("binding the UDP port {bound} for gossip"))?;
        socket.set_nonblocking(true)?;
        let authority = join.key.authority()?;
        let credentials = join.key.node_credentials()?;
        let own = own_address(bound, advertise, &join.addresses, resolve).await?;
        let is_name =
            |other: &String| other.parse::<SocketAddr>().is_err() && !other.starts_with("localhost:");
        let is_guessed = advertise.is_none() && bound.ip().is_unspecified();
        if is_guessed && own.ip().is_loopback() && join.addresses.iter().any(is_name) {
            tracing::warn!(address = %own, "the seed names resolve only to this host, so other hosts cannot reach this process: set the advertised address");
        }
        Ok(PendingJoin {
            process: Process::new(name, own),
            credentials: Reloader::new(credentials),
            authority,
            socket: tokio::net::UdpSocket::from_std(socket)?,
            join: join.clone(),
        })
    }

    /// Starts the gossip and the leader; they run as long as `tasks`.
    pub(crate) fn start(
        self,
        membership: Arc<Membership>,
        client: Arc<dyn LeaderClient>,
        local_status: Box<dyn Fn() -> LocalStatus + Send + Sync>,
        tasks: &mut JoinSet<()>,
    ) -> (Gossip, Arc<Leader>) {
        let (found, seeds) = watch::channel(Seeds::default());
        tasks.spawn(seeds::look_up(self.join.addresses, self.process.address, found));
        let random = StdRng::from_rng(&mut rand::rng());
        let gossip = Gossip::start(
            self.process.clone(),
            Cipher::new(self.join.key.bytes()),
            self.socket,
            seeds.clone(),
            random,
        );
        let earlier = self.join.ring_file.and_then(|file| {
            let stored = SnapshotFile::at(&file);
            let snapshot = stored.membership();
            tasks.spawn(stored.store_changes(membership.subscribe()));
            Some(EarlierRing { snapshot: snapshot?, file })
        });
        let leader = Leader::new(
            self.process,
            membership,
            client,
            (gossip.alive(), seeds),
            self.authority,
            self.join.configuration,
            local_status,
        );
        let leader = Arc::new(leader.with_earlier_ring(earlier));
        let running_leader = Arc::clone(&leader);
        tasks.spawn(async move { running_leader.run().await });
        (gossip, leader)
    }
}

/// Resolves a host and port.
type Resolver = fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

fn resolve(name: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
    Box::pin(async move { Ok(lookup_host(name).await?.collect()) })
}

/// Determines the address at which others reach this process: the advertised one, the bound one, or else the source
/// address of connections to the seeds.
///
/// Failed lookups are retried for a while, because DNS may not be available right after boot.
async fn own_address(
    bound: SocketAddr,
    advertise: Option<&str>,
    others: &[String],
    resolve: Resolver,
) -> anyhow::Result<SocketAddr> {
    if advertise.is_none() && !bound.ip().is_unspecified() {
        ensure!(bound.is_ipv4(), "the address to listen on, {bound}, is not an IPv4 address: {ONLY_IPV4}");
        return Ok(bound);
    }
    let names = advertise.map_or_else(|| others.to_vec(), |advertised| vec![advertised.to_owned()]);
    let start = Instant::now();
    let mut has_warned = false;
    loop {
        let found = join_all(names.iter().cloned().map(resolve)).await;
        let is_complete = found.iter().all(Result::is_ok);
        let mut found = found.into_iter().flatten().flatten().filter(SocketAddr::is_ipv4);
        let own = match advertise {
            Some(_) => found.next(),
            None => {
                reachable_address(bound, &found.collect::<Vec<_>>(), |other| source_address(bound, other))
            }
        };
        let is_final = match own {
            // A name that does not resolve yet may turn out to be an address that other hosts can reach.
            Some(own) => is_complete || !own.ip().is_loopback(),
            None => is_complete && advertise.is_some(),
        };
        if is_final || start.elapsed() >= ADDRESS_TIMEOUT {
            return own.with_context(|| match advertise {
                Some(own) if is_complete => format!("the advertised address, {own}, is not an IPv4 address: {ONLY_IPV4}"),
                Some(own) => format!("the advertised address, {own}, cannot be looked up"),
                None => format!(
                    "cannot determine from {} which address of this host others can reach: set the advertised address",
                    others.join(", ")
                ),
            });
        }
        if !has_warned {
            tracing::warn!(
                names = names.join(", "),
                "not all of these names can be resolved yet; trying again"
            );
            has_warned = true;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// For a process that listens on all interfaces, chooses the address that `others` can reach.
fn reachable_address(
    bound: SocketAddr,
    others: &[SocketAddr],
    source_address: impl Fn(SocketAddr) -> Option<IpAddr>,
) -> Option<SocketAddr> {
    let sources: Vec<IpAddr> = others.iter().filter_map(|other| source_address(*other)).collect();
    // A host's own name often resolves to a loopback address, which other hosts cannot reach.
    let external = sources.iter().copied().find(|own| !own.is_loopback());
    // If all members run on one host, the others expect the process at this address.
    let as_named = others.iter().find(|other| other.ip().is_loopback() && other.port() == bound.port());
    let own = external.or(as_named.map(SocketAddr::ip)).or(sources.first().copied());
    own.map(|own| SocketAddr::new(own, bound.port()))
}

/// The source address of connections to `other`. Connecting a UDP socket determines it without sending anything.
fn source_address(bound: SocketAddr, other: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((bound.ip(), 0)).ok()?;
    socket.connect(other).ok()?;
    Some(socket.local_addr().ok()?.ip().to_canonical())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// A DNS server with a missing name, a name that resolves late, and IP addresses.
    fn resolve_test_name(name: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        static LATE: AtomicUsize = AtomicUsize::new(0);
        Box::pin(async move {
            match name.as_str() {
                "nowhere:1" => Err(io::Error::other("no such name")),
                "late:8081" if LATE.fetch_add(1, Ordering::Relaxed) < 5 => Err(io::Error::other("no answer")),
                "late:8081" => Ok(vec!["127.0.0.9:8081".parse().unwrap()]),
                address => Ok(vec![address.parse().unwrap()]),
            }
        })
    }

    async fn own(bound: &str, advertise: Option<&str>, others: &[&str]) -> Result<String, String> {
        let others: Vec<String> = others.iter().map(ToString::to_string).collect();
        let own = own_address(bound.parse().unwrap(), advertise, &others, resolve_test_name).await;
        own.map(|own| own.to_string()).map_err(|error| format!("{error:#}"))
    }

    #[tokio::test(start_paused = true)]
    async fn its_own_address_is_one_that_others_can_call() {
        let others = ["nowhere:1", "127.0.0.1:8081"];
        assert_eq!(own("0.0.0.0:7000", None, &others).await.unwrap(), "127.0.0.1:7000");
        assert_eq!(own("0.0.0.0:7000", Some("127.0.0.1:9"), &others).await.unwrap(), "127.0.0.1:9");
        assert_eq!(own("127.0.0.2:7", None, &others).await.unwrap(), "127.0.0.2:7");
        let error = own("0.0.0.0:7000", None, &others[..1]).await.unwrap_err();
        assert!(error.contains("set the advertised address"), "{error}");
        let error = own("0.0.0.0:7000", Some("nowhere:1"), &others).await.unwrap_err();
        assert!(error.contains("nowhere:1, cannot be looked up"), "{error}");
        for error in
            [own("0.0.0.0:7", Some("[fd00::2]:7"), &others).await, own("[::1]:7", None, &others).await]
        {
            assert!(error.as_ref().is_err_and(|error| error.contains("over IPv4 only")), "{error:?}");
        }
    }

    /// Catches: a process that does not start because its DNS server is late.
    #[tokio::test(start_paused = true)]
    async fn a_name_that_resolves_late_is_waited_for() {
        assert_eq!(own("0.0.0.0:8081", None, &["late:8081"]).await.unwrap(), "127.0.0.9:8081");
    }

    /// Catches: a process that announces 127.0.0.1 to other hosts, because its own name resolves to 127.0.1.1.
    #[test]
    fn an_external_address_is_preferred_to_a_loopback_address() {
        let bound = "0.0.0.0:8081".parse().unwrap();
        let here = "127.0.1.1:8081".parse().unwrap();
        let source = |other: SocketAddr| {
            Some(if other.ip().is_loopback() { [127, 0, 0, 1].into() } else { [10, 0, 0, 1].into() })
        };
        let both = [here, "10.0.0.2:8081".parse().unwrap()];
        assert_eq!(reachable_address(bound, &both, source).unwrap().to_string(), "10.0.0.1:8081");
        assert_eq!(reachable_address(bound, &both[..1], source), Some(here));
    }

    #[test]
    fn short_keys_and_invalid_addresses_are_rejected() {
        let refused = |address: &str, key: &str| {
            Join::new(vec![address.to_owned()], key, None).unwrap_err().to_string()
        };
        assert!(refused("a:8081", " short\r\n").contains("has 5 bytes, but needs at least 16"));
        assert!(refused("a", "0123456789abcdef").contains("\"a\" is not HOST:PORT"));
        assert!(refused("[fd00::2]:8081", "0123456789abcdef").contains("over IPv4 only"));
        let join = Join::new(vec!["a:8081".into()], "0123456789abcdef\r\n", None).unwrap();
        assert_eq!(join.key.bytes(), b"0123456789abcdef");
    }
}
