//! Tests a gRPC loader whose addresses are dead, unresponsive, new or removed.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;
use tokio::time::timeout;

use super::*;
use crate::loaders::balancer::Balancer;
use crate::loaders::test_servers::{SETTINGS, listener};

/// A server that starts HTTP/2 connections, and counts them.
async fn live_server() -> (SocketAddr, Arc<AtomicUsize>) {
    let (listener, address) = listener().await;
    let opened = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&opened);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(async move {
                stream.write_all(&SETTINGS).await.unwrap();
                while stream.read(&mut [0; 1024]).await.is_ok_and(|read| read > 0) {}
            });
        }
    });
    (address, opened)
}

/// An address on which no process listens.
async fn dead_address() -> SocketAddr {
    listener().await.1
}

fn connections_to(addresses: &[SocketAddr]) -> (Connections, Arc<Mutex<Vec<SocketAddr>>>) {
    let addresses = Arc::new(Mutex::new(addresses.to_vec()));
    let shared = Arc::clone(&addresses);
    let resolver = Resolver::new("users:9000", move || {
        let addresses = shared.lock().clone();
        Box::pin(async move { io::Result::Ok(addresses) })
    });
    (Connections::new(resolver, Dialer::grpc(None, Duration::from_secs(1)), 64, 64 << 10), addresses)
}

#[tokio::test]
async fn loads_use_open_connections_without_waiting_for_others() {
    // The system accepts connections for a listener that never calls `accept`.
    let (_frozen, unresponsive) = listener().await;
    let (one, opened) = live_server().await;
    let (other, opened_there) = live_server().await;
    let balancer = Balancer::default();
    let (connections, _) = connections_to(&[unresponsive, dead_address().await, one, other]);
    let start = Instant::now();
    let first = connections.pick(&balancer.route()).await.unwrap();
    while connections
        .shared
        .endpoints
        .lock()
        .iter()
        .filter(|endpoint| matches!(endpoint.state, EndpointState::Open(_)))
        .count()
        < 2
    {
        tokio::task::yield_now().await;
    }
    let picked = [
        connections.pick(&balancer.route()).await.unwrap(),
        connections.pick(&balancer.route()).await.unwrap(),
    ];
    assert!(start.elapsed() < CONNECT_TIMEOUT, "it waited for the silent address");
    assert!(
        !Arc::ptr_eq(&picked[0].activity, &picked[1].activity),
        "the connections must be used in rotation"
    );
    assert!(picked.iter().any(|connection| Arc::ptr_eq(&connection.activity, &first.activity)));
    assert_eq!((opened.load(Ordering::Relaxed), opened_there.load(Ordering::Relaxed)), (1, 1));
}

#[tokio::test]
async fn without_a_connection_a_load_fails_and_the_next_one_tries_again() {
    let balancer = Balancer::default();
    let (connections, addresses) = connections_to(&[dead_address().await]);
    for _ in 0..2 {
        let error = connections.pick(&balancer.route()).await.unwrap_err();
        assert!(error.contains("Connection refused"), "{error}");
    }
    let (_frozen, unresponsive) = listener().await;
    *addresses.lock() = vec![unresponsive];
    let follows = async {
        while connections.shared.resolver.addresses().await.unwrap()[0] != unresponsive {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(30), follows).await.expect("the former address is still used");
    let error = connections.pick(&balancer.route()).await.unwrap_err();
    assert!(error.contains("sends nothing within 1000 ms"), "{error}");
}

#[tokio::test]
async fn a_removed_address_gets_no_more_loads() {
    let (old, _) = live_server().await;
    let (new, opened) = live_server().await;
    let balancer = Balancer::default();
    let (connections, addresses) = connections_to(&[old]);
    let first = connections.pick(&balancer.route()).await.unwrap();
    *addresses.lock() = vec![new];
    connections.shared.resolver.suspect_change();
    let follows = async {
        while opened.load(Ordering::Relaxed) == 0 {
            connections.pick(&balancer.route()).await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(30), follows).await.expect("loads still go to the old address");
    let next = connections.pick(&balancer.route()).await.unwrap();
    assert!(!Arc::ptr_eq(&next.activity, &first.activity));
    assert!(!first.calls.is_closed(), "calls in flight continue on the old connection");
}
