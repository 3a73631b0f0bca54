//! Tests several embedded instances in one process, over loopback sockets.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on should stop there")]

mod guides;
mod long;
mod traces;
mod type_changes;
mod values;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use groupcache_embedded::{Cache, Definition, Error, GetError, Group, Json, Mode, Running, Settings};
use groupcache_launcher::ports::free_port;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

const KEY: &str = "the key of these instances";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct User {
    name: String,
    version: u32,
}

/// Adds a group whose source counts its loads, and returns that number as the version of the user.
fn add_users(cache: &mut Cache, loads: &Arc<AtomicU32>) -> Group<User> {
    let loads = Arc::clone(loads);
    cache.group("users", 1 << 20, move |name: String| {
        let loads = Arc::clone(&loads);
        async move {
            match &*name {
                "nobody" => Ok(None),
                "broken" => Err("the table is gone"),
                _ => Ok(Some(User { name, version: loads.fetch_add(1, Ordering::Relaxed) })),
            }
        }
    })
}

#[tokio::test]
async fn a_single_instance_answers_as_soon_as_it_is_started() {
    let mut cache = Cache::new("app");
    let users = add_users(&mut cache, &Arc::default());
    assert!(matches!(users.get("ada").await, Err(Error::NotStarted(_))));
    let running = cache.start().await.unwrap();
    let ada = |version| Some(User { name: "ada".into(), version });
    assert_eq!((users.get("ada").await.unwrap(), users.get("ada").await.unwrap()), (ada(0), ada(0)));
    users.remove("ada").await.unwrap();
    assert_eq!((users.get("ada").await.unwrap(), users.get("nobody").await.unwrap()), (ada(1), None));
    let error = users.get("broken").await.unwrap_err().to_string();
    assert!(error.contains("users: the table is gone"), "{error}");
    users.set("ada", &ada(7).unwrap()).await.unwrap();
    assert_eq!(users.get("ada").await.unwrap(), ada(7));
    users.clear().await.unwrap();
    assert_eq!(users.get("ada").await.unwrap(), ada(2));
    running.leave().await;
}

#[tokio::test]
async fn invalid_names_keys_and_addresses_are_rejected() {
    let start_error = |cache: Cache| async { cache.start().await.unwrap_err().to_string() };
    assert!(start_error(Cache::new("App 1")).await.contains("use 1 to 253 of [a-z0-9.-]"));
    assert!(start_error(Cache::new("app").join(["a:1"], "short")).await.contains("needs at least 16"));
    assert!(start_error(Cache::new("app").join(["a"], KEY)).await.contains("is not HOST:PORT"));
}

async fn start_three() -> Vec<(Running, Group<User>)> {
    let loads = Arc::<AtomicU32>::default();
    let addresses: Vec<SocketAddr> = (0..3).map(|_| free_port()).collect();
    let mut instances: Vec<(Running, Group<User>)> = Vec::new();
    for (at, address) in addresses.iter().enumerate() {
        let join = addresses.iter().map(ToString::to_string);
        let mut cache = Cache::new(&format!("app-{at}")).listen(*address).join(join, KEY);
        let users = add_users(&mut cache, &loads);
        instances.push((cache.start().await.unwrap(), users));
    }
    for (running, _) in &instances {
        running.ready().await.unwrap();
    }
    instances
}

/// Fails if every instance loads by itself, or if one keeps a value that another one has removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_instances_load_once_and_removes_reach_all() {
    let mut instances = start_three().await;
    for round in 0..3 {
        for key in 0..20 {
            for (_, users) in &instances {
                let found = users.get(format!("user-{key}")).await.unwrap().unwrap();
                assert_eq!(found.version, round * 20 + key);
            }
            instances[(key % 3) as usize].1.remove(format!("user-{key}")).await.unwrap();
        }
    }
    let (first, users) = instances.remove(0);
    users.get("ada").await.unwrap();
    first.leave().await;
    let version = |user: Option<User>| user.unwrap().version;
    let found = [
        version(instances[0].1.get("ada").await.unwrap()),
        version(instances[1].1.get("ada").await.unwrap()),
    ];
    assert_eq!(found[0], found[1]);
}

/// Fails if every instance computes the value, or if an instance holds only its own partition.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_instance_holds_all_of_a_replicated_group() {
    let addresses: Vec<SocketAddr> = (0..4).map(|_| free_port()).collect();
    let start = async |at: usize| {
        let join = addresses[..3].iter().map(ToString::to_string);
        let mut cache = Cache::new(&format!("app-{at}")).listen(addresses[at]).join(join, KEY);
        let sessions: Group<User> = cache.replicated_group(Settings::new("sessions", 1 << 20));
        (cache.start().await.unwrap(), sessions)
    };
    let mut instances = vec![start(0).await, start(1).await, start(2).await];
    for (running, _) in &instances {
        running.ready().await.unwrap();
    }
    let ada = |version| User { name: "ada".into(), version };
    instances[0].1.set("ada", &ada(1)).await.unwrap();
    let fills = AtomicU32::new(0);
    let fill = async || {
        fills.fetch_add(1, Ordering::Relaxed);
        Ok::<_, Error>(Some(ada(2)))
    };
    let filled = futures::future::join_all(
        instances.iter().map(|(_, sessions)| sessions.get_or_fill("report", &fill)),
    );
    for found in filled.await {
        assert_eq!(found.unwrap(), Some(ada(2)));
    }
    assert_eq!(fills.load(Ordering::Relaxed), 1);

    // A group that is added while the instances run.
    let add_counters = |running: &Running| {
        let settings = Settings { mode: Mode::Replicated, ..Settings::new("counters", 1 << 20) };
        running.add_group(Definition::<i64>::without_loader(settings, Json)).unwrap()
    };
    let counters: Vec<_> = instances.iter().map(|(running, _)| add_counters(running)).collect();
    for ready in futures::future::join_all(instances.iter().map(|(running, _)| running.ready())).await {
        ready.unwrap();
    }
    let additions = (0..30).map(|at| counters[at % 3].add("visits", 1, None));
    let mut sums: Vec<_> =
        futures::future::join_all(additions).await.into_iter().map(Result::unwrap).collect();
    sums.sort_unstable();
    assert_eq!(sums, (1..=30).collect::<Vec<_>>());

    // An instance that joins later gets all of it, and keeps it when the first one has left.
    instances.push(start(3).await);
    add_counters(&instances[3].0);
    instances[3].0.ready().await.unwrap();
    let (first, _) = instances.remove(0);
    first.leave().await;
    for (_, sessions) in &instances {
        assert_eq!(get_when_in_sync(sessions, "ada").await, Some(ada(1)));
    }
    instances[2].1.remove("ada").await.unwrap();
    assert_eq!(get_when_in_sync(&instances[0].1, "ada").await, None);
    assert_eq!(
        get_when_in_sync(&counters[1], "visits").await,
        Some(30),
        "changes of the ring keep an added group"
    );
}

/// Reads a key once an instance is in sync. After seconds of CPU starvation none is, until they have reconnected.
async fn get_when_in_sync<T: Serialize + DeserializeOwned>(sessions: &Group<T>, key: &str) -> Option<T> {
    let found = async {
        loop {
            match sessions.get(key).await {
                Err(Error::Get(GetError::NotReady)) => tokio::time::sleep(Duration::from_millis(50)).await,
                found => break found.unwrap(),
            }
        }
    };
    timeout(Duration::from_secs(60), found).await.expect("no instance is in sync")
}

/// Fails if an instance that cannot find its peers waits without reporting why.
#[tokio::test(start_paused = true)]
async fn an_instance_that_cannot_join_says_what_it_waits_for() {
    let addresses = [free_port(), free_port(), free_port()].map(|address| address.to_string());
    let cache = Cache::new("app").listen(addresses[0].parse().unwrap()).join(addresses, KEY);
    let running = cache.start().await.unwrap();
    let error = running.ready().await.unwrap_err().to_string();
    assert!(error.contains("processes answer at 1 of the 3 seed addresses"), "{error}");
}

/// Fails if a previously ready instance does not report that it has lost quorum.
#[tokio::test]
async fn an_instance_whose_ring_has_lost_its_majority_names_the_missing_one() {
    let addresses = [free_port(), free_port()];
    let start = async |at: usize| {
        let join = addresses.iter().map(ToString::to_string);
        Cache::new(&format!("app-{at}")).listen(addresses[at]).join(join, KEY).start().await.unwrap()
    };
    let voter = start(0).await;
    let other = start(1).await;
    other.ready().await.unwrap();
    drop(voter);
    // No more messages will arrive, so the clock can be advanced.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(60)).await;
    let error = other.ready().await.unwrap_err().to_string();
    assert!(error.contains("until more of these members respond: app-0"), "{error}");
}

/// Fails if an instance stays a member after the application has dropped it.
#[tokio::test]
async fn a_dropped_instance_closes_its_port_and_connections() {
    let address = free_port();
    let cache = Cache::new("app").listen(address).join([address.to_string()], KEY);
    let running = cache.start().await.unwrap();
    let mut connection = TcpStream::connect(address).await.unwrap();
    drop(running);
    let closed = async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
        let _ = connection.read_to_end(&mut Vec::new()).await;
    };
    timeout(Duration::from_secs(30), closed).await.expect("it still listens");
}

/// Fails if a connection of the application, with or without TLS, goes to the cache, or the other way round.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cache_shares_the_port_of_its_application() {
    let loads = Arc::<AtomicU32>::default();
    let addresses = [free_port(), free_port()];
    let (acceptor, connector) = tls_of_application();
    let mut instances = Vec::new();
    for (at, address) in addresses.iter().enumerate() {
        let mut cache = Cache::new(&format!("app-{at}")).join([addresses[0].to_string()], KEY);
        let users = add_users(&mut cache, &loads);
        let port = tokio::net::TcpListener::bind(address).await.unwrap();
        let (running, mut port) = cache.start_on(port).await.unwrap();
        // The application's own service. That of the second instance uses TLS.
        let acceptor = acceptor.clone();
        let application = tokio::spawn(async move {
            loop {
                match (at, port.accept().await.0) {
                    (0, client) => echo(client).await,
                    (_, client) => echo(acceptor.accept(client).await.unwrap()).await,
                }
            }
        });
        instances.push((running, users, application));
    }
    for (running, _, _) in &instances {
        running.ready().await.unwrap();
    }
    for key in 0..10 {
        let found = [instances[0].1.get(key.to_string()).await, instances[1].1.get(key.to_string()).await];
        assert!(found.into_iter().all(|found| found.unwrap().unwrap().version == key));
    }
    expect_echo(TcpStream::connect(addresses[0]).await.unwrap()).await;
    let client = TcpStream::connect(addresses[1]).await.unwrap();
    expect_echo(connector.connect("shop.test".try_into().unwrap(), client).await.unwrap()).await;
}

async fn echo(mut client: impl AsyncRead + AsyncWrite + Unpin) {
    let byte = client.read_u8().await.unwrap();
    client.write_u8(byte).await.unwrap();
    client.shutdown().await.unwrap();
}

async fn expect_echo(mut server: impl AsyncRead + AsyncWrite + Unpin) {
    server.write_u8(b'h').await.unwrap();
    server.flush().await.unwrap();
    assert_eq!(server.read_u8().await.unwrap(), b'h');
}

/// Both sides of TLS for the name `shop.test`.
fn tls_of_application() -> (TlsAcceptor, TlsConnector) {
    let issued = rcgen::generate_simple_self_signed(["shop.test".to_owned()]).unwrap();
    let certificate = issued.cert.der().clone();
    let key = issued.signing_key.serialize_der();
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let server = ServerConfig::builder().with_no_client_auth();
    let server = server.with_single_cert(vec![certificate], key.try_into().unwrap()).unwrap();
    let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    (Arc::new(server).into(), Arc::new(client).into())
}
