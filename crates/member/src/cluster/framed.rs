//! Serves a peer's calls over a framed connection without HTTP. One task reads calls and writes responses.

use std::future::poll_fn;
use std::io;

use bytes::BytesMut;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use tokio::io::AsyncWriteExt;
use tokio_util::codec::FramedRead;

use crate::cluster::ClusterServer;
use crate::cluster::exchange::Exchange;
use crate::cluster::roles;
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
    let requests = FramedRead::new(from, Frames::default());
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
        frames::put(&first, &mut bytes);
        while bytes.len() < MAX_BATCH_BYTES
            && let Some(Some(answer)) = answers.next().now_or_never()
        {
            frames::put(&answer, &mut bytes);
        }
        unsent.write(&mut to, &bytes, permits.take()).await?;
        bytes.clear();
    }
    to.shutdown().await
}
