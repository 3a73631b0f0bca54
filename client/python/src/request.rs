//! The calls that Python can make, and the method of the Rust client for each.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use groupcache_client::client::{self, Client, ETag, SetOptions};
use groupcache_client::error::LookupError;
use pyo3::prelude::*;

use crate::call::{Answer, Caller, Output};
use crate::failure::Failure;
use crate::values::{Loaded, duration};

#[pyclass(frozen)]
#[derive(Clone)]
pub(crate) enum Request {
    Get { keys: Vec<Vec<u8>>, has_getter: bool },
    // For keys whose cached values, of these ages, cannot be decoded.
    Reload { keys: Vec<Vec<u8>>, ages: Vec<f64> },
    Set { key: Vec<u8>, value: Loaded },
    Remove { key: Vec<u8>, source_version: Option<u64> },
    RemoveMany { keys: Vec<Vec<u8>> },
    RemoveTags { tags: Vec<String> },
    RemovePrefixes { prefixes: Vec<Vec<u8>> },
    Flush {},
    SetIfMissing { key: Vec<u8>, data: Vec<u8>, ttl: Option<f64> },
    SetIfPresent { key: Vec<u8>, data: Vec<u8>, ttl: Option<f64> },
    CompareAndSet { key: Vec<u8>, etag: String, data: Vec<u8>, ttl: Option<f64> },
    CompareAndRemove { key: Vec<u8>, etag: String },
    Swap { key: Vec<u8>, data: Vec<u8>, ttl: Option<f64> },
    Take { key: Vec<u8> },
    Add { key: Vec<u8>, amount: i64, ttl: Option<f64> },
    Expire { key: Vec<u8>, ttl: Option<f64> },
    Ready { timeout: f64 },
    Close {},
}

/// The future of a call. A Get of one key has its own, which is a fraction of the size of that for any request.
pub(crate) fn start(
    client: Client,
    group: String,
    request: &Request,
    caller: Arc<Caller>,
) -> BoxFuture<'static, Result<Output, Failure>> {
    if let Request::Get { keys, has_getter } = request
        && let [key] = keys.as_slice()
    {
        return get_one(client, group, Bytes::copy_from_slice(key), has_getter.then_some(caller)).boxed();
    }
    send(client, group, request.clone(), caller).boxed()
}

async fn get_one(
    client: Client,
    group: String,
    key: Bytes,
    getter: Option<Arc<Caller>>,
) -> Result<Output, Failure> {
    let lookup = match getter {
        Some(caller) => client.lookup_or_load(&group, key, move |key| load_one(&caller, key)).await,
        None => client.lookup(&group, key).await,
    };
    Ok(answers([lookup]))
}

async fn send(
    client: Client,
    group: String,
    request: Request,
    caller: Arc<Caller>,
) -> Result<Output, Failure> {
    let group = group.as_str();
    let output = match request {
        Request::Get { keys, has_getter: false } => answers(client.lookup_many(group, to_bytes(keys)).await?),
        Request::Get { keys, has_getter: true } => answers(
            client.lookup_or_load_many(group, to_bytes(keys), move |keys| caller.load(keys).map(Ok)).await?,
        ),
        Request::Reload { keys, ages } => {
            let reloads = keys.into_iter().zip(ages).map(|(key, age)| {
                let caller = caller.clone();
                client.reload(group, key, duration(age), move |key| load_one(&caller, key))
            });
            answers(join_all(reloads).await)
        }
        Request::Set { key, value } => {
            let options = SetOptions { ttl: value.ttl.map(duration), source_version: value.source_version };
            let data = value.data.unwrap_or_default();
            let content_type = value.content_type.unwrap_or_default();
            Output::Nothing(client.set_tagged(group, key, data, &content_type, value.tags, options).await?)
        }
        Request::Remove { key, source_version } => {
            Output::Nothing(client.remove_versioned(group, key, source_version).await?)
        }
        Request::RemoveMany { keys } => Output::Nothing(client.remove_many(group, to_bytes(keys)).await?),
        Request::RemoveTags { tags } => Output::Nothing(client.remove_tags(group, tags).await?),
        Request::RemovePrefixes { prefixes } => {
            Output::Nothing(client.remove_matching(group, Vec::new(), to_bytes(prefixes)).await?)
        }
        Request::Flush {} => Output::Nothing(client.flush(group).await?),
        Request::SetIfMissing { key, data, ttl } => {
            Output::Applied(client.set_if_missing(group, key, data, ttl.map(duration)).await?)
        }
        Request::SetIfPresent { key, data, ttl } => {
            Output::Applied(client.set_if_present(group, key, data, ttl.map(duration)).await?)
        }
        Request::CompareAndSet { key, etag, data, ttl } => {
            let etag = parse_etag(&etag)?;
            Output::Applied(client.compare_and_set(group, key, etag, data, ttl.map(duration)).await?)
        }
        Request::CompareAndRemove { key, etag } => {
            Output::Applied(client.compare_and_remove(group, key, parse_etag(&etag)?).await?)
        }
        Request::Swap { key, data, ttl } => {
            Output::Previous(client.swap(group, key, data, ttl.map(duration)).await?.map(Vec::from))
        }
        Request::Take { key } => Output::Previous(client.take(group, key).await?.map(Vec::from)),
        Request::Add { key, amount, ttl } => {
            Output::Sum(client.add(group, key, amount, ttl.map(duration)).await?)
        }
        Request::Expire { key, ttl } => Output::Applied(client.expire(group, key, ttl.map(duration)).await?),
        Request::Ready { timeout } => Output::Nothing(client.wait_for_any(duration(timeout)).await?),
        Request::Close {} => {
            client.close().await;
            Output::Nothing(())
        }
    };
    Ok(output)
}

fn load_one(caller: &Caller, key: Bytes) -> impl Future<Output = Result<client::Loaded, String>> + use<> {
    caller.load(vec![key]).map(|mut results| results.pop().unwrap_or_else(|| Ok(client::Loaded::declined())))
}

fn answers(lookups: impl IntoIterator<Item = Result<client::Lookup, LookupError>>) -> Output {
    let answers = lookups.into_iter().map(|lookup| match lookup {
        Ok(lookup) => Answer::Found(lookup.into()),
        Err(error) => Answer::Failed(error.into()),
    });
    Output::Answers(answers.collect())
}

fn to_bytes(keys: Vec<Vec<u8>>) -> Vec<Bytes> {
    keys.into_iter().map(Bytes::from).collect()
}

fn parse_etag(etag: &str) -> Result<ETag, Failure> {
    etag.parse().map_err(|error| Failure::new("invalid_argument", format!("{etag:?}: {error}")))
}
