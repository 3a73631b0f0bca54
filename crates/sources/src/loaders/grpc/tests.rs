//! Tests a gRPC loader against responses of proxies, malformed and compressed messages, pushback and size limits.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::loaders::guard::tests::load_many;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::join_all;
use groupcache_cluster::loader::{LoadError, Loader};
use groupcache_member::configuration::LoaderSettings;
use groupcache_memory::account::MemoryAccount;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt};

use super::*;
use crate::loaders::breaker::Circuit;
use crate::loaders::budget::{LARGE_WINDOW_BYTES, LoadMemory};
use crate::loaders::guard::Guard;
use crate::loaders::health::Health;
use crate::loaders::test_servers::Protocol::{Grpc, Http};
use crate::loaders::test_servers::{
    PATIENT, Reply, SETTINGS, get, listener, loader, loader_with, patient, serve, value_of,
};

async fn always(reply: Reply) -> Guard {
    loader(Grpc, &[serve(move |_| Some(reply.clone())).await], &patient())
}

fn gzipped(value_bytes: usize) -> Reply {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&value_of(value_bytes).encode_to_vec()).unwrap();
    Reply::message(1, &encoder.finish().unwrap()).with_header("grpc-encoding: gzip")
}

#[tokio::test]
async fn a_failure_keeps_the_stale_value_and_has_its_code_and_cause() {
    let message = Reply::value(9).data.remove(0);
    let with_data = |data| Reply { data, ..Reply::value(0) };
    let with_trailers = |text: Option<&str>| Reply { trailers: text.map(str::to_owned), ..Reply::value(9) };
    let garbled = "grpc-status: 14\ngrpc-message: a%20b%FF\ngrpc-status-details-bin: !";
    for (reply, expected, cause, text) in [
        (Reply::page(502), UNAVAILABLE, Cause::Unavailable, "502 Bad Gateway"),
        (Reply::page(503), UNAVAILABLE, Cause::Unavailable, "503"),
        (Reply::page(504), UNAVAILABLE, Cause::Unavailable, "504"),
        (Reply::page(429), UNAVAILABLE, Cause::Overloaded, "429"),
        (Reply::page(500), UNKNOWN, Cause::Error, "500"),
        (Reply::page(400), INTERNAL, Cause::Protocol, "400"),
        (Reply::page(404), UNIMPLEMENTED, Cause::Protocol, "404"),
        (Reply::page(200), UNKNOWN, Cause::Protocol, "instead of a gRPC response"),
        (Reply::page(401), UNAVAILABLE, Cause::Credentials, "the node's credentials"),
        (Reply::page(403), UNAVAILABLE, Cause::Credentials, "the node's credentials"),
        (Reply::page(404).with_header("grpc-status: 14"), UNAVAILABLE, Cause::Unavailable, "Unavailable"),
        (Reply::trailers("grpc-status: 16"), UNAVAILABLE, Cause::Credentials, "the node's credentials"),
        (Reply::trailers("grpc-status: 12"), UNIMPLEMENTED, Cause::Protocol, "LoaderService"),
        (Reply::trailers("grpc-status: 99"), UNKNOWN, Cause::Error, "Unknown"),
        (Reply::trailers(garbled), UNAVAILABLE, Cause::Unavailable, "a b"),
        (Reply::trailers("grpc-status: 0"), INTERNAL, Cause::Protocol, "no message"),
        (with_trailers(None), UNKNOWN, Cause::Unavailable, "without a gRPC status"),
        (with_trailers(Some("grpc-status: 13")), INTERNAL, Cause::Error, "Internal"),
        (with_data(vec![message.slice(..8)]), INTERNAL, Cause::Protocol, "within a message"),
        (with_data(vec![message.clone(); 2]), INTERNAL, Cause::Protocol, "more than one"),
        (with_data(vec!["<html>".into()]), INTERNAL, Cause::Protocol, "does not start with"),
        (Reply::message(1, b"x").with_header("grpc-encoding: zstd"), INTERNAL, Cause::Protocol, "zstd"),
        (Reply::message(1, b"x").with_header("grpc-encoding: gzip"), INTERNAL, Cause::Protocol, "valid gzip"),
        (gzipped(9 << 20), OUT_OF_RANGE, Cause::Protocol, "after decompression"),
    ] {
        let guard = always(reply).await;
        let failed = get(&guard, "k").await.unwrap_err();
        let LoadError::Failed { code, message } = failed.error else { panic!("{failed:?}") };
        assert!(code == expected && message.contains(text), "{text}: {code} {message}");
        assert_eq!((failed.status.is_about_key, guard.health()), (false, Health::Fails(cause, message)));
    }
}

#[tokio::test]
async fn a_message_is_decoded_however_it_is_split_or_compressed() {
    // With grpc-encoding, each message may still be uncompressed.
    for reply in [gzipped(20), Reply::value(20), Reply::value(20).with_header("grpc-encoding: gzip")] {
        for size in [1, 3, 5, 100] {
            let data = reply.data[0].chunks(size).map(Bytes::copy_from_slice).collect();
            let guard = always(Reply { data, ..reply.clone() }).await;
            assert_eq!(get(&guard, "k").await, Ok(Loaded::value(vec![b'x'; 20]).into()));
        }
    }
}

#[tokio::test]
async fn a_large_value_keeps_its_reservation_after_it_was_read() {
    let page = Reply { data: vec![vec![b'x'; 3 << 20].into()], ..Reply::page(200) };
    for (protocol, reply) in [(Http, page), (Grpc, gzipped(3 << 20))] {
        let server = serve(move |_| Some(reply.clone())).await;
        let budget = LoadMemory::new(8 << 20);
        let answer = get(&loader_with(protocol, &[server], &patient(), &budget), "k").await.unwrap();
        assert!(budget.taken() >= 3 << 20, "{protocol:?}");
        drop(answer);
        assert_eq!(budget.taken(), 0, "{protocol:?}");
    }
}

#[tokio::test]
async fn decompression_waits_for_memory() {
    let reply = gzipped(3 << 20);
    let server = serve(move |request| {
        assert_eq!(request.headers()["grpc-accept-encoding"], "gzip");
        assert!(!request.headers().contains_key("content-length"));
        Some(reply.clone())
    });
    let budget = LoadMemory::new(8 << 20);
    let guard = loader_with(Grpc, &[server.await], &patient(), &budget);
    // The last one overdraws the budget.
    let held = join_all((0..3).map(async |_| budget.group().reserve(3 << 20).await)).await;
    let mut load = Box::pin(get(&guard, "k"));
    assert!(timeout(Duration::from_secs(1), &mut load).await.is_err(), "only 2 MiB are free");
    drop(held);
    assert!(load.await == Ok(Loaded::value(vec![b'x'; 3 << 20]).into()));
    assert_eq!(budget.taken(), 0);
}

#[tokio::test]
async fn pushback_pauses_the_loads_or_forbids_a_retry() {
    let details = ErrorDetails::with_retry_info(Some(Duration::from_secs(50)));
    let mut trailers = HeaderMap::new();
    Status::with_error_details(Code::ResourceExhausted, "", details).add_header(&mut trailers).unwrap();
    let details = trailers["grpc-status-details-bin"].to_str().unwrap();
    for (trailers, seconds, expected_calls) in [
        (&*format!("grpc-status: 8\ngrpc-status-details-bin: {details}"), Some(50), 1),
        ("grpc-status: 14\ngrpc-retry-pushback-ms: 40000", Some(40), 1),
        ("grpc-status: 14\ngrpc-retry-pushback-ms: 99999999", Some(60), 1),
        ("grpc-status: 14\ngrpc-retry-pushback-ms: -1", None, 2),
        ("grpc-status: 14", None, 4),
        ("grpc-status: 7\ngrpc-retry-pushback-ms: 40000", None, 2),
    ] {
        let calls = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&calls);
        let reply = Reply::trailers(trailers);
        let server = serve(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
            Some(reply.clone())
        });
        let guard = loader(Grpc, &[server.await], &LoaderSettings { max_attempts: 2, ..patient() });
        assert_eq!(get(&guard, "a").await.unwrap_err().status.retry_after, seconds.map(Duration::from_secs));
        assert_eq!(get(&guard, "b").await.unwrap_err().status.retry_after.is_some(), seconds.is_some());
        assert_eq!(calls.load(Ordering::Relaxed), expected_calls, "{trailers}");
    }
}

/// Loads 40 keys from a loader that answers `failure` to calls for which `fails` is true. Returns the keys that failed,
/// and the size of the next batch.
async fn load_forty(failure: Option<Reply>, fails: fn(&[Bytes]) -> bool) -> (Vec<usize>, usize) {
    let server = serve(move |request| {
        // On the wire, a LoadRequest is a LoadManyRequest with one key.
        let keys = wire::LoadManyRequest::decode(request.body().slice(5..)).unwrap().keys;
        let result = wire::LoadResult { result: Some(load_result::Result::Response(value_of(1))) };
        match keys.len() {
            _ if fails(&keys) => failure.clone(),
            1 => Some(Reply::value(1)),
            count => Some(Reply::message(
                0,
                &wire::LoadManyResponse { results: vec![result; count] }.encode_to_vec(),
            )),
        }
    });
    let guard =
        loader(Grpc, &[server.await], &LoaderSettings { timeout: Duration::from_secs(3), ..patient() });
    let batch = |count| {
        let keys = (0..count).map(|key: usize| Key::new(key.to_string(), 10).unwrap()).collect();
        load_many(&guard, LoadManyRequest { group: "users".into(), keys, deadline: Instant::now() + PATIENT })
    };
    batch(2).await.unwrap();
    let results = batch(40).await.unwrap();
    assert_eq!(guard.circuit(), Circuit::Closed);
    ((0..40).filter(|key| results[*key].is_err()).collect(), guard.status().max_keys)
}

#[tokio::test]
async fn a_batch_that_is_too_large_or_too_slow_is_split_and_later_ones_shrink() {
    for failure in [Some(Reply::trailers("grpc-status: 8")), Some(Reply::page(413)), None] {
        assert_eq!(load_forty(failure, |keys| keys.len() > 20).await, (vec![], 20));
    }
}

#[tokio::test]
async fn a_key_that_fails_its_batch_fails_alone() {
    let status = |code: u8| Some(Reply::trailers(&format!("grpc-status: {code}")));
    for failure in [status(2), status(3), status(14), None] {
        assert_eq!(load_forty(failure, |keys| keys.contains(&"3".into())).await, (vec![3], 256));
    }
}

/// Starts HTTP/2 on each connection, until a call for `key` arrives. That connection is closed without a response.
async fn drop_one_call(listener: TcpListener, key: &str) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(&SETTINGS).await.ok();
        let mut received = Vec::new();
        while stream.read_buf(&mut received).await.is_ok_and(|read| read > 0) {
            if String::from_utf8_lossy(&received).contains(key) {
                return;
            }
        }
    }
}

/// Connections are opened to all addresses, so one may break before its first call.
#[tokio::test]
async fn no_load_fails_on_a_connection_that_broke_before_it_was_used() {
    let healthy = serve(|_| Some(Reply::value(1))).await;
    let (listener, address) = listener().await;
    let guard = loader(Grpc, &[healthy, address], &patient());
    get(&guard, "first").await.unwrap();

    let broken = tokio::spawn(drop_one_call(listener, "later"));
    let deadline = Instant::now() + PATIENT;
    while !broken.is_finished() {
        assert!(Instant::now() < deadline, "the second address got no call");
        assert_eq!(get(&guard, "later").await, Ok(Loaded::value("x").into()));
    }
    broken.await.unwrap();
}

/// The window decides how many round trips a response takes, and how much memory it can occupy unread.
#[tokio::test]
async fn calls_get_large_windows_as_far_as_the_memory_allows() {
    let (listener, address) = listener().await;
    let account = MemoryAccount::fixed(8 << 20);
    account.working.set_limit(40 << 20);
    let guard = loader_with(Grpc, &[address], &patient(), &LoadMemory::of(&account));
    let (sender, mut streams) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let sender = sender.clone();
            let handshake =
                h2::server::Builder::new().max_send_buffer_size(8 << 20).handshake::<_, Bytes>(socket);
            tokio::spawn(async move {
                let mut connection = handshake.await.unwrap();
                while let Some(Ok((_, mut respond))) = connection.accept().await {
                    let head = http::Response::builder().header("content-type", "application/grpc");
                    sender.send(respond.send_response(head.body(()).unwrap(), false).unwrap()).unwrap();
                }
            });
        }
    });
    tokio::spawn(async move { join_all((0..20).map(|key| get(&guard, key))).await });
    let mut open = Vec::new();
    for _ in 0..20 {
        let mut stream = timeout(PATIENT, streams.recv()).await.unwrap().unwrap();
        stream.reserve_capacity(8 << 20);
        open.push(stream);
    }
    let count = |window| open.iter().filter(|stream| stream.capacity() == window).count();
    assert_eq!((count(LARGE_WINDOW_BYTES as usize), count(64 << 10)), (7, 13));
}
