//! A workload whose CPU time `tests/bench/releases` measures. It also compiles with the previous release.
//!
//! It prints a line when it is ready. For each number on standard input, it makes that many calls and prints a line.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use clap::{Parser, ValueEnum};
use groupcache_client::client::{Client, Loaded};
use tokio::task::JoinSet;

const GROUP: &str = "users";
const KEYS: usize = 3000;
const KEYS_PER_IDLE_CLIENT: usize = 30;
const NEAR_BYTES: u64 = 16 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Hits in the near cache.
    Local,
    Get,
    GetOrLoad,
    Remove,
    /// Each caller is a client that borrows some keys, and then does nothing.
    Idle,
}

#[derive(Parser)]
struct Arguments {
    address: String,
    kind: Kind,
    callers: usize,
}

fn main() -> Result<()> {
    let Arguments { address, kind, callers } = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut clients = vec![runtime.block_on(connect(&address, kind, KEYS))?];
    while kind == Kind::Idle && clients.len() < callers {
        clients.push(runtime.block_on(connect(&address, kind, KEYS_PER_IDLE_CLIENT))?);
    }
    println!("ready");
    for line in std::io::stdin().lines() {
        let calls: usize = line?.parse()?;
        let mut tasks = JoinSet::new();
        for caller in 0..callers {
            let keys = (caller..KEYS).step_by(callers).map(key).collect();
            tasks.spawn_on(call(clients[0].clone(), kind, keys, calls / callers), runtime.handle());
        }
        runtime.block_on(tasks.join_all()).into_iter().collect::<Result<()>>()?;
        println!("done");
    }
    Ok(())
}

fn key(number: usize) -> Bytes {
    format!("user-{number:012}").into()
}

async fn load(_key: Bytes) -> Result<Loaded, Infallible> {
    Ok(Loaded::value(vec![0; 100]))
}

async fn connect(address: &str, kind: Kind, keys: usize) -> Result<Client> {
    let near_bytes = if matches!(kind, Kind::Local | Kind::Idle) { NEAR_BYTES } else { 0 };
    let client = Client::builder().deadline(TIMEOUT).leased_near_cache(near_bytes).connect(address).await?;
    ensure!(client.wait_for_all(TIMEOUT).await, "not all nodes are reachable");
    for number in 0..keys {
        client.get_or_load(GROUP, key(number), load).await?;
    }
    Ok(client)
}

async fn call(client: Client, kind: Kind, keys: Vec<Bytes>, calls: usize) -> Result<()> {
    for key in keys.iter().cycle().take(calls).cloned() {
        match kind {
            Kind::Local | Kind::GetOrLoad => ensure!(client.get_or_load(GROUP, key, load).await?.is_some()),
            Kind::Get => ensure!(client.get(GROUP, key).await?.is_some()),
            Kind::Remove => client.remove(GROUP, key).await?,
            Kind::Idle => {}
        }
        // Local hits never wait, and would keep the lease from being renewed.
        tokio::task::consume_budget().await;
    }
    Ok(())
}
