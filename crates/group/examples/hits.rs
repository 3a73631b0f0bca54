//! Runs only cache hits, for tools that count instructions: `hits GETS`.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::group::{Group, Origin, Settings};
use groupcache_group::loader::{FnLoader, Loaded};
use tokio::time::Instant;

const KEYS: usize = 1_000;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let gets: usize = std::env::args().nth(1).ok_or("usage: hits GETS")?.parse()?;
    let loader = FnLoader::new("example", |_| async { Ok(Loaded::value(Bytes::from(vec![b'v'; 100]))) });
    let group = Group::alone(Settings::new("example", 64 << 20), Arc::new(loader));
    // String keys, as applications have them. A hit with a string key does not allocate.
    let keys: Vec<String> = (0..KEYS).map(|n| format!("user:{n:012}")).collect();
    let deadline = Instant::now() + Duration::from_secs(3_600);
    for key in &keys {
        group.get(key, Origin::Client, deadline).await?;
    }
    for key in keys.iter().cycle().take(gets) {
        black_box(group.get(key, Origin::Client, deadline).await?);
    }
    let stats = group.stats();
    if stats.main_hits != gets as u64 {
        return Err(format!("{} of {gets} Gets were hits", stats.main_hits).into());
    }
    Ok(())
}
