//! The overhead of tracing: the same hits at a node with and without a collector.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::ensure;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use crate::compare::Bench;
use crate::compare::connections::requests;
use crate::compare::protocol::Protocol;
use crate::compare::rounds::{self, Workload};
use crate::compare::workloads::wire::{protocol_system, start_node};

/// Every request has a `traceparent`. One in this many is sampled.
const SAMPLE_EVERY: u64 = 100;

const OFF: &str = "without a collector";

pub(super) fn measure(bench: &Bench) -> anyhow::Result<Workload> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
    let collector = listener.local_addr()?;
    let batches = Arc::new(AtomicUsize::new(0));
    runtime.spawn(collect(listener, Arc::clone(&batches)));

    let protocol = Protocol::Http("/v1/groups/bench/keys/");
    let number = Cell::new(0_u64);
    let requests = requests(&bench.order, 1, |indexes| {
        let id = number.replace(number.get() + 1) + 1;
        let plain = protocol.gets(indexes);
        let is_sampled = u8::from(id.is_multiple_of(SAMPLE_EVERY));
        let header = format!("traceparent: 00-{id:032x}-{id:016x}-0{is_sampled}\r\n\r\n");
        [&plain[..plain.len() - 2], header.as_bytes()].concat()
    });
    let (on, on_address, _) =
        start_node(bench.settings.keys, &["--otlp-endpoint", &format!("http://{collector}")])?;
    let (off, off_address, _) = start_node(bench.settings.keys, &[])?;
    let mut systems = [
        protocol_system("1 % sampled", (&on.program, on_address), protocol, &requests)?.by_server_time(),
        protocol_system(OFF, (&off.program, off_address), protocol, &requests)?.by_server_time(),
    ];
    let name = "CPU time of an HTTP hit with tracing (lower is better)";
    let workload = rounds::measure(name, "µs", &mut systems, &[OFF], bench.rounds())?;
    // Short runs end before the first batch is due.
    ensure!(bench.settings.rounds < 9 || batches.load(Ordering::Relaxed) > 0, "the node has sent no spans");
    Ok(workload)
}

/// Takes batches of spans, and counts them.
async fn collect(listener: TcpListener, batches: Arc<AtomicUsize>) -> anyhow::Result<()> {
    loop {
        let stream = listener.accept().await?.0;
        let batches = Arc::clone(&batches);
        let service = service_fn(move |request: Request<Incoming>| {
            batches.fetch_add(1, Ordering::Relaxed);
            async { request.into_body().collect().await.map(|_| Response::new(Empty::<Bytes>::new())) }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}
