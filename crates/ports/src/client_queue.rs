//! The queue in which client connections with new input wait for the CPU. See `docs/design/overload.md`.
//!
//! Without it, each of them would be a task in the runtime's queues, and every step of a started call, a purge or a
//! peer's fetch would wait behind all of them. Here they are woken in batches, each after the one before has run.
//!
//! Only wake-ups are delayed. A task that runs for another reason reads its socket as usual.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::client_queue::pauses::Pauses;

pub(crate) mod pauses;

/// Connections per worker in a batch. With fewer, their calls to peers would share fewer writes.
const BATCH_PER_WORKER: usize = 32;

/// Half of a worker's run queue. What overflows from that queue waits much longer than the rest.
const MAX_BATCH: usize = 128;

/// The steps that started work can take between two batches. A forwarded read needs about as many in each direction.
const STEPS_PER_BATCH: usize = 4;

/// With a longer wait, more connections would only make all of them time out.
const CONGESTED_WAIT: Duration = Duration::from_millis(250);

/// How long the queue counts as congested after a client has given up in it.
const CONGESTED_AFTER_ABANDONMENT: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The connection that the current task serves, if it usually has one caller.
    pub static CURRENT_CONNECTION: Option<Arc<QueuedWaker>>;
}

/// Sets whether the next input of [`CURRENT_CONNECTION`] overtakes ordinary connections.
pub fn prefer_current(is_preferred: bool) {
    if let Ok(Some(connection)) = CURRENT_CONNECTION.try_get() {
        connection.is_preferred.store(is_preferred, Ordering::Relaxed);
    }
}

/// True if the client of [`CURRENT_CONNECTION`] has probably given up. Only a read may be refused for that.
#[must_use]
pub fn is_current_abandoned() -> bool {
    let connection = CURRENT_CONNECTION.try_get().ok().flatten();
    connection.is_some_and(|connection| connection.is_abandoned.load(Ordering::Relaxed))
}

/// True if the client of [`CURRENT_CONNECTION`] has closed its side while its input waited for an overloaded or paused
/// node. Its writes must store nothing: it may have gone on to write the same keys elsewhere.
#[must_use]
pub fn has_current_left() -> bool {
    let has_left = CURRENT_CONNECTION.try_with(|connection| {
        connection.as_ref().is_some_and(|connection| connection.has_left.load(Ordering::Relaxed))
    });
    has_left.unwrap_or(false)
}

/// Records that the input of [`CURRENT_CONNECTION`] has waited long in its socket, for [`has_current_left`].
pub fn mark_current_late() {
    if let Ok(Some(connection)) = CURRENT_CONNECTION.try_get() {
        connection.set_late(true);
    }
}

/// The queue of all client ports of a node. It holds each connection or call at most once.
#[derive(Debug)]
pub struct ClientQueue {
    state: Mutex<QueueState>,
    batch: usize,
    batch_is_full: Notify,
    abandoned: AtomicU64,
    pub(crate) pauses: Pauses,
}

#[derive(Debug, Default)]
struct QueueState {
    /// The connections that may still join the current batch. None wait while there is room.
    room: usize,
    ordinary: VecDeque<Waiting>,
    /// These get every second turn.
    preferred: VecDeque<Waiting>,
    last_abandonment: Option<Instant>,
}

#[derive(Debug)]
struct Waiting {
    waker: Weak<QueuedWaker>,
    since: Instant,
}

impl ClientQueue {
    /// A queue for a runtime with this many workers. It needs [`ClientQueue::dispatch_forever`].
    #[must_use]
    pub fn new(workers: usize) -> Arc<Self> {
        let batch = MAX_BATCH.min(BATCH_PER_WORKER * workers);
        Arc::new(ClientQueue {
            state: Mutex::new(QueueState { room: batch, ..QueueState::default() }),
            batch,
            batch_is_full: Notify::new(),
            abandoned: AtomicU64::new(0),
            pauses: Pauses::default(),
        })
    }

    /// Notices pauses of the process, for [`has_current_left`]. It must run on a worker.
    pub async fn watch_for_pauses(self: Arc<Self>) {
        self.pauses.tick_forever().await;
    }

    /// Starts the next batch whenever one is full. It must run on a worker.
    pub async fn dispatch_forever(self: Arc<Self>) {
        let mut batch = Vec::with_capacity(self.batch);
        loop {
            // Each time, this task continues behind all others that are ready.
            // tokio does not promise that, so a test checks it.
            for _ in 0..STEPS_PER_BATCH {
                yield_now().await;
                if self.waiting() == 0 {
                    break;
                }
            }
            self.take_batch(&mut batch);
            let has_room = batch.len() < self.batch;
            let now = Instant::now();
            for Waiting { waker, since } in batch.drain(..) {
                if let Some(waker) = waker.upgrade() {
                    waker.release(now - since);
                }
            }
            if has_room {
                self.batch_is_full.notified().await;
            }
        }
    }

    fn take_batch(&self, batch: &mut Vec<Waiting>) {
        let mut state = self.state.lock();
        let for_ordinary = state.ordinary.len().min(self.batch / 2);
        fill_batch(batch, self.batch - for_ordinary, &mut state.preferred);
        fill_batch(batch, self.batch, &mut state.ordinary);
        fill_batch(batch, self.batch, &mut state.preferred);
        state.room = self.batch - batch.len();
    }

    fn wake_or_enqueue(&self, waker: &Arc<QueuedWaker>) {
        let mut state = self.state.lock();
        if state.room > 0 {
            state.room -= 1;
            let is_full = state.room == 0;
            drop(state);
            waker.task.lock().wake_by_ref();
            if is_full {
                self.batch_is_full.notify_one();
            }
        } else if !waker.is_queued.swap(true, Ordering::AcqRel) {
            let is_preferred = waker.is_preferred.load(Ordering::Relaxed);
            let queue = if is_preferred { &mut state.preferred } else { &mut state.ordinary };
            queue.push_back(Waiting { waker: Arc::downgrade(waker), since: Instant::now() });
        }
    }

    /// The number of waiting connections.
    pub(crate) fn waiting(&self) -> usize {
        let state = self.state.lock();
        state.ordinary.len() + state.preferred.len()
    }

    /// How long the oldest of them has waited.
    #[must_use]
    pub fn delay(&self) -> Duration {
        let state = self.state.lock();
        let oldest = state.ordinary.front().into_iter().chain(state.preferred.front());
        oldest.map(|waiting| waiting.since.elapsed()).max().unwrap_or_default()
    }

    /// Whether the node has more active connections than it can serve in time.
    pub(crate) fn is_congested(&self) -> bool {
        let last_abandonment = self.state.lock().last_abandonment;
        last_abandonment.is_some_and(|last| last.elapsed() < CONGESTED_AFTER_ABANDONMENT)
            || self.delay() > CONGESTED_WAIT
    }

    /// Records that a client has closed its connection while its request waited.
    pub(crate) fn note_abandoned(&self) {
        self.abandoned.fetch_add(1, Ordering::Relaxed);
        self.state.lock().last_abandonment = Some(Instant::now());
    }

    /// The number of such clients so far.
    #[must_use]
    pub fn abandoned(&self) -> u64 {
        self.abandoned.load(Ordering::Relaxed)
    }
}

/// Moves entries into the batch until it has this length. Canceled calls and closed connections use up no turn.
fn fill_batch(batch: &mut Vec<Waiting>, length: usize, queue: &mut VecDeque<Waiting>) {
    while batch.len() < length
        && let Some(waiting) = queue.pop_front()
    {
        if waiting.waker.strong_count() > 0 {
            batch.push(waiting);
        }
    }
}

/// Marks a read of a flooding group. Over HTTP/2, other calls overtake it.
#[derive(Clone, Copy, Debug)]
pub struct Flooding;

/// Wakes the task of one connection or call by way of the queue.
#[derive(Debug)]
pub struct QueuedWaker {
    queue: Arc<ClientQueue>,
    /// It stays set after a wake-up, so that a socket need not register it again for each read.
    task: Mutex<Waker>,
    is_queued: AtomicBool,
    is_preferred: AtomicBool,
    is_abandoned: AtomicBool,
    /// True from a long wait of its input until the next response.
    is_late: AtomicBool,
    /// True if its client has closed its side in that time.
    has_left: AtomicBool,
    /// How long it has waited in the queue since it was last asked.
    waited_ms: AtomicU64,
}

impl QueuedWaker {
    pub(crate) fn new(queue: &Arc<ClientQueue>) -> Arc<Self> {
        Arc::new(QueuedWaker {
            queue: Arc::clone(queue),
            task: Mutex::new(Waker::noop().clone()),
            is_queued: AtomicBool::new(false),
            is_preferred: AtomicBool::new(false),
            is_abandoned: AtomicBool::new(false),
            is_late: AtomicBool::new(false),
            has_left: AtomicBool::new(false),
            waited_ms: AtomicU64::new(0),
        })
    }

    /// Sets the task to wake.
    pub(crate) fn register(&self, task: &Waker) {
        self.task.lock().clone_from(task);
    }

    /// Lets the connection overtake ordinary ones. That suits one that carries many callers, or a lease.
    pub(crate) fn prefer(&self) {
        self.is_preferred.store(true, Ordering::Relaxed);
    }

    /// Records that the client has closed its side while its request waited.
    pub(crate) fn mark_abandoned(&self) {
        self.is_abandoned.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_late(&self) -> bool {
        self.is_late.load(Ordering::Relaxed)
    }

    pub(crate) fn set_late(&self, is_late: bool) {
        self.is_late.store(is_late, Ordering::Relaxed);
    }

    pub(crate) fn mark_left(&self) {
        self.has_left.store(true, Ordering::Relaxed);
    }

    /// Passes through the queue once.
    pub(crate) async fn wait_for_turn(self: &Arc<Self>) {
        self.wake_by_ref();
        poll_fn(|cx| {
            self.register(cx.waker());
            if self.is_queued() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Lets a call start at once if the current batch has room. Its last place is left to one that ends the batch.
    pub(crate) fn try_start_call(&self) -> bool {
        let mut state = self.queue.state.lock();
        let has_room = state.room > 1;
        state.room -= usize::from(has_room);
        has_room
    }

    /// Waits until one of this connection's concurrent calls may start.
    pub(crate) async fn wait_for_call(&self, is_preferred: bool) {
        let call = QueuedWaker::new(&self.queue);
        call.is_preferred.store(is_preferred, Ordering::Relaxed);
        call.wait_for_turn().await;
    }

    fn is_queued(&self) -> bool {
        self.is_queued.load(Ordering::Acquire)
    }

    /// As [`ClientQueue::is_congested`].
    pub(crate) fn is_congested(&self) -> bool {
        self.queue.is_congested()
    }

    /// How long the connection has waited since the last call.
    pub(crate) fn take_wait(&self) -> Duration {
        if self.is_queued() {
            // Something else has woken its task. It has waited at most as long as the oldest.
            return self.queue.delay();
        }
        // Nearly always zero, and a load is cheaper than a swap.
        if self.waited_ms.load(Ordering::Relaxed) == 0 {
            return Duration::ZERO;
        }
        Duration::from_millis(self.waited_ms.swap(0, Ordering::Relaxed))
    }

    fn release(&self, waited: Duration) {
        self.waited_ms.store(waited.as_millis() as u64, Ordering::Relaxed);
        // Before the task is woken, so that input that it does not see is queued again.
        self.is_queued.swap(false, Ordering::AcqRel);
        self.task.lock().wake_by_ref();
    }
}

impl Wake for QueuedWaker {
    fn wake(self: Arc<Self>) {
        self.queue.wake_or_enqueue(&self);
    }
}

#[cfg(test)]
mod tests;
