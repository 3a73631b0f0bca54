//! The servers that nodes call: an HTTP loader, which also accepts traces, and a gRPC loader.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;
use bytes::Bytes;
use groupcache_proto::loader::load_response::Outcome;
use groupcache_proto::loader::loader_service_server::{LoaderService, LoaderServiceServer};
use groupcache_proto::loader::{
    LoadManyRequest, LoadManyResponse, LoadRequest, LoadResponse, LoadResult, NotFound, load_result,
};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpSocket};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use crate::groups;

/// Pipelined misses open hundreds of connections at once. One that finds the queue full is retried only after a
/// second, when its load has failed.
const BACKLOG: u32 = 4096;

/// The addresses of the servers, which run until the process ends.
pub(crate) struct Source {
    pub(crate) http: SocketAddr,
    pub(crate) grpc: SocketAddr,
}

impl Source {
    pub(crate) fn start() -> Result<Self> {
        let http = listen()?;
        let grpc = listen()?;
        let source = Self { http: http.local_addr()?, grpc: grpc.local_addr()? };
        tokio::spawn(serve_http(http));
        let incoming = TcpIncoming::from(grpc).with_nodelay(Some(true));
        tokio::spawn(Server::builder().serve_with_incoming(LoaderServiceServer::new(GrpcLoader), incoming));
        Ok(source)
    }
}

fn listen() -> Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    Ok(socket.listen(BACKLOG)?)
}

async fn serve_http(listener: TcpListener) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)));
    }
}

async fn respond(request: hyper::Request<Incoming>) -> Result<hyper::Response<Full<Bytes>>> {
    if request.method() == Method::POST {
        request.into_body().collect().await?;
        return Ok(hyper::Response::default());
    }
    let key = request.uri().path()[1..].replace("%3A", ":");
    let response = hyper::Response::builder();
    let Some(value) = groups::loaded_value(&key) else {
        return Ok(response.status(StatusCode::NOT_FOUND).body(Full::default())?);
    };
    let response = response
        .header("content-type", "application/json")
        .header("cache-control", "max-age=3600")
        .header("etag", format!("\"{key}\""))
        .header("surrogate-key", groups::tag(&key));
    Ok(response.body(Full::new(value))?)
}

struct GrpcLoader;

#[tonic::async_trait]
impl LoaderService for GrpcLoader {
    async fn load(&self, request: Request<LoadRequest>) -> Result<Response<LoadResponse>, Status> {
        Ok(Response::new(load(&request.get_ref().key)))
    }

    async fn load_many(
        &self,
        request: Request<LoadManyRequest>,
    ) -> Result<Response<LoadManyResponse>, Status> {
        let mut results = Vec::new();
        for key in &request.get_ref().keys {
            results.push(LoadResult { result: Some(load_result::Result::Response(load(key))) });
        }
        Ok(Response::new(LoadManyResponse { results }))
    }
}

fn load(key: &[u8]) -> LoadResponse {
    let value = groups::loaded_value(&String::from_utf8_lossy(key));
    let outcome = value.map_or(Outcome::NotFound(NotFound {}), Outcome::Value);
    LoadResponse { outcome: Some(outcome), ..LoadResponse::default() }
}
