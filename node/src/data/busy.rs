//! The responses to a Get that is shed. They are built once, because the node has no time for that when it needs them.

use std::sync::LazyLock;

use bytes::Bytes;
use groupcache_ports::http1_messages::Responses;
use groupcache_ports::serving::SmallBody;
use http::Response;

use crate::calls::CallError;
use crate::calls::responses::status;
use crate::http::problem::error_response_in_memory;

static HTTP: LazyLock<Response<Bytes>> = LazyLock::new(|| error_response_in_memory(&CallError::Busy));

static GRPC: LazyLock<Response<()>> = LazyLock::new(|| status(&CallError::Busy).into_http());

pub(super) fn http_response() -> Response<SmallBody> {
    HTTP.clone().map(|data| SmallBody { data: Some(data), trailers: None })
}

pub(super) fn grpc_response() -> Response<SmallBody> {
    let mut response = Response::new(SmallBody { data: None, trailers: None });
    response.headers_mut().clone_from(GRPC.headers());
    response
}

/// Answers a request that has not gone through hyper.
pub(super) fn write_http_response(responses: &mut Responses) {
    responses.add_built(&HTTP);
}
