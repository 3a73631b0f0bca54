//! Ends health watches and reflection streams when their connection is drained. Their clients never end them.

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use futures::{StreamExt, stream};
use groupcache_ports::connection::Connection;
use http::HeaderMap;
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, StreamBody};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Ends the response with `UNAVAILABLE` once the connection is closing and no message is ready.
pub(crate) async fn end_with_connection(request: Request, next: Next) -> Response {
    let ending = Connection::of(request.extensions()).ending;
    // The HTTP/2 stream stays open while its request is being read, which reflection does in a task of its own.
    let responded = CancellationToken::new();
    let responding = responded.clone().drop_guard();
    let request = request
        .map(|body| Body::from_stream(body.into_data_stream().take_until(responded.cancelled_owned())));
    let response = next.run(request).await;
    if response.body().is_end_stream() {
        // The status is in the headers, which must then end the stream.
        return response;
    }
    response.map(|body| {
        let frames = stream::unfold(Some((body, ending, responding)), |open| async move {
            let (mut body, ending, responding) = open?;
            tokio::select! {
                biased;
                frame = body.frame() => Some((frame?, Some((body, ending, responding)))),
                () = ending.cancelled() => Some((closing().map(Frame::trailers), None)),
            }
        });
        Body::new(StreamBody::new(frames.fuse()))
    })
}

fn closing() -> Result<HeaderMap, axum::Error> {
    let mut trailers = HeaderMap::new();
    let status = Status::unavailable("this connection is closing: open another stream");
    status.add_header(&mut trailers).map_err(axum::Error::new)?;
    Ok(trailers)
}
