//! The driver for the Rust crate `groupcache`.

use std::error::Error;
use std::hint::black_box;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::ensure;
use futures::future::BoxFuture;
use groupcache::{Groupcache, GroupcachePeer, ValueLoader};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::driver::loader::BenchLoader;
use crate::driver::sequence::Gets;
use crate::keys;

/// A value that is shared and not copied when the cache returns it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "Vec<u8>", into = "Vec<u8>")]
pub(super) struct SharedValue(Arc<[u8]>);

impl From<Vec<u8>> for SharedValue {
    fn from(bytes: Vec<u8>) -> Self {
        SharedValue(bytes.into())
    }
}

impl From<SharedValue> for Vec<u8> {
    fn from(shared: SharedValue) -> Self {
        shared.0.to_vec()
    }
}

impl ValueLoader for BenchLoader {
    type Value = SharedValue;

    fn load<'a, 'b, 'c>(
        &'a self,
        key: &'b str,
    ) -> BoxFuture<'c, Result<SharedValue, Box<dyn Error + Send + Sync>>>
    where
        'a: 'c,
        'b: 'c,
    {
        Box::pin(async { Ok(self.value(key.as_bytes())?.into()) })
    }
}

/// Fills the cache.
pub(super) fn fill(count: usize, runtime: &Arc<Runtime>, filled: &mut dyn FnMut()) -> anyhow::Result<Gets> {
    let me = GroupcachePeer::from_socket(SocketAddr::from((Ipv4Addr::LOCALHOST, 1)));
    let loader = BenchLoader::default();
    let cache = Groupcache::builder(me, loader.clone()).build();
    runtime.block_on(async {
        for index in 0..2 * count {
            cache.get(&keys::name(index % count)).await?;
            if index + 1 == count {
                loader.end();
            }
        }
        anyhow::Ok(())
    })?;
    filled();
    let names: Vec<String> = (0..count).map(keys::name).collect();
    let runtime = Arc::clone(runtime);
    Ok(Box::new(move |indexes| {
        runtime.block_on(async {
            let mut count = 0;
            for index in indexes {
                let value = cache.get(&names[index]).await?;
                ensure!(black_box(keys::is_value_of(&value.0, index)), "the value of key {index} is wrong");
                count += 1;
            }
            Ok(count)
        })
    }))
}
