//! Tests an HTTP loader whose addresses are dead, unresponsive or changing.

use std::io;
use std::path::PathBuf;

use futures::future::BoxFuture;
use groupcache_cluster::loader::{LoadError, LoadRequest, Loaded, SourceAnswer};
use groupcache_member::configuration::LoaderSettings;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::loaders::CacheLimits;
use crate::loaders::budget::LoadMemory;
use crate::loaders::credentials::Credentials;
use crate::loaders::failure::Failure;
use crate::loaders::guard::tests::settings;
use crate::loaders::http::HttpLoader;
use crate::loaders::source::Source;
use crate::loaders::test_servers::listener;
use crate::secrets::Secrets;
use groupcache_settings::url::UrlTemplate;

/// A server that responds to every request with its name, on persistent connections.
async fn live_server(name: &'static str) -> SocketAddr {
    let (listener, address) = listener().await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move { while respond(&mut stream, name).await {} });
        }
    });
    address
}

/// Reads a request and responds with `value`; false if the connection has ended.
async fn respond(stream: &mut TcpStream, value: &str) -> bool {
    let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{value}", value.len());
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let Ok(byte) = stream.read_u8().await else { return false };
        head.push(byte);
    }
    stream.write_all(response.as_bytes()).await.is_ok()
}

type Addresses = Arc<Mutex<io::Result<Vec<SocketAddr>>>>;

fn resolver(addresses: &[SocketAddr]) -> (Resolver, Addresses) {
    let current: Addresses = Arc::new(Mutex::new(Ok(addresses.to_vec())));
    let shared = Arc::clone(&current);
    let look_up = move || -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        let found = shared.lock().as_ref().cloned().map_err(|error| io::Error::other(error.to_string()));
        Box::pin(std::future::ready(found))
    };
    (Resolver::new("users:80", look_up), current)
}

fn loader(resolver: Resolver) -> HttpLoader {
    let template = UrlTemplate::parse("http://users/{key}").unwrap();
    let cache_limits = CacheLimits { max_value_bytes: 1 << 20, ttl: None, negative_ttl: None };
    let settings = LoaderSettings { timeout: Duration::from_secs(1), ..settings(1, 1, 1) };
    let credentials = Credentials::new(settings.credentials.clone(), Secrets::new(PathBuf::new()));
    HttpLoader::new(
        &settings,
        template,
        resolver,
        cache_limits,
        credentials,
        LoadMemory::new(8 << 20).group(),
    )
}

fn pool(loader: &HttpLoader) -> &Arc<Pool> {
    loader.pool.as_ref().unwrap()
}

async fn load(loader: &HttpLoader) -> Result<SourceAnswer, Failure> {
    let deadline = Instant::now() + Duration::from_secs(1);
    let request = LoadRequest { group: "users".into(), key: Key::new("k", 10).unwrap(), deadline };
    // The guard limits the time in the same way.
    timeout(Duration::from_secs(1), loader.load(request, Metadata::NONE, &Balancer::default().route()))
        .await
        .unwrap_or_else(|_| Err(LoadError::Failed { code: 4, message: "no answer".into() }.into()))
}

#[tokio::test]
async fn a_load_tries_the_next_address_if_the_first_is_dead() {
    let live = live_server("alive").await;
    let dead = listener().await.1;
    let (resolver, _) = resolver(&[dead, live]);
    let loader = loader(resolver);
    for _ in 0..20 {
        assert_eq!(load(&loader).await, Ok(Loaded::value("alive").into()));
        // So that each load opens a new connection.
        pool(&loader).state.lock().idle.clear();
    }
}

#[tokio::test]
async fn an_unresponsive_address_is_avoided_until_it_responds() {
    let (_frozen, unresponsive) = listener().await;
    let (resolver, _) = resolver(&[unresponsive, live_server("alive").await]);
    let loader = loader(resolver);
    let mut failed = 0;
    for _ in 0..20 {
        failed += usize::from(load(&loader).await.is_err());
        pool(&loader).state.lock().idle.clear();
        for avoidance in pool(&loader).state.lock().avoided.values_mut() {
            avoidance.until = Instant::now();
        }
    }
    assert!(failed <= 1, "{failed} of 20 loads failed at the silent address");
}

/// Catches: a load that fails because the loader closed an idle connection just before it was reused.
#[tokio::test]
async fn a_load_is_repeated_if_the_idle_connection_was_closed() {
    for resets in [false, true] {
        let (listener, address) = listener().await;
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    respond(&mut stream, "alive").await;
                    // Wait for the next request, but do not read it.
                    stream.peek(&mut [0]).await.unwrap();
                    if resets {
                        stream.set_zero_linger().unwrap();
                    } else {
                        let _ = stream.read(&mut [0; 4096]).await;
                    }
                });
            }
        });
        let (resolver, _) = resolver(&[address]);
        let loader = loader(resolver);
        for _ in 0..4 {
            assert_eq!(load(&loader).await, Ok(Loaded::value("alive").into()), "it resets: {resets}");
        }
    }
}

#[tokio::test]
async fn loads_follow_the_name_and_continue_while_it_does_not_resolve() {
    let old = live_server("old").await;
    let new = live_server("new").await;
    let (resolver, known) = resolver(&[old]);
    let loader = loader(resolver);
    assert_eq!(load(&loader).await, Ok(Loaded::value("old").into()));
    *known.lock() = Err(io::Error::other("no answer"));
    pool(&loader).resolver.suspect_change();
    sleep(Duration::from_millis(600)).await;
    for _ in 0..3 {
        pool(&loader).state.lock().idle.clear();
        assert_eq!(load(&loader).await, Ok(Loaded::value("old").into()));
    }
    *known.lock() = Ok(vec![new]);
    // Steady traffic, so that there is always a fresh idle connection to the old address.
    let follows = async {
        while load(&loader).await != Ok(Loaded::value("new").into()) {
            pool(&loader).resolver.suspect_change();
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(30), follows).await.expect("loads still go to the old server");
    for _ in 0..3 {
        assert_eq!(load(&loader).await, Ok(Loaded::value("new").into()));
    }
}
