//! Runs cache hits over an in-memory connection, for tools that count instructions: `hits-by-port PROTOCOL GETS`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use futures::future::{BoxFuture, pending, ready};
use groupcache_group::group::{Origin, Settings};
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_group::loader::{FnLoader, Loaded};
use groupcache_group::peer::NoPeers;
use groupcache_group::value::Key;
use groupcache_group::view::View;
use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::hits::CachedKeys;
use groupcache_node::redis::RedisServer;
use groupcache_node::redis::database::DatabaseGroups;
use groupcache_ports::accepting::{Accepted, Acceptor, Opening};
use groupcache_ports::connection_budget::ConnectionBudget;
use groupcache_ports::listener::{self, Limits, PortShutdown};
use groupcache_ports::metrics::ConnectionMetrics;
use groupcache_ports::outgoing::Outgoing;
use groupcache_ports::serving::Endpoints;
use groupcache_proto::cache::GetRequest;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::Instant;
use tracing::subscriber::NoSubscriber;

const KEY: &str = "user:000000000042";
const MEMORY_BYTES: u64 = 64 << 20;

/// The first bytes of an HTTP/2 client: empty settings, and a flow-control window for all responses.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\x04\x08\0\0\0\0\0\x7f\0\0\0";

/// The protocol with which the key is requested.
#[derive(Clone, Copy)]
enum Protocol {
    Http,
    Grpc,
    Redis,
}

impl Protocol {
    /// The request of the `number`th Get.
    fn request(self, number: usize) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
        Ok(match self {
            Protocol::Http => {
                format!("GET /v1/groups/users/keys/{KEY} HTTP/1.1\r\nhost: localhost\r\n\r\n").into_bytes()
            }
            Protocol::Redis => format!("*2\r\n$3\r\nGET\r\n${}\r\n{KEY}\r\n", KEY.len()).into_bytes(),
            Protocol::Grpc => {
                let message = GetRequest { group: "users".into(), key: KEY.into(), ..Default::default() };
                let message = message.encode_to_vec();
                let message = [&[0], &u32::try_from(message.len())?.to_be_bytes()[..], &message].concat();
                let path = b"/groupcache.v1.CacheService/Get";
                // POST, http, and literals for the path, the authority and the content type.
                let head =
                    [b"\x83\x86\x04\x1f", &path[..], b"\x01\x01x\x0f\x10\x10application/grpc"].concat();
                let stream = u32::try_from(2 * number + 1)?.to_be_bytes();
                let frame = |kind: u8, flags: u8, payload: &[u8]| {
                    [&[0, 0, payload.len() as u8, kind, flags], &stream[..], payload].concat()
                };
                [frame(1, 4, &head), frame(0, 1, &message)].concat()
            }
        })
    }

    /// Whether the bytes end with the end of a response.
    fn is_complete(self, response: &[u8]) -> bool {
        match self {
            Protocol::Http => response.ends_with(b"vvv"),
            Protocol::Redis => response.ends_with(b"vvv\r\n"),
            Protocol::Grpc => {
                let mut rest = response;
                while let &[a, b, c, kind, flags, ..] = rest {
                    if kind == 1 && flags & 1 == 1 {
                        return true;
                    }
                    rest = rest.get(9 + u32::from_be_bytes([0, a, b, c]) as usize..).unwrap_or_default();
                }
                false
            }
        }
    }
}

/// Accepts one connection.
struct One(Option<DuplexStream>);

impl Acceptor for One {
    fn accept(&mut self, _: ConnectionBudget) -> BoxFuture<'_, io::Result<Opening>> {
        let Some(stream) = self.0.take() else { return Box::pin(pending()) };
        let accepted = Accepted::new(stream);
        Box::pin(ready(Ok(Box::pin(ready(Ok(accepted))) as Opening)))
    }
}

/// Serves one connection on the port for this protocol.
fn serve(protocol: Protocol, groups: Arc<Groups>, stream: DuplexStream) {
    let calls = Calls::new(groups, Incoming::new(MEMORY_BYTES), Access::open());
    let outgoing = Outgoing::new(MEMORY_BYTES);
    let metrics = ConnectionMetrics::default();
    let port = "data";
    let max_connections = 1;
    let max_streams = 128;
    let limits = Limits { port, max_connections, max_streams, max_age: None, spread: Duration::ZERO };
    let acceptor = Box::new(One(Some(stream)));
    let end = PortShutdown::default();
    if let Protocol::Redis = protocol {
        let server = RedisServer::new(calls, DatabaseGroups::default(), outgoing, MEMORY_BYTES);
        tokio::spawn(server.serve(acceptor, limits, end, metrics));
        return;
    }
    let endpoints = Endpoints {
        router: Router::new(),
        refuse: |_, _| http::Response::default(),
        hits: Some(Arc::new(CachedKeys::new(calls))),
        framed: None,
    };
    tokio::spawn(listener::serve(acceptor, endpoints, limits, end, outgoing, metrics));
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    const USAGE: &str = "usage: hits-by-port http|grpc|redis GETS";
    let protocol = match std::env::args().nth(1).as_deref() {
        Some("http") => Protocol::Http,
        Some("grpc") => Protocol::Grpc,
        Some("redis") => Protocol::Redis,
        _ => return Err(USAGE.into()),
    };
    // As in a node, where events are not logged at most levels.
    tracing::subscriber::set_global_default(NoSubscriber::default())?;
    let gets: usize = std::env::args().nth(2).ok_or(USAGE)?.parse()?;
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::standalone()));
    let loader = FnLoader::new("example", |_| async { Ok(Loaded::value(Bytes::from(vec![b'v'; 100]))) });
    let ttl = Some(Duration::from_secs(3_600));
    groups.configure(vec![(Settings { ttl, ..Settings::new("users", MEMORY_BYTES) }, Arc::new(loader))]);
    groups.adopt(Arc::new(View::alone("a").map_err(|errors| format!("{errors:?}"))?));
    let group = groups.get("users").ok_or("there is no group")?;
    group.get(&Key::new(KEY, 1_024)?, Origin::Client, Instant::now() + Duration::from_secs(60)).await?;
    let (mut client, server) = duplex(64 << 10);
    serve(protocol, groups, server);
    if let Protocol::Grpc = protocol {
        client.write_all(HTTP2).await?;
    }
    let mut response = Vec::with_capacity(64 << 10);
    for number in 0..gets {
        client.write_all(&protocol.request(number)?).await?;
        response.clear();
        while !protocol.is_complete(&response) {
            client.read_buf(&mut response).await?;
        }
    }
    match group.stats().main_hits {
        hits if hits == gets as u64 => Ok(()),
        hits => Err(format!("{hits} of {gets} Gets were hits").into()),
    }
}
