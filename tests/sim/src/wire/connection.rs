//! An HTTP/2 connection without client-side timeouts, so that the checker sees when the node ends a call.

use std::io;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tonic::body::Body;
use turmoil::net::TcpStream;

/// An HTTP/2 connection to one port. Clones share it.
#[derive(Clone, Debug)]
pub struct Connection(SendRequest<Body>);

/// Opens a connection.
///
/// # Errors
/// If no process listens there.
pub async fn open(host: &str, port: u16) -> io::Result<Connection> {
    let stream = TcpStream::connect((host, port)).await?;
    let handshake = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .handshake(TokioIo::new(stream))
        .await;
    let (sender, driver) = handshake.map_err(io::Error::other)?;
    tokio::spawn(async move {
        // The calls get the error of the connection.
        let _ = driver.await;
    });
    Ok(Connection(sender))
}

impl Connection {
    /// True if the connection accepts no more calls.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl tower::Service<Request<Body>> for Connection {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, Result<Response<Incoming>, hyper::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}
