//! The thread that runs a client, and its pause during a fork.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use groupcache_client::client::Client;
use groupcache_client::config::Builder;
use pyo3::prelude::*;
use tokio::runtime::{self, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::failure::value_error;
use crate::warnings::Warnings;

/// Bounds the wait of a fork for a slow DNS server.
const MAX_WAIT_FOR_PAUSE: Duration = Duration::from_secs(1);

/// Bounds a pause, because another library's fork handler may wait for a thread that waits for the cache.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// A client with its thread. When this is dropped, the thread closes the client and ends.
pub(crate) struct Runtime {
    pub(crate) client: Client,
    pub(crate) handle: Handle,
    pub(crate) warnings: Warnings,
    gate: Arc<ForkGate>,
    _stop: DropGuard,
}

impl Runtime {
    pub(crate) fn start(builder: Builder, address: &str) -> PyResult<Self> {
        let gate = Arc::new(ForkGate::default());
        let starting = gate.clone();
        let stopping = gate.clone();
        // Each DNS lookup has a thread that ends with it.
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .thread_keep_alive(Duration::ZERO)
            .on_thread_start(move || starting.enter())
            .on_thread_stop(move || stopping.leave())
            .build()?;
        let handle = runtime.handle().clone();
        let client = {
            let _context = handle.enter();
            builder.connect_lazy(address).map_err(value_error)?
        };
        let warnings = Warnings::default();
        let subscriber = warnings.clone().subscriber();
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let closing = client.clone();
        gate.enter();
        thread::Builder::new().name("groupcache".to_owned()).spawn(move || {
            let _logging = tracing::subscriber::set_default(subscriber);
            runtime.block_on(async {
                stopped.cancelled().await;
                closing.close().await;
            });
        })?;
        Ok(Runtime { client, handle, warnings, gate, _stop: stop.drop_guard() })
    }

    /// Stops the thread between two tasks. The child gets a new client, but shares global state with this one: a lock
    /// of the resolver that is held during the fork would stay locked, and moka would never free memory again.
    pub(crate) fn pause(&self) {
        let gate = self.gate.clone();
        self.gate.update(|state| state.forks += 1);
        self.handle.spawn(async move {
            gate.leave();
            gate.enter();
        });
        self.gate.wait_until_empty();
    }

    pub(crate) fn resume(&self) {
        self.gate.update(|state| state.forks = state.forks.saturating_sub(1));
    }
}

/// Keeps threads from running during a fork. parking_lot would leave the waiting ones in a global table of the child.
#[derive(Default)]
struct ForkGate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Default)]
struct GateState {
    forks: usize,
    running_threads: usize,
}

impl ForkGate {
    fn update(&self, change: impl FnOnce(&mut GateState)) {
        change(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_all();
    }

    fn enter(&self) {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.changed.wait_timeout_while(state, MAX_PAUSE, |state| state.forks > 0);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.running_threads += 1;
    }

    fn leave(&self) {
        self.update(|state| state.running_threads -= 1);
    }

    fn wait_until_empty(&self) {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.changed.wait_timeout_while(state, MAX_WAIT_FOR_PAUSE, |state| state.running_threads > 0));
    }
}
