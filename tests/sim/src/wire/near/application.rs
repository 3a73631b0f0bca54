//! One process with the real Rust client, whose reads are checked against P13.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use groupcache_client::client::{Client, Loaded, Value};
use groupcache_client::error::GetError;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{advance, sleep};

use crate::checker::Floor;
use crate::plan::{GROUP, OPERATOR};
use crate::rng::SeededRng;
use crate::shared::Shared;
use crate::wire::getter;
use crate::wire::near::host::{ClientHost, Resolver};
use crate::wire::near::slow_functions::SlowFunctions;

/// Enough that nothing is evicted.
const NEAR_BYTES: u64 = 16 << 20;

/// The fraction of misses (per mille) whose callers wait. Misses cost far more CPU time than hits.
const AWAITED_MISSES: u64 = 300;

/// The milliseconds between a getter's read and its return.
const GETTER_TIMES: [u64; 6] = [0, 1, 3, 10, 30, 300];

/// Dropping it kills the process.
pub(super) struct Application {
    runtime: Runtime,
    shared: Arc<Shared>,
    number: usize,
    client: Arc<OnceLock<Client>>,
    slow_functions: SlowFunctions,
}

impl Application {
    pub(super) fn start(shared: &Arc<Shared>, host: &Arc<ClientHost>, number: usize) -> Self {
        let runtime =
            Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
        let client = Arc::new(OnceLock::new());
        let connected = client.clone();
        let builder = Client::builder().leased_near_cache(NEAR_BYTES).simulated(host.clone());
        let host = host.clone();
        runtime.spawn(async move {
            while connected.get().is_none() {
                if let Ok(client) = builder.clone().connect_resolved(Resolver(host.clone())).await {
                    connected.get_or_init(|| client);
                }
            }
        });
        Application {
            runtime,
            shared: shared.clone(),
            number,
            client,
            slow_functions: SlowFunctions::default(),
        }
    }

    pub(super) fn run_for_a_millisecond(&self) {
        self.runtime.block_on(async { sleep(Duration::from_millis(1)).await });
    }

    /// Lets the process's timers see that this time has passed.
    pub(super) fn skip(&self, milliseconds: u64) {
        self.runtime.block_on(advance(Duration::from_millis(milliseconds)));
    }

    /// Starts a read. A hit completes before any other task of the process runs.
    pub(super) fn read(&self, keys: Vec<usize>, rng: &mut SeededRng) {
        let Some(client) = self.client.get().cloned() else { return };
        let shared = self.shared.clone();
        let number = self.number;
        let getter_time = Duration::from_millis(rng.one_of(&GETTER_TIMES));
        let is_awaited = rng.permille(AWAITED_MISSES);
        let _context = self.runtime.enter();
        if shared.plan.has_getters() && getter_time.is_zero() {
            self.step_slow_function(&client, keys[0]);
        }
        let mut read = Box::pin(async move {
            let floors: Vec<Floor> = keys.iter().map(|key| shared.checker.lock().floor(*key)).collect();
            let results = get(&client, &shared, &keys, getter_time).await;
            let mut answered = 0;
            for ((key, floor), result) in keys.into_iter().zip(floors).zip(results) {
                let Ok(value) = result else { continue };
                let counter = shared.counter_of(key, value.as_ref().map(|value| &value.bytes[..]));
                shared.note("a client got", OPERATOR, key as u64, counter);
                shared.checker.lock().check_client_get(number, key, counter, floor);
                answered += 1;
            }
            answered
        });
        match (&mut read).now_or_never() {
            Some(hits) => self.shared.checker.lock().stats.near_hits += hits,
            None if is_awaited => drop(self.runtime.spawn(read)),
            None => {}
        }
    }

    /// A function ends when the near cache lacks its key, as after a Remove. Only then may the owner want its result.
    fn step_slow_function(&self, client: &Client, key: usize) {
        if client.lookup_near(GROUP, self.shared.keys[key].as_bytes()).is_none() {
            self.slow_functions.finish(client.clone(), self.shared.clone(), key);
        }
        self.slow_functions.start(client, &self.shared, key);
    }
}

async fn get(
    client: &Client,
    shared: &Arc<Shared>,
    keys: &[usize],
    getter_time: Duration,
) -> Vec<Result<Option<Value>, GetError>> {
    let names: Vec<Bytes> = keys.iter().map(|key| shared.keys[*key].to_bytes()).collect();
    let shared = shared.clone();
    let getter = move |name| load(shared.clone(), name, getter_time);
    if let [name] = &names[..] {
        return vec![client.get_or_load(GROUP, name.clone(), getter).await];
    }
    let getter = move |names: Vec<Bytes>| join_all(names.into_iter().map(&getter)).map(Ok);
    client.get_or_load_many(GROUP, names, getter).await.unwrap_or_default()
}

/// The getter, which only a group with the Caller loader uses.
async fn load(shared: Arc<Shared>, name: Bytes, time: Duration) -> Result<Loaded, Infallible> {
    let key = shared.keys.iter().position(|key| key.to_bytes() == name).expect("a key of the call");
    let loaded = getter::load(&shared, key);
    sleep(time).await;
    Ok(loaded)
}
