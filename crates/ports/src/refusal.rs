//! Tells a client, in its own protocol, that there is no room for its connection.

use std::io;
use std::time::Duration;

use bytes::BufMut;
use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::io::{BoxedIo, Io};
use crate::preface::{self, Protocol};

/// How long a refused connection stays open.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);

const REASON: &str = "this node has reached --max-connections or its memory budget for connections; retry later or on another node";

/// The types of HTTP/2 frames (RFC 9113, 6).
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;

/// Refuses a connection from which nothing has been read.
pub type RefuseConnection = fn(BoxedIo) -> BoxFuture<'static, io::Result<()>>;

/// Refuses a connection to the data port or the cluster port.
pub(super) fn refuse_http(io: BoxedIo) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(async {
        let (protocol, mut stream) = preface::detect(io).await?;
        send(&mut stream, &message(protocol)).await
    })
}

/// Sends the last message of a connection.
///
/// # Errors
/// If the connection fails, or the client does not close it in time.
pub async fn send(io: &mut impl Io, message: &[u8]) -> io::Result<()> {
    let sent = async {
        io.write_all(message).await?;
        io.shutdown().await?;
        // Closing a socket with unread input resets the connection, which can discard the message.
        while io.read(&mut [0; 512]).await? > 0 {}
        Ok(())
    };
    // Boxed, so that connections that are not refused need no space for it.
    Box::pin(timeout(TIMEOUT, sent)).await?
}

/// The refusal in a protocol. It is encoded here, because hyper would allocate buffers that do not fit.
pub(super) fn message(protocol: Protocol) -> Vec<u8> {
    match protocol {
        Protocol::Http1 => service_unavailable(),
        Protocol::Http2 => go_away(),
        // A peer would take anything but the hello for an incompatible node.
        Protocol::Frames => Vec::new(),
    }
}

fn service_unavailable() -> Vec<u8> {
    let problem = format!(
        r#"{{"type":"https://groupcache.dev/problems/no-room","title":"Too many connections","status":503,"detail":"{REASON}"}}"#
    );
    let response = format!(
        "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/problem+json\r\ncache-control: no-store\r\n\
         retry-after: 1\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{problem}",
        problem.len()
    );
    response.into_bytes()
}

fn go_away() -> Vec<u8> {
    let mut payload = Vec::new();
    // No stream was processed, so the client may retry all of its calls.
    payload.put_u32(0);
    payload.put_u32(h2::Reason::REFUSED_STREAM.into());
    payload.put_slice(REASON.as_bytes());
    [frame(SETTINGS, &[]), frame(GOAWAY, &payload)].concat()
}

/// An HTTP/2 frame without flags, for the whole connection.
fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    frame.put_uint(payload.len() as u64, 3);
    frame.put_slice(&[kind, 0]);
    frame.put_u32(0);
    frame.put_slice(payload);
    frame
}
