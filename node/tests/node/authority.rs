//! The Rust client behind a proxy that routes by host.

use groupcache_client::client::Client;
use tokio::net::TcpListener;

/// The authority of the first call that arrives.
async fn first_authority(listener: &TcpListener) -> String {
    let mut connection = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
    let (request, _) = connection.accept().await.unwrap().unwrap();
    request.uri().authority().unwrap().to_string()
}

#[tokio::test]
async fn each_connection_sends_the_host_of_its_address() {
    let by_name = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let by_address = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let name = format!("localhost:{}", by_name.local_addr().unwrap().port());
    let address = by_address.local_addr().unwrap().to_string();
    let both = format!("{name},{address}");
    let _connecting = tokio::spawn(async move { Client::connect(&both).await });
    assert_eq!(tokio::join!(first_authority(&by_name), first_authority(&by_address)), (name, address));
}
