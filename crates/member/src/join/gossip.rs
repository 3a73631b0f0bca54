//! Discovers the live processes of a cluster by gossip (SWIM, using the `foca` crate).
//!
//! Each process starts from one or more seed addresses and learns about the rest. Datagrams are encrypted with a shared
//! key. Gossip is only a failure detector: the leader decides which processes are members.
//!
//! * [`process`]: the name, address and identity of a process.
//! * [`cipher`]: encrypts datagrams.
//! * [`seeds`]: the seed addresses, resolved periodically.
//! * [`network`]: sends and receives datagrams; tests replace it.
//! * [`traffic`]: counts datagrams, including dropped ones by reason.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU8, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;

use foca::{AccumulatingRuntime, Config, Foca, NoCustomBroadcast, PeriodicParams, PostcardCodec, Timer};
use rand::rngs::StdRng;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use crate::join::gossip::cipher::{Cipher, DatagramError, OVERHEAD_BYTES};
use crate::join::gossip::network::Datagrams;
use crate::join::gossip::process::Process;
use crate::join::gossip::seeds::Seeds;
use crate::join::gossip::traffic::Traffic;

pub mod cipher;
pub mod network;
pub mod process;
pub mod seeds;
pub mod traffic;

/// Interval between probes.
const PROBE_PERIOD: Duration = Duration::from_millis(500);
/// Timeout of a direct probe, after which other processes are asked to probe indirectly.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a suspected process has to refute the suspicion before it is declared down.
const SUSPICION_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a down process is still contacted occasionally, in case it was only partitioned.
const FORGET_AFTER: Duration = Duration::from_secs(3600);
/// Interval between announcements to seeds that have no known live process.
const JOIN_PERIOD: Duration = Duration::from_millis(500);
/// How long no seed may respond before the first warning.
const FIRST_WARNING: Duration = Duration::from_secs(5);
/// Interval between warnings while no other process is known.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// Interval between warnings while other processes are known, but no seed. A process in a ring needs no seed.
const WARN_RARELY_EVERY: Duration = Duration::from_secs(3600);
/// Maximum datagram size. It fits in an Ethernet frame.
const DATAGRAM_BYTES: usize = 1400;
/// Maximum number of hosts to warn about for using a different key.
const MAX_FOREIGN_HOSTS: usize = 64;

/// This process's gossip participant. Dropping it looks like a crash to the others.
#[derive(Debug)]
pub struct Gossip {
    alive: watch::Receiver<Arc<[Process]>>,
    leave: mpsc::Sender<()>,
    task: AbortOnDropHandle<()>,
    traffic: Arc<Traffic>,
}

/// Gossip statistics for metrics. Cheap to clone.
#[derive(Clone, Debug)]
pub struct GossipStats {
    traffic: Arc<Traffic>,
    alive: watch::Receiver<Arc<[Process]>>,
}

impl GossipStats {
    /// The counts of datagrams.
    #[must_use]
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// The number of live processes, including this one.
    #[must_use]
    pub fn processes(&self) -> usize {
        self.alive.borrow().len()
    }
}

impl Gossip {
    /// Starts gossiping as `me`. `random` selects the processes to probe.
    #[must_use]
    pub fn start(
        me: Process,
        cipher: Cipher,
        wire: impl Datagrams,
        seeds: watch::Receiver<Seeds>,
        random: StdRng,
    ) -> Self {
        let (publish, alive) = watch::channel(Arc::from([me.clone()]));
        let (leave, leave_requests) = mpsc::channel(1);
        let traffic = Arc::new(Traffic::default());
        let task = GossipTask {
            foca: Foca::new(me, config(), random, PostcardCodec),
            runtime: AccumulatingRuntime::new(),
            timers: BTreeMap::new(),
            scheduled: 0,
            cipher,
            wire,
            seeds,
            publish,
            traffic: Arc::clone(&traffic),
            foreign_hosts: Vec::new(),
        };
        Gossip { alive, leave, task: AbortOnDropHandle::new(tokio::spawn(task.run(leave_requests))), traffic }
    }

    /// The live processes, including this one, sorted by name.
    #[must_use]
    pub fn alive(&self) -> watch::Receiver<Arc<[Process]>> {
        self.alive.clone()
    }

    /// The statistics for metrics.
    #[must_use]
    pub fn stats(&self) -> GossipStats {
        GossipStats { traffic: Arc::clone(&self.traffic), alive: self.alive() }
    }

    /// Leaves gracefully, so that the other processes need not detect a failure.
    pub async fn leave(self) {
        if self.leave.send(()).await.is_ok() {
            // The task ends when it has sent the last datagrams.
            let _ = self.task.await;
        }
    }
}

/// The state of the task that sends and receives the gossip.
struct GossipTask<W> {
    foca: Foca<Process, PostcardCodec, StdRng, NoCustomBroadcast>,
    runtime: AccumulatingRuntime<Process>,
    /// foca's timers, by due time.
    timers: BTreeMap<(Instant, u64), Timer<Process>>,
    scheduled: u64,
    cipher: Cipher,
    wire: W,
    seeds: watch::Receiver<Seeds>,
    publish: watch::Sender<Arc<[Process]>>,
    traffic: Arc<Traffic>,
    /// Hosts that sent datagrams with another key.
    foreign_hosts: Vec<IpAddr>,
}

impl<W: Datagrams> GossipTask<W> {
    async fn run(mut self, mut leave_requests: mpsc::Receiver<()>) {
        let mut buffer = vec![0; DATAGRAM_BYTES + OVERHEAD_BYTES];
        let mut next_join = Instant::now();
        let mut next_warning = Instant::now() + FIRST_WARNING;
        loop {
            self.run_requests().await;
            let timer = self.timers.keys().next().map_or(next_join, |(due, _)| *due).min(next_join);
            tokio::select! {
                received = self.wire.receive(&mut buffer) => match received {
                    Ok((length, from)) => self.handle_datagram(&mut buffer[..length], from),
                    Err(error) => tracing::debug!(%error, "a datagram could not be received"),
                },
                () = sleep_until(timer) => {
                    let now = Instant::now();
                    self.handle_due_timers(now);
                    if now >= next_join {
                        next_join = now + JOIN_PERIOD;
                        self.join(now, &mut next_warning);
                    }
                }
                _ = leave_requests.recv() => {
                    let result = self.foca.leave_cluster(&mut self.runtime);
                    self.run_requests().await;
                    tracing::debug!(?result, "left the gossip");
                    return;
                }
            }
        }
    }

    /// Runs foca's pending actions: sends datagrams, sets timers and publishes changes to the live set.
    async fn run_requests(&mut self) {
        while let Some((to, message)) = self.runtime.to_send() {
            self.traffic.sent();
            if let Err(error) = self.wire.send(to.address, &self.cipher.seal(&message)).await {
                tracing::debug!(to = %to.address, %error, "a datagram could not be sent");
            }
        }
        while let Some((after, timer)) = self.runtime.to_schedule() {
            self.scheduled += 1;
            self.timers.insert((Instant::now() + after, self.scheduled), timer);
        }
        let mut changed = false;
        while self.runtime.to_notify().is_some() {
            changed = true;
        }
        if changed {
            let me = self.foca.identity().clone();
            let mut alive: Vec<Process> =
                self.foca.iter_members().map(|member| member.id().clone()).collect();
            alive.push(me);
            alive.sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
            self.publish.send_replace(alive.into());
        }
    }

    fn handle_datagram(&mut self, datagram: &mut [u8], from: SocketAddr) {
        let opened = self.cipher.open(datagram);
        self.traffic.received(opened.err());
        match opened {
            Ok(message) => {
                if let Err(error) = self.foca.handle_data(message, &mut self.runtime) {
                    tracing::debug!(%from, %error, "ignored an invalid message");
                }
            }
            Err(DatagramError::OtherKey)
                if self.foreign_hosts.len() < MAX_FOREIGN_HOSTS
                    && !self.foreign_hosts.contains(&from.ip()) =>
            {
                self.foreign_hosts.push(from.ip());
                tracing::warn!(%from, "dropped a datagram that is encrypted with a different key: all members of a cluster need the same key");
            }
            Err(error) => tracing::debug!(%from, %error, "dropped a datagram"),
        }
    }

    fn handle_due_timers(&mut self, now: Instant) {
        while let Some(first) = self.timers.first_entry()
            && first.key().0 <= now
        {
            if let Err(error) = self.foca.handle_timer(first.remove(), &mut self.runtime) {
                tracing::debug!(%error, "a gossip timer failed");
            }
        }
    }

    /// Announces this process to seeds that have no known live process. Warns if none has responded for a while.
    fn join(&mut self, now: Instant, next_warning: &mut Instant) {
        let me = self.foca.identity().address;
        let mut seeds = self.seeds.borrow().addresses.clone();
        let is_seed = seeds.remove(&me);
        let known: Vec<SocketAddr> = self.foca.iter_members().map(|member| member.id().address).collect();
        let has_seed = (is_seed && !known.is_empty()) || known.iter().any(|address| seeds.contains(address));
        if has_seed || seeds.is_empty() {
            *next_warning = now + FIRST_WARNING;
        }
        for seed in seeds.iter().filter(|seed| !known.contains(seed)) {
            if let Err(error) = self.foca.announce(Process::at(*seed), &mut self.runtime) {
                tracing::debug!(%seed, %error, "could not ask to join");
            }
        }
        if now >= *next_warning {
            *next_warning = now + if known.is_empty() { WARN_EVERY } else { WARN_RARELY_EVERY };
            let seeds: Vec<String> = seeds.iter().map(ToString::to_string).collect();
            tracing::warn!(
                "no process answers at {}: check that one runs there with the same key, and that UDP reaches it; trying again",
                seeds.join(", ")
            );
        }
    }
}

fn config() -> Config {
    let non_zero = |count: usize| NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN);
    let periodic = |frequency: Duration, members: usize| {
        Some(PeriodicParams { frequency, num_members: non_zero(members) })
    };
    Config {
        probe_period: PROBE_PERIOD,
        probe_rtt: PROBE_TIMEOUT,
        num_indirect_probes: non_zero(3),
        max_transmissions: NonZeroU8::new(10).unwrap_or(NonZeroU8::MIN),
        suspect_to_down_after: SUSPICION_TIMEOUT,
        remove_down_after: Some(FORGET_AFTER),
        max_packet_size: non_zero(DATAGRAM_BYTES - OVERHEAD_BYTES),
        // Without the next two settings, a process would never rejoin after a long partition.
        notify_down_members: true,
        periodic_announce_to_down_members: periodic(Duration::from_secs(1), 2),
        periodic_announce: periodic(Duration::from_secs(10), 1),
        periodic_gossip: periodic(Duration::from_millis(200), 3),
    }
}
