//! Runs Gets over an in-memory connection, for tools that count instructions: `gets-by-port PROTOCOL OUTCOME GETS`.
//!
//! `hit-with-token` is a hit at a port that requires a token, as the operator generates it.

use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures::future::{BoxFuture, pending, ready};
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::NoPeers;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_member::cluster::control::Control;
use groupcache_member::configuration::{AccessPolicy, Token};
use groupcache_memory::working_memory::WorkingMemory;
use groupcache_node::access::Access;
use groupcache_node::access::metrics::AccessMetrics;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_node::redis::RedisServer;
use groupcache_node::redis::database::DatabaseGroups;
use groupcache_ports::accepting::{Accepted, Acceptor, Opening};
use groupcache_ports::listener::{self, Limits, PortShutdown};
use groupcache_ports::metrics::ConnectionMetrics;
use groupcache_ports::outgoing::Outgoing;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::{BatchCall, GetRequest, SessionCalls, SessionRequest};
use groupcache_proto::cluster::{ApplyRequest, ApplyResponse, SignedSnapshot};
use groupcache_ring::Version;
use groupcache_store::value::Key;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::Instant;
use tracing::subscriber::NoSubscriber;

const MEMORY_BYTES: u64 = 64 << 20;

/// Every run encodes this many requests, so that the difference between two runs is the work of the node.
const MAX_GETS: u32 = 2_000;

const USAGE: &str = "usage: gets-by-port http|grpc|session|redis hit|hit-with-token|miss GETS";

const TOKEN: &str = "0123456789abcdefghijABCDEFGHIJkl";

/// The first bytes of an HTTP/2 client, with flow-control windows for all responses.
const HTTP2: &[u8] =
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\0\x04\x7f\0\0\0\0\0\x04\x08\0\0\0\0\0\x7f\0\0\0";

/// Frame types and flags of HTTP/2.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The protocol with which keys are requested.
#[derive(Clone, Copy)]
enum Protocol {
    Http,
    Grpc,
    Session,
    Redis,
}

impl Protocol {
    /// What a client sends before its first Get.
    fn preface(self, token: Option<&str>) -> Vec<u8> {
        match self {
            Protocol::Http => Vec::new(),
            Protocol::Redis => {
                token.map(|token| format!("AUTH {token}\r\n")).unwrap_or_default().into_bytes()
            }
            Protocol::Grpc => HTTP2.to_vec(),
            Protocol::Session => {
                [HTTP2, &grpc_head(1, b"/groupcache.v1.SessionService/Session", token)].concat()
            }
        }
    }

    /// The request of the `number`th Get.
    fn request(self, number: u32, key: String, token: Option<&str>) -> Vec<u8> {
        match self {
            Protocol::Http => {
                let header =
                    token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
                format!("GET /v1/groups/users/keys/{key} HTTP/1.1\r\nhost: localhost\r\n{header}\r\n")
                    .into_bytes()
            }
            Protocol::Redis => format!("*2\r\n$3\r\nGET\r\n${}\r\n{key}\r\n", key.len()).into_bytes(),
            Protocol::Grpc => {
                let stream = 2 * number + 1;
                let request = GetRequest { group: "users".into(), key: key.into(), ..Default::default() };
                let head = grpc_head(stream, b"/groupcache.v1.CacheService/Get", token);
                [head, grpc_message(stream, END_STREAM, &request)].concat()
            }
            Protocol::Session => {
                let wanted = Some(Wanted::Key(key.into()));
                let calls = vec![BatchCall { id: u64::from(number) + 1, deadline_ms: 0, wanted }];
                let groups = vec![SessionCalls { group: "users".into(), calls, ..Default::default() }];
                grpc_message(1, 0, &SessionRequest { groups, ..Default::default() })
            }
        }
    }

    /// Whether the bytes contain the end of a response.
    fn is_complete(self, response: &[u8]) -> bool {
        match self {
            Protocol::Http => response.ends_with(b"vvv"),
            Protocol::Redis => response.ends_with(b"vvv\r\n"),
            Protocol::Grpc => has_frame(response, HEADERS, END_STREAM),
            Protocol::Session => has_frame(response, DATA, 0),
        }
    }
}

fn frame(stream: u32, kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8, kind, flags], &stream.to_be_bytes()[..], payload].concat()
}

/// POST, http, and literals for the path, the authority, the content type and the token.
fn grpc_head(stream: u32, path: &[u8], token: Option<&str>) -> Vec<u8> {
    let mut head =
        [&[0x83, 0x86, 0x04, path.len() as u8], path, b"\x01\x01x\x0f\x10\x10application/grpc"].concat();
    if let Some(token) = token {
        let value = format!("Bearer {token}");
        head.extend([0x0f, 0x08, value.len() as u8]);
        head.extend(value.bytes());
    }
    frame(stream, HEADERS, END_HEADERS, &head)
}

fn grpc_message(stream: u32, flags: u8, message: &impl Message) -> Vec<u8> {
    let mut payload = vec![0, 0, 0, 0, message.encoded_len() as u8];
    message.encode_raw(&mut payload);
    frame(stream, DATA, flags, &payload)
}

fn has_frame(mut frames: &[u8], wanted_kind: u8, wanted_flags: u8) -> bool {
    while let &[a, b, c, kind, flags, ..] = frames {
        if kind == wanted_kind && flags & wanted_flags == wanted_flags {
            return true;
        }
        frames = frames.get(9 + u32::from_be_bytes([0, a, b, c]) as usize..).unwrap_or_default();
    }
    false
}

fn key(number: u32) -> String {
    format!("user:{number:012}")
}

/// A node whose membership never changes.
struct Alone;

impl Control for Alone {
    fn name(&self) -> &str {
        "a"
    }

    fn pod_uid(&self) -> &str {
        ""
    }

    fn boot(&self) -> u64 {
        1
    }

    fn is_draining(&self) -> bool {
        false
    }

    fn apply(&self, _: ApplyRequest) -> BoxFuture<'_, ApplyResponse> {
        Box::pin(pending())
    }

    fn snapshot(&self) -> Option<SignedSnapshot> {
        None
    }

    fn note_version(&self, _: &str, _: Version) {}

    fn catch_up(&self, _: &str, _: Version, _: Instant) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
}

/// Accepts one connection.
struct One(Option<DuplexStream>);

impl Acceptor for One {
    fn accept(&mut self, _: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        let Some(stream) = self.0.take() else { return Box::pin(pending()) };
        let accepted = Accepted::new(stream);
        Box::pin(ready(Ok(Box::pin(ready(Ok(accepted))) as Opening)))
    }
}

/// Requires the token, if there is one, and allows it everything.
fn access(token: Option<&str>) -> Result<Access> {
    let Some(token) = token else { return Ok(Access::open()) };
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("token"), token)?;
    let access = Access::with_tokens(folder.path(), None, AccessMetrics::default())?;
    access.set_rules(AccessPolicy::Rules(vec![Token::with_full_access("token".into())]));
    Ok(access)
}

/// Serves one connection on the port for this protocol.
fn serve(protocol: Protocol, groups: Arc<Groups>, access: Access, stream: DuplexStream) -> Result<()> {
    let calls = Calls::new(groups, Incoming::new(MEMORY_BYTES), access);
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
        tokio::spawn(server.serve(acceptor, None, limits, end, metrics));
        return Ok(());
    }
    let (endpoints, _) = endpoints::data(&calls, Arc::new(Alone), &Arc::default())?;
    tokio::spawn(listener::serve(acceptor, endpoints, limits, end, outgoing, metrics));
    Ok(())
}

// With a running clock, timers would add more instructions the longer a run takes.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let protocol = match arguments.next().as_deref() {
        Some("http") => Protocol::Http,
        Some("grpc") => Protocol::Grpc,
        Some("session") => Protocol::Session,
        Some("redis") => Protocol::Redis,
        _ => bail!(USAGE),
    };
    let (is_hit, token) = match arguments.next().as_deref() {
        Some("hit") => (true, None),
        Some("hit-with-token") => (true, Some(TOKEN)),
        Some("miss") => (false, None),
        _ => bail!(USAGE),
    };
    let gets: usize = arguments.next().context(USAGE)?.parse()?;
    // As in a node, where events are not logged at most levels.
    tracing::subscriber::set_global_default(NoSubscriber::default())?;
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::standalone()));
    let loader = FnLoader::new("example", |_| async { Ok(Loaded::value(Bytes::from(vec![b'v'; 100]))) });
    let ttl = Some(Duration::from_secs(3_600));
    groups.configure(vec![(
        Settings { ttl, ..Settings::new("users", MEMORY_BYTES) },
        Loading::ByLoader(Arc::new(loader)),
    )]);
    groups.adopt(Arc::new(View::alone("a").map_err(|errors| anyhow!("{errors:?}"))?));
    let group = groups.get("users").context("there is no group")?;
    group.get(&Key::new(key(0), 1_024)?, Origin::Client, Instant::now() + Duration::from_secs(60)).await?;
    let (mut client, server) = duplex(64 << 10);
    serve(protocol, groups, access(token)?, server)?;
    client.write_all(&protocol.preface(token)).await?;
    let mut response = Vec::with_capacity(64 << 10);
    let mut requests = Vec::new();
    for number in 0..MAX_GETS {
        requests.push(protocol.request(number, key(if is_hit { 0 } else { number + 1 }), token));
    }
    for request in requests.get(..gets).with_context(|| format!("the limit is {MAX_GETS} Gets"))? {
        client.write_all(request).await?;
        response.clear();
        while !protocol.is_complete(&response) {
            ensure!(client.read_buf(&mut response).await? > 0, "the node has closed the connection");
        }
    }
    let counted = if is_hit { group.stats().main_hits } else { group.stats().loads - 1 };
    ensure!(counted == gets as u64, "only {counted} of {gets} Gets had that outcome");
    Ok(())
}
