//! The `load` command: a load generator with concurrent callers and a summary report.

mod keys;
mod rate_limiter;
mod record;
mod summary;

use std::io::{Write, stderr, stdout};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, bail};
use tokio::sync::{Barrier, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use crate::cli::args::{LoadArgs, SharedArgs};
use crate::cli::inspect::preflight::why_nothing_loads;
use crate::cli::load::keys::Keys;
use crate::cli::load::rate_limiter::RateLimiter;
use crate::cli::load::record::{LiveCounters, Record};
use crate::cli::load::summary::{Second, Summary};
use crate::cli::output::{Outcome, Output};
use crate::cli::platform;
use crate::client::{Answer, Client};
use crate::error::GetError;

/// The duration of a run with no other stop condition.
const DEFAULT_DURATION: Duration = Duration::from_secs(10);

/// A stream carries 256 concurrent Gets, but a node whose release has no Get streams accepts only 128 calls per
/// connection. This leaves headroom for retries.
const CALLERS_PER_CONNECTION: usize = 100;

/// How long to wait for all nodes to connect before the first Get, so that all of them get calls.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The most seconds in a timeline: one day.
const MAX_TIMELINE: usize = 86_400;

pub(crate) async fn load(shared: &SharedArgs, load: &LoadArgs) -> anyhow::Result<Outcome> {
    // First, because standard input may take long.
    let keys = Arc::new(Keys::new(load)?);
    let callers = if load.cold_key.is_some() { load.concurrent } else { load.callers } as usize;
    let connections = load.connections.unwrap_or_else(|| callers.div_ceil(CALLERS_PER_CONNECTION));
    let builder = shared.builder()?.connections_per_node(connections).share_gets(false);
    let client = builder.connect(&shared.address).await;
    let client = client.with_context(|| format!("cannot reach {} (--address)", shared.address))?;
    if !client.wait_for_all(CONNECT_TIMEOUT).await {
        writeln!(stderr(), "not every address is connected; continuing with {:?}", client.addresses())?;
    }
    if load.warm {
        ensure_loadable(shared, &load.group).await?;
    }

    let (stop_tx, stop) = watch::channel(false);
    let live = Arc::new(LiveCounters::default());
    let budget = Arc::new(AtomicU64::new(match load.cold_key {
        Some(_) => u64::from(load.concurrent),
        None if load.warm => keys.count(),
        None => load.gets.unwrap_or(u64::MAX),
    }));
    let rate_limiter = load.rate.map(|rate| Arc::new(RateLimiter::new(rate)));
    let barrier = Arc::new(Barrier::new(callers + 1));
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let seed = load.seed.wrapping_add(caller as u64);
        let caller = Caller {
            client: client.clone(),
            group: load.group.clone(),
            keys: if load.in_turn || load.warm { keys.in_turn() } else { keys.random(seed) },
            batch: u64::from(load.batch),
            rate_limiter: rate_limiter.clone(),
            live: live.clone(),
            budget: budget.clone(),
            stop: stop.clone(),
            once: load.cold_key.is_some(),
            record: Record::new()?,
        };
        let barrier = barrier.clone();
        tasks.spawn(async move {
            barrier.wait().await;
            caller.run().await
        });
    }
    barrier.wait().await;
    let started = Instant::now();
    let (record, timeline) = supervise(tasks, load, &live, &client, &stop_tx).await?;
    let summary = Summary {
        record,
        attempts: client.attempts(),
        elapsed: started.elapsed(),
        callers,
        nodes: client.addresses().len(),
        timeline: load.timeline.then_some(timeline),
    };
    match shared.output {
        Output::Json => writeln!(stdout(), "{}", summary.as_json())?,
        Output::Text => write!(stdout(), "{}", summary.as_text())?,
    }
    if summary.record.errors() > 0 {
        return Ok(Outcome::Failed);
    }
    if summary.record.found == 0 && summary.record.not_found > 0 {
        ensure_loadable(shared, &load.group).await?;
        if load.warm {
            bail!("nothing was loaded into group {}: none of the keys has a value", load.group);
        }
    }
    Ok(Outcome::Done)
}

async fn ensure_loadable(shared: &SharedArgs, group: &str) -> anyhow::Result<()> {
    match why_nothing_loads(shared, group).await {
        Some(reason) => bail!("cannot load keys into group {group}: {reason}"),
        None => Ok(()),
    }
}

/// Waits for the callers, prints progress every second, and stops them after the duration or on a signal.
async fn supervise(
    mut tasks: JoinSet<Record>,
    load: &LoadArgs,
    live: &LiveCounters,
    client: &Client,
    stop_tx: &watch::Sender<bool>,
) -> anyhow::Result<(Record, Vec<Second>)> {
    let mut terminate = platform::terminations()?;
    let mut interrupt = platform::interrupts()?;
    let endless = load.until_signal || load.warm || load.gets.is_some() || load.cold_key.is_some();
    let duration = load.duration.or((!endless).then_some(DEFAULT_DURATION));
    let end = async {
        match duration {
            Some(duration) => sleep(duration).await,
            None => std::future::pending().await,
        }
    };
    tokio::pin!(end);
    let second = Duration::from_secs(1);
    let mut ticks = interval_at(Instant::now() + second, second);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut record = Record::new()?;
    let mut timeline: Vec<Second> = Vec::new();
    let mut before = Second::default();
    let mut stopping = false;
    loop {
        tokio::select! {
            joined = tasks.join_next() => match joined {
                Some(joined) => record.merge(&joined.context("a caller panicked")?)?,
                None => return Ok((record, timeline)),
            },
            () = &mut end, if !stopping => stopping = true,
            _ = terminate.recv() => stopping = true,
            _ = interrupt.recv() => stopping = true,
            _ = ticks.tick() => {
                let now = Second::now(live, client.attempts());
                let second = now.since(&before, timeline.len() as u64 + 1);
                if !load.quiet {
                    writeln!(stderr(), "{}", second.as_line(client.addresses().len()))?;
                }
                if timeline.len() < MAX_TIMELINE {
                    timeline.push(second);
                }
                before = now;
            }
        }
        if stopping {
            stop_tx.send_replace(true);
        }
    }
}

/// One caller.
struct Caller {
    client: Client,
    group: String,
    keys: keys::KeySequence,
    /// The number of Gets in one call.
    batch: u64,
    /// `None`: the caller runs at full speed.
    rate_limiter: Option<Arc<RateLimiter>>,
    live: Arc<LiveCounters>,
    budget: Arc<AtomicU64>,
    stop: watch::Receiver<bool>,
    /// Sends one Get only.
    once: bool,
    record: Record,
}

impl Caller {
    async fn run(mut self) -> Record {
        while !*self.stop.borrow() {
            let gets = self.take_from_budget();
            if gets == 0 || !self.wait_for_rate_limit(gets).await {
                break;
            }
            let started = Instant::now();
            let answers = self.ask(gets).await;
            for answer in &answers {
                self.record.add_answer(answer, started.elapsed());
                self.live.count(answer.is_err());
            }
            if self.once {
                break;
            }
        }
        self.record
    }

    /// Makes one call for this many keys. If the call fails, it counts as a failure of each key.
    async fn ask(&mut self, gets: u64) -> Vec<Result<Answer, GetError>> {
        if self.batch == 1 {
            return vec![self.client.answer(&self.group, self.keys.next_key()).await];
        }
        let keys: Vec<_> = (0..gets).map(|_| self.keys.next_key()).collect();
        let count = keys.len();
        match self.client.answer_many(&self.group, keys).await {
            Ok(answers) => answers,
            Err(error) => vec![Err(error); count],
        }
    }

    /// Waits for the rate limiter. Returns false if the run ends first.
    async fn wait_for_rate_limit(&mut self, gets: u64) -> bool {
        let Some(rate_limiter) = &self.rate_limiter else { return true };
        tokio::select! {
            () = rate_limiter.wait(gets) => true,
            _ = self.stop.wait_for(|stop| *stop) => false,
        }
    }

    /// Takes one call's Gets from the shared budget. Returns 0 if it is exhausted.
    fn take_from_budget(&self) -> u64 {
        let before = self.budget.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
            if left > 0 { Some(left.saturating_sub(self.batch)) } else { None }
        });
        before.map_or(0, |left| left.min(self.batch))
    }
}
