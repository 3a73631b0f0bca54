//! Checks the token of each request to the data port before any handler sees it.

use axum::body::Body;
use axum::extract::State;
use axum::middleware::Next;
use axum::response::Response;
use groupcache_ports::deadlines::is_grpc;
use http::Request;

use crate::access::Access;
use crate::calls::CallError;
use crate::calls::responses::status;
use crate::http::refuse;
use crate::traces;

/// Attaches the caller to the request, or rejects the request before its body is buffered. Rejected requests get no
/// span, so that unauthenticated clients cannot flood the collector.
pub(crate) async fn authenticate(
    State(access): State<Access>,
    mut request: Request<Body>,
    next: Next,
) -> Response {
    match access.identify(request.headers()) {
        Ok(None) => traces::follow(request, next).await,
        Ok(Some(caller)) => {
            request.extensions_mut().insert(caller);
            traces::follow(request, next).await
        }
        Err(denied) => {
            let error = CallError::from(denied);
            if is_grpc(request.headers()) {
                status(&error).into_http()
            } else {
                // Boxed, because the future of every request would have its size.
                Box::pin(refuse(request, &error)).await
            }
        }
    }
}
