//! Keys that name the size of their value, and a gRPC loader for them that counts its loads.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use groupcache_proto::loader::loader_service_server::{LoaderService, LoaderServiceServer};
use groupcache_proto::loader::{
    LoadManyRequest, LoadManyResponse, LoadRequest, LoadResponse, LoadResult, load_response, load_result,
};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::server::{Server, TcpIncoming};
use tonic::{Request, Response, Status};

const SIZE_DIGITS: usize = 6;

/// A key of 20 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SizedKey {
    pub(crate) number: u64,
    pub(crate) value_bytes: usize,
}

impl fmt::Display for SizedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0SIZE_DIGITS$}-{:013}", self.value_bytes, self.number)
    }
}

/// The loader, which runs until this is dropped.
pub(crate) struct Source {
    pub(crate) address: SocketAddr,
    loader: Arc<CountingLoader>,
    _runtime: Runtime,
}

impl Source {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let address = listener.local_addr()?;
        let loader = Arc::<CountingLoader>::default();
        let server = Server::builder().add_service(LoaderServiceServer::from_arc(loader.clone()));
        runtime.spawn(server.serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true))));
        Ok(Source { address, loader, _runtime: runtime })
    }

    pub(super) fn loads(&self) -> usize {
        self.loader.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
struct CountingLoader(AtomicUsize);

impl CountingLoader {
    fn answer(&self, key: &[u8]) -> LoadResponse {
        self.0.fetch_add(1, Ordering::Relaxed);
        let size = key.get(..SIZE_DIGITS).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        let outcome = size.map(|size: usize| load_response::Outcome::Value(vec![0; size].into()));
        LoadResponse { outcome, ..LoadResponse::default() }
    }
}

#[tonic::async_trait]
impl LoaderService for CountingLoader {
    async fn load(&self, request: Request<LoadRequest>) -> Result<Response<LoadResponse>, Status> {
        Ok(Response::new(self.answer(&request.get_ref().key)))
    }

    async fn load_many(
        &self,
        request: Request<LoadManyRequest>,
    ) -> Result<Response<LoadManyResponse>, Status> {
        let answers = request.get_ref().keys.iter().map(|key| self.answer(key));
        let results =
            answers.map(|answer| LoadResult { result: Some(load_result::Result::Response(answer)) });
        Ok(Response::new(LoadManyResponse { results: results.collect() }))
    }
}
