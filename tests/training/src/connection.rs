//! A caller's connection to a cluster, over any of its protocols.

mod grpc;
mod http;
mod library;
mod redis;
mod socket;

use anyhow::Result;
use groupcache_client::client::Client;
use groupcache_client::config::Builder;

use crate::call::Call;
use crate::cluster::{Cluster, ZONES};
use crate::connection::grpc::Grpc;
use crate::connection::http::Http;
use crate::connection::redis::Redis;
use crate::security::Security;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Redis,
    /// The Redis protocol, with several commands at a time.
    Pipeline,
    Http,
    /// Unary calls, as generated clients make them.
    Grpc,
    /// The sessions of a client library.
    Library,
}

pub(crate) enum Connection {
    Redis(Redis),
    Http(Http),
    Grpc(Box<Grpc>),
    Library(Client),
}

/// The callers that are threads of one process, and so share its client library. Half as many share a gRPC channel.
const CALLERS_PER_PROCESS: usize = 16;

impl Connection {
    /// Opens the connections of some callers, spread over the nodes.
    pub(crate) async fn open(protocol: Protocol, callers: usize, cluster: &Cluster) -> Result<Vec<Self>> {
        let security = cluster.security.as_ref();
        let mut connections = Vec::new();
        for caller in 0..callers {
            let node = cluster.ports[caller % cluster.ports.len()];
            let thread = caller % CALLERS_PER_PROCESS;
            let connection = match (connections.last(), protocol) {
                (Some(Self::Library(client)), _) if thread > 0 => Self::Library(client.clone()),
                (Some(Self::Grpc(grpc)), _) if thread > CALLERS_PER_PROCESS / 2 => Self::Grpc(grpc.clone()),
                (_, Protocol::Redis | Protocol::Pipeline) => {
                    Self::Redis(Redis::open(node.redis, security).await?)
                }
                (_, Protocol::Http) => Self::Http(Http::open(node.data, security).await?),
                (_, Protocol::Grpc) => Self::Grpc(Box::new(Grpc::open(node.data, config(security)?).await?)),
                (_, Protocol::Library) => {
                    let addresses: Vec<_> = cluster.ports.iter().map(|node| node.data.to_string()).collect();
                    let config =
                        config(security)?.leased_near_cache(1 << 20).zone(ZONES[caller % ZONES.len()]);
                    Self::Library(config.connect(&addresses.join(",")).await?)
                }
            };
            connections.push(connection);
        }
        Ok(connections)
    }

    /// Makes a call. Over the Redis protocol, it is only sent by [`Self::flush`].
    pub(crate) async fn send(&mut self, call: &Call) -> Result<()> {
        match self {
            Self::Redis(redis) => redis.push(call),
            Self::Http(http) => http.send(call).await,
            Self::Grpc(grpc) => grpc.send(call).await,
            Self::Library(client) => library::send(client, call).await,
        }
    }

    /// Completes the calls of a pipeline.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        match self {
            Self::Redis(redis) => redis.flush().await,
            _ => Ok(()),
        }
    }

    /// Gives up the leases of a near cache, for which later writes would wait.
    pub(crate) async fn close(self) {
        if let Self::Library(client) = self {
            client.close().await;
        }
    }
}

fn config(security: Option<&Security>) -> Result<Builder> {
    match security {
        Some(security) => security.configure(Client::builder()),
        None => Ok(Client::builder()),
    }
}
