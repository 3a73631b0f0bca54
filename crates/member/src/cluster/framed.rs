//! Serves a peer's calls over a framed connection without HTTP. One task reads calls and writes responses.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;

use bytes::BytesMut;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use groupcache_process::{control_thread, scheduling};
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::exchange_request::Call;
use groupcache_proto::cluster::exchange_response::Answer;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio_util::codec::FramedRead;

use crate::cluster::ClusterServer;
use crate::cluster::exchange::{Exchange, response};
use crate::cluster::roles;
use crate::wire::large_fields::WithValue;
use crate::wire::millis;
use groupcache_ports::connection::Connection;
use groupcache_ports::frames::{self, Frames, HELLO};
use groupcache_ports::io::BoxedIo;
use groupcache_ports::outgoing::AttachedPermits;
use groupcache_ports::serving::FramedCalls;
use groupcache_ports::spare_buffers::SpareBuffers;

/// A write takes no further responses once it has this size.
const MAX_BATCH_BYTES: usize = 32 << 10;

impl FramedCalls for ClusterServer {
    fn serve(&self, io: BoxedIo, connection: Connection) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(serve_framed(self.clone(), io, connection))
    }
}

async fn serve_framed(server: ClusterServer, io: BoxedIo, connection: Connection) -> io::Result<()> {
    let (from, mut to) = tokio::io::split(io);
    if connection.caller.as_ref().is_some_and(|caller| !roles::is_allowed(caller.role, "Exchange")) {
        return to.shutdown().await;
    }
    to.write_all(HELLO).await?;
    to.flush().await?;
    let mut requests = FramedRead::new(from, Frames::default()).peekable();
    let first = connection.ending.run_until_cancelled(Pin::new(&mut requests).peek()).await.flatten();
    if !matches!(first, Some(Ok(wire::ExchangeRequest { call: Some(Call::HeartbeatsOnly(_)), .. }))) {
        return answer_all(server, connection, requests, to).await;
    }
    let heartbeats = async move {
        if let Err(error) = answer_all(server, connection, requests, to).await {
            tracing::debug!(%error, "a stream of heartbeats ended early");
        }
    };
    control_thread::isolate(heartbeats).await;
    Ok(())
}

async fn answer_all(
    server: ClusterServer,
    connection: Connection,
    requests: impl Stream<Item = io::Result<wire::ExchangeRequest>> + Send + 'static,
    mut to: WriteHalf<BoxedIo>,
) -> io::Result<()> {
    let unsent = connection.unsent.clone();
    let permits = AttachedPermits::default();
    let mut answers = Exchange::new(server, connection, permits.clone(), requests).fuse();
    let mut bytes = BytesMut::new();
    let mut spare = SpareBuffers::new(unsent.budget());
    loop {
        let next = poll_fn(|cx| {
            if spare.poll_expired(bytes.capacity(), cx).is_ready() {
                bytes = BytesMut::new();
            }
            answers.poll_next_unpin(cx)
        });
        let Some(first) = next.await else { break };
        let stall = scheduling::recent_stall();
        if !stall.is_zero() {
            frames::put(&response(0, Answer::Busy(wire::Busy { stall_ms: millis(stall) })), &mut bytes);
        }
        let mut value = first.put(&mut bytes);
        while value.is_empty()
            && bytes.len() < MAX_BATCH_BYTES
            && let Some(Some(answer)) = answers.next().now_or_never()
        {
            value = answer.put(&mut bytes);
        }
        if value.is_empty() {
            unsent.write(&mut to, &bytes, permits.take()).await?;
        } else {
            let mut parts = [IoSlice::new(&bytes), IoSlice::new(&value)];
            unsent.write_vectored(&mut to, &mut parts, permits.take()).await?;
        }
        bytes.clear();
    }
    to.shutdown().await
}
