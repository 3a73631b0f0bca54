//! A node's host. It runs the node in a dedicated runtime, which can be crashed, frozen and suspended.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use groupcache_cluster::clock::Clock;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use crate::faults::{Fault, Faults};
use crate::messages::delivery::Delivery;
use crate::messages::node::Node;
use crate::network::Pod;
use crate::shared::Shared;

/// The state of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostState {
    /// The process runs.
    Running,
    /// The process has been paused for this many milliseconds. Its clocks keep running.
    Frozen(u64),
    /// The host has been suspended for this many milliseconds. Only its boot-time clock keeps running.
    Suspended(u64),
    /// There is no process.
    Down,
}

/// A host for the nodes of one slot.
pub struct Host {
    /// The slot.
    pub slot: usize,
    /// The current state.
    pub state: HostState,
    runtime: Option<Runtime>,
    node: Option<Arc<Node>>,
    /// The time by which its clock is ahead, in milliseconds.
    skew: u64,
    /// How fast its clock runs, in parts per million above normal.
    drift: u64,
    slept: Arc<AtomicU64>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("slot", &self.slot).field("state", &self.state).finish_non_exhaustive()
    }
}

impl Host {
    /// A host without a process. Its clock is `skew` milliseconds ahead and runs `drift` parts per million too fast.
    #[must_use]
    pub fn new(slot: usize, skew: u64, drift: u64) -> Self {
        Host { slot, state: HostState::Down, runtime: None, node: None, skew, drift, slept: Arc::default() }
    }

    /// Starts the process of a pod.
    ///
    /// # Panics
    /// If the runtime cannot be built.
    pub fn start(&mut self, shared: &Arc<Shared>, delivery: &Arc<Mutex<Delivery>>, pod: &Pod) {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O");
        let entered = runtime.enter();
        let base = Instant::now();
        let skew = self.skew;
        let drift = self.drift;
        let slept = self.slept.clone();
        let clock = Clock::new(move || {
            let now = Instant::now();
            let gained = u64::try_from((now - base).as_nanos()).unwrap_or(0) / 1_000_000 * drift;
            let ahead = Duration::from_millis(skew + slept.load(Ordering::Relaxed));
            now + ahead + Duration::from_nanos(gained)
        });
        let node = Node::begin(shared, delivery, pod, clock);
        drop(entered);
        self.runtime = Some(runtime);
        self.node = Some(node);
        self.state = HostState::Running;
    }

    /// Ends the process and all of its tasks.
    pub fn crash(&mut self) {
        self.node = None;
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        self.state = HostState::Down;
    }

    /// Simulates one millisecond.
    pub fn tick(&mut self) {
        match &mut self.state {
            HostState::Down => {}
            HostState::Frozen(passed) | HostState::Suspended(passed) => *passed += 1,
            HostState::Running => self.run(1, false),
        }
    }

    /// Freezes the process, suspends the host, or resumes it, according to these faults.
    pub fn apply_faults(&mut self, shared: &Shared, faults: &Faults) {
        let stopped = faults.present().find_map(|fault| match fault {
            Fault::Frozen(slot) if slot == self.slot => Some(HostState::Frozen(0)),
            Fault::Suspended(slot) if slot == self.slot => Some(HostState::Suspended(0)),
            _ => None,
        });
        match (self.state, stopped) {
            (HostState::Running, Some(stopped)) => self.state = stopped,
            (HostState::Frozen(_) | HostState::Suspended(_), None) => self.resume(shared),
            _ => {}
        }
    }

    /// Resumes the process. After a freeze all its clocks have advanced; after a suspend, only the boot-time clock.
    fn resume(&mut self, shared: &Shared) {
        shared.interrupt(self.slot);
        match std::mem::replace(&mut self.state, HostState::Running) {
            HostState::Frozen(passed) => {
                shared.checker.lock().reasons().record_freeze(shared.now(), self.slot, passed);
                self.run(passed, true);
            }
            HostState::Suspended(passed) => {
                let now = shared.now();
                let mut checker = shared.checker.lock();
                checker.reasons().record_suspend(self.slot, passed);
                checker.registers.record_suspend(self.slot, now - passed, now);
                self.slept.fetch_add(passed, Ordering::Relaxed);
            }
            HostState::Running | HostState::Down => {}
        }
    }

    fn run(&self, passed: u64, skip: bool) {
        let passed = Duration::from_millis(passed);
        if let Some(runtime) = &self.runtime {
            runtime.block_on(async {
                if skip {
                    tokio::time::advance(passed).await;
                } else {
                    tokio::time::sleep(passed).await;
                }
            });
        }
    }

    /// Calls a function inside the process's runtime; `None` if there is no process.
    pub fn with_node<R>(&self, act: impl FnOnce(&Arc<Node>) -> R) -> Option<R> {
        let runtime = self.runtime.as_ref()?;
        let node = self.node.as_ref()?;
        let _entered = runtime.enter();
        Some(act(node))
    }

    /// The number of tasks in the process.
    #[must_use]
    pub fn tasks(&self) -> usize {
        self.runtime.as_ref().map_or(0, |runtime| runtime.metrics().num_alive_tasks())
    }
}
