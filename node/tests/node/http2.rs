//! Gets over HTTP/2 frame by frame: clients in different languages divide a call into frames and packets differently.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use groupcache_memory::working_memory::WorkingMemory;
use groupcache_ports::accepting::{Accepted, Acceptor, Opening};
use groupcache_ports::outgoing::Outgoing;
use groupcache_ports::serving::Endpoints;
use groupcache_ports::serving::departure::Departure;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::{GetRequest, GetResponse};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufWriter, DuplexStream, ReadBuf, duplex,
};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::hits::{endpoints_with, serve_at, serve_within};
use crate::streams::start_node;
use crate::support::{Source, get, remove, value};
use crate::unread::{grpc_request, is_refused, over_grpc};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const CANCEL: [u8; 4] = [0, 0, 0, 8];

/// More than all responses of a test, so that no write is partial.
const LARGE_BUFFER: usize = 1 << 20;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The head of a Get.
fn head(stream: u32) -> Vec<u8> {
    head_of("Get", stream)
}

/// The head of a call, with its headers as literals.
fn head_of(method: &str, stream: u32) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    // 0x83 and 0x86 are POST and http; 4 and 1 are the indexes of `:path` and `:authority`, and 15 + 16 is that of
    // `content-type`.
    let headers = [
        vec![0x83, 0x86, 4],
        text(&format!("/groupcache.v1.CacheService/{method}")),
        vec![1],
        text("x"),
        vec![15, 16],
        text("application/grpc"),
    ];
    frame(HEADERS, END_HEADERS, stream, &headers.concat())
}

/// The message of a Get with its prefix.
fn message(key: &str) -> Vec<u8> {
    with_prefix(&get(key.to_owned()))
}

fn with_prefix(message: &impl Message) -> Vec<u8> {
    let message = message.encode_to_vec();
    [&[0], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], &message].concat()
}

fn complete_get(stream: u32, key: &str) -> Vec<u8> {
    [head(stream), frame(DATA, END_STREAM, stream, &message(key))].concat()
}

/// All bytes of a client that connects, and sends Gets of these keys at once.
pub(crate) fn burst(keys: &[String]) -> Vec<u8> {
    let mut bytes = PREFACE.to_vec();
    bytes.extend(frame(SETTINGS, 0, 0, &[]));
    for (stream, key) in streams(0..u32::MAX).zip(keys) {
        bytes.extend(complete_get(stream, key));
    }
    bytes
}

/// All bytes of a client that connects, makes a call, and cancels it.
pub(crate) fn canceled_call(method: &str, message: &impl Message) -> Vec<u8> {
    let data = frame(DATA, END_STREAM, 1, &with_prefix(message));
    [burst(&[]), head_of(method, 1), data, frame(RST_STREAM, 0, 1, &CANCEL)].concat()
}

/// Odd numbers, as clients use them.
fn streams(numbers: Range<u32>) -> impl DoubleEndedIterator<Item = u32> {
    numbers.map(|number| 2 * number + 1)
}

/// The server's end of a connection, which counts writes. Each would be a system call. Like TLS, it sends only what was
/// flushed.
struct Counted {
    stream: BufWriter<DuplexStream>,
    writes: Arc<AtomicUsize>,
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Accepts one connection.
struct One(Option<Counted>);

impl Acceptor for One {
    fn accept(&mut self, _: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        let Some(stream) = self.0.take() else { return Box::pin(std::future::pending()) };
        let accepted = Accepted::new(stream);
        Box::pin(std::future::ready(Ok(Box::pin(std::future::ready(Ok(accepted))) as Opening)))
    }
}

fn accept_once(stream: DuplexStream) -> Box<dyn Acceptor> {
    Box::new(One(Some(Counted { stream: BufWriter::new(stream), writes: Arc::default() })))
}

struct Client {
    stream: DuplexStream,
    writes: Arc<AtomicUsize>,
}

impl Client {
    /// Connects to these endpoints. The OS's buffer for each direction has `buffer` bytes, and each response has a
    /// flow-control window of `window` bytes.
    async fn connect(endpoints: Endpoints, buffer: usize, window: u32) -> Self {
        let (stream, accepted) = duplex(buffer);
        let writes = Arc::<AtomicUsize>::default();
        let counted = Counted { stream: BufWriter::new(accepted), writes: Arc::clone(&writes) };
        tokio::spawn(serve_at(Box::new(One(Some(counted))), endpoints));
        let mut client = Client { stream, writes };
        let initial_window = [&[0, 4], &window.to_be_bytes()[..]].concat();
        client.send(PREFACE).await;
        client.send(&frame(SETTINGS, 0, 0, &initial_window)).await;
        client.wait_until_read().await;
        client
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// Waits until the server has read all that was sent.
    async fn wait_until_read(&mut self) {
        self.send(&frame(PING, 0, 0, b"received")).await;
        while self.receive().await.0 != PING {}
    }

    /// The next frame: its kind, flags, stream and payload.
    async fn receive(&mut self) -> (u8, u8, u32, Vec<u8>) {
        let mut head = [0; 9];
        self.stream.read_exact(&mut head).await.unwrap();
        let [a, b, c, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        self.stream.read_exact(&mut payload).await.unwrap();
        (kind, flags, u32::from_be_bytes(stream), payload)
    }

    /// The data of `count` responses, by stream.
    async fn responses(&mut self, count: usize) -> BTreeMap<u32, Vec<u8>> {
        let mut data = BTreeMap::<u32, Vec<u8>>::new();
        let mut ended = 0;
        while ended < count {
            let (kind, flags, stream, payload) = self.receive().await;
            if kind == DATA {
                data.entry(stream).or_default().extend(payload);
            }
            ended += usize::from(kind <= HEADERS && flags & END_STREAM > 0);
        }
        data
    }

    /// Fails unless the next responses are this value, on these streams.
    async fn expect(&mut self, streams: impl Iterator<Item = u32>, value: &str) {
        let streams: Vec<u32> = streams.collect();
        let responses = timeout(Duration::from_secs(20), self.responses(streams.len())).await.unwrap();
        assert_eq!(responses.keys().copied().collect::<Vec<_>>(), streams);
        for data in responses.values() {
            let response = GetResponse::decode(&data[5..]).unwrap();
            assert_eq!(response.outcome, Some(Outcome::Value(Bytes::from(value.to_owned()))));
        }
    }
}

/// Endpoints that answer only the usual Gets: there is no route for other calls.
async fn only_hits(cached: &[&str]) -> Endpoints {
    Endpoints { router: Router::new(), ..endpoints_with(cached).await }
}

#[tokio::test(start_paused = true)]
async fn responses_that_are_ready_together_are_written_together() {
    let long = "k".repeat(300);
    let mut client = Client::connect(only_hits(&["k", &long]).await, LARGE_BUFFER, 65_535).await;
    for (numbers, key) in [(0..30, "k"), (30..60, &long)] {
        let streams = || streams(numbers.clone());
        // All arrive at once.
        client.writes.store(0, Ordering::Relaxed);
        client.send(&streams().flat_map(|stream| complete_get(stream, key)).collect::<Vec<_>>()).await;
        client.expect(streams(), key).await;
        assert_eq!(client.writes.load(Ordering::Relaxed), 1, "{key}");
    }
    // All heads arrive before the first message.
    let streams = || streams(60..90);
    client.send(&streams().flat_map(head).collect::<Vec<_>>()).await;
    client.wait_until_read().await;
    client.writes.store(0, Ordering::Relaxed);
    let messages = streams().rev().flat_map(|stream| frame(DATA, END_STREAM, stream, &message("k")));
    client.send(&messages.collect::<Vec<_>>()).await;
    client.expect(streams(), "k").await;
    assert_eq!(client.writes.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_get_is_a_hit_however_its_message_is_divided() {
    let mut client = Client::connect(only_hits(&["k"]).await, LARGE_BUFFER, 65_535).await;
    let message = message("k");
    let (prefix, rest) = message.split_at(5);
    let single_bytes: Vec<&[u8]> = message.chunks(1).collect();
    let divisions: [&[&[u8]]; 5] =
        [&[&message], &[prefix, rest], &[&message, b""], &[b"", &message, b"", b""], &single_bytes];
    for (stream, parts) in streams(0..5).zip(divisions) {
        client.send(&head(stream)).await;
        for (number, part) in parts.iter().enumerate() {
            client.wait_until_read().await;
            let is_last = number == parts.len() - 1;
            client.send(&frame(DATA, if is_last { END_STREAM } else { 0 }, stream, part)).await;
        }
        client.expect(std::iter::once(stream), "k").await;
    }
}

/// Fails if a client can keep calls in the task of its connection, where they have no deadline.
#[tokio::test(start_paused = true)]
async fn a_call_that_is_no_hit_soon_goes_to_the_router() {
    let mut client = Client::connect(only_hits(&["k"]).await, LARGE_BUFFER, 65_535).await;
    let unfinished = frame(DATA, 0, 1, &message("k")[..7]);
    let too_large = frame(DATA, 0, 3, &[0; 5_000]);
    let with_option = GetRequest { only_if_cached: true, ..get("other") };
    let no_hit = frame(DATA, END_STREAM, 5, &with_prefix(&with_option));
    for (stream, data, milliseconds) in [(1, unfinished, 5..=10), (3, too_large, 0..=0), (5, no_hit, 0..=0)] {
        client.send(&head(stream)).await;
        client.wait_until_read().await;
        let started = Instant::now();
        client.send(&data).await;
        // The router has no route, so that the response has no data.
        assert_eq!(client.responses(1).await, BTreeMap::new());
        let elapsed = started.elapsed().as_millis();
        assert!(milliseconds.contains(&elapsed), "stream {stream} took {elapsed} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_is_sent_in_frames_of_the_size_that_its_client_announces() {
    for (announced, expected) in [(None, 16 << 10), (Some(20_000_u32), 20_000), (Some(1 << 20), 64 << 10)] {
        let (stream, accepted) = duplex(LARGE_BUFFER);
        tokio::spawn(serve_at(accept_once(accepted), only_hits(&["huge"]).await));
        let mut client = Client { stream, writes: Arc::default() };
        let window = (LARGE_BUFFER as u32).to_be_bytes();
        let mut settings = [&[0, 4], &window[..]].concat();
        if let Some(bytes) = announced {
            settings.extend([0, 5]);
            settings.extend(bytes.to_be_bytes());
        }
        client.send(PREFACE).await;
        client.send(&frame(SETTINGS, 0, 0, &settings)).await;
        client.send(&frame(WINDOW_UPDATE, 0, 0, &window)).await;
        client.wait_until_read().await;
        client.send(&complete_get(1, "huge")).await;
        let mut sizes = Vec::new();
        while sizes.len() < 3 {
            if let (DATA, _, _, payload) = client.receive().await {
                sizes.push(payload.len());
            }
        }
        assert_eq!(sizes, [expected; 3]);
    }
}

#[tokio::test]
async fn only_the_cluster_port_announces_large_frames() {
    let source = Source::start().await;
    let (cluster, _) = start_node(&source).await;
    let node = &cluster.nodes[0];
    for (address, expected) in [(node.data, 16_u32 << 10), (node.cluster, 64 << 10)] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&burst(&[])).await.unwrap();
        let mut head = [0; 9];
        stream.read_exact(&mut head).await.unwrap();
        let mut settings = vec![0; usize::from(head[2])];
        stream.read_exact(&mut settings).await.unwrap();
        let frame_size = settings.chunks(6).find(|setting| setting[..2] == [0, 5]).unwrap();
        assert_eq!(frame_size[2..], expected.to_be_bytes());
    }
}

/// Fails if the records of refused streams grow without a limit, or if a write is refused in another way than a reset.
#[tokio::test(start_paused = true)]
async fn without_memory_for_more_resets_a_get_is_refused_with_a_status() {
    let outgoing = Outgoing::new(1 << 20);
    // 1/32 of this holds 16 records, and two are free.
    outgoing.working_memory().set_limit(256 << 10);
    let (stream, accepted) = duplex(LARGE_BUFFER);
    tokio::spawn(serve_within(outgoing, accept_once(accepted), endpoints_with(&["k"]).await));
    let mut builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    // No response fits, so each keeps the memory of its call.
    builder.initial_stream_window_size(0);
    let (mut sender, connection) = builder.handshake::<_, Body>(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);

    let results = join_all((0..90).map(|_| sender.send_request(over_grpc("k")))).await;

    assert_eq!(results.iter().filter(|result| is_refused(result)).count(), 18);
    let responses: Vec<_> = results.iter().flatten().collect();
    assert_eq!(responses.len(), 90 - 18);
    let statuses = responses.iter().filter_map(|response| Status::from_header_map(response.headers()));
    let codes: Vec<_> = statuses.map(|status| status.code()).collect();
    assert!(codes.len() > 50 && codes.iter().all(|code| *code == Code::Unavailable), "{codes:?}");
    let write = |method| grpc_request(&format!("groupcache.v1.CacheService/{method}"), &[Vec::new()], false);
    assert!(is_refused(&sender.send_request(write("Set")).await));
    assert!(sender.send_request(write("Remove")).await.is_ok(), "reads do not keep a Remove from running");
}

#[tokio::test(start_paused = true)]
async fn a_response_waits_for_its_flow_control_window_and_delays_no_other() {
    let mut client = Client::connect(only_hits(&["k"]).await, LARGE_BUFFER, 1).await;
    client.send(&[complete_get(1, "k"), head(3)].concat()).await;
    client.wait_until_read().await;
    client.send(&frame(DATA, END_STREAM, 3, &message("k"))).await;
    let mut first_bytes = 0;
    while first_bytes < 2 {
        let (kind, _, _, payload) = client.receive().await;
        assert!(kind != DATA || payload.len() == 1);
        first_bytes += usize::from(kind == DATA);
    }
    // One byte at a time, and then the rest.
    for (stream, more) in [(3, 1), (3, 1), (3, 1_000), (1, 1_000)] {
        client.send(&frame(WINDOW_UPDATE, 0, stream, &u32::to_be_bytes(more))).await;
        if more > 1 {
            let data = client.responses(1).await;
            assert_eq!(data.keys().collect::<Vec<_>>(), [&stream]);
        }
    }
}

/// Fails if the responses to such a client are gathered without a limit.
#[tokio::test(start_paused = true)]
async fn a_client_that_reads_nothing_cannot_send_more_and_more() {
    let mut client = Client::connect(only_hits(&["k"]).await, 4 << 10, 65_535).await;
    let flood = frame(PING, 0, 0, b"answered").repeat(10_000);
    // Time passes only when neither side can continue.
    let sent = timeout(Duration::from_secs(1), client.stream.write_all(&flood)).await;
    assert!(sent.is_err(), "the server has read {} bytes", flood.len());
}

/// Fails if calls that wait for their messages keep their connection in memory.
#[tokio::test(start_paused = true)]
async fn a_connection_that_ends_drops_its_unfinished_calls() {
    let endpoints = only_hits(&["k"]).await;
    let hits = endpoints.hits.clone().unwrap();
    let mut client = Client::connect(endpoints, LARGE_BUFFER, 65_535).await;
    client.send(&streams(0..10).flat_map(head).collect::<Vec<_>>()).await;
    client.wait_until_read().await;
    assert_eq!(client.receive().now_or_never(), None);
    drop(client);
    // The port still has one.
    while Arc::strong_count(&hits) > 2 {
        tokio::task::yield_now().await;
    }
}

/// After a pause, a node reads the calls whose deadlines have passed together with their resets.
#[tokio::test(start_paused = true)]
async fn calls_that_are_canceled_together_do_not_end_the_connection_but_a_flood_does() {
    let canceled = |numbers| -> Vec<u8> {
        let call = |stream| [complete_get(stream, "k"), frame(RST_STREAM, 0, stream, &CANCEL)].concat();
        streams(numbers).flat_map(call).collect()
    };
    let mut client = Client::connect(only_hits(&["k"]).await, LARGE_BUFFER, 65_535).await;
    client.send(&[canceled(0..400), complete_get(801, "k")].concat()).await;
    client.expect([801].into_iter(), "k").await;

    client.send(&canceled(500..2500)).await;
    let reason = loop {
        if let (GOAWAY, .., payload) = client.receive().await {
            break payload;
        }
    };
    assert!(reason.ends_with(b"too_many_resets"), "{reason:?}");
}

#[tokio::test(start_paused = true)]
async fn of_the_writes_that_are_canceled_while_they_wait_only_removals_and_invalidations_run() {
    const WAIT: Duration = Duration::from_secs(1);
    for method in ["Remove", "RemoveMany", "RemoveMatching", "Flush", "Set", "Update"] {
        let (sender, mut received) = mpsc::channel(1);
        let router = Router::new().fallback(move |request: Request| async move {
            let departure = Departure::of(request.extensions());
            let has_left = departure.until(pin!(sleep(WAIT))).await.is_none();
            sender.try_send((to_bytes(request.into_body(), LARGE_BUFFER).await.unwrap(), has_left)).unwrap();
        });
        let endpoints = Endpoints { router, ..endpoints_with(&["k"]).await };
        let mut client = Client::connect(endpoints, LARGE_BUFFER, 65_535).await;
        client.send(&[head_of(method, 1), frame(DATA, END_STREAM, 1, &message("k"))].concat()).await;
        sleep(WAIT / 2).await;
        client.send(&frame(RST_STREAM, 0, 1, &CANCEL)).await;
        sleep(WAIT).await;
        let expected = (method != "Update").then(|| (Bytes::from(message("k")), method == "Set"));
        assert_eq!(received.try_recv().ok(), expected, "{method}");
    }
}

/// Fails if the HTTP/2 library reads the end of the input before it starts the calls.
#[tokio::test(start_paused = true)]
async fn deletes_run_although_their_client_closes_right_after_them() {
    let (sender, received) = mpsc::channel(10);
    let router = Router::new().fallback(move || async move { sender.try_send(()).unwrap() });
    let endpoints = Endpoints { router, ..endpoints_with(&["k"]).await };
    let mut client = Client::connect(endpoints, LARGE_BUFFER, 65_535).await;
    // The method as a literal, then http, the path `/` and the authority.
    let headers = b"\x02\x06DELETE\x86\x84\x01\x01x";
    for stream in streams(0..10) {
        client.send(&frame(HEADERS, END_HEADERS | END_STREAM, stream, headers)).await;
    }
    drop(client);
    // Time passes only when all tasks wait.
    sleep(Duration::from_secs(1)).await;
    assert_eq!(received.len(), 10);
}

#[tokio::test]
async fn a_remove_whose_client_closes_right_after_it_runs_unless_it_is_incomplete() {
    let source = Source::start().await;
    let (cluster, _) = start_node(&source).await;
    let node = &cluster.nodes[0];
    for key in ["incomplete", "complete"] {
        source.put(key, "old");
        assert_eq!(value(node, key).await, "old");
        source.put(key, "new");
    }
    // What arrives of it would be a valid request, but its prefix announces more.
    let mut incomplete = with_prefix(&remove("incomplete"));
    incomplete[4] += 2;
    let input = [
        burst(&[]),
        head_of("Remove", 1),
        frame(DATA, 0, 1, &incomplete),
        head_of("Remove", 3),
        frame(DATA, END_STREAM, 3, &with_prefix(&remove("complete"))),
    ];
    let mut stream = TcpStream::connect(node.data).await.unwrap();
    stream.write_all(&input.concat()).await.unwrap();
    stream.shutdown().await.unwrap();

    let removed = async { while value(node, "complete").await == "old" {} };
    timeout(Duration::from_secs(20), removed).await.expect("the Remove was dropped");
    assert_eq!(value(node, "incomplete").await, "old");
}
