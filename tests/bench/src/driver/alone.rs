//! Baselines in which bare tonic and hyper serve Gets from a map. A node can only beat them by bypassing them.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::{Ready as ReadyFuture, ready};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};

use ahash::RandomState;
use anyhow::bail;
use bytes::Bytes;
use clap::ValueEnum;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::{GetRequest, GetResponse};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic_prost::ProstCodec;

use crate::driver::{Ready, serve};
use crate::keys;

/// A library for servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Library {
    /// The gRPC library of the nodes.
    Tonic,
    /// Their HTTP library.
    Hyper,
}

/// The values of all keys.
#[derive(Clone)]
struct Values(Arc<HashMap<Bytes, Bytes, RandomState>>);

pub(super) fn run(library: Library, count: usize) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let entry = |index| (keys::name(index).into(), keys::value(index).into());
    let values = Values(Arc::new((0..count).map(entry).collect()));
    let address = runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        match library {
            Library::Tonic => {
                let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
                tokio::spawn(Server::builder().add_service(values).serve_with_incoming(incoming));
            }
            Library::Hyper => drop(tokio::spawn(serve_http(listener, values))),
        }
        anyhow::Ok::<SocketAddr>(address)
    })?;
    let ready = Ready { data: vec![address], ..Ready::default() };
    serve(&ready, |_, _| bail!("this server makes no Gets itself"))
}

async fn serve_http(listener: TcpListener, values: Values) -> anyhow::Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let values = values.clone();
        let service = service_fn(move |request: http::Request<Incoming>| {
            let key = request.uri().path().rsplit('/').next().unwrap_or_default();
            let value = values.0.get(key.as_bytes()).cloned().unwrap_or_default();
            ready(Ok::<_, Infallible>(http::Response::new(Full::new(value))))
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

impl NamedService for Values {
    const NAME: &'static str = "groupcache.v1.CacheService";
}

/// Equivalent to the code that tonic generates for a call.
impl Service<http::Request<tonic::body::Body>> for Values {
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Self::Future {
        let values = self.clone();
        Box::pin(async move { Ok(Grpc::new(ProstCodec::default()).unary(values, request).await) })
    }
}

impl UnaryService<GetRequest> for Values {
    type Response = GetResponse;
    type Future = ReadyFuture<Result<tonic::Response<GetResponse>, tonic::Status>>;

    fn call(&mut self, request: tonic::Request<GetRequest>) -> Self::Future {
        let outcome = self.0.get(&request.get_ref().key).cloned().map(Outcome::Value);
        ready(Ok(tonic::Response::new(GetResponse { outcome, ..GetResponse::default() })))
    }
}
