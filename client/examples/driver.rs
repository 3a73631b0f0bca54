//! Lets the end-to-end scenarios drive the client through standard input and output; see `e2e/drivers/README.md`.

use std::collections::HashMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use groupcache_client::client::{Client, Loaded, SetOptions, Value};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

struct Driver {
    client: Client,
    group: String,
    next_load: AtomicU64,
    /// The getters that wait for the scenario's answer.
    loads: Mutex<HashMap<String, oneshot::Sender<Vec<String>>>>,
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [addresses, group, near_bytes] = &arguments[..] else {
        return Err("usage: driver ADDRESSES GROUP NEAR_BYTES".into());
    };
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let write_timeout = match std::env::var("WRITE_TIMEOUT_MS") {
        Ok(millis) => Duration::from_millis(millis.parse()?),
        Err(_) => TIMEOUT,
    };
    let builder =
        Client::builder().deadline(TIMEOUT).change_deadline(write_timeout).connect_timeout(CONNECT_TIMEOUT);
    let client = runtime.block_on(builder.leased_near_cache(near_bytes.parse()?).connect(addresses))?;
    runtime.block_on(client.wait_for_all(CONNECT_TIMEOUT));
    println!("ready");

    let driver = Arc::new(Driver {
        client,
        group: group.clone(),
        next_load: AtomicU64::new(0),
        loads: Mutex::default(),
    });
    let mut commands: HashMap<String, JoinHandle<()>> = HashMap::new();
    for line in std::io::stdin().lines() {
        let words: Vec<String> = line?.split(' ').map(str::to_owned).collect();
        let [id, verb, arguments @ ..] = &words[..] else {
            return Err("expected an ID and a command".into());
        };
        // Only before the map would grow, because a scenario runs thousands of commands at once.
        if commands.len() == commands.capacity() {
            commands.retain(|_, task| !task.is_finished());
        }
        match verb.as_str() {
            "cancel" => commands.remove(id).iter().for_each(JoinHandle::abort),
            "loaded" => {
                if let Some(getter) = driver.loads.lock().remove(id) {
                    getter.send(arguments.to_vec()).ok();
                }
            }
            _ => {
                let command = driver.clone().run(verb.clone(), arguments.to_vec());
                commands.insert(id.clone(), runtime.spawn(print_answer(id.clone(), Box::pin(command))));
            }
        }
    }
    runtime.block_on(driver.client.close());
    Ok(())
}

async fn print_answer(id: String, command: impl Future<Output = Result<Vec<String>>>) {
    match command.await {
        Ok(words) if words.is_empty() => println!("{id} ok"),
        Ok(words) => println!("{id} ok {}", words.join(" ")),
        Err(error) => println!("{id} error {}", error.to_string().escape_debug()),
    }
}

impl Driver {
    async fn run(self: Arc<Self>, verb: String, arguments: Vec<String>) -> Result<Vec<String>> {
        let Driver { client, group, .. } = &*self;
        let driver = self.clone();
        match (verb.as_str(), &arguments[..]) {
            ("get", [key]) => return self.get(client, key).await,
            ("get-within", [key, timeout]) => {
                return self.get(&client.with_deadline(Duration::from_millis(timeout.parse()?)), key).await;
            }
            ("get-or-fallback", [key]) => return self.get(&client.with_fallback(true), key).await,
            ("get-number", [key]) => {
                let getter = move |key| driver.clone().load_one(key);
                let decode = |bytes: &[u8]| String::from_utf8_lossy(bytes).parse::<i64>();
                let number = client.get_or_load_decoded(group, key.clone(), getter, decode).await?;
                return Ok(vec![number.map_or("missing".to_owned(), |number| format!("={number}"))]);
            }
            ("get-many", keys) => {
                let keys = keys.iter().cloned().map(Bytes::from).collect();
                let results =
                    client.get_or_load_many(group, keys, move |keys| driver.clone().load(keys)).await?;
                return Ok(results
                    .into_iter()
                    .map(|result| result.map_or("failed".to_owned(), word))
                    .collect());
            }
            ("hits", []) => return Ok(vec![client.near_cache_stats().hits.to_string()]),
            ("set", [key, value]) => {
                client
                    .set_tagged(group, key.clone(), value.clone(), "", tags(key), SetOptions::default())
                    .await?;
            }
            ("read", [key]) => return Ok(vec![word(client.get(group, key.clone()).await?)]),
            ("put", [key, value, ttl]) => {
                let ttl = Duration::from_millis(ttl.parse()?);
                let options =
                    SetOptions { ttl: if ttl.is_zero() { None } else { Some(ttl) }, source_version: None };
                client.set(group, key.clone(), value.clone(), options).await?;
            }
            ("add", [key, amount]) => {
                return Ok(vec![client.add(group, key.clone(), amount.parse()?, None).await?.to_string()]);
            }
            ("remove", [key]) => client.remove(group, key.clone()).await?,
            ("remove-canceled", [key]) => drop(client.remove(group, key.clone()).now_or_never()),
            ("remove-tag", [tag]) => client.remove_tags(group, [tag.clone()]).await?,
            ("remove-prefix", [prefix]) => client.remove_prefix(group, prefix.clone()).await?,
            ("flush", []) => client.flush(group).await?,
            _ => return Err(format!("unknown command: {verb} {arguments:?}").into()),
        }
        Ok(Vec::new())
    }

    async fn get(self: &Arc<Self>, client: &Client, key: &str) -> Result<Vec<String>> {
        let driver = self.clone();
        let getter = move |key| driver.clone().load_one(key);
        Ok(vec![word(client.get_or_load(&self.group, key.to_owned(), getter).await?)])
    }

    fn load_one(self: Arc<Self>, key: Bytes) -> BoxFuture<'static, std::io::Result<Loaded>> {
        async move { self.load(vec![key]).await?.remove(0) }.boxed()
    }

    /// The getter: asks the scenario for the values.
    async fn load(self: Arc<Self>, keys: Vec<Bytes>) -> std::io::Result<Vec<std::io::Result<Loaded>>> {
        let keys: Vec<String> = keys.iter().map(|key| String::from_utf8_lossy(key).into_owned()).collect();
        let id = self.next_load.fetch_add(1, Ordering::Relaxed);
        let (sender, results) = oneshot::channel();
        self.loads.lock().insert(id.to_string(), sender);
        println!("load {id} {}", keys.join(" "));
        let mut results = results.await.map_err(std::io::Error::other)?;
        if let Some(nested) = results.first().and_then(|result| result.strip_prefix('@')) {
            results = self.get(&self.client, nested).await.map_err(std::io::Error::other)?;
        }
        let loaded = keys.iter().zip(results).map(|(key, result)| match result.strip_prefix('=') {
            Some(value) => Ok(Loaded::value(value.to_owned()).with_tags(tags(key))),
            None if result == "missing" => Ok(Loaded::not_found()),
            None => Err(std::io::Error::other("the source failed")),
        });
        Ok(loaded.collect())
    }
}

fn tags(key: &str) -> Vec<String> {
    vec![format!("tag-{key}")]
}

fn word(value: Option<Value>) -> String {
    value.map_or("missing".to_owned(), |value| format!("={}", String::from_utf8_lossy(&value.bytes)))
}
