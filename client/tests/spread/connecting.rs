//! Connects clients to stub nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_client::client::Client;
use groupcache_client::config::Builder;
use groupcache_client::resolve::{Resolve, ResolveError};
use parking_lot::Mutex;

use crate::stub::Stub;

/// A resolver whose addresses the test changes.
#[derive(Clone, Default)]
pub(crate) struct Name(pub(crate) Arc<Mutex<Vec<SocketAddr>>>);

impl Name {
    pub(crate) fn of(stubs: &[&Stub]) -> Name {
        let name = Name::default();
        name.set(stubs);
        name
    }

    pub(crate) fn set(&self, stubs: &[&Stub]) {
        *self.0.lock() = stubs.iter().map(|stub| stub.address()).collect();
    }
}

impl Resolve for Name {
    fn resolve(&self) -> BoxFuture<'_, Result<Vec<SocketAddr>, ResolveError>> {
        let addresses = self.0.lock().clone();
        Box::pin(async move {
            if addresses.is_empty() { Err(ResolveError("no such name".to_owned())) } else { Ok(addresses) }
        })
    }
}

/// It repeats no removals, because tests count the attempts of their own calls.
pub(crate) fn quick_builder() -> Builder {
    let builder = Client::builder().repeat_failed_removals(false);
    builder.resolve_every(Duration::from_millis(10)).deadline(Duration::from_secs(10))
}

pub(crate) async fn connected(name: &Name) -> Client {
    let client = quick_builder().connect_resolved(name.clone()).await.unwrap();
    assert!(client.wait_for_all(Duration::from_secs(20)).await);
    assert_eq!(client.addresses().len(), name.0.lock().len());
    client
}

pub(crate) async fn until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), waiting).await.expect("the condition never held");
}
