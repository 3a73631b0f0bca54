//! Calls of the Rust client. The other libraries send the same messages.

use std::convert::Infallible;

use anyhow::{Result, bail};
use bytes::Bytes;
use groupcache_client::client::{Client, Loaded, SetOptions};

use crate::call::{Call, Operation};
use crate::groups;

pub(super) async fn send(client: &Client, call: &Call) -> Result<()> {
    let group = call.group.name;
    let key = call.key.clone();
    match call.operation {
        Operation::Get => client.get(group, key).await.map(drop)?,
        Operation::GetMany => client.get_many(group, call.keys()).await.map(drop)?,
        Operation::Load => client.get_or_load(group, key, getter).await.map(drop)?,
        Operation::Fill => {
            let fill = || async { Ok::<_, Infallible>(Some(call.value())) };
            client.get_or_fill(group, key, fill).await?;
        }
        Operation::Set => {
            let options = SetOptions { ttl: call.ttl, source_version: None };
            client.set(group, key, call.value(), options).await?;
        }
        Operation::Remove => client.remove(group, key).await?,
        Operation::RemoveTag => client.remove_tags(group, [call.tag()]).await?,
        Operation::RemovePrefix => client.remove_prefix(group, call.tag() + ":").await?,
        Operation::Add => client.add(group, key, 1, call.ttl).await.map(drop)?,
        Operation::Lock => client.set_if_missing(group, key, call.value(), call.ttl).await.map(drop)?,
        Operation::Script => bail!("only the Redis port runs scripts"),
    }
    Ok(())
}

async fn getter(key: Bytes) -> Result<Loaded, Infallible> {
    let key = String::from_utf8_lossy(&key);
    let loaded = groups::loaded_value(&key).map_or_else(Loaded::not_found, Loaded::value);
    Ok(loaded.with_tags([groups::tag(&key)]))
}
