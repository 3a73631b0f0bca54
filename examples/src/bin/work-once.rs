//! Runs a computation in one of many processes, and shares the result with all of them through the embedded cache.
//!
//! Start it in several terminals, each with its own name and port:
//!
//! ```sh
//! openssl rand -hex 32 > shared.key
//! cargo run --bin work-once -- --name a --listen 127.0.0.1:7001 --join 127.0.0.1:7001 --key-file shared.key
//! cargo run --bin work-once -- --name b --listen 127.0.0.1:7002 --join 127.0.0.1:7001 --key-file shared.key
//! ```

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use groupcache_embedded::{Cache, Settings};
use serde::{Deserialize, Serialize};

/// The timeout for the computation. The default of a few seconds suits a database query, not a computation on a busy
/// host.
const MAX_WORK: Duration = Duration::from_secs(120);

#[derive(Parser)]
struct Args {
    /// This process's name.
    #[arg(long)]
    name: String,
    /// The address at which the other processes call this one.
    #[arg(long, value_name = "IP:PORT")]
    listen: SocketAddr,
    /// The first process's address.
    #[arg(long, value_name = "HOST:PORT")]
    join: String,
    /// A file with the key that all processes share.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// Compute the sum of the primes below this number.
    #[arg(long, default_value_t = 200_000)]
    below: u64,
}

#[derive(Serialize, Deserialize)]
struct PrimeSum {
    /// The process that has computed the sum.
    computed_by: String,
    sum: u64,
}

fn is_prime(number: u64) -> bool {
    number > 1
        && (2..).take_while(|factor| factor * factor <= number).all(|factor| !number.is_multiple_of(factor))
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let key = std::fs::read_to_string(&args.key_file)?;
    let mut cache = Cache::new(&args.name).listen(args.listen).join([args.join], &key);
    // After a minute the result expires, and the next process that asks for it does the work again.
    let settings = Settings {
        ttl: Some(Duration::from_secs(60)),
        load_timeout: MAX_WORK,
        ..Settings::new("work", 1 << 20)
    };
    let me = args.name.clone();
    let work = cache.group_with(settings, move |below: String| {
        let computed_by = me.clone();
        async move {
            println!("{computed_by}: working");
            let below = below.parse().unwrap_or_default();
            // Use a blocking thread, so that the process can keep serving the cache.
            let sum =
                tokio::task::spawn_blocking(move || (0..below).filter(|number| is_prime(*number)).sum());
            Ok::<_, Infallible>(Some(PrimeSum { computed_by, sum: sum.await.unwrap_or_default() }))
        }
    });
    let work = work.with_timeout(MAX_WORK);
    let running = cache.start().await?;
    if let Err(reason) = running.ready().await {
        eprintln!("{}: working without the others: {reason}", args.name);
    }
    if let Some(PrimeSum { computed_by, sum }) = work.get(args.below.to_string()).await? {
        println!("{}: {computed_by} has found {sum}", args.name);
    }
    // Runs until Ctrl-C, so that processes that start later get the result, too.
    tokio::signal::ctrl_c().await?;
    running.leave().await;
    Ok(())
}
