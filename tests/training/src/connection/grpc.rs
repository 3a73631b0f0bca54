//! Unary gRPC calls.

use std::net::SocketAddr;

use anyhow::{Result, bail};
use groupcache_client::config::Builder;
use groupcache_client::dial::dial;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::update_request::Action;
use groupcache_proto::cache::{
    Condition, GetManyRequest, GetRequest, RemoveRequest, SetRequest, UpdateRequest,
};
use tonic::Request;
use tonic::transport::Channel;

use crate::call::{Call, Operation};

#[derive(Clone)]
pub(crate) struct Grpc {
    client: CacheServiceClient<Channel>,
    config: Builder,
}

impl Grpc {
    pub(super) async fn open(address: SocketAddr, config: Builder) -> Result<Self> {
        Ok(Self { client: CacheServiceClient::new(dial(&config, address).await?), config })
    }

    pub(super) async fn send(&mut self, call: &Call) -> Result<()> {
        let group = call.group.name.to_owned();
        let key = call.key.clone().into();
        let ttl_ms = call.ttl.map(|ttl| ttl.as_secs() * 1_000);
        match call.operation {
            Operation::Get => {
                let get = GetRequest { group, key, ..GetRequest::default() };
                self.client.get(self.request(call, get)).await?;
            }
            Operation::GetMany => {
                self.client.get_many(self.request(call, GetManyRequest { group, keys: call.keys() })).await?;
            }
            Operation::Set => {
                let set = SetRequest { group, key, value: call.value(), ttl_ms, ..SetRequest::default() };
                self.client.set(self.request(call, set)).await?;
            }
            Operation::Remove => {
                let remove = RemoveRequest { group, key, ..RemoveRequest::default() };
                self.client.remove(self.request(call, remove)).await?;
            }
            Operation::Add | Operation::Lock => {
                let mut update = UpdateRequest { group, key, ttl_ms, ..UpdateRequest::default() };
                if call.operation == Operation::Add {
                    update.action = Some(Action::Add(1));
                } else {
                    update.action = Some(Action::Set(call.value()));
                    update.set_condition(Condition::Missing);
                }
                self.client.update(self.request(call, update)).await?;
            }
            other => bail!("no unary call is written for {other:?}"),
        }
        Ok(())
    }

    /// Generated clients have no deadline unless the application sets one.
    fn request<T>(&self, call: &Call, message: T) -> Request<T> {
        let mut request = self.config.authorized(message);
        if rand::random() {
            request.set_timeout(call.timeout);
        }
        request
    }
}
