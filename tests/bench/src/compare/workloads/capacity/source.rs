//! A gRPC loader that counts its loads.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use groupcache_proto::loader::loader_service_server::{LoaderService, LoaderServiceServer};
use groupcache_proto::loader::{
    LoadManyRequest, LoadManyResponse, LoadRequest, LoadResponse, LoadResult, NotFound, load_response,
    load_result,
};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::server::{Server, TcpIncoming};
use tonic::{Request, Response, Status};

use crate::compare::workloads::capacity::values::{SizedKey, Values};

/// The loader, which runs until this is dropped.
pub(crate) struct Source {
    pub(crate) address: SocketAddr,
    loader: Arc<CountingLoader>,
    _runtime: Runtime,
}

impl Source {
    pub(crate) fn start(values: Values) -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let address = listener.local_addr()?;
        let loader =
            Arc::new(CountingLoader { values, loads: AtomicUsize::new(0), is_empty: AtomicBool::new(false) });
        let server = Server::builder().add_service(LoaderServiceServer::from_arc(loader.clone()));
        runtime.spawn(server.serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true))));
        Ok(Source { address, loader, _runtime: runtime })
    }

    pub(super) fn loads(&self) -> usize {
        self.loader.loads.load(Ordering::Relaxed)
    }

    /// Answers every later load with "not found", which a node does not cache.
    pub(super) fn lose_all_keys(&self) {
        self.loader.is_empty.store(true, Ordering::Relaxed);
    }
}

struct CountingLoader {
    values: Values,
    loads: AtomicUsize,
    is_empty: AtomicBool,
}

impl CountingLoader {
    fn answer(&self, key: &[u8]) -> LoadResponse {
        self.loads.fetch_add(1, Ordering::Relaxed);
        let outcome = if self.is_empty.load(Ordering::Relaxed) {
            Some(load_response::Outcome::NotFound(NotFound {}))
        } else {
            SizedKey::parse(key).map(|key| load_response::Outcome::Value(self.values.of(key).to_vec().into()))
        };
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
