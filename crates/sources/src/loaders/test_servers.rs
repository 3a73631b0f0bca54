//! HTTP and gRPC servers whose responses tests compose, and guarded loaders for them.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::loaders::guard::tests::admit;
use bytes::Bytes;
use futures::stream;
use groupcache_cluster::loader::{LoadRequest, Loader, SourceAnswer, SourceError};
use groupcache_member::configuration::LoaderSettings;
use groupcache_proto::loader::{LoadResponse, load_response};
use groupcache_settings::url::UrlTemplate;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use http::{Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use prost::Message;
use tokio::net::TcpListener;
use tokio::time::Instant;

use crate::loaders::CacheLimits;
use crate::loaders::budget::LoadMemory;
use crate::loaders::credentials::Credentials;
use crate::loaders::dialer::Dialer;
use crate::loaders::freshness::tests::headers;
use crate::loaders::grpc::GrpcLoader;
use crate::loaders::guard::Guard;
use crate::loaders::guard::tests::settings;
use crate::loaders::http::HttpLoader;
use crate::loaders::metrics::LoadMetrics;
use crate::loaders::resolver::Resolver;
use crate::loaders::source::Source;
use crate::secrets::Secrets;

/// Longer than any load takes on a busy host.
pub(crate) const PATIENT: Duration = Duration::from_secs(60);

/// An empty SETTINGS frame, the first one that an HTTP/2 server sends.
pub(crate) const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

/// Listens on a free port of the loopback address.
pub(crate) async fn listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    Http,
    Grpc,
}

/// A response. Headers and trailers have one `name: value` per line.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: String,
    pub(crate) data: Vec<Bytes>,
    pub(crate) trailers: Option<String>,
}

impl Reply {
    pub(crate) fn page(status: u16) -> Self {
        Reply {
            status,
            headers: "content-type: text/html".into(),
            data: vec!["<html>".into()],
            trailers: None,
        }
    }

    /// A gRPC response without a message.
    pub(crate) fn trailers(trailers: &str) -> Self {
        let headers = "content-type: application/grpc".into();
        Reply { status: 200, headers, data: Vec::new(), trailers: Some(trailers.to_owned()) }
    }

    /// A successful gRPC response. `flag` is 1 for a compressed message.
    pub(crate) fn message(flag: u8, message: &[u8]) -> Self {
        let data = [&[flag][..], &(message.len() as u32).to_be_bytes(), message].concat();
        Reply { data: vec![data.into()], ..Reply::trailers("grpc-status: 0") }
    }

    /// A gRPC response with a value of this size.
    pub(crate) fn value(bytes: usize) -> Self {
        Reply::message(0, &value_of(bytes).encode_to_vec())
    }

    pub(crate) fn with_header(self, header: &str) -> Self {
        Reply { headers: format!("{}\n{header}", self.headers), ..self }
    }
}

pub(crate) fn value_of(bytes: usize) -> LoadResponse {
    let outcome = load_response::Outcome::Value(vec![b'x'; bytes].into());
    LoadResponse { outcome: Some(outcome), ..LoadResponse::default() }
}

/// Starts a server for HTTP/1.1 and HTTP/2. It leaves a request unanswered if `respond` returns `None`.
pub(crate) async fn serve(
    respond: impl Fn(&Request<Bytes>) -> Option<Reply> + Clone + Send + Sync + 'static,
) -> SocketAddr {
    let (listener, address) = listener().await;
    let service = service_fn(move |request: Request<Incoming>| {
        let respond = respond.clone();
        async move {
            let (head, body) = request.into_parts();
            let request = Request::from_parts(head, body.collect().await?.to_bytes());
            let Some(reply) = respond(&request) else { return std::future::pending().await };
            let trailers = reply.trailers.map(|text| Frame::trailers(headers(&text)));
            let frames: Vec<Result<_, Infallible>> =
                reply.data.into_iter().map(Frame::data).chain(trailers).map(Ok).collect();
            let mut response = Response::new(StreamBody::new(stream::iter(frames)));
            *response.status_mut() = StatusCode::from_u16(reply.status).unwrap();
            *response.headers_mut() = headers(&reply.headers);
            hyper::Result::Ok(response)
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            stream.set_nodelay(true).unwrap();
            let builder = Builder::new(TokioExecutor::new());
            tokio::spawn(builder.serve_connection(TokioIo::new(stream), service.clone()).into_owned());
        }
    });
    address
}

/// The default settings, with a timeout that holds on a busy host.
pub(crate) fn patient() -> LoaderSettings {
    LoaderSettings { timeout: PATIENT, ..settings(64, 64, 1) }
}

/// A loader whose name resolves to these addresses.
pub(crate) fn loader(protocol: Protocol, addresses: &[SocketAddr], settings: &LoaderSettings) -> Guard {
    loader_with(protocol, addresses, settings, &LoadMemory::new(8 << 20))
}

pub(crate) fn loader_with(
    protocol: Protocol,
    addresses: &[SocketAddr],
    settings: &LoaderSettings,
    budget: &LoadMemory,
) -> Guard {
    let addresses = addresses.to_vec();
    let resolver = Resolver::new("users:80", move || Box::pin(std::future::ready(Ok(addresses.clone()))));
    let credentials = Credentials::new(settings.credentials.clone(), Secrets::new(PathBuf::new()));
    let source: Box<dyn Source> = match protocol {
        Protocol::Http => {
            let template = UrlTemplate::parse("http://users/{key}").unwrap();
            let limits = CacheLimits { max_value_bytes: 1 << 20, ttl: None, negative_ttl: None };
            Box::new(HttpLoader::new(settings, template, resolver, limits, credentials, budget.group()))
        }
        Protocol::Grpc => {
            let dialer = Dialer::grpc(None, settings.timeout);
            let calls = settings.max_in_flight;
            Box::new(GrpcLoader::new(
                "users".into(),
                resolver,
                None,
                dialer,
                calls,
                credentials,
                budget.group(),
            ))
        }
    };
    Guard::around(source, &"users".into(), settings, &LoadMetrics::default())
}

pub(crate) async fn get(guard: &Guard, key: impl ToString) -> Result<SourceAnswer, SourceError> {
    let key = Key::new(key.to_string(), 100).unwrap();
    let request = LoadRequest { group: "users".into(), key, deadline: Instant::now() + PATIENT };
    let _permit = admit(guard, &request).await?;
    guard.load(request, Metadata::NONE).await
}
