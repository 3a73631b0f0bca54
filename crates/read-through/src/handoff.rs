//! Handoff: after a ring change, this node copies the entries that it now owns from their previous owners, the donors.
//!
//! `docs/design/handoff.md` explains the design. `transfer` pages through the keys of one donor, `pull` copies the
//! entries of a page, `eviction` frees memory for them, and `throttle` limits all handoffs of a node.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use futures::future::join_all;
use groupcache_cluster::handoff::Progress;
use groupcache_ring::State;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::cache::LocalCache;
use crate::handoff::pull::Puller;
use crate::handoff::throttle::Throttle;
use crate::handoff::transfer::Transfer;

mod eviction;
mod pull;
pub(crate) mod source;
pub(crate) mod throttle;
mod transfer;

/// Copies the entries that this node has come to own.
pub struct Handoff {
    cache: Arc<LocalCache>,
    throttle: OnceLock<Arc<Throttle>>,
    /// The next one replaces it, and it ends with its group.
    latest: Mutex<Option<Run>>,
}

/// The handoff for one ring.
struct Run {
    status: Arc<RunStatus>,
    _task: AbortOnDropHandle<()>,
}

struct RunStatus {
    /// The donors whose transfers have not ended.
    donors: Mutex<BTreeSet<String>>,
    progress: Mutex<Progress>,
}

impl Handoff {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Self {
        Handoff { cache, throttle: OnceLock::new(), latest: Mutex::default() }
    }

    /// Shares the limits with other groups. It has no effect after the first handoff.
    pub fn set_throttle(&self, throttle: Arc<Throttle>) {
        self.throttle.get_or_init(|| throttle);
    }

    /// Starts the handoff for the current ring. It replaces that for the previous one, and inherits its donors.
    pub(crate) fn start(&self) {
        let mut latest = self.latest.lock();
        let mut donors = latest.take().map(|run| run.status.donors.lock().clone()).unwrap_or_default();
        let state = self.cache.state.load();
        let Some(view) = state.view().filter(|view| view.my_state() == Some(State::Active)) else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        donors.extend(state.previous_rings.donors(view));
        let status = Arc::new(RunStatus { donors: Mutex::new(donors), progress: Mutex::default() });
        let puller = Puller::new(self.cache.clone(), self.throttle.get_or_init(Arc::default).clone());
        let task = runtime.spawn(pull_from_all(puller, status.clone()));
        *latest = Some(Run { status, _task: AbortOnDropHandle::new(task) });
    }

    /// Cancels the handoff.
    pub(crate) fn stop(&self) {
        *self.latest.lock() = None;
    }

    /// True until all donors are done.
    pub fn is_running(&self) -> bool {
        self.latest.lock().as_ref().is_some_and(|run| !run.status.donors.lock().is_empty())
    }

    /// How far the latest handoff has come.
    pub fn progress(&self) -> Progress {
        self.latest.lock().as_ref().map(|run| *run.status.progress.lock()).unwrap_or_default()
    }
}

/// The donors take turns, so that the most used entries of all of them come first.
async fn pull_from_all(puller: Puller, status: Arc<RunStatus>) {
    let began = Instant::now();
    let donors = status.donors.lock().clone();
    let transfers = donors.iter().map(|donor| async {
        Transfer::new(&puller, donor, &status.progress).run().await;
        status.donors.lock().remove(donor.as_str());
    });
    join_all(transfers).await;
    let Progress { offered, left_behind, .. } = *status.progress.lock();
    let group = &*puller.cache.name;
    let seconds = began.elapsed().as_secs_f64();
    if left_behind > 0 {
        tracing::warn!(
            group,
            offered,
            left_behind,
            seconds,
            "handoff finished without the least used entries"
        );
    } else if offered > 0 {
        tracing::info!(group, offered, seconds, "handoff finished");
    }
}
