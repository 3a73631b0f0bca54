//! Sends Gets through clients: the gRPC client of tonic, and the project's Rust client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use groupcache_client::client::Client;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::{GetManyRequest, GetRequest, GetResponse, key_result};
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};

use crate::driver::{Round, timed};
use crate::keys;

/// Concurrent callers that share a client and its thread.
#[derive(Debug)]
pub(super) struct Callers<C> {
    runtime: Runtime,
    client: C,
    order: Arc<[u32]>,
    /// The names of the keys. They are created before the measurement, as are the requests of the other clients.
    names: Arc<[Bytes]>,
}

impl Callers<CacheServiceClient<Channel>> {
    /// The client that tonic generates from the `.proto` files, with one connection.
    pub(super) fn grpc(address: SocketAddr, order: &[u32]) -> anyhow::Result<Self> {
        Self::new(order, connect(address))
    }

    /// Gets one key per call.
    pub(super) fn get(&self, callers: usize, length: Duration) -> anyhow::Result<Round> {
        self.round(callers, length, 1, |mut client, indexes, mut names| async move {
            let index = indexes[0] as usize;
            let key = names.remove(0);
            let request = GetRequest { group: keys::GROUP.into(), key, ..Default::default() };
            let answer = client.get(request).await?.into_inner();
            let Some(Outcome::Value(value)) = answer.outcome else {
                anyhow::bail!("key {index} has no value")
            };
            check(&value, index)
        })
    }
}

impl Callers<Arc<[CacheServiceClient<Channel>]>> {
    /// The same client with a connection to each node.
    pub(super) fn grpc_to_each(addresses: &[SocketAddr], order: &[u32]) -> anyhow::Result<Self> {
        Self::new(order, async { Ok(try_join_all(addresses.iter().copied().map(connect)).await?.into()) })
    }

    /// Gets several keys per call, at any of the nodes.
    pub(super) fn get_many(&self, callers: usize, length: Duration, keys: usize) -> anyhow::Result<Round> {
        self.round(callers, length, keys, |clients, indexes, names| async move {
            let mut client = clients[indexes[0] as usize / indexes.len() % clients.len()].clone();
            let request = GetManyRequest { group: keys::GROUP.into(), keys: names };
            let results = client.get_many(request).await?.into_inner().results;
            ensure!(results.len() == indexes.len(), "values are missing");
            for (result, index) in results.into_iter().zip(indexes) {
                let Some(key_result::Result::Response(GetResponse {
                    outcome: Some(Outcome::Value(value)),
                    ..
                })) = result.result
                else {
                    anyhow::bail!("key {index} has no value")
                };
                check(&value, index as usize)?;
            }
            Ok(())
        })
    }
}

async fn connect(address: SocketAddr) -> anyhow::Result<CacheServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
    Ok(CacheServiceClient::new(endpoint.connect().await?))
}

impl Callers<Client> {
    /// The project's Rust client. Each Get reaches the node, as with the other clients.
    pub(super) fn rust_client(address: SocketAddr, order: &[u32]) -> anyhow::Result<Self> {
        Self::new(order, async {
            Ok(Client::builder().share_gets(false).connect(&address.to_string()).await?)
        })
    }

    /// Gets one key per call.
    pub(super) fn get(&self, callers: usize, length: Duration) -> anyhow::Result<Round> {
        self.round(callers, length, 1, |client, indexes, mut names| async move {
            let value = client.get(keys::GROUP, names.remove(0)).await?;
            check(&value.context("a key has no value")?.bytes, indexes[0] as usize)
        })
    }

    /// Gets several keys per call.
    pub(super) fn get_many(&self, callers: usize, length: Duration, keys: usize) -> anyhow::Result<Round> {
        self.round(callers, length, keys, |client, indexes, names| async move {
            let values = client.get_many(keys::GROUP, names).await?;
            ensure!(values.len() == indexes.len(), "values are missing");
            values.into_iter().zip(indexes).try_for_each(|(value, index)| {
                check(&value?.context("a key has no value")?.bytes, index as usize)
            })
        })
    }
}

fn check(value: &[u8], index: usize) -> anyhow::Result<()> {
    ensure!(keys::is_value_of(value, index), "the value of key {index} is wrong");
    Ok(())
}

impl<C: Clone + Send + 'static> Callers<C> {
    fn new(order: &[u32], connect: impl Future<Output = anyhow::Result<C>>) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let client = runtime.block_on(connect)?;
        let indexes = order.iter().max().map_or(0, |last| *last as usize + 1);
        let names = (0..indexes).map(|index| keys::name(index).into()).collect();
        Ok(Callers { runtime, client, order: order.into(), names })
    }

    /// Starts the callers, which call in a loop until the time is up. `keys` is the number of keys per call.
    fn round<F, R>(&self, callers: usize, length: Duration, keys: usize, call: F) -> anyhow::Result<Round>
    where
        F: Fn(C, Vec<u32>, Vec<Bytes>) -> R + Copy + Send + 'static,
        R: Future<Output = anyhow::Result<()>> + Send,
    {
        timed(length, |stop| {
            let caller = |caller: usize| {
                let client = self.client.clone();
                let stop = Arc::clone(stop);
                let order = Arc::clone(&self.order);
                let names = Arc::clone(&self.names);
                self.runtime.spawn(async move {
                    let chunks = order.len() / keys;
                    let mut at = chunks / callers * caller;
                    let mut count = 0;
                    while !stop.load(Ordering::Relaxed) {
                        at = (at + 1) % chunks;
                        let indexes = order[at * keys..][..keys].to_vec();
                        let requested = indexes.iter().map(|index| names[*index as usize].clone()).collect();
                        call(client.clone(), indexes, requested).await?;
                        count += keys as u64;
                    }
                    anyhow::Ok(count)
                })
            };
            let callers: Vec<_> = (0..callers).map(caller).collect();
            self.runtime.block_on(async { try_join_all(callers).await?.into_iter().sum() })
        })
    }
}
