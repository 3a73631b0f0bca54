//! The driver of Rust. `tests/bench/functions/driver.go` has the protocol.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use groupcache_client::client::{Client, Loaded};
use redis::AsyncCommands;
use redis::aio::MultiplexedConnection;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

const BATCH_KEYS: usize = 100;
const TTL_SECONDS: u64 = 3_600;

static LOADS: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    id: u64,
    name: String,
    email: String,
    roles: Vec<String>,
    city: String,
    note: String,
}

#[derive(Clone, Copy)]
struct Source {
    records: usize,
    note_bytes: usize,
}

impl Source {
    /// Returns JSON.
    fn load(self, key: &[u8]) -> Result<Vec<u8>> {
        LOADS.fetch_add(1, Ordering::Relaxed);
        let id = str::from_utf8(key)?.parse()?;
        let record = Record {
            id,
            name: format!("user {id}"),
            email: format!("user{id}@example.com"),
            roles: vec!["reader".to_owned(), "writer".to_owned()],
            city: "Lisbon".to_owned(),
            note: "n".repeat(self.note_bytes),
        };
        Ok(serde_json::to_vec(&vec![record; self.records])?)
    }

    fn verify(self, id: u64, json: &[u8]) -> Result<()> {
        let found: Vec<Record> = serde_json::from_slice(json)?;
        let is_right =
            found.len() == self.records && found[0].id == id && found[0].note.len() == self.note_bytes;
        ensure!(is_right, "wrong value for {id}");
        Ok(())
    }
}

#[derive(Clone)]
enum Cache {
    Nodes { client: Client, group: Arc<str> },
    Redis(MultiplexedConnection),
}

impl Cache {
    async fn connect(name: &str, address: &str) -> Result<Self> {
        let builder = match name {
            "redis" => {
                let redis = redis::Client::open(format!("redis://{address}"))?;
                return Ok(Self::Redis(redis.get_multiplexed_async_connection().await?));
            }
            "near" => Client::builder().leased_near_cache(32 << 20),
            _ => Client::builder(),
        };
        Ok(Self::Nodes { client: builder.connect(address).await?, group: name.into() })
    }

    async fn get(&mut self, source: Source, id: u64) -> Result<Bytes> {
        let key = id.to_string();
        match self {
            Self::Nodes { client, group } => {
                let getter = move |key: Bytes| async move { source.load(&key).map(Loaded::value) };
                Ok(client.get_or_load(group, key, getter).await?.context("no value")?.bytes)
            }
            Self::Redis(redis) => {
                let cached = redis.get(&key).await?;
                fill_if_missing(redis, source, &key, cached).await
            }
        }
    }

    async fn batch(&mut self, source: Source, ids: &[u64]) -> Result<Vec<Bytes>> {
        let keys: Vec<String> = ids.iter().map(u64::to_string).collect();
        match self {
            Self::Nodes { client, group } => {
                let getter = move |keys: Vec<Bytes>| async move {
                    Ok(keys.iter().map(|key| source.load(key).map(Loaded::value)).collect())
                };
                let keys = keys.into_iter().map(Bytes::from).collect();
                let values = client.get_or_load_many(group, keys, getter).await?;
                values.into_iter().map(|value| Ok(value?.context("no value")?.bytes)).collect()
            }
            Self::Redis(redis) => {
                let cached: Vec<Option<Vec<u8>>> = redis.mget(&keys).await?;
                let mut values = Vec::with_capacity(keys.len());
                for (key, cached) in keys.iter().zip(cached) {
                    values.push(fill_if_missing(redis, source, key, cached).await?);
                }
                Ok(values)
            }
        }
    }

    async fn remove(&mut self, id: u64) -> Result<()> {
        match self {
            Self::Nodes { client, group } => Ok(client.remove(group, id.to_string()).await?),
            Self::Redis(redis) => Ok(redis.del(id.to_string()).await?),
        }
    }
}

async fn fill_if_missing(
    redis: &mut MultiplexedConnection,
    source: Source,
    key: &str,
    cached: Option<Vec<u8>>,
) -> Result<Bytes> {
    if let Some(json) = cached {
        return Ok(json.into());
    }
    let json = source.load(key.as_bytes())?;
    let () = redis.set_ex(key, &json, TTL_SECONDS).await?;
    Ok(json.into())
}

async fn run_caller(mut cache: Cache, source: Source, call: String, ids: Vec<u64>) -> Result<()> {
    if call == "batch" {
        for batch in ids.chunks(BATCH_KEYS) {
            let values = cache.batch(source, batch).await?;
            ensure!(values.len() == batch.len(), "a batch has {} values", values.len());
            batch.iter().zip(values).try_for_each(|(id, json)| source.verify(*id, &json))?;
        }
        return Ok(());
    }
    for id in ids {
        if call == "remove" {
            cache.remove(id).await?;
        } else {
            source.verify(id, &cache.get(source, id).await?)?;
        }
    }
    Ok(())
}

// This thread may block on its input, because all tasks run on the runtime's workers.
#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, name, address] = &arguments[..] else { bail!("expected a cache and its addresses") };
    let cache = Cache::connect(name, address).await?;
    let mut input = std::io::stdin().lines();
    while let Some(line) = input.next().transpose()? {
        let words: Vec<&str> = line.split(' ').collect();
        let [call, callers, records, note_bytes, ids @ ..] = &words[..] else {
            bail!("invalid line: {line}")
        };
        let callers: usize = callers.parse()?;
        let source = Source { records: records.parse()?, note_bytes: note_bytes.parse()? };
        let ids = ids.iter().map(|id| id.parse()).collect::<Result<Vec<u64>, _>>()?;
        println!("ready");
        input.next();
        let mut running = JoinSet::new();
        for first in 0..callers {
            let own = ids.iter().copied().skip(first).step_by(callers).collect();
            running.spawn(run_caller(cache.clone(), source, (*call).to_owned(), own));
        }
        running.join_all().await.into_iter().collect::<Result<()>>()?;
        println!("{}", LOADS.swap(0, Ordering::Relaxed));
    }
    Ok(())
}
