//! The check by which a port refuses requests because of where they come from.

use std::net::SocketAddr;

use axum::body::Body;
use futures::future::BoxFuture;
use groupcache_process::host_names::host_of;
use http::{Request, Response, Version};

use crate::deadlines::is_grpc;

/// Sees each request before the fast path and the router do.
pub trait Guard: Send + Sync + 'static {
    /// Whether the fast path may answer the reads of a connection. If not, [`Self::refuse`] gets them.
    fn admits_client(&self, client: Option<SocketAddr>) -> bool;

    /// The same for one read, with this host.
    fn admits_host(&self, host: Option<&[u8]>) -> bool;

    /// Takes the request and answers it, unless it may go on to the router.
    fn refuse(
        &self,
        client: Option<SocketAddr>,
        request: &mut Request<Body>,
    ) -> Option<BoxFuture<'static, Response<Body>>>;
}

/// The host of a request, if that has to be checked. gRPC clients may name any, and a browser cannot pass for one,
/// because it never speaks HTTP/2 without TLS.
pub fn checked_host<B>(request: &Request<B>) -> Option<&[u8]> {
    if request.version() == Version::HTTP_2 && is_grpc(request.headers()) { None } else { host_of(request) }
}
